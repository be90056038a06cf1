package inproc

import (
	"bytes"
	"context"
	"io"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/spexio/spex/internal/storage/snapshot"
	"github.com/spexio/spex/internal/testkit/oldschema"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The backup commands of all releases can read what a server sends, whichever way they ask for a state.
func TestReleasedCommandsCanReadEveryState(t *testing.T) {
	releases := oldschema.Releases(t)
	inBubble(t, func(t *testing.T) {
		c := Start(t, Options{Nodes: 1, Shards: 1, Replicas: 1})
		cl, ctx := c.Client(), t.Context()
		apply(t, cl, busy())
		mustInit(t, cl, "busy", "idle")
		step(t, cl, "idle", "add", "open")
		time.Sleep(2 * busyTimeout)
		if _, err := cl.SetMemo(ctx, &spexv1.SetMemoRequest{Source: "shop", Specs: []string{"busy"}, Memo: &spexv1.Memo{Key: "db"}}); err != nil {
			t.Fatal(err)
		}
		for _, tt := range []struct {
			name  string
			shard uint32
			read  func(context.Context, uint32, func() (io.Writer, error)) error
			later string
		}{
			{"the catalog", 0, cl.ReadState, "memo"},
			{"a shard with those that were split off", 1, cl.ReadState, "ledger"},
			{"a shard alone", 1, cl.ReadShard, "ledger"},
		} {
			var state bytes.Buffer
			if err := tt.read(ctx, tt.shard, func() (io.Writer, error) { return &state, nil }); err != nil {
				t.Fatal(err)
			}
			kinds := map[string]bool{}
			err := snapshot.Read(&state, func(raw []byte) error {
				for _, release := range releases {
					if _, _, err := release.Recode(raw); err != nil {
						return err
					}
				}
				return snapshot.Decode(raw, func(r *statev1.Record) error {
					m := r.ProtoReflect()
					kinds[string(m.WhichOneof(m.Descriptor().Oneofs().Get(0)).Name())] = true
					return nil
				})
			})
			if err != nil || !kinds[tt.later] {
				t.Errorf("%s has %q, and should have a %s: %v", tt.name, slices.Sorted(maps.Keys(kinds)), tt.later, err)
			}
		}
	})
}
