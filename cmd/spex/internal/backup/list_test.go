package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/backup"
)

// manifest returns a valid manifest of an empty backup.
func manifest(t *testing.T, cluster string) []byte {
	t.Helper()
	m := backup.Manifest{Format: 1, ClusterName: cluster, Files: []backup.File{{Name: "shard-0001.snapshot", Shard: 1}, {Name: "catalog.snapshot"}}}
	body, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(body)
	m.Checksum = hex.EncodeToString(sum[:])
	if body, err = json.MarshalIndent(m, "", "  "); err != nil {
		t.Fatal(err)
	}
	return append(body, '\n')
}

// A damaged backup does not hide the others: they are what its owner needs then.
func TestListWithADamagedBackup(t *testing.T) {
	dir := t.TempDir()
	for name, content := range map[string][]byte{"20260301T120000Z": manifest(t, "whole"), "20260301T130000Z": []byte("{}")} {
		if err := errors.Join(os.Mkdir(filepath.Join(dir, name), 0o700), os.WriteFile(filepath.Join(dir, name, backup.ManifestName), content, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	var out, errs bytes.Buffer
	a := &cli.App{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &errs, Env: func(string) string { return "" }, Now: time.Now}
	cmd := NewCommand(a)
	a.AddFlags(cmd)
	status := a.Execute(t.Context(), cmd, []string{"list", dir})
	if status == cli.ExitOK || !strings.Contains(out.String(), "whole") || !strings.Contains(errs.String(), "20260301T130000Z") {
		t.Errorf("status %d, printed %q and %q", status, out.String(), errs.String())
	}
}
