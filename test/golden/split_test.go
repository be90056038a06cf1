package golden

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
)

// The shards of an earlier release know nothing of slots. They split, and respond as before.
func TestSplitsReleasedData(t *testing.T) {
	for _, release := range []string{"9e71e54", "level-7"} {
		t.Run(release, func(t *testing.T) {
			if release != "level-7" {
				long.InGate(t)
			}
			t.Parallel()
			dir := t.TempDir()
			unpack(t, release+"/data.tar.gz", dir)
			var before seen
			text, err := os.ReadFile(release + "/seen.json")
			if err = errors.Join(err, json.Unmarshal(text, &before)); err != nil {
				t.Fatal(err)
			}
			s := open(t, filepath.Join(dir, "data"), before.At, func(cfg *server.Config) { cfg.HoldUpgrades = true })
			splitAfterUpgrade(t, s)
			for _, c := range questions(before.Level) {
				if path, _, _ := strings.Cut(c.path, "?"); strings.HasSuffix(path, "/instances") {
					continue // the order of a list follows the shards
				}
				_, now, err := ask(s.HTTPAddr(), c)
				if err != nil {
					t.Fatal(err)
				}
				for _, problem := range lost(c.method+" "+c.path, before.Answers[c.method+" "+c.path], now) {
					if !strings.Contains(problem, ".shard is") && !strings.Contains(problem, ".shards is") {
						t.Error(problem)
					}
				}
			}
			if before.Level >= rulesLevel {
				wantTotals(t, s.HTTPAddr())
			}
		})
	}
}

func splitAfterUpgrade(t *testing.T, s *server.Server) {
	t.Helper()
	c, err := client.Dial(t.Context(), client.Options{Addresses: []string{s.Addr()}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.SetShards(t.Context(), 4, false); err != nil {
		t.Fatal(err)
	}
	if err := c.AwaitShards(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
}
