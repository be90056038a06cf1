package machinetest

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/google/uuid"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/ring"
)

const (
	ok    = typesv1.Verdict_VERDICT_OK
	still = typesv1.Verdict_VERDICT_DEVIATION_STILL_EQUIVALENT
	not   = typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT

	learning = typesv1.ModelMode_MODEL_MODE_LEARNING
	sealing  = typesv1.ModelMode_MODEL_MODE_SEALING
	sealed   = typesv1.ModelMode_MODEL_MODE_SEALED
)

// Order returns the specification that the tests share: new --[pay]-> paid --[ship]-> shipped. The caller may change it.
func Order() *typesv1.Specification {
	return &typesv1.Specification{Name: "order", InitialState: "new", Transitions: []*typesv1.Transition{
		{From: "new", Action: "pay", To: "paid"}, {From: "paid", Action: "ship", To: "shipped"},
	}}
}

// OrderVersion returns the key of a version of Order in the namespace default.
func OrderVersion(n uint64) machine.SpecKey {
	return machine.SpecKey{Namespace: "default", Name: "order", Version: n}
}

var (
	// OrderKey names the first version of Order.
	OrderKey = OrderVersion(1)
	// PayStep is the first transition of Order.
	PayStep = model.Transition{From: "new", Action: "pay", To: "paid"}
	// Key1 names an instance in the namespace default.
	Key1 = machine.Key{Namespace: "default", ID: "k1"}
)

// FormCluster forms a cluster with the node n1 in the empty catalog of a log, and applies Order.
func FormCluster(l *EntryLog, shards uint32) {
	l.Helper()
	form := &statev1.FormCluster{ClusterId: "c", Shards: shards, Nodes: []*statev1.Node{{Id: "n1"}}}
	const slots = 16384
	for i := range shards {
		form.Placements = append(form.Placements, &statev1.ShardPlacement{Shard: i + 1, Replicas: []string{"n1"}})
		form.Slots = append(form.Slots, &statev1.SlotRange{First: i * slots / shards, Last: (i+1)*slots/shards - 1, Shard: i + 1})
	}
	l.Do(&statev1.Command{Kind: &statev1.Command_FormCluster{FormCluster: form}})
	l.Do(ApplySpecCommand("order", Inline(l, Order())))
}

// FillCatalog gives the empty catalog of a log three shards and most kinds of records.
func FillCatalog(l *EntryLog) {
	FormCluster(l, 3)
	l.Do(RegisterCommand(&statev1.Node{Id: "n2", Name: "n2", PeerAddress: "127.0.0.1:1"}))
	l.Do(ReportCommand(1, []*statev1.OutboxItem{
		{Id: 1, Spec: OrderKey.Proto(), Transition: machine.TransitionProto(PayStep)},
		{Id: 2, Spec: OrderKey.Proto(), Transition: machine.TransitionProto(model.Transition{From: "x", Action: "y", To: "z"}), Deviation: &statev1.Deviation{Verdict: not, First: machine.StepRef{Key: Key1, Incarnation: 1, Seq: 2}.Proto()}},
	}))
	l.Do(ChangeModeCommand(OrderKey, sealing, time.Minute, 0))
	l.Do(ReportCommand(2, nil, &statev1.ModelAcknowledgement{Spec: OrderKey.Proto(), ModeRevision: 2}))
	l.Do(ChangeModeCommand(OrderKey, learning, 0, 0))
	for _, kind := range []string{"accept", "reject"} {
		a := Args{At: "busy", Words: []string{kind, "order", "t=x/" + kind + "/z", "owner=ops", "reason=r", "expires=1h"}}
		l.Do(a.ReviewCommand())
	}
}

// AllButOneSlot returns a split that leaves shard 1 only the first slot.
func AllButOneSlot() *statev1.Split {
	return &statev1.Split{Parent: 1, Child: 2, First: 1, End: ring.Slots, Voters: []string{"n1"}}
}

// RequestID returns a UUIDv7 with the given time. The same number gives the same id.
func RequestID(at time.Time, n int) string {
	var u uuid.UUID
	binary.BigEndian.PutUint64(u[:8], uint64(at.UnixMilli())<<16)
	binary.BigEndian.PutUint64(u[8:], uint64(n))
	u[6], u[8] = 0x70, 0x80
	return u.String()
}

// Numbered returns the prefix followed by the number, such as k7.
func Numbered(prefix string, n int) string { return fmt.Sprintf("%s%d", prefix, n) }
