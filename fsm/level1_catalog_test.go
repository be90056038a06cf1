package fsm

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/machinetest"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// oldCatalog draws the entries of the catalog of a cluster with two shards.
type oldCatalog struct{ oldLog }

func newOldCatalog(t *testing.T, seed uint64) *oldCatalog {
	o := &oldCatalog{oldLog{T: t, m: NewCatalog(), fresh: func() machinetest.Machine { return NewCatalog() }, rand: rand.NewPCG(seed, 2), now: base}}
	o.draw = o.commands
	o.entry(&statev1.Command{Kind: &statev1.Command_FormCluster{FormCluster: &statev1.FormCluster{
		ClusterId: "c", Shards: 2, Replicas: 1, FeatureLevel: 1, Nodes: []*statev1.Node{{Id: "n1", FeatureLevel: 1}},
		Placements: []*statev1.ShardPlacement{{Shard: 1, Replicas: []string{"n1"}}, {Shard: 2, Replicas: []string{"n1"}}},
		Slots:      []*statev1.SlotRange{{Last: 8191, Shard: 1}, {First: 8192, Last: 16383, Shard: 2}},
	}}})
	o.entry(o.apply("order")...)
	return o
}

func (o *oldCatalog) catalog() *Catalog { return o.m.(*Catalog) }

// key is most often the version that new instances get.
func (o *oldCatalog) key() SpecKey {
	name := o.of("order", "order", "loan")
	v, found := o.catalog().Spec("default", name, 0)
	if !found || o.n(4) == 0 {
		return SpecKey{Namespace: "default", Name: name, Version: uint64(1 + o.n(4))}
	}
	return v.Key
}

func (o *oldCatalog) apply(name string) []*statev1.Command {
	def := o.oldSpec(name)
	def.HistoryLimit, def.OnMissingModel = uint32(1+o.n(3)), typesv1.OnMissingModel(o.n(3))
	p, cmds := o.payload(def)
	return append(cmds, machinetest.ApplySpecCommand(name, p))
}

func (o *oldCatalog) commands() (cmds []*statev1.Command) {
	for range 1 + o.n(3) {
		cmds = append(cmds, o.command()...)
	}
	for _, cmd := range cmds {
		cmd.Principal = o.of("", "ann")
	}
	return cmds
}

func (o *oldCatalog) command() []*statev1.Command {
	key := o.key()
	m, _ := o.catalog().Model(key)
	shard := uint32(1 + o.n(2))
	var cmd *statev1.Command
	switch o.n(24) {
	case 0, 1:
		return o.apply(o.of("order", "loan"))
	case 2:
		cmd = &statev1.Command{Kind: &statev1.Command_DeleteSpecification{DeleteSpecification: &statev1.DeleteSpecification{Namespace: "default", Name: key.Name}}}
	case 3, 4, 5:
		p, cmds := o.payload(&statev1.ModelImport{Transitions: o.transitions(4), Learning: o.n(2) == 0, Replace: o.n(4) == 0})
		return append(cmds, machinetest.ImportCommand(key.Name, p))
	case 6, 7:
		mode := []typesv1.ModelMode{learning, sealing, sealing, sealed}[o.n(4)]
		cmd = machinetest.ChangeModeCommand(key, mode, time.Duration(o.n(60))*time.Minute, m.ModeRevision*uint64(o.n(2)))
	case 8, 9, 10, 11:
		cmd = machinetest.ReportCommand(shard, o.items(key))
	case 12, 13, 14:
		return []*statev1.Command{
			machinetest.ReportCommand(1, nil, &statev1.ModelAcknowledgement{Spec: key.Proto(), ModeRevision: m.ModeRevision}),
			machinetest.ReportCommand(2, nil, &statev1.ModelAcknowledgement{Spec: key.Proto(), ModeRevision: m.ModeRevision + uint64(o.n(2))}),
		}
	case 15, 16:
		return o.judge(key)
	case 17, 18, 19:
		return o.review(key, m.Version)
	case 20:
		return o.retire(key)
	case 21, 22:
		return o.place(shard)
	default:
		versions, reports := uint64(o.n(3)), uint64(o.n(4)*50)
		cmd = &statev1.Command{Kind: &statev1.Command_ChangeSettings{ChangeSettings: &statev1.ChangeSettings{SpecVersions: &versions, ReportRetention: &reports}}}
	}
	return []*statev1.Command{cmd}
}

