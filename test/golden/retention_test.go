package golden

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/server"
)

// While a node of level 8 may take part, nothing that needs more seems to have worked.
func TestRetentionNeedsFinishedUpgrade(t *testing.T) {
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
	must(c.ApplyYAML(ctx, "parcel.yaml", []byte(parcel+"prune_timeout: 1h\nprunable_states: terminal\n")))
	if got, err := c.MigrateInstances(ctx, "parcel"); err != nil || got.Moved != 1 || len(got.Stayed) != 1 || got.Stayed[0].Reason != "feature_level" {
		t.Errorf("the migration at level 8: %v, %v", got, err)
	}
	const old = `event_age > duration("1h")`
	failure := func(_ any, err error) error { return err }
	calls := func() map[string]error {
		return map[string]error{
			"a list by event time":         failure(c.Count(ctx, client.CountFilter{Where: old})),
			"a deletion by event time":     failure(c.DeleteMatching(ctx, client.DeleteFilter{Where: "!has_event_time && false"})),
			"a dry erasure by event time":  failure(c.Erase(ctx, client.EraseFilter{Where: old, DryRun: true})),
			"an erasure by an expression":  failure(c.Erase(ctx, client.EraseFilter{Where: "false"})),
			"a migration by an expression": failure(c.MigrateMatching(ctx, "parcel", "false")),
		}
	}
	for call, err := range calls() {
		if !errors.Is(err, client.ErrFeatureLevel) {
			t.Errorf("%s at level 8: %v", call, err)
		}
	}
	// Programs that erase by an expression must not lose what they had before the upgrade.
	if got, err := c.Erase(ctx, client.EraseFilter{Where: `id == "running"`}); got.Matched != 1 || got.Number == 0 {
		t.Errorf("an erasure of an instance that exists, at level 8: %+v, %v", got, err)
	}

	must(c.FinishUpgrade(ctx))
	for call, err := range calls() {
		if err != nil {
			t.Errorf("%s after the upgrade: %v", call, err)
		}
	}
	if got, err := c.MigrateInstances(ctx, "parcel"); err != nil || got.Moved != 1 || len(got.Stayed) > 0 {
		t.Errorf("the migration after the upgrade: %v, %v", got, err)
	}
}
