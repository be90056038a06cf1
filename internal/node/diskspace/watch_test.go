package diskspace

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/shard"
	"github.com/spexio/spex/shard/store"
)

// hangingGroup is led by node a of a, b and c. Its leadership never moves.
type hangingGroup struct{ transfers *transfers }

// transfers counts the transfers that have begun.
type transfers struct {
	mu sync.Mutex // guards the fields below
	// to counts by target.
	to        map[string]int
	now, most int
}

func (hangingGroup) ID() uint32              { return 1 }
func (hangingGroup) Leader() (string, bool)  { return "a", true }
func (hangingGroup) Leading() (uint64, bool) { return 1, true }
func (hangingGroup) RefuseGrowth(string)     {}
func (hangingGroup) Status() shard.Status    { return shard.Status{Voters: []string{"a", "b", "c"}} }

func (g hangingGroup) TransferLeadership(ctx context.Context, to string) error {
	t := g.transfers
	t.mu.Lock()
	t.to[to]++
	t.now++
	t.most = max(t.most, t.now)
	t.mu.Unlock()
	<-ctx.Done()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.now--
	return ctx.Err()
}

// TestHangingTransfersDelayNothing: a node that is short of space measures its disk every second
// while transfers of its leaderships hang. It begins a few at a time, and spreads them evenly over
// the other nodes.
func TestHangingTransfersDelayNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const atATime = 2
		measured := 0
		begun := &transfers{to: map[string]int{}}
		groups := make([]Group, 64)
		for i := range groups {
			groups[i] = hangingGroup{begun}
		}
		w := NewWatch(Node{
			ID: "a", Transfers: atATime, Log: slog.New(slog.DiscardHandler),
			Groups:   func() []Group { return groups },
			AskSpace: func(context.Context, string) (*typesv1.Space, error) { return &typesv1.Space{Level: spaceOK}, nil },
		}, Config{Limits: DefaultLimits(), Measure: func() (store.Usage, error) {
			measured++
			return store.Usage{FreeBytes: 10, TotalBytes: 100}, nil
		}})
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { w.Run(ctx) })
		time.Sleep(time.Minute + time.Millisecond)
		cancel()
		running.Wait()
		if measured < 60 {
			t.Errorf("in a minute the disk was measured %d times", measured)
		}
		if begun.most != atATime || begun.to["b"] < 20 || begun.to["c"] < 20 || begun.to["b"]-begun.to["c"] > 1 {
			t.Errorf("at most %d leaderships were moved at a time, to %v", begun.most, begun.to)
		}
	})
}
