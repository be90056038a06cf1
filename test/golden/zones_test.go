package golden

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
)

// A catalog from before zones takes a zone and auto_split.
func TestZonesOnReleasedData(t *testing.T) {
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
	if resp, err := c.ChangeSettings(t.Context(), on); err != nil || !resp.GetSettings().GetAutoSplit() {
		t.Errorf("auto_split: %v, %v", resp, err)
	}
	for deadline := time.Now().Add(time.Minute); zone() != "a"; time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the catalog does not get the zone")
		}
	}
}
