package golden

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/node/diskspace"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/shard/store"
)

// fullSnapshots counts the snapshots of shards that are too large to be markers.
func fullSnapshots(data string) (n int) {
	files, _ := filepath.Glob(filepath.Join(data, "raft", "groups", "000[1-9]", "snapshots", "*", "state.bin"))
	for _, file := range files {
		if info, err := os.Stat(file); err == nil && info.Size() > 4<<10 {
			n++
		}
	}
	return n
}

// A server does not start without room for the conversion. With room, it deletes the full snapshots of the old data, although
// upgrades are held and nobody writes.
func TestConversion(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	unpack(t, "level-4/data.tar.gz", dir)
	data := filepath.Join(dir, "data")
	if fullSnapshots(data) == 0 {
		t.Fatal("the data has no snapshot")
	}
	cfg := config(data, time.Now())
	cfg.Space = diskspace.DefaultLimits()
	cfg.Hooks.Space = func() (store.Usage, error) {
		return store.Usage{FreeBytes: 50<<20 + 1<<10, TotalBytes: 1000 << 20}, nil
	}
	s, err := server.Start(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := s.Ready(ctx); err == nil || !strings.Contains(err.Error(), "to convert the shards of this node, but can use only 1.0 KiB") {
		t.Errorf("a start without room: %v", err)
	}
	if err := s.Close(ctx); err != nil {
		t.Fatal(err)
	}
	if states, _ := fs.Glob(os.DirFS(data), "raft/groups/*/state"); len(states) > 0 {
		t.Errorf("the server has begun to convert: %q", states)
	}

	open(t, data, time.Now(), func(cfg *server.Config) { cfg.HoldUpgrades = true })
	for poll := time.Tick(20 * time.Millisecond); fullSnapshots(data) > 0; {
		select {
		case <-poll:
		case <-ctx.Done():
			t.Fatal("the full snapshots are still there")
		}
	}
}

// The ticket t-2 got its deadline of 90 days from an earlier release. It passes once, whatever restarts follow.
func TestADeadlineOutlivesTheConversion(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	dir := t.TempDir()
	unpack(t, "level-4/data.tar.gz", dir)
	stored := time.Date(2026, 12, 25, 0, 0, 0, 0, time.UTC)
	for _, day := range []int{89, 91, 92} {
		t.Run(fmt.Sprint("day ", day), func(t *testing.T) {
			s := open(t, filepath.Join(dir, "data"), stored.AddDate(0, 0, day))
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			c, err := client.Dial(ctx, client.Options{Addresses: []string{s.Addr()}, Namespace: "shop"})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if _, err := c.FinishUpgrade(ctx); err != nil {
				t.Fatal(err)
			}
			var got, want []string
			if day > 90 {
				want = []string{"t-2"}
			}
			heartbeats := 0
			for r, err := range c.Watch(ctx, client.WatchOptions{
				Oldest: true, Kinds: []typesv1.ReportKind{typesv1.ReportKind_REPORT_KIND_TIMEOUT}, Heartbeat: 100 * time.Millisecond,
				OnProgress: func(client.WatchProgress) {
					if heartbeats++; heartbeats > 8 && len(got) >= len(want) {
						cancel()
					}
				},
			}) {
				if err == nil {
					got = append(got, r.GetInstance())
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("%q have timed out, want %q", got, want)
			}
		})
	}
}
