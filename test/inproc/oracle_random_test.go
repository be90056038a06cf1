package inproc

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// holdTime is the cause_timeout of random specifications.
const holdTime = 5 * time.Second

// dice draws specifications and steps.
type dice struct{ *rand.Rand }

func newDice(seed int) dice { return dice{rand.New(rand.NewPCG(uint64(seed), 0))} }

func (d dice) oneIn(n int) bool { return d.IntN(n) == 0 }

func anyOf[T any](d dice, list []T) T { return list[d.IntN(len(list))] }

// move draws a transition of a part. Few actions make choices and states with the same future likely.
func (d dice) move(part, from, to int) move {
	actions := []string{"sign", "file", fmt.Sprint("lift", part), fmt.Sprint("turn", part), fmt.Sprint("wash", part), internalAction}
	return move{fmt.Sprint("room", from), anyOf(d, actions), fmt.Sprint("room", to)}
}

func withMove(list []move, m move) []move {
	if slices.Contains(list, m) {
		return list
	}
	return append(list, m)
}

func (d dice) rulebook(parts int) *rulebook {
	r := &rulebook{accepted: map[move]time.Time{}}
	for p := range parts {
		states := 2 + d.IntN(6/parts)
		// The first action belongs to this part alone, so the whole can always begin.
		list := []move{{"room0", fmt.Sprint("lift", p), "room1"}}
		for to := 2; to < states; to++ {
			list = append(list, d.move(p, d.IntN(to), to))
		}
		for range 1 + d.IntN(states+1) {
			list = withMove(list, d.move(p, d.IntN(states), d.IntN(states)))
		}
		r.parts = append(r.parts, list)
	}
	return r
}

// revise returns the next version: each part may lose a transition, and gain one.
func (d dice) revise(old *rulebook) *rulebook {
	r := &rulebook{accepted: maps.Clone(old.accepted)}
	for p, list := range old.parts {
		list = slices.Clone(list)
		if i := d.IntN(len(list)); i > 0 {
			list = slices.Delete(list, i, i+1)
		}
		r.parts = append(r.parts, withMove(list, d.move(p, d.IntN(2), d.IntN(4))))
	}
	// The new version inherits all acceptances, except for steps that it specifies, or that it forbids and the old version allowed.
	allows := func(version *rulebook, m move) bool { return slices.Contains(version.targets(m.from, m.action), m.to) }
	maps.DeleteFunc(r.accepted, func(m move, _ time.Time) bool {
		_, rule := (&rulebook{parts: r.parts}).judge(m)
		return rule == "specified" || allows(old, m) && !allows(r, m)
	})
	return r
}

func (d dice) state(r *rulebook) string {
	var names []string
	for _, p := range r.parts {
		m := anyOf(d, p)
		names = append(names, anyOf(d, []string{m.from, m.to}))
	}
	return strings.Join(names, ", ")
}

// allowedStep draws a step that the specification allows, if there is one.
func (d dice) allowedStep(r *rulebook, from string) (move, bool) {
	var list []move
	for _, action := range r.actions() {
		for _, to := range slices.Concat(r.direct(from, action), r.targets(from, action)) {
			list = append(list, move{from, action, to})
		}
	}
	if len(list) == 0 {
		return move{from, anyOf(d, r.actions()), d.state(r)}, false
	}
	return anyOf(d, list), true
}

// step draws the step of a program with bugs.
func (d dice) step(r *rulebook, from string) move {
	m, _ := d.allowedStep(r, from)
	switch d.IntN(16) {
	case 0:
		m.action = anyOf(d, r.actions())
	case 1:
		m.action = "smuggle"
	case 2, 3:
		m.to = d.state(r)
	case 4:
		m.to = strings.Replace(m.to, "room", anyOf(d, []string{"rom", "Room"}), 1)
	case 5:
		m.action, m.to = internalAction, from
	}
	return m
}

func movesToProto(moves ...move) (list []*typesv1.Transition) {
	for _, m := range moves {
		list = append(list, &typesv1.Transition{From: m.from, Action: m.action, To: m.to})
	}
	return list
}

func moveOf(t *typesv1.Transition) move { return move{t.GetFrom(), t.GetAction(), t.GetTo()} }

func (r *rulebook) specification(name string, first typesv1.FirstModel) *typesv1.Specification {
	s := &typesv1.Specification{Name: name, FirstModel: first, CauseTimeout: durationpb.New(holdTime)}
	if len(r.parts) == 1 {
		s.Transitions = movesToProto(r.parts[0]...)
		return s
	}
	for i, p := range r.parts {
		s.Parts = append(s.Parts, &typesv1.SpecificationPart{Name: fmt.Sprint("part", i), Transitions: movesToProto(p...)})
	}
	return s
}
