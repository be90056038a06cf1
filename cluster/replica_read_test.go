package cluster

import (
	"errors"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/cluster/internal/catalogtest"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// leadingGroup is a group that leads, and does nothing else.
type leadingGroup struct{ group }

func (leadingGroup) Leading() (uint64, bool) { return 1, true }

// shardWithInstances returns a shard that has two instances in its store, and none in its cache.
func shardWithInstances(t *testing.T) *fsm.Shard {
	store := kv.NewMemory()
	state, opened := fsm.OpenShard(store, 0)
	payload, _, packed := machine.NewPayload(&statev1.SpecificationContent{Model: &statev1.ModelContent{}, Specification: &typesv1.Specification{
		Name: "loop", InitialState: "s", Transitions: []*typesv1.Transition{{From: "s", Action: "a", To: "s"}},
	}})
	entry, encoded := proto.Marshal(&statev1.Entry{FeatureLevel: feature.Newest, TimeUnixNano: 1, Commands: []*statev1.Command{
		{Kind: &statev1.Command_InstallSpecification{InstallSpecification: &statev1.InstallSpecification{
			Spec: &statev1.SpecKey{Namespace: "default", Name: "loop", Version: 1}, Payload: payload, Mode: typesv1.ModelMode_MODEL_MODE_LEARNING, ModeRevision: 1,
		}}},
		api.InitCommand(&spexv1.InitInstanceRequest{Namespace: "default", Id: "o-2", Spec: "loop"}, 1, ""),
		api.InitCommand(&spexv1.InitInstanceRequest{Namespace: "default", Id: "o-3", Spec: "loop"}, 1, ""),
	}})
	if err := errors.Join(opened, packed, encoded); err != nil {
		t.Fatal(err)
	}
	_, applied := state.Apply(1, entry)
	_, written := state.Checkpoint()
	state, opened = fsm.OpenShard(store, 0)
	if err := errors.Join(applied, written, opened); err != nil {
		t.Fatal(err)
	}
	return state
}

// TestAStaleReadLeavesAReplicaThatCannotRead: it goes to another one, and fails if there is none.
func TestAStaleReadLeavesAReplicaThatCannotRead(t *testing.T) {
	elsewhere := &spexv1.GetInstanceResponse{Instance: &spexv1.Instance{Id: "o-1"}}
	for _, tc := range []struct {
		replicas []string
		want     typesv1.Reason
	}{{[]string{"a", "b"}, typesv1.Reason_REASON_UNSPECIFIED}, {[]string{"a"}, typesv1.Reason_REASON_UNAVAILABLE}} {
		peers := cannedPeers{response: &peerv1.ForwardResponse{Response: &peerv1.ForwardResponse_Get{Get: elsewhere}}}
		n := newNode(NodeConfig{Self: &statev1.Node{Id: "a"}, Peers: peers, groups: reachGroups{}})
		defer n.stop()
		catalogtest.Form(t, n.catalog.machine, tc.replicas...)
		machine := shardWithInstances(t)
		n.replicas.open[1] = &replica{id: 1, node: n.replicas.node, set: n.replicas, machine: machine, group: leadingGroup{}}
		req := &spexv1.GetInstanceRequest{Namespace: "default", Id: "o-1", Consistency: spexv1.Consistency_CONSISTENCY_STALE}
		if _, err := n.GetInstance(t.Context(), req); refusal.ReasonOf(err) != typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND {
			t.Fatalf("while its own replica can read: %v", err)
		}
		if err := machine.Store().Close(); err != nil {
			t.Fatal(err)
		}
		if resp, err := n.GetInstance(t.Context(), req); refusal.ReasonOf(err) != tc.want || err == nil && resp != elsewhere {
			t.Errorf("with the replicas %v: %v, %v", tc.replicas, resp, err)
		}
	}
}

func TestAShardSendsPagesByTime(t *testing.T) {
	n := newNode(NodeConfig{Self: &statev1.Node{Id: "a"}, groups: reachGroups{}, Now: time.Now})
	defer n.stop()
	catalogtest.Form(t, n.catalog.machine, "a")
	r := &replica{id: 1, node: n.replicas.node, set: n.replicas, machine: shardWithInstances(t), group: leadingGroup{}}
	list := &spexv1.ListInstancesRequest{Namespace: "default", Order: spexv1.InstanceOrder_INSTANCE_ORDER_UPDATED, Consistency: spexv1.Consistency_CONSISTENCY_STALE}
	req := listRequest(list, "", 1)
	req.Slots = &peerv1.SlotSpan{End: machine.AllSlots().End}
	resp, err := r.serve(t.Context(), req)
	if page := resp.GetList(); err != nil || len(page.GetInstances()) != 1 || page.GetNextPageToken() == "" {
		t.Errorf("%v, %v", page, err)
	}
}
