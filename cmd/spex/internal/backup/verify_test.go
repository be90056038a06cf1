package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/backup"
	"github.com/spexio/spex/internal/feature"
)

// laterState is the content of each file of a newer backup. This release cannot load it.
const laterState = "a state of a later release"

// newerBackups has the ways in which a backup can need a later release, as the first fields of its manifest.
var newerBackups = map[string]string{
	"feature level": fmt.Sprintf(`"format": 2, %s, "feature_level": %d`, manifestHead, feature.Newest+1),
	"format":        fmt.Sprintf(`"format": 99, %s, "feature_level": 1`, manifestHead),
	"field":         fmt.Sprintf(`"format": 2, %s, "feature_level": 1, "compression": "later"`, manifestHead),
}

const manifestHead = `"name": "", "cluster_id": "", "cluster_name": "shop", "began_at": "2026-03-01T13:00:00Z", "ended_at": "2026-03-01T13:00:00Z"`

// writeBackup adds a backup to a target, and returns its folder. fields are the first fields of its manifest.
func writeBackup(t *testing.T, target, name, fields string) string {
	t.Helper()
	file := fmt.Sprintf(`"bytes": %d, "sha256": "%x"`, len(laterState), sha256.Sum256([]byte(laterState)))
	flat := fmt.Sprintf(`{%s, "instances": 0, "digest": "%s", "files": [{"name": "shard-0001.snapshot", "shard": 1, %s},
		{"name": "catalog.snapshot", "shard": 0, %[3]s}], "checksum": ""}`, fields, backup.Digest{}, file)
	var body bytes.Buffer
	if err := json.Indent(&body, []byte(flat), "", "  "); err != nil {
		t.Fatal(err)
	}
	checksum := fmt.Sprintf(`"checksum": "%x"`, sha256.Sum256(body.Bytes()))
	manifest := strings.Replace(body.String(), `"checksum": ""`, checksum, 1) + "\n"
	folder := filepath.Join(target, name)
	if err := os.Mkdir(folder, 0o700); err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string]string{backup.ManifestName: manifest, "shard-0001.snapshot": laterState, "catalog.snapshot": laterState} {
		if err := os.WriteFile(filepath.Join(folder, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return folder
}

func runVerify(t *testing.T, args ...string) (status int, stdout, stderr string) {
	var out, errs bytes.Buffer
	a := &cli.App{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &errs, Env: func(string) string { return "" }, Now: time.Now}
	cmd := NewCommand(a)
	cmd.SilenceUsage = true
	a.AddFlags(cmd)
	status = a.Execute(t.Context(), cmd, append([]string{"verify"}, args...))
	return status, out.String(), errs.String()
}

func TestVerifyChecksOnlyTheChecksumsOfANewerBackup(t *testing.T) {
	for newer, fields := range newerBackups {
		t.Run(newer, func(t *testing.T) {
			target := t.TempDir()
			folder := writeBackup(t, target, "20260301T130000Z", fields)
			for _, place := range []string{folder, target} {
				status, out, errs := runVerify(t, place)
				if status != cli.ExitOK || !strings.Contains(out, "nothing else was checked") || !strings.Contains(errs, newer) {
					t.Errorf("status %d, printed %q and %q", status, out, errs)
				}
			}

			writeBackup(t, target, "20260301T120000Z", `"format": 2, `+manifestHead+`, "feature_level": 1`)
			status, out, errs := runVerify(t, target, "--output", "json")
			var result ResultJSON
			if err := json.Unmarshal([]byte(out), &result); err != nil || status != cli.ExitOK {
				t.Fatalf("after an older backup: status %d, printed %q and %q", status, out, errs)
			}
			if !result.ChecksumsOnly || result.Path != folder {
				t.Errorf("after an older backup: %s", out)
			}
		})
	}
}

func TestVerifyFindsDamageInANewerBackup(t *testing.T) {
	replace := func(file, old, new string) func(string) error {
		return func(folder string) error {
			data, err := os.ReadFile(filepath.Join(folder, file))
			changed := bytes.Replace(data, []byte(old), []byte(new), 1)
			return errors.Join(err, os.WriteFile(filepath.Join(folder, file), changed, 0o600))
		}
	}
	for newer, fields := range newerBackups {
		for says, damage := range map[string]func(folder string) error{
			"catalog.snapshot: it is damaged": replace("catalog.snapshot", "later", "Later"),
			"manifest.json: it is damaged":    replace(backup.ManifestName, "shop", "Shop"),
			"bytes instead of":                replace("shard-0001.snapshot", "later", ""),
			"is missing":                      func(folder string) error { return os.Remove(filepath.Join(folder, "shard-0001.snapshot")) },
		} {
			target := t.TempDir()
			if err := damage(writeBackup(t, target, "20260301T130000Z", fields)); err != nil {
				t.Fatal(err)
			}
			if status, out, errs := runVerify(t, target); status != cli.ExitFailed || out != "" || !strings.Contains(errs, says) {
				t.Errorf("a newer %s: status %d, printed %q and %q; want %q", newer, status, out, errs, says)
			}
		}
	}
}

// A program that sees no error takes a backup for one that it can restore.
func TestPackageBackupRefusesANewerBackup(t *testing.T) {
	for newer, fields := range newerBackups {
		s := backup.Dir(writeBackup(t, t.TempDir(), "20260301T130000Z", fields))
		_, verified := backup.Verify(t.Context(), s, "", func(int) {})
		_, restored := backup.Restore(t.Context(), nil, s, "", backup.RestoreOptions{})
		for _, err := range []error{verified, restored} {
			if err == nil || !strings.Contains(err.Error(), "use a later release") {
				t.Errorf("a newer %s: %v", newer, err)
			}
		}
	}
}
