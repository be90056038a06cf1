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
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// An erasure removes instances and every mention of them. It goes to the catalog first, which keeps it until every shard has applied it. So
// it completes even if its caller goes away. It also reaches every shard, which matters because restoring a backup may put a deviation on
// another shard than the instance that it names. The catalog erases its own copies of deviations last, when no shard can send new ones.

// ErasedID is the placeholder for the id of an erased instance in the deviations and reports that outlive the instance.
const ErasedID = ledger.ErasedID

// ErasureMark says which erasures (removals of instances and every mention of them) a machine has applied, and up to which entry its log
// may still name erased instances. It is zero before the first erasure.
type ErasureMark struct {
	// Number is the number of the newest erasure that the machine has applied. It has applied all erasures with lower numbers too.
	Number uint64
	// Index is the index of the last log entry that may name an erased instance. Snapshots of the machine from before it may name one too.
	// It moves forward when a command arrives that was made before the erasure ended and so may name one, such as a shard's report.
	Index uint64
}

// IdentifierEraser removes the ids of the instances that one erasure names from what outlives them: deviations, reports and free text.
type IdentifierEraser struct {
	Namespace string
	instances []*statev1.ErasedInstance
	// through has, for each erased id, the last incarnation to erase. An incarnation is one use of an id by an instance, so an instance
	// that uses the id later is spared.
	through map[string]uint64
	// Ended is set if the erasure also removes the metadata and step data that are left of all ended instances of the namespace.
	Ended bool
}

// NewEraser returns the eraser for the instances that an erasure names. An id may have been used by several instances, one after another.
// If the erasure does not say up to which of them (the incarnation), it covers all.
func NewEraser(e *statev1.Erasure) IdentifierEraser {
	through := make(map[string]uint64, len(e.GetInstances()))
	for _, in := range e.GetInstances() {
		through[in.GetId()] = cmp.Or(in.GetIncarnation(), math.MaxUint64)
	}
	return IdentifierEraser{e.GetNamespace(), e.GetInstances(), through, e.GetEnded()}
}

// HasID reports whether the erasure names any instance with this id, whichever use of the id that is. The caller must check the namespace.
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

// EraseInDeviations replaces each deviation in tree that names a step of an erased instance by a copy with a placeholder (ErasedID) for the
// instance's id. The counts stay, since they describe the program and not the instance.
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

// EraseInReports removes the ids, request ids and data values of erased instances from a feed of reports, the parameter log. The reports
// themselves stay, or an erasure would hide a deviation from a client that has not read that far in the feed yet.
func (e IdentifierEraser) EraseInReports(log interface {
	Rewrite(named func(id string) bool, change func(*statev1.ReportRecord))
}) {
	log.Rewrite(e.HasID, func(r *statev1.ReportRecord) {
		if !e.Covers(StepRefOf(r.GetStep())) {
			return
		}
		r.Step.Key.Id = ErasedID
		EraseValues(r)
		for _, f := range ruleFindingsOf(r) {
			f.MissingCauses = nil
		}
		if r.Lost != nil {
			r.Lost.RequestId = ""
		}
		if r.Judgement != nil {
			r.Judgement.MissingCauses = nil
		}
	})
}

// EraseInText returns a text that a person has written, with each erased id replaced by a placeholder (ErasedID). An id that is only part
// of a longer word stays.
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

// IsQuotedIn reports whether the explanation of a finding contains an erased id, even within a word: an explanation may quote request ids,
// which programs often make from the id of the instance.
func (e IdentifierEraser) IsQuotedIn(explanation string) bool {
	return slices.ContainsFunc(e.instances, func(in *statev1.ErasedInstance) bool { return strings.Contains(explanation, in.GetId()) })
}

// EraseValues removes, in place, all values that the report of a finding quotes from the instance's metadata and from the data of its
// steps.
func EraseValues(r *statev1.ReportRecord) {
	r.Data = ""
	for _, f := range ruleFindingsOf(r) {
		f.Key, f.Values, f.FailedKeys = nil, nil, nil
		if f.Text != "" {
			f.Text = ErasedID
		}
	}
}

// ruleFindingsOf returns the findings of rules that a report has, or that its possible deviation keeps. Only these quote values. The
// finding of a timeout has a key too, but that is the name of a state.
func ruleFindingsOf(r *statev1.ReportRecord) []*typesv1.Finding {
	switch {
	case r.GetFinding().GetRule() != "":
		return []*typesv1.Finding{r.Finding}
	case r.GetPossible().GetRule() != "":
		return r.Possible.Findings
	}
	return nil
}

// HasValues reports whether the report of a finding still quotes values from an instance's metadata or from the data of its steps, which an
// erasure would have to remove (EraseValues).
func HasValues(r *statev1.ReportRecord) bool {
	quotes := func(f *typesv1.Finding) bool {
		return len(f.Key)+len(f.Values)+len(f.FailedKeys) > 0 || f.Text != "" && f.Text != ErasedID
	}
	return r.GetData() != "" || slices.ContainsFunc(ruleFindingsOf(r), quotes)
}
