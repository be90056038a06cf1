package order

import (
	"time"

	"github.com/spexio/spex/internal/testkit/reference"
	"github.com/spexio/spex/internal/verdict/missingstep"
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
