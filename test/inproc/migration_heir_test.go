package inproc

import (
	"errors"
	"fmt"
	"testing"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/backup"
)

func TestAnHeirOutlastsARestore(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const stops, instances = "  - [up, stop, down]\nmodel: specification\n", 8
		cl, ctx := Start(t, Options{Shards: 2}).Client(), testContext(t)
		applyCounter(t, cl, stops)
		for i := range instances {
			mustInit(t, cl, "counter", fmt.Sprint(i))
			step(t, cl, fmt.Sprint(i), "stop", "down")
		}
		applyCounter(t, cl, "  - [down, start, up]\n"+stops)
		for _, n := range []int{0, 201} {
			if _, err := cl.MigrateSuperseded(ctx, "counter", make([]uint64, n)); !errors.Is(err, client.ErrInvalidArgument) {
				t.Errorf("%d versions: %v", n, err)
			}
		}
		got, err := cl.MigrateSuperseded(ctx, "counter", []uint64{1})
		if stayed := got.GetStayed(); err != nil || len(stayed) != 1 || stayed[0].GetInstances() != instances {
			t.Fatalf("got %v, %v", got, err)
		}
		dir, m := takeBackup(t, cl)
		cl = Start(t, Options{Nodes: 1, Replicas: 1, Shards: 3}).Client()
		if _, err := backup.Restore(testContext(t), cl, dir, m.Name, backup.RestoreOptions{Progress: silent}); err != nil {
			t.Fatal(err)
		}
		for i := range instances {
			if got := step(t, cl, fmt.Sprint(i), "start", "up"); got.GetSpecVersion() != 2 || got.GetConformance() != "ok" {
				t.Errorf("after the restore: %v", got)
			}
		}
	})
}
