package golden

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
)

// Data of level 8 takes the calls that came later.
func TestRetentionOnReleasedData(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	const parcel = "name: parcel\nmodel: specification\ntransitions: [[sent, deliver, delivered]]\n"
	dir, ctx := t.TempDir(), t.Context()
	unpack(t, "level-8/data.tar.gz", dir)
	s := open(t, filepath.Join(dir, "data"), time.Now(), func(cfg *server.Config) { cfg.HoldUpgrades = true })
	c, err := client.Dial(ctx, client.Options{Addresses: []string{s.Addr()}, Namespace: "post"})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(c.ApplyYAML(ctx, "parcel.yaml", []byte(parcel)))
	must(c.Init(ctx, "parcel", "running"))
	must(c.Init(ctx, "parcel", "finished"))
	must(c.Transition(ctx, "finished", "deliver", ""))
	if got, err := c.ApplyYAML(ctx, "parcel.yaml", []byte(parcel+"prune_timeout: 1h\nprunable_states: terminal\n")); got.GetMove().GetMoved() != 2 {
		t.Errorf("the new retention: %v, %v", got, err)
	}
	// A node of the last release could lead the catalog, and would not end the rollout.
	must(c.ApplyYAML(ctx, "letter.yaml", []byte("{name: letter, model: specification, transitions: [[sent, lose, lost]]}")))
	got, err := c.ApplyYAML(ctx, "letter.yaml", []byte("{name: letter, model: specification, transitions: [[sent, read, done]]}"))
	if !got.GetRolloutOpen() || !strings.Contains(strings.Join(got.GetNotes(), " "), "spex spec rollout finish letter") {
		t.Errorf("a removed step: %v, %v", got, err)
	}
	const old = `event_age > duration("1h")`
	failure := func(_ any, err error) error { return err }
	calls := map[string]error{
		"a list by event time":         failure(c.Count(ctx, client.CountFilter{Where: old})),
		"a deletion by event time":     failure(c.DeleteMatching(ctx, client.DeleteFilter{Where: "!has_event_time && false"})),
		"a dry erasure by event time":  failure(c.Erase(ctx, client.EraseFilter{Where: old, DryRun: true})),
		"an erasure by an expression":  failure(c.Erase(ctx, client.EraseFilter{Where: "false"})),
		"a migration by an expression": failure(c.MigrateMatching(ctx, "parcel", "false")),
	}
	if got, err := c.Erase(ctx, client.EraseFilter{Where: `id == "running"`}); got.Matched != 1 || got.Number == 0 {
		t.Errorf("an erasure of an instance that exists: %+v, %v", got, err)
	}
	for call, err := range calls {
		if err != nil {
			t.Errorf("%s: %v", call, err)
		}
	}
}
