package cluster

import (
	"slices"
	"testing"

	"github.com/spexio/spex/shard"
)

// stalledGroup is a replica of shard 7 with a given Status.Stalled.
type stalledGroup struct {
	group
	why string
}

func (stalledGroup) ID() uint32             { return 7 }
func (g stalledGroup) Status() shard.Status { return shard.Status{Group: 7, Stalled: g.why} }

// oneGroup is a host with one open group.
type oneGroup struct {
	groups
	only group
}

func (h oneGroup) Groups() []group { return []group{h.only} }

// The catalog of this node has an early feature level, so a node that knows nothing of stalls may be the one that asks.
func TestAStallIsAnAlarmForEarlierReleases(t *testing.T) {
	for why, want := range map[string][]string{
		"":         nil,
		"it waits": {"it applies no entries of shard 7: its log says what it waits for"},
	} {
		n := newNode(NodeConfig{groups: oneGroup{only: stalledGroup{why: why}}})
		if got := n.localStatus(t.Context(), false, 7).GetAlarms(); !slices.Equal(got, want) {
			t.Errorf("stalled is %q, and the alarms are %q", why, got)
		}
		n.stop()
		if err := n.judge.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
}
