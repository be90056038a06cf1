package golden

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/server"
)

// What an earlier release stored can be erased, but only once that release can no longer take part.
func TestErasureNeedsFinishedUpgrade(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	unpack(t, "level-5/data.tar.gz", dir)
	s := open(t, filepath.Join(dir, "data"), time.Now(), func(cfg *server.Config) { cfg.HoldUpgrades = true })
	c, err := client.Dial(t.Context(), client.Options{Addresses: []string{s.Addr()}, Namespace: "lab"})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	named := func() bool {
		_, deviations, err := ask(s.HTTPAddr(), call{"GET", lab + "deviations", ""})
		if err != nil {
			t.Fatal(err)
		}
		return strings.Contains(fmt.Sprint(deviations), "astray")
	}
	filter := client.EraseFilter{IDs: []string{"astray"}}
	if _, err := c.Erase(t.Context(), filter); !errors.Is(err, client.ErrFeatureLevel) || !named() {
		t.Fatalf("at level 5: %v", err)
	}
	if _, err := c.FinishUpgrade(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got, err := c.Erase(t.Context(), filter); err != nil || got.Matched != 1 || named() {
		t.Errorf("after the upgrade: %+v, %v", got, err)
	}
}
