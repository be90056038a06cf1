package golden

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/server"
)

// Old data takes the oldest level that is served, and no higher one, although upgrades are held.
func TestOldDataTakesTheOldestLevelBeforeItServes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	unpack(t, "2ceab11/data.tar.gz", dir)
	s := open(t, filepath.Join(dir, "data"), time.Now(), func(cfg *server.Config) { cfg.HoldUpgrades, cfg.Zone = true, "a" })
	c, err := client.Dial(t.Context(), client.Options{Addresses: []string{s.Addr()}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	status, err := c.Status(t.Context(), false)
	if err != nil {
		t.Fatal(err)
	}
	if level, zone := status.GetFeatureLevel(), status.GetNodes()[0].GetZone(); level != feature.Oldest || zone != "a" {
		t.Errorf("the cluster serves at level %d, and the node has the zone %q", level, zone)
	}
	if finished, err := c.FinishUpgrade(t.Context()); err != nil || finished.GetFeatureLevel() != feature.Newest {
		t.Errorf("finishing the upgrade: %v, %v", finished, err)
	}
}
