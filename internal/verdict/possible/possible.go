// Package possible keeps the possible deviations of an instance, and puts them into words.
//
// The steps of an instance are judged in the order by version and time. A fault in that order is a deviation if no history that fits the
// evidence avoids it. Otherwise it is a possible deviation: it keeps its name, which is the transition, rule or timeout at fault, and says
// why it is not proved. State machines store a List, so a change of any of its results raises the feature level.
package possible

import (
	"slices"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Why the order of two steps is unknown. The values are stored, and users see them. Package missingstep has all other reasons.
const (
	CloseSteps   = "close_steps"
	SameVersion  = "same_version"
	TwoReporters = "two_reporters"
	Clocks       = "clocks"
	SourceClock  = "source_clock"
	SearchLimit  = "search_limit"
	EqualTimes   = "equal_times"
	NoLogPlace   = "no_log_place"
	NoTime       = "no_time"
)

// keyedReasons lists, for an unknown order and for a missing step, the reasons that have a remedy of their own, and so a ledger key of
// their own. The index of a reason plus 1 is the Cause of its key, which is stored, and a part of the id that users mark. So a new reason
// goes to the end of its list, and a list has at most 15. The reasons of recorded missing steps, such as refused, share the cause 0, since
// an instance may have several of them for one fault.
var keyedReasons = map[ledger.Outcome][]string{
	ledger.OrderUnknown: {CloseSteps, SameVersion, TwoReporters, Clocks, SourceClock, SearchLimit, NoLogPlace, EqualTimes, NoTime},
	ledger.LacksStep: {
		missingstep.Adoption, missingstep.Gap, missingstep.Missed, missingstep.NoKey, missingstep.NoAction, missingstep.Repeated,
		missingstep.Mock, missingstep.Migration, missingstep.Rollout, missingstep.Unseen, missingstep.LostCommit, missingstep.ExportStart,
	},
}

const (
	// MaxNames bounds the possible deviations that an instance keeps by name. Further ones are kept without their transition or rule.
	MaxNames = 16
	// maxSteps bounds the steps that a possible deviation of an instance lists. It keeps the first step and the newest ones.
	maxSteps = 8
)

// Deviation is one possible deviation: a fault, the reason why it is not proved, and the steps that have it. A stored value is never
// changed.
type Deviation = typesv1.PossibleDeviation

// OfStep returns the possible deviation for a forbidden transition at the step seq. The caller sets the reason.
func OfStep(t model.Transition, seq uint64) *Deviation {
	d := OfFinding(&typesv1.Finding{Kind: ledger.Step, Seq: seq})
	d.Transition = &typesv1.Transition{From: t.From, Action: t.Action, To: t.To}
	return d
}

// OfFinding returns the possible deviation for a broken rule, a missed deadline or a timeout. The caller sets the reason.
func OfFinding(f *typesv1.Finding) *Deviation {
	d := &Deviation{Kind: f.GetKind(), Rule: f.GetRule(), Seqs: []uint64{f.GetSeq()}, Findings: []*typesv1.Finding{f}}
	if f.GetKind() == ledger.Timeout {
		d.Transition = &typesv1.Transition{From: f.GetKey()[0]}
	}
	return d
}

// OnlyAt returns a copy of a possible deviation that lists only the step seq.
func OnlyAt(d *Deviation, seq uint64) *Deviation {
	d = WithFindingOf(d, seq)
	d.Seqs = []uint64{seq}
	return d
}

// Unnamed returns the legacy form of a possible deviation, as the levels below feature.Possible have counted it. It names no fault, and
// says only ledger.OrderUnknown or ledger.LacksStep.
func Unnamed(doubt ledger.Outcome) *Deviation { return &Deviation{Reason: doubt.String()} }

// IsUnnamed reports whether d has the legacy form that Unnamed returns, which names no fault.
func IsUnnamed(d *Deviation) bool { return d.GetReason() == OutcomeOf(d).String() }

// OutcomeOf returns why a possible deviation is not proved: ledger.OrderUnknown if another order would explain it, and ledger.LacksStep if
// a missing step would.
func OutcomeOf(d *Deviation) ledger.Outcome {
	if d.GetReason() == ledger.OrderUnknown.String() || slices.Contains(keyedReasons[ledger.OrderUnknown], d.GetReason()) {
		return ledger.OrderUnknown
	}
	return ledger.LacksStep
}

// KeyOf returns the key under which a ledger counts the instances of a specification that have a possible deviation.
func KeyOf(namespace, spec string, d *Deviation) ledger.Key {
	if IsUnnamed(d) {
		return ledger.OutcomeKey(namespace, spec, "", OutcomeOf(d))
	}
	t := d.GetTransition()
	fault := ledger.Key{
		Namespace: namespace, Spec: spec, Kind: d.GetKind(), Rule: d.GetRule(),
		Transition: model.Transition{From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo()},
	}
	doubt := OutcomeOf(d)
	return ledger.PossibleKey(fault, doubt, slices.Index(keyedReasons[doubt], d.GetReason())+1)
}

// OfKey returns the possible deviation that a ledger key stands for, without steps. It is the inverse of KeyOf. missing is the reason to
// use if the key has none, since the reasons of recorded missing steps share one key.
func OfKey(k ledger.Key, missing string) *Deviation {
	fault, doubt := k.Fault()
	d := &Deviation{Kind: fault.Kind, Rule: fault.Rule, Reason: missing}
	if t := fault.Transition; t != (model.Transition{}) {
		d.Transition = &typesv1.Transition{From: t.From, Action: t.Action, To: t.To}
	}
	if cause := k.Cause(); cause > 0 {
		d.Reason = keyedReasons[doubt][cause-1]
	}
	return d
}

// Newest returns the sequence number of the last step that a possible deviation lists, or 0. d may be nil.
func Newest(d *Deviation) uint64 {
	if len(d.GetSeqs()) == 0 {
		return 0
	}
	return d.Seqs[len(d.Seqs)-1]
}

// List has the possible deviations of an instance, one for each ledger key (see KeyOf), the oldest first. A value is replaced, never
// changed.
//
// If a subscription is charged twice just after it was cancelled, the list has one element: cancelled --[charge]-> cancelled, with the
// reason CloseSteps and both steps.
type List []*Deviation

// index returns the index of the possible deviation with the same ledger key as like, or -1.
func (l List) index(like *Deviation) int {
	key := KeyOf("", "", like)
	return slices.IndexFunc(l, func(d *Deviation) bool { return KeyOf("", "", d) == key })
}

// Find returns the possible deviation with the same ledger key as like, or nil.
func (l List) Find(like *Deviation) *Deviation {
	if i := l.index(like); i >= 0 {
		return l[i]
	}
	return nil
}

// Has reports whether the list has a possible deviation with the same ledger key as like.
func (l List) Has(like *Deviation) bool { return l.index(like) >= 0 }

// Covers reports whether the list has the possible deviation like, or the nameless element that stands for it in a full list.
func (l List) Covers(like *Deviation) bool { return l.Has(like) || l.Has(withoutName(like)) }

// withoutName returns the form in which a full list keeps d: with its reason and steps, and without its kind, transition and rule.
func withoutName(d *Deviation) *Deviation {
	return &Deviation{Reason: d.GetReason(), Seqs: d.GetSeqs()}
}

// With returns the list with d added. If an element has the same ledger key, that element only gets the steps and findings of d. Beyond
// MaxNames, d loses its name and its findings.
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
	l[i] = withFindings(l[i], mergeFindings(l[i], d, seqs))
	l[i].Seqs = seqs
	return l
}

