package golden

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/server"
)

// What an earlier release stored can be erased.
func TestErasesReleasedData(t *testing.T) {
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
	if !named() {
		t.Fatal("no deviation names the instance")
	}
	if got, err := c.Erase(t.Context(), filter); err != nil || got.Matched != 1 || named() {
		t.Errorf("the erasure: %+v, %v", got, err)
	}
}
