package shard

import (
	"context"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestAGroupWithoutMemoryRefusesNewInstances(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newFormed(t, nil, "a", "b", "c")
		leader := c.leader()
		g := leader.group
		isRefusal := func(err error) bool {
			e, ok := err.(*refusal.Error)
			return ok && e.Reason == typesv1.Reason_REASON_MEMORY && e.NotApplied && strings.Contains(e.Message, "no memory")
		}
		begin := &statev1.Command{Kind: &statev1.Command_InitInstance{InitInstance: &statev1.InitInstance{}}}

		g.RefuseForMemory("no memory", false)
		if _, err := g.Propose(context.Background(), begin); !isRefusal(err) {
			t.Errorf("a new instance: %v", err)
		}
		c.put(leader, "a step")

		g.RefuseForMemory("no memory", true)
		if _, err := g.Propose(context.Background(), put("v")); !isRefusal(err) {
			t.Errorf("a step without any memory: %v", err)
		}
		if _, err := g.ReadIndex(context.Background()); err != nil {
			t.Errorf("a read: %v", err)
		}

		g.RefuseForMemory("", false)
		c.put(leader, "later")
		c.agree([]string{"a step", "later"}, c.ids...)
	})
}

func TestWhatNeedsMemory(t *testing.T) {
	for _, r := range []struct {
		cmd       *statev1.Command
		stop, all bool // refused when there is nearly no memory, and when there is none
	}{
		{&statev1.Command{Kind: &statev1.Command_InitInstance{}}, true, true},
		{&statev1.Command{Kind: &statev1.Command_MockInstance{}}, true, true},
		{&statev1.Command{Kind: &statev1.Command_Step{}}, false, true},
		{&statev1.Command{Kind: &statev1.Command_ApplySpecification{}}, false, true},
		{&statev1.Command{Kind: &statev1.Command_DeleteInstance{}}, false, false},
		{&statev1.Command{Kind: &statev1.Command_RecordVerdict{}}, false, false},
	} {
		for _, all := range []bool{false, true} {
			g := &Group{stall: newStall()}
			g.RefuseForMemory("no memory", all)
			want := r.stop
			if all {
				want = r.all
			}
			if err := g.mayBegin([]*statev1.Command{r.cmd}); (err != nil) != want {
				t.Errorf("%T with nothing left %v: %v", r.cmd.Kind, all, err)
			}
		}
	}
}
