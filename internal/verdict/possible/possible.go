// Package possible keeps the possible deviations of an instance, and puts them into words.
//
// The steps of an instance are read by version and time. A fault of that reading is a deviation if no history that fits the evidence
// avoids it. Otherwise it is a possible deviation: it keeps its name, and says why it is not proved. State machines store a List, so
// a change of any of its results raises the feature level.
package possible

import (
	"slices"

	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/model"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Why the order of two steps is unknown. The values are stored, and users see them. All other reasons are those of package missingstep.
const (
	CloseSteps   = "close_steps"
	SameVersion  = "same_version"
	TwoReporters = "two_reporters"
	Clocks       = "clocks"
	SourceClock  = "source_clock"
	SearchLimit  = "search_limit"
)

// causes has the reasons of each doubt that have their own remedy, and so their own key, whose cause is their place here from 1 on. The
// reasons of marks share the cause 0, since an instance may have several of them for one fault.
var causes = map[ledger.Outcome][]string{
	ledger.OrderUnknown: {CloseSteps, SameVersion, TwoReporters, Clocks, SourceClock, SearchLimit},
	ledger.LacksStep:    {missingstep.Adoption, missingstep.Gap, missingstep.Missed, missingstep.NoKey, missingstep.NoAction, missingstep.Repeated, missingstep.Mock, missingstep.Migration, missingstep.Rollout, missingstep.Unseen, missingstep.LostCommit},
}

const (
	// MaxNames bounds the names of an instance. Further possible deviations share one without a name.
	MaxNames = 16
	// maxSteps bounds the steps that a possible deviation of an instance names.
	maxSteps = 8
)

// Deviation is one possible deviation. A stored one is never changed.
type Deviation = typesv1.PossibleDeviation

// OfStep returns the possible deviation for a forbidden transition.
func OfStep(t model.Transition, seq uint64) *Deviation {
	return &Deviation{Kind: ledger.Step, Transition: &typesv1.Transition{From: t.From, Action: t.Action, To: t.To}, Seqs: []uint64{seq}}
}

// OfTimeout returns the possible deviation for too long a stay in the state after a step.
func OfTimeout(state string, seq uint64) *Deviation {
	return &Deviation{Kind: ledger.Timeout, Transition: &typesv1.Transition{From: state}, Seqs: []uint64{seq}}
}

// OfFinding returns the possible deviation for a broken rule, a missed deadline or the timeout of a state.
func OfFinding(f *typesv1.Finding) *Deviation {
	if f.GetKind() == ledger.Timeout {
		return OfTimeout(f.GetKey()[0], f.GetSeq())
	}
	return &Deviation{Kind: f.GetKind(), Rule: f.GetRule(), Seqs: []uint64{f.GetSeq()}}
}

// OnlyAt returns a possible deviation with one of its steps.
func OnlyAt(d *Deviation, seq uint64) *Deviation {
	return &Deviation{Kind: d.Kind, Transition: d.Transition, Rule: d.Rule, Reason: d.Reason, Seqs: []uint64{seq}}
}

// Unnamed returns what stands for the doubt that a level below feature.Possible has counted without a name.
func Unnamed(doubt ledger.Outcome) *Deviation { return &Deviation{Reason: doubt.String()} }

// IsUnnamed reports whether Unnamed has made a possible deviation.
func IsUnnamed(d *Deviation) bool { return d.GetReason() == DoubtOf(d).String() }

// DoubtOf returns ledger.OrderUnknown or ledger.LacksStep.
func DoubtOf(d *Deviation) ledger.Outcome {
	if d.GetReason() == ledger.OrderUnknown.String() || slices.Contains(causes[ledger.OrderUnknown], d.GetReason()) {
		return ledger.OrderUnknown
	}
	return ledger.LacksStep
}

// KeyOf returns the key under which a ledger counts the instances of a specification that have a possible deviation.
func KeyOf(namespace, spec string, d *Deviation) ledger.Key {
	if IsUnnamed(d) {
		return ledger.OutcomeKey(namespace, spec, "", DoubtOf(d))
	}
	t := d.GetTransition()
	fault := ledger.Key{
		Namespace: namespace, Spec: spec, Kind: d.GetKind(), Rule: d.GetRule(),
		Transition: model.Transition{From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo()},
	}
	doubt := DoubtOf(d)
	return ledger.PossibleKey(fault, doubt, slices.Index(causes[doubt], d.GetReason())+1)
}

// OfKey is the inverse of KeyOf, without steps. missing is the reason if a missing step is in doubt.
func OfKey(k ledger.Key, missing string) *Deviation {
	fault, doubt := k.Fault()
	d := &Deviation{Kind: fault.Kind, Rule: fault.Rule, Reason: missing}
	if t := fault.Transition; t != (model.Transition{}) {
		d.Transition = &typesv1.Transition{From: t.From, Action: t.Action, To: t.To}
	}
	if cause := k.Cause(); cause > 0 {
		d.Reason = causes[doubt][cause-1]
	}
	return d
}

// Newest returns the last step that a possible deviation names, or 0. It takes nil.
func Newest(d *Deviation) uint64 {
	if len(d.GetSeqs()) == 0 {
		return 0
	}
	return d.Seqs[len(d.Seqs)-1]
}

// List has the possible deviations of an instance, one for each key, the oldest first. A value is replaced, never changed.
type List []*Deviation

// index returns the place of the possible deviation with the same key as another, or -1.
func (l List) index(like *Deviation) int {
	key := KeyOf("", "", like)
	return slices.IndexFunc(l, func(d *Deviation) bool { return KeyOf("", "", d) == key })
}

// Find returns the possible deviation with the same key as another, or nil.
func (l List) Find(like *Deviation) *Deviation {
	if i := l.index(like); i >= 0 {
		return l[i]
	}
	return nil
}

// Has reports whether Find finds a possible deviation.
func (l List) Has(like *Deviation) bool { return l.index(like) >= 0 }

// Covers reports whether the list has a possible deviation, or the one without a name that stands for it in a full list.
func (l List) Covers(like *Deviation) bool { return l.Has(like) || l.Has(withoutName(like)) }

func withoutName(d *Deviation) *Deviation {
	return &Deviation{Reason: d.GetReason(), Seqs: d.GetSeqs()}
}

// With returns the list with one more possible deviation. If it has that name already, it only gets the steps.
func (l List) With(d *Deviation) List {
	full := len(l) >= MaxNames && !IsUnnamed(d)
	if full && !l.Has(d) {
		d = withoutName(d)
	}
	i := l.index(d)
	if i < 0 {
		return append(slices.Clip(l), d)
	}
	seqs := slices.Compact(slices.Sorted(slices.Values(slices.Concat(l[i].GetSeqs(), d.GetSeqs()))))
	if len(seqs) > maxSteps {
		seqs = slices.Delete(seqs, 1, 1+len(seqs)-maxSteps)
	}
	l = slices.Clone(l)
	l[i] = &Deviation{Kind: l[i].Kind, Transition: l[i].Transition, Rule: l[i].Rule, Reason: l[i].Reason, Seqs: seqs}
	return l
}

// Where returns the possible deviations for which a condition holds.
func (l List) Where(holds func(*Deviation) bool) (some List) {
	for _, d := range l {
		if holds(d) {
			some = append(some, d)
		}
	}
	return some
}

// Named returns the list without what Unnamed has made.
func (l List) Named() List { return l.Where(func(d *Deviation) bool { return !IsUnnamed(d) }) }

// Of returns the possible deviations with one kind of doubt.
func (l List) Of(doubt ledger.Outcome) List {
	return l.Where(func(d *Deviation) bool { return DoubtOf(d) == doubt })
}

// At returns the possible deviations that name a step.
func (l List) At(seq uint64) List {
	return l.Where(func(d *Deviation) bool { return slices.Contains(d.GetSeqs(), seq) })
}

// Except returns the possible deviations whose keys another list lacks.
func (l List) Except(other List) List {
	return l.Where(func(d *Deviation) bool { return !other.Has(d) })
}
