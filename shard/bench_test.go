package shard

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/spexio/spex/fsm/machine"
)

// countMachine returns a result for every command of an entry and keeps no state, so
// that the benchmark measures the group.
type countMachine struct {
	listMachine
	applied atomic.Uint64
}

func (m *countMachine) Apply(index uint64, data []byte) ([]machine.Result, error) {
	m.applied.Store(index)
	return make([]machine.Result, countCommands(data)), nil
}

func (m *countMachine) Applied() uint64 { return m.applied.Load() }

// countCommands counts the commands of an entry without decoding them.
func countCommands(data []byte) int {
	count := 0
	for len(data) > 0 {
		number, kind, n := protowire.ConsumeTag(data)
		data = data[n:]
		if number == entryCommands {
			count++
		}
		data = data[protowire.ConsumeFieldValue(number, kind, data):]
	}
	return count
}

// BenchmarkPropose measures acknowledged commands of 256 bytes on three nodes in
// memory. Each caller waits for its result before it sends the next command.
func BenchmarkPropose(b *testing.B) {
	for _, callers := range []int{1, 64, 256} {
		b.Run(fmt.Sprintf("callers=%d", callers), func(b *testing.B) {
			c := newFormed(b, func(cfg *Config) {
				cfg.Machine = &countMachine{}
				cfg.Timing = LAN()
				cfg.OnApply = nil
			}, "a", "b", "c")
			benchmarkPropose(b, c.leader(), callers)
		})
	}
}

func benchmarkPropose(b *testing.B, leader *testNode, callers int) {
	cmd := put(strings.Repeat("x", 240))
	first := leader.group.Status().Applied
	var next atomic.Int64
	var wg sync.WaitGroup
	b.ResetTimer()
	for range callers {
		wg.Go(func() {
			for next.Add(1) <= int64(b.N) {
				if _, err := leader.group.Propose(context.Background(), cmd); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	b.StopTimer()
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "commands/s")
	b.ReportMetric(float64(b.N)/float64(leader.group.Status().Applied-first), "commands/entry")
}

// syncedLog hides from Raft that a log can append asynchronously.
type syncedLog struct{ raft.LogStore }

func (syncedLog) IsMonotonic() bool { return true }

// BenchmarkProposeOnDisk measures acknowledged commands of 256 bytes on three nodes that
// share a disk. The leader syncs its log while the followers sync theirs, or before that.
func BenchmarkProposeOnDisk(b *testing.B) {
	for _, callers := range []int{1, 64} {
		for _, order := range []string{"together", "leader-first"} {
			b.Run(fmt.Sprintf("callers=%d/%s", callers, order), func(b *testing.B) {
				c := newDiskCluster(b, testGroup, func(cfg *Config) {
					cfg.Machine = &countMachine{}
					cfg.OnApply = nil
					if order == "leader-first" {
						cfg.Stores.Logs = syncedLog{cfg.Stores.Logs}
					}
				}, "a", "b", "c")
				c.bootstrap(c.ids, nil)
				benchmarkPropose(b, c.leader(), callers)
			})
		}
	}
}

// BenchmarkReadIndex measures linearizable reads.
func BenchmarkReadIndex(b *testing.B) {
	for _, callers := range []int{1, 64} {
		b.Run(fmt.Sprintf("callers=%d", callers), func(b *testing.B) {
			c := newFormed(b, nil, "a", "b", "c")
			leader := c.leader()
			var next atomic.Int64
			var wg sync.WaitGroup
			b.ResetTimer()
			for range callers {
				wg.Go(func() {
					for next.Add(1) <= int64(b.N) {
						if _, err := leader.group.ReadIndex(context.Background()); err != nil {
							b.Error(err)
							return
						}
					}
				})
			}
			wg.Wait()
		})
	}
}