// items returns the items that a shard hands over.
func (o *oldCatalog) items(key SpecKey) (items []*statev1.OutboxItem) {
	for i, t := range o.transitions(4) {
		item := &statev1.OutboxItem{Id: o.index + uint64(i), Spec: key.Proto(), Transition: t}
		if o.n(2) == 0 {
			item.Deviation = &statev1.Deviation{
				Verdict: []typesv1.Verdict{still, not}[o.n(2)], Reason: "R", Explanation: "Because.", Grade: "EXTRA_BEHAVIOUR",
				First: StepRef{Key: Key{Namespace: "default", ID: "k"}, Incarnation: o.index, Seq: 2}.Proto(), TimeUnixNano: o.now.UnixNano(),
			}
		}
		items = append(items, item)
	}
	return items
}

func (o *oldCatalog) judge(key SpecKey) (cmds []*statev1.Command) {
	task, _ := o.catalog().JointTask(key, 1)
	for _, t := range task.Next {
		cmds = append(cmds, machinetest.JudgeCommand(key, t, &typesv1.JointJudgement{
			Verdict: []typesv1.Verdict{still, still, not}[o.n(3)], Joint: o.n(2) == 0, ModelVersion: task.ModelVersion, PendingVersion: task.PendingVersion + uint64(o.n(5)/4),
		}))
	}
	return cmds
}

func (o *oldCatalog) review(key SpecKey, version uint64) []*statev1.Command {
	list := o.transitions(3)
	switch o.n(4) {
	case 0:
		return []*statev1.Command{{Kind: &statev1.Command_RejectDeviations{RejectDeviations: &statev1.RejectDeviations{Spec: key.Proto(), Transitions: list, Owner: "team", Reason: "r"}}}}
	case 1:
		return []*statev1.Command{{Kind: &statev1.Command_WithdrawAcceptances{WithdrawAcceptances: &statev1.WithdrawAcceptances{Spec: key.Proto()}}}}
	}
	c := &statev1.AcceptDeviations{Spec: key.Proto(), Transitions: list, Owner: "team", Reason: "r", IfVersion: version * uint64(o.n(2))}
	if o.n(2) == 0 {
		c.ExpiresAt = o.now.Add(time.Duration(o.n(300)-10) * time.Minute).UnixNano()
	}
	return []*statev1.Command{{Kind: &statev1.Command_AcceptDeviations{AcceptDeviations: c}}}
}

// retire begins to retire old versions, and makes the shards drop them.
func (o *oldCatalog) retire(key SpecKey) []*statev1.Command {
	keys := append(o.catalog().Retirable(2), key)
	var cmds []*statev1.Command
	for _, k := range keys {
		cmds = append(cmds, &statev1.Command{Kind: &statev1.Command_RetireSpecification{RetireSpecification: &statev1.RetireSpecification{Spec: k.Proto()}}})
	}
	for shard := range uint32(1 + o.n(2)) {
		r := &statev1.ReportShard{Shard: shard + 1}
		for _, k := range keys {
			r.Dropped = append(r.Dropped, k.Proto())
		}
		cmds = append(cmds, &statev1.Command{Kind: &statev1.Command_ReportShard{ReportShard: r}})
	}
	return cmds
}

func (o *oldCatalog) place(shard uint32) []*statev1.Command {
	node := o.of("n1", "n2", "n3")
	cmd := &statev1.Command{}
	switch o.n(8) {
	case 0, 1:
		level := uint32(o.n(2)) // a release before 1 says nothing
		cmd = machinetest.RegisterCommand(&statev1.Node{Id: node, Name: node, PeerAddress: o.of("a", "b"), FeatureLevel: level})
	case 2:
		cmd.Kind = &statev1.Command_SetNodeState{SetNodeState: &statev1.SetNodeState{Node: node, State: statev1.NodeState(o.n(6))}}
	case 3:
		cmd.Kind = &statev1.Command_ForgetNode{ForgetNode: &statev1.ForgetNode{Node: node}}
	case 4:
		cmd.Kind = &statev1.Command_PlaceReplica{PlaceReplica: &statev1.PlaceReplica{Shard: shard, Node: node}}
	case 5:
		cmd.Kind = &statev1.Command_UnplaceReplica{UnplaceReplica: &statev1.UnplaceReplica{Shard: shard, Node: node}}
	case 6:
		paused, dead, replicas := o.n(2) == 0, int64(time.Duration(o.n(50))*time.Minute), uint32(o.n(3))
		cmd.Kind = &statev1.Command_SetPlacement{SetPlacement: &statev1.SetPlacement{Paused: &paused, DeadAfterNanos: &dead, Replicas: &replicas}}
	default:
		cmd.Kind = &statev1.Command_MarkShardFormed{MarkShardFormed: &statev1.MarkShardFormed{Shard: shard}}
	}
	return []*statev1.Command{cmd}
}
