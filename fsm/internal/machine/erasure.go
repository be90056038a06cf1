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

// An erasure removes instances and every mention of them. It goes to the catalog first, which keeps it until every shard has applied it. So
// it completes without its caller, and reaches the deviations that a restore has put on another shard than their instance. The catalog
// erases its own copies last, when no shard can send new ones.

// ErasedID stands for the identifier of an erased instance in what stays: deviations and reports.
const ErasedID = ledger.ErasedID

// ErasureMark says which erasures a machine has applied, and up to which entry its log may still name erased instances. It is zero before
// the first erasure.
type ErasureMark struct {
	// Number is the newest erasure that the state reflects, together with all earlier ones.
	Number uint64
	// Index is the last log entry that may name something erased. Earlier snapshots may have it too.
	// A verdict, a report or a catalog's note that was on its way during the erasure moves Index forward.
	Index uint64
}

// IdentifierEraser removes the ids of the instances that one erasure names from what outlives them: deviations, reports and free text.
type IdentifierEraser struct {
	Namespace string
	instances []*statev1.ErasedInstance
	// through has the last incarnation to erase, by identifier.
	through map[string]uint64
	// Ended is set if the erasure also concerns the values of all instances that have ended.
	Ended bool
}

// NewEraser returns the eraser for the instances that an erasure names. An instance without an incarnation stands for all incarnations.
func NewEraser(e *statev1.Erasure) IdentifierEraser {
	through := make(map[string]uint64, len(e.GetInstances()))
	for _, in := range e.GetInstances() {
		through[in.GetId()] = cmp.Or(in.GetIncarnation(), math.MaxUint64)
	}
	return IdentifierEraser{e.GetNamespace(), e.GetInstances(), through, e.GetEnded()}
}

// HasID reports whether the erasure names an id, in whatever incarnation. The caller must check the namespace.
func (e IdentifierEraser) HasID(id string) bool { return e.through[id] != 0 }

// Covers reports whether a step belongs to an instance that the erasure removes.
func (e IdentifierEraser) Covers(ref StepRef) bool {
	return ref.Namespace == e.Namespace && e.HasID(ref.ID) && ref.Incarnation <= e.through[ref.ID]
}

// eraseInRef returns ref, with ErasedID as its id if the step belongs to an erased instance.
func (e IdentifierEraser) eraseInRef(ref StepRef) StepRef {
	if e.Covers(ref) {
		ref.ID = ErasedID
	}
	return ref
}

// EraseInDeviations replaces each deviation that names a step of an erased instance by a copy with ErasedID. The counts stay, since they
// describe the program and not the instance.
func (e IdentifierEraser) EraseInDeviations(tree sorted.Tree[*DeviationStats]) {
	for _, d := range tree.Items() {
		erased := func(s DeviationExample) bool { return e.Covers(s.Ref) }
		if e.Covers(d.First) || e.Covers(d.Last) || slices.ContainsFunc(d.Earlier, erased) {
			next := *d
			next.Earlier = slices.Clone(d.Earlier)
			for i, s := range next.Earlier {
				next.Earlier[i].Ref = e.eraseInRef(s.Ref)
			}
			next.First, next.Last = e.eraseInRef(d.First), e.eraseInRef(d.Last)
			tree.Set(&next)
		}
	}
}

// EraseInReports removes the ids, request ids and values of erased instances from the reports in log. The reports stay, or an erasure would
// hide a deviation from a watcher that is behind.
func (e IdentifierEraser) EraseInReports(log interface {
	Rewrite(named func(id string) bool, change func(*statev1.ReportRecord))
}) {
	log.Rewrite(e.HasID, func(r *statev1.ReportRecord) {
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

// EraseInText returns what a person has written with ErasedID for each erased id, except where the id is part of a longer word.
func (e IdentifierEraser) EraseInText(text string) string {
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

// inWord reports whether a character can be part of a word. It knows only ASCII, since the tables of Unicode differ between builds.
func inWord(r rune) bool {
	return r <= unicode.MaxASCII && (unicode.IsLetter(r) || unicode.IsDigit(r) || r == '-' || r == '_')
}

// IsQuotedIn reports whether an explanation contains an erased id, even within a word: it may quote request ids, which programs often make
// from the id of the instance.
func (e IdentifierEraser) IsQuotedIn(explanation string) bool {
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
