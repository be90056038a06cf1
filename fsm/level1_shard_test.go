package fsm

import (
	"math/rand/v2"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/fsm/internal/machinetest"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// oldShard draws the entries of a shard.
type oldShard struct {
	oldLog
	specs []SpecKey
	ids   []Key
}

func newOldShard(t *testing.T, seed uint64, level uint32, vary func(*oldLog, proto.Message)) *oldShard {
	o := &oldShard{oldLog: oldLog{T: t, m: NewShard(), fresh: func() machinetest.Machine { return NewShard() }, rand: rand.NewPCG(seed, 1), now: base, level: level, vary: vary}}
	o.draw = o.commands
	for _, id := range []string{"1", "2", "3", "4"} {
		o.ids = append(o.ids, Key{Namespace: "a", ID: id})
	}
	for _, key := range []SpecKey{{Namespace: "a", Name: "order", Version: 1}, {Namespace: "a", Name: "order", Version: 2}, {Namespace: "a", Name: "other", Version: 1}} {
		o.specs = append(o.specs, key)
		o.entry(o.install(key)...)
	}
	return o
}

func (o *oldShard) shard() *Shard { return o.m.(*Shard) }

func (o *oldShard) spec() SpecKey { return o.specs[o.n(len(o.specs))] }

func (o *oldShard) key() Key { return o.ids[o.n(len(o.ids))] }

func (o *oldShard) commands() []*statev1.Command {
	var cmds []*statev1.Command
	for range 1 + o.n(4) {
		switch kind := o.n(40); {
		case kind < 26:
			cmds = append(cmds, o.request())
		case kind < 31:
			cmds = append(cmds, o.verdicts()...)
		default:
			return append(cmds, o.work(kind)...)
		}
	}
	return cmds
}

// request returns a command of a client. Most steps are steps of the specification.
func (o *oldShard) request() *statev1.Command {
	key := o.key()
	v, live := o.shard().Instance(key)
	switch kind := o.n(20); {
	case kind == 0:
		c := &statev1.DeleteInstance{RequestId: o.requestID()}
		if live && o.n(2) == 0 {
			c.Incarnation, c.LastSeq = v.Incarnation, v.Seq-uint64(o.n(2))
		}
		return deleteCommand(key, c)
	case kind == 1:
		spec := o.spec()
		return mockCommand(key, &statev1.MockInstance{Spec: spec.Name, SpecVersion: spec.Version, State: o.of("kept", "paid"), RequestId: o.requestID()})
	case !live || kind == 2:
		spec := o.spec()
		return initCommand(key, &statev1.InitInstance{
			Spec: spec.Name, SpecVersion: spec.Version, InitialState: o.of("", "", "", "paid"), RequestId: o.requestID(), Meta: map[string]string{"k": o.of("v", "w")},
		})
	}
	c := &statev1.Step{RequestId: o.requestID()}
	if o.n(3) == 0 {
		c.ExpectedSeq = v.Seq + uint64(o.n(3))
	}
	if o.n(4) == 0 {
		t := o.transition()
		return stepCommand(key, o.of("pay", "cancel", "ship", "hold", "refund"), t.GetTo(), c)
	}
	switch v.State {
	case "new":
		if o.n(3) == 0 {
			return stepCommand(key, "__internal__", "kept", c)
		}
		return stepCommand(key, o.of("pay", "pay", "hold"), "paid", c)
	case "kept":
		return stepCommand(key, o.of("pay", "hold", "cancel"), "paid", c)
	}
	return stepCommand(key, "ship", "shipped", c)
}

// verdicts judges steps that await a verdict, some of them by the wrong versions.
func (o *oldShard) verdicts() (cmds []*statev1.Command) {
	for _, c := range o.shard().Cases(StepRef{}, 3) {
		verdict := []typesv1.Verdict{ok, still, still, not, not}[o.n(5)]
		cmds = append(cmds, verdictCommand(c.Ref, &typesv1.Judgement{
			Verdict: verdict, Reason: o.of("A", "B"), Explanation: "Because.", Grade: o.of("EQUIVALENT", "COVERAGE_GAP"), WithPending: []typesv1.Verdict{0, still, not}[o.n(3)],
			SpecVersion: c.Spec.Version, ModelVersion: c.ModelVersion, PendingVersion: c.PendingVersion + uint64(o.n(8)/7),
		}))
	}
	return cmds
}

// work returns the commands that the leader of a shard proposes without a request.
func (o *oldShard) work(kind int) []*statev1.Command {
	key := o.spec()
	st, _ := o.shard().Spec(key)
	switch kind {
	case 37:
		items := o.shard().Outbox(5)
		if len(items) == 0 {
			return nil
		}
		return []*statev1.Command{ackCommand(items[o.n(len(items))].GetId())}
	case 33, 34:
		return o.extend(key, st.ModelVersion)
	case 35, 36:
		mode := []typesv1.ModelMode{learning, sealing, sealed, sealed, sealed}[o.n(5)]
		return []*statev1.Command{modeCommand(key, mode, st.ModeRevision+uint64(o.n(5)+3)/4, st.ModelVersion)}
	case 31, 32:
		var cmds []*statev1.Command
		due, _ := o.shard().Due(o.now, 3)
		for _, d := range due {
			cmds = append(cmds, d.Command())
		}
		return append(cmds, machinetest.LeadCommand(o.index))
	case 38:
		if o.n(2) == 0 {
			c := &statev1.SetRetention{Reports: uint64(o.n(4) * 50), RequestWindowNanos: int64(time.Duration(o.n(20)) * time.Hour), Tombstones: uint64(o.n(2) * 1000)}
			return []*statev1.Command{{Kind: &statev1.Command_SetRetention{SetRetention: c}}}
		}
		return []*statev1.Command{{Kind: &statev1.Command_DropSpecification{DropSpecification: &statev1.DropSpecification{Spec: key.Proto()}}}}
	}
	return o.install(SpecKey{Namespace: key.Namespace, Name: key.Name, Version: key.Version + uint64(o.n(2))})
}

func (o *oldShard) install(key SpecKey) []*statev1.Command {
	c := &statev1.SpecificationContent{Specification: o.oldSpec(key.Name), Model: &statev1.ModelContent{}}
	if o.n(3) > 0 {
		c.FrontierTable = oldTable()
	}
	if o.n(2) == 0 {
		c.Specification.TransitionTimeout, c.Specification.PruneTimeout = durationpb.New(time.Hour), durationpb.New(5*time.Hour)
		c.Specification.PrunableStates = &typesv1.PrunableStates{Kind: typesv1.PrunableStates_Kind(o.n(4)), States: []string{"paid"}}
	}
	if o.n(2) == 0 {
		c.Model.Version = 1
		for _, t := range c.Specification.GetTransitions()[:o.n(6)] {
			c.Model.Transitions = append(c.Model.Transitions, &statev1.VersionedTransition{Transition: t, Version: 1})
		}
		c.Model.Transitions = append(c.Model.Transitions, &statev1.VersionedTransition{Transition: &typesv1.Transition{Action: "__initialisation__", To: "new"}, Version: 1})
	}
	if o.index > 3 && o.n(2) == 0 {
		o.specs = append(o.specs, key)
	}
	p, cmds := o.payload(c)
	return append(cmds, installCommand(key, p, []typesv1.ModelMode{learning, sealed, sealed, absent}[o.n(4)], 1+uint64(o.n(2))))
}

// extend adds the learned transitions to the model, and some imported ones.
func (o *oldShard) extend(key SpecKey, version uint64) []*statev1.Command {
	c := &statev1.ModelContent{FromVersion: version, Version: version + 1, Complete: o.n(3) == 0}
	for _, item := range o.shard().Outbox(20) {
		if SpecKeyOf(item.GetSpec()) == key && item.GetDeviation() == nil {
			c.Transitions = append(c.Transitions, &statev1.VersionedTransition{Transition: item.GetTransition(), Version: version + 1})
		}
	}
	for _, t := range o.transitions(4) {
		c.Transitions = append(c.Transitions, &statev1.VersionedTransition{Transition: t, Version: version + 1})
	}
	p, cmds := o.payload(c)
	return append(cmds, extendCommand(key, p))
}
