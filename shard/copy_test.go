package shard

import (
	"context"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// The state of the restarted leader is ahead of what Raft has handed over, and a change of members lies in between.
func TestTheCopyOfARestartedLeaderHasTheMembersOfItsIndex(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newStateCluster(t, feature.Disk, nil, "a", "b", "c")
		leader := c.form()
		away, lost := c.others(leader.id)[0], c.others(leader.id)[1]
		c.stop(away)
		c.write(leader, 3)
		c.cutLog(leader)
		if err := leader.group.Change(context.Background(), MemberChange{Kind: AddNonvoterChange, Node: "d", Voters: c.ids}); err != nil {
			t.Fatal(err)
		}
		c.write(leader, 3)
		c.stop(lost)
		c.stop(leader.id)
		c.start(leader.id)
		c.start(away)
		c.heal()
		c.isolate(lost)
		c.write(c.leader(leader.id, away), 1)
		c.awaitSame(leader.id, away)
		if _, index := newest(t, c.nodes[away].stores); index != c.orders[5] {
			t.Errorf("the copy is of entry %d, want %d", index, c.orders[5])
		}
		if got := c.nodes[away].group.Status().Nonvoters; !slices.Equal(got, []string{"d"}) {
			t.Errorf("after its copy the follower knows the non-voters %v", got)
		}
	})
}

func TestWhichEntryIsTheSplitOfACopy(t *testing.T) {
	committed := &statev1.Split{Parent: 1, Child: 2, Voters: []string{"a", "b", "c"}, Index: 7}
	entry := func(index uint64, s *statev1.Split) *raft.Log {
		cmds := []*statev1.Command{beginOrder(1)}
		if s != nil {
			cmds = append(cmds, &statev1.Command{Kind: &statev1.Command_SplitShard{SplitShard: s}})
		}
		data, err := proto.Marshal(&statev1.Entry{Commands: cmds})
		if err != nil {
			t.Fatal(err)
		}
		return &raft.Log{Index: index, Type: raft.LogCommand, Data: data}
	}
	proposed := &statev1.Split{Parent: 1, Child: 2, Voters: committed.Voters}
	for name, c := range map[string]struct {
		stored *raft.Log
		want   bool
	}{
		"the split, after another command":  {entry(7, proposed), true},
		"a log that ends before it":         {entry(6, nil), false},
		"an attempt at an earlier index":    {entry(6, proposed), false},
		"the entry of a deposed leader":     {entry(7, nil), false},
		"the first entry of another leader": {&raft.Log{Index: 7, Type: raft.LogNoop}, false},
		"another split":                     {entry(7, &statev1.Split{Parent: 1, Child: 3, Voters: committed.Voters}), false},
		"the split before a recovery":       {entry(7, &statev1.Split{Parent: 1, Child: 2, Voters: []string{"a", "d", "e"}}), false},
	} {
		logs := raft.NewInmemStore()
		if err := logs.StoreLog(c.stored); err != nil {
			t.Fatal(err)
		}
		if got, err := hasSplit(logs, committed); got != c.want || err != nil {
			t.Errorf("%s: %t, %v", name, got, err)
		}
	}
}
