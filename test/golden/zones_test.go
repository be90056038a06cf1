package golden

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
)

// An earlier release cannot read a zone or auto_split, so the catalog gets them only when that release can no longer take part.
func TestZonesNeedFinishedUpgrade(t *testing.T) {
	long.Only(t)
	t.Parallel()
	dir := t.TempDir()
	unpack(t, "level-5/data.tar.gz", dir)
	s := open(t, filepath.Join(dir, "data"), time.Now(), func(cfg *server.Config) { cfg.HoldUpgrades, cfg.Zone = true, "a" })
	c, err := client.Dial(t.Context(), client.Options{Addresses: []string{s.Addr()}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	zone := func() string {
		status, err := c.Status(t.Context(), false)
		if err != nil {
			t.Fatal(err)
		}
		return status.GetNodes()[0].GetZone()
	}
	on := client.SettingsChange{AutoSplit: new(true)}
	if _, err := c.ChangeSettings(t.Context(), on); !errors.Is(err, client.ErrFeatureLevel) || zone() != "" {
		t.Fatalf("at level 5: %v, and the zone is %q", err, zone())
	}
	if _, err := c.FinishUpgrade(t.Context()); err != nil {
		t.Fatal(err)
	}
	if resp, err := c.ChangeSettings(t.Context(), on); err != nil || !resp.GetSettings().GetAutoSplit() {
		t.Errorf("after the upgrade: %v, %v", resp, err)
	}
	for deadline := time.Now().Add(time.Minute); zone() != "a"; time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the catalog does not get the zone")
		}
	}
}
