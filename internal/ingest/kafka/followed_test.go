package kafka

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spexio/spex/internal/ingest/source"
)

// oneMemo is a source.Memory with room for one memo.
type oneMemo struct{ atomic.Pointer[source.Memo] }

func (m *oneMemo) Keep(_ context.Context, memo source.Memo) error {
	m.Store(&memo)
	return nil
}

func (m *oneMemo) Recall(context.Context) ([]source.Memo, error) {
	if memo := m.Load(); memo != nil {
		return []source.Memo{*memo}, nil
	}
	return nil, nil
}

// To ingest, a group that has lost its offsets is like one with another name.
func TestAGroupLosesItsOffsets(t *testing.T) {
	for name, tt := range map[string]struct {
		wasRead, expires bool
		gaps             int
	}{
		"and the topic its records":   {wasRead: true, expires: true, gaps: 1},
		"but all records are there":   {wasRead: true},
		"a first run on an old topic": {expires: true},
	} {
		t.Run(name, func(t *testing.T) {
			b, memory := newBroker(t, 1), new(oneMemo)
			run := func(group string, gaps int) {
				t.Helper()
				config := b.config()
				config.Group = group
				c := prepare(t).start(config, source.Options{Destination: into{name: "spex"}, Memory: memory})
				c.awaitReached(time.Now())
				eventually(t, "the topic is noted", func() bool { return memory.Load() != nil })
				c.stop()
				if c.status.Gaps != gaps {
					t.Fatalf("%d gaps, want %d", c.status.Gaps, gaps)
				}
			}
			b.produce(jobs(0, 2)...)
			if tt.wasRead {
				run("lost", 0)
			}
			b.produce(jobs(0, 2)...)
			if tt.expires {
				b.expire()
			}
			b.produce(jobs(0, 1)...)
			run("spex-test", tt.gaps)
			run("spex-test", 0)
		})
	}
}
