package machine

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/spexio/spex/internal/sys/sorted"
	"github.com/spexio/spex/internal/verdict/ledger"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// An erasure goes to the catalog first, which keeps it until every shard has applied it. So it completes without its
// caller, and reaches the deviations that a restore has put on another shard than their instance. The catalog erases
// its own copies last, when no shard can hand over new ones.

// ErasedID stands for the identifier of an erased instance in what stays: deviations and reports.
const ErasedID = ledger.ErasedID

// ErasureMark says how far a machine has erased. It is zero before the first erasure.
type ErasureMark struct {
	// Number is the newest erasure that the state reflects, together with all earlier ones.
	Number uint64
	// Index is the last log entry that may name something erased. Earlier snapshots may have it too.
	// A verdict, report or note that was on its way during the erasure moves Index forward.
	Index uint64
}

// IdentifierEraser finds the instances of one erasure.
type IdentifierEraser struct {
	Namespace string
	instances []*statev1.ErasedInstance
	// through has the last incarnation to erase, by identifier.
	through map[string]uint64
	// Ended is set if the erasure also concerns the values of all instances that have ended.
	Ended bool
}

func NewEraser(e *statev1.Erasure) IdentifierEraser {
	through := make(map[string]uint64, len(e.GetInstances()))
	for _, in := range e.GetInstances() {
		through[in.GetId()] = cmp.Or(in.GetIncarnation(), math.MaxUint64)
	}
	return IdentifierEraser{e.GetNamespace(), e.GetInstances(), through, e.GetEnded()}
}

func (e IdentifierEraser) Names(id string) bool { return e.through[id] != 0 }

func (e IdentifierEraser) Covers(ref StepRef) bool {
	return ref.Namespace == e.Namespace && e.Names(ref.ID) && ref.Incarnation <= e.through[ref.ID]
}

// step returns a reference without its identifier, if that is erased.
func (e IdentifierEraser) step(ref StepRef) StepRef {
	if e.Covers(ref) {
		ref.ID = ErasedID
	}
	return ref
}

// Deviations replaces the deviations that name an erased instance. Their counts stay: they are about the program.
func (e IdentifierEraser) Deviations(tree sorted.Tree[*DeviationCount]) {
	for _, d := range tree.Items() {
		erased := func(s DeviationExample) bool { return e.Covers(s.Ref) }
		if e.Covers(d.First) || e.Covers(d.Last) || slices.ContainsFunc(d.Earlier, erased) {
			next := *d
			next.Earlier = slices.Clone(d.Earlier)
			for i, s := range next.Earlier {
				next.Earlier[i].Ref = e.step(s.Ref)
			}
			next.First, next.Last = e.step(d.First), e.step(d.Last)
			tree.Set(&next)
		}
	}
}

// Reports takes identifiers and request ids out of reports. The reports stay, or an erasure would hide a deviation
// from a watcher that is behind.
func (e IdentifierEraser) Reports(log interface {
	Rewrite(named func(id string) bool, change func(*statev1.ReportRecord))
}) {
	log.Rewrite(e.Names, func(r *statev1.ReportRecord) {
		if !e.Covers(StepRefOf(r.GetStep())) {
			return
		}
		r.Step.Key.Id = ErasedID
		EraseValues(r)
		if r.Finding.GetRule() != "" {
			r.Finding.MissingCauses = nil
		}
		if r.Lost != nil {
			r.Lost.RequestId = ""
		}
		if r.Judgement != nil {
			r.Judgement.MissingCauses = nil
		}
	})
}

// Text replaces the identifiers in what a person has written, unless they are part of a longer word.
func (e IdentifierEraser) Text(text string) string {
	for _, in := range e.instances {
		id := in.GetId()
		for from := 0; id != "" && !strings.Contains(ErasedID, id); {
			i := strings.Index(text[from:], id)
			if i < 0 {
				break
			}
			before, after := text[:from+i], text[from+i+len(id):]
			left, _ := utf8.DecodeLastRuneInString(before)
			right, _ := utf8.DecodeRuneInString(after)
			if inWord(left) || inWord(right) {
				from += i + 1
			} else {
				text, from = before+ErasedID+after, len(before)+len(ErasedID)
			}
		}
	}
	return text
}

// inWord knows only ASCII, since the tables of Unicode differ between builds.
func inWord(r rune) bool {
	return r <= unicode.MaxASCII && (unicode.IsLetter(r) || unicode.IsDigit(r) || r == '-' || r == '_')
}

// QuotedIn reports whether an explanation has an erased identifier. It may quote request ids, which programs often make of
// the identifier.
func (e IdentifierEraser) QuotedIn(explanation string) bool {
	return slices.ContainsFunc(e.instances, func(in *statev1.ErasedInstance) bool { return strings.Contains(explanation, in.GetId()) })
}

// EraseValues removes all that a report quotes of metadata and of the data of steps.
func EraseValues(r *statev1.ReportRecord) {
	r.Data = ""
	if f := r.Finding; f.GetRule() != "" { // the key of a timeout is its state
		f.Key, f.Values, f.FailedKeys = nil, nil, nil
		if f.Text != "" {
			f.Text = ErasedID
		}
	}
}

// HasValues reports whether EraseValues would change a report.
func HasValues(r *statev1.ReportRecord) bool {
	f := r.GetFinding()
	return r.GetData() != "" || f.GetRule() != "" && (len(f.Key)+len(f.Values)+len(f.FailedKeys) > 0 || f.Text != "" && f.Text != ErasedID)
}
