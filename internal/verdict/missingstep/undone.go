package missingstep

import (
	"hash/crc32"
	"slices"

	"github.com/spexio/spex/internal/verdict/rounds"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// A step whose commit was lost stays in its history, since it may have had effects. Its service may take it again while the other
// services go on, or the whole instance may go on from a state before it. That may happen at any later time, but only once: a way spends
// a token for each step that is taken again, and the whole mark by going back or with the last token.

// NoStep is the action of a mark for undone steps, if no step is missing.
const NoStep = "__none__"

// NamesAction reports whether a mark stands for a missing step with a known action.
func NamesAction(m *statev1.MissingStep) bool { return len(m.Actions) > 0 && !OnlyUndoes(m) }

// OnlyUndoes reports whether a mark stands for no missing step.
func OnlyUndoes(m *statev1.MissingStep) bool {
	return m.Undone != nil && slices.Equal(m.Actions, []string{NoStep})
}

// Undoing returns the marks for undone steps.
func (all Steps) Undoing() Steps {
	return all.Where(func(m *statev1.MissingStep) bool { return m.Undone != nil })
}

// Undone counts the undone steps that the marks name with an action.
func (all Steps) Undone(action string) (n int) {
	for _, m := range all {
		for _, st := range m.GetUndone().GetCommit().GetSteps() {
			if st.Action == action {
				n++
			}
		}
	}
	return n
}

// UndoAny reports whether steps may be undone that the marks do not name. After a lost beginning, another entity may get the identifier.
func (all Steps) UndoAny() bool { return all.Undone("")+all.Undone(spec.Initialisation) > 0 }

// An allowance is what ways may spend of a mark for undone steps.
type allowance struct {
	*statev1.Undone
	// whole stands for the mark, and tokens has one for each step, sorted.
	whole  uint32
	tokens []uint32
}

type allowances []allowance

func (all Steps) allowances() (list allowances) {
	for _, m := range all {
		a := allowance{Undone: m.Undone, whole: ^idOf(m)}
		for _, st := range a.GetCommit().GetSteps() {
			a.tokens = append(a.tokens, a.token(st.Action))
		}
		slices.Sort(a.tokens)
		list = append(list, a)
	}
	return list
}

func (a allowance) token(action string) uint32 {
	return crc32.Update(a.whole, crc32.IEEETable, []byte(action+"."))
}

func (a allowance) isToken(id uint32) bool { return slices.Contains(a.tokens, id) }

// usedUp returns a way that has spent the whole mark.
func (a allowance) usedUp(spent []uint32) []uint32 {
	return spending(slices.DeleteFunc(slices.Clone(spent), a.isToken), a.whole)
}

func spending(spent []uint32, id uint32) []uint32 {
	at, _ := slices.BinarySearch(spent, id)
	return slices.Insert(slices.Clone(spent), at, id)
}

// knows reports whether a way can spend an id.
func (list allowances) knows(id uint32) bool {
	return slices.ContainsFunc(list, func(a allowance) bool { return a.whole == id || a.isToken(id) })
}

// retake returns a way after it has taken an undone step again. If it has no such step left, it stays as it is.
func (list allowances) retake(spent []uint32, action string) (_ []uint32, ok bool) {
	for _, a := range list {
		if slices.Contains(spent, a.whole) {
			continue
		}
		next := spending(spent, a.token(action))
		own := slices.DeleteFunc(slices.Clone(next), func(id uint32) bool { return !a.isToken(id) })
		switch {
		case !a.isToken(a.token(action)), !isPart(own, a.tokens):
		case len(own) == len(a.tokens):
			return a.usedUp(spent), true
		default:
			return next, true
		}
	}
	return spent, false
}

// goBack adds the ways that go on from a state before the undone steps. Once a step is taken again, that is possible only if other
// services had steps between them.
func (list allowances) goBack(w *ways) {
	for _, a := range list {
		for _, state := range w.states {
			for _, spent := range w.to[state] {
				isPast := len(a.BackTo) == 1 && slices.ContainsFunc(spent, a.isToken)
				if isPast || slices.Contains(spent, a.whole) {
					continue
				}
				for _, earlier := range a.BackTo {
					w.add(earlier, list.usedUpOf(a.Commit.Source, spent))
				}
			}
		}
	}
}

// usedUpOf returns a way that has spent all marks of a source: its database is in one state, however often it has gone back.
func (list allowances) usedUpOf(source string, spent []uint32) []uint32 {
	for _, a := range list {
		if a.Commit.Source == source && !slices.Contains(spent, a.whole) {
			spent = a.usedUp(spent)
		}
	}
	return spent
}

// stay adds to w the ways on which a step only repeats an undone one. It reports whether there are any.
func (list allowances) stay(reached ways, action string, w *ways) (repeats bool) {
	for _, state := range reached.states {
		for _, spent := range reached.to[state] {
			next, ok := list.retake(spent, action)
			if !ok {
				next, ok = list.retake(spent, "")
			}
			if ok {
				w.add(state, next)
				repeats = true
			}
		}
	}
	return repeats
}

// BoundedUndone returns at most rounds.Exact of some undone steps. One without an action stands for the earlier ones.
func BoundedUndone(steps []*typesv1.UndoneStep) []*typesv1.UndoneStep {
	if len(steps) <= rounds.Exact {
		return steps
	}
	return append([]*typesv1.UndoneStep{{}}, steps[len(steps)-rounds.Exact+1:]...)
}

// mergeUndone gives a mark the undone steps of a newer one too.
func mergeUndone(u, newer *statev1.Undone) {
	u.BackTo, u.Since = union(u.BackTo, newer.BackTo), min(u.Since, newer.Since)
	u.Commit.Steps = BoundedUndone(slices.Concat(u.Commit.Steps, newer.Commit.Steps))
	u.Commit.Source, u.Commit.Time = newer.Commit.Source, newer.Commit.Time
}
