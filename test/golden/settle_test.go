package golden

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/server"
)

func TestSettleTimeNeedsFinishedUpgrade(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	unpack(t, "level-10/data.tar.gz", dir)
	s := open(t, filepath.Join(dir, "data"), time.Now(), func(cfg *server.Config) { cfg.HoldUpgrades = true })
	c, err := client.Dial(t.Context(), client.Options{Addresses: []string{s.Addr()}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	change := client.SettingsChange{SettleTime: new(time.Minute)}
	if _, err := c.ChangeSettings(t.Context(), change); !errors.Is(err, client.ErrFeatureLevel) {
		t.Fatalf("at level 10: %v", err)
	}
	if _, err := c.FinishUpgrade(t.Context()); err != nil {
		t.Fatal(err)
	}
	if resp, err := c.ChangeSettings(t.Context(), change); err != nil || resp.GetSettings().GetSettleTime().AsDuration() != time.Minute {
		t.Errorf("after the upgrade: %v, %v", resp, err)
	}
}
