package order

import (
	"time"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/testkit/reference"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file has the holes besides a dropped step.

// causeTimeout is longer than any delay of a cause that comes.
const causeTimeout = time.Minute

var skippedRecord = holeScene("a skipped record", anyStep, func(l *life, st *reference.Step) {
	st.Hole, st.AnyAction = true, l.dice.oneIn(2)
	l.losses[st.Number] = missingstep.Skipped
})

// unseen adds a hole of any steps, of which nobody tells. st is what has truly happened.
func (l *life) unseen(st reference.Step) {
	l.happen(st)
	st.Number, st.Process, st.Arrived = len(l.Steps)+1, "", st.Time
	st.Hole, st.AnyAction, st.AnyNumber = true, true, true
	l.Steps = append(l.Steps, st)
}

// loseSteps lets some correct steps happen unseen, once all earlier steps have arrived.
func (l *life) loseSteps(n int) {
	l.unseen(reference.Step{Action: reference.Look, Time: l.now + 1})
	l.now += 2 * causeTimeout
	for range n {
		l.unseen(l.find(1, l.isCorrect)[0])
	}
}

func lossScene(name, action string) scene {
	return scene{name, func(l *life) bool {
		l.loseSteps(l.dice.IntN(5))
		l.pause(time.Second, action)
		return true
	}}
}

var (
	restoreWithLoss = lossScene("a restore", reference.Restore)
	recovery        = lossScene("a recovery", reference.Recovery)
)

var lostCause = scene{"a cause that never comes", func(l *life) bool {
	l.loseSteps(l.dice.between(1, 2))
	l.ordinaryStep()
	named := &l.Steps[len(l.Steps)-1]
	named.Cause = named.Number - 1
	l.pause(2*causeTimeout, reference.Look)
	return true
}}

// ofAnyInstance is the loss of a hole whose instance Spex is not told.
const ofAnyInstance = "of any instance"

// cut makes a hole of one step with any action, at a place that its source proves. Spex may hear of it before or after the next steps.
func cut(l *life, st *reference.Step) {
	st.Hole, st.AnyAction, st.Process, st.Version = true, true, "", 0
	st.Arrived = st.Time + pick(l.dice, 0, l.dice.upTo(20*time.Second))
	l.losses[st.Number] = ofAnyInstance
}

var cutLine = holeScene("a cut line", anyStep, cut)

// cutLineOfAnother loses no step of the instance, but nobody can know that.
var cutLineOfAnother = scene{"a cut line of another instance", func(l *life) bool {
	l.pause(time.Second, reference.Look)
	cut(l, &l.Steps[len(l.Steps)-1])
	return true
}}

var gapInTopic = scene{"a gap in a topic", func(l *life) bool {
	l.loseSteps(l.dice.IntN(5))
	l.losses[len(l.Steps)] = ofAnyInstance
	l.pause(time.Second, reference.Look)
	return true
}}

// loseOfAnyInstance counts a bad record, and tells all shards of a hole without its instance.
// A gap ends with st, and has the unseen steps before it.
func (h *hearing) loseOfAnyInstance(st reference.Step) {
	at := h.start.Add(st.Time).UnixNano()
	loss := &statev1.StrayLoss{Id: uint64(st.Number), Reason: missingstep.Skipped, From: at, Until: at, Steps: 1}
	for first := st; first.AnyNumber; first = h.step(first.Number - 1) {
		loss.Reason, loss.Steps, loss.From = missingstep.Gap, 0, h.start.Add(first.Time).UnixNano()
	}
	losses := &statev1.StrayLosses{Namespace: namespace, Spec: h.specification.Name, List: []*statev1.StrayLoss{loss}}
	counted := &statev1.CountedRecords{
		Namespace: namespace, Spec: losses.Spec, Reporter: ledger.Source("log"), Outcome: int32(ledger.BadRecord), Run: &statev1.RunCount{Run: loss.Id, Count: 1},
	}
	h.propose(&statev1.Command{Kind: &statev1.Command_CountRecords{CountRecords: &statev1.CountRecords{Counts: []*statev1.CountedRecords{counted}}}})
	m := h.machines
	for _, g := range m.groups {
		m.value(m.propose(g, &statev1.Command{Kind: &statev1.Command_RecordStrayLosses{RecordStrayLosses: losses}})[0])
		for _, cmd := range g.leader.ExcusesFor(losses) {
			m.value(m.propose(g, cmd)[0])
		}
	}
}

const rivalName = "rival"

// shareID lets another specification, which has one of the actions, begin an instance with the same id. Each step with that action may
// then be of either instance, so it is a hole.
func (l *life) shareID() {
	action := l.Steps[1+l.dice.IntN(len(l.Steps)-1)].Action
	for i := range l.Steps {
		if st := &l.Steps[i]; st.Action == action && st.Process != "" && st.Number > 1 {
			st.Hole = true
			l.losses[st.Number] = missingstep.IDClash
		}
	}
}

// deliverBesideRival sends a step as it is, after the beginning of an instance with the same id whose specification has its action.
func (h *hearing) deliverBesideRival(st reference.Step) {
	m, g := h.machines, h.machines.groupOf(lifeID)
	if m.newest[rivalName].Version == 0 {
		m.apply(&typesv1.Specification{Name: rivalName, InitialState: "a", Transitions: []*typesv1.Transition{{From: "a", Action: st.Action, To: "a"}}})
	}
	beginning := &statev1.InitInstance{Key: &statev1.Key{Namespace: namespace, Id: lifeID}, Spec: rivalName, SpecVersion: m.install(g, rivalName).Version}
	if m.propose(g, &statev1.Command{Kind: &statev1.Command_InitInstance{InitInstance: beginning}})[0].Err == nil {
		m.Fatal("two instances have one id")
	}
	h.propose(api.StepCommand(h.request(st), nil))
}

// adopt begins a life whose first steps nobody has seen. They end in the state after open.
func adopt(l *life) {
	l.Start, _ = l.Start.Take(reference.Step{Action: "open", Hole: true})
	l.happen(reference.Step{Action: "open", Balance: l.balance})
	l.loseSteps(l.dice.IntN(12))
	for l.instance.State() != l.Start.State() {
		l.loseSteps(1)
	}
	l.pause(time.Second, reference.Adoption)
}

// refuseOpening begins a life whose first step overtakes the beginning, and is not sent again.
func refuseOpening(l *life) {
	l.begin()
	first := &l.Steps[0]
	first.Hole, first.Arrived = true, first.Time
	l.losses[first.Number] = missingstep.Refused
}