// WithSteps returns the list in which the element with the same ledger key as like has only the given steps, which must be sorted. Without
// any step, that element is gone.
func (l List) WithSteps(like *Deviation, seqs []uint64) List {
	i := l.index(like)
	if i < 0 {
		return l
	}
	if len(seqs) == 0 {
		return slices.Concat(l[:i], l[i+1:])
	}
	rest := withFindings(l[i], l[i].Findings)
	rest.Seqs = seqs
	l = slices.Clone(l)
	l[i] = OnlyAt(l[i], seqs[0])
	return l.With(rest)
}

// MayOmitSteps reports whether a possible deviation may have further steps between the first two that it lists.
func MayOmitSteps(d *Deviation) bool { return len(d.GetSeqs()) == maxSteps }

// Where returns the possible deviations for which a condition holds.
func (l List) Where(holds func(*Deviation) bool) (some List) {
	for _, d := range l {
		if holds(d) {
			some = append(some, d)
		}
	}
	return some
}

// Named returns the list without the legacy elements that Unnamed makes.
func (l List) Named() List { return l.Where(func(d *Deviation) bool { return !IsUnnamed(d) }) }

// Of returns the possible deviations that an unknown order would explain, for ledger.OrderUnknown, or a missing step, for ledger.LacksStep.
func (l List) Of(doubt ledger.Outcome) List {
	return l.Where(func(d *Deviation) bool { return OutcomeOf(d) == doubt })
}

// At returns the possible deviations that list the step seq.
func (l List) At(seq uint64) List {
	return l.Where(func(d *Deviation) bool { return slices.Contains(d.GetSeqs(), seq) })
}

// Except returns the possible deviations of l whose ledger keys are not in other.
func (l List) Except(other List) List {
	return l.Where(func(d *Deviation) bool { return !other.Has(d) })
}
