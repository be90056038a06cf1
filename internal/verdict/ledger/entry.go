package ledger

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/conformance"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// The kinds of entries. Step is for deviating steps, Lost for held steps that could not be applied, Broken and Overdue for rules, and
// Unchecked for both unchecked rules and outcomes.
const (
	Step      = typesv1.ReportKind_REPORT_KIND_DEVIATION
	Timeout   = typesv1.ReportKind_REPORT_KIND_TIMEOUT
	Lost      = typesv1.ReportKind_REPORT_KIND_LOST_STEP
	Broken    = typesv1.ReportKind_REPORT_KIND_RULE_BROKEN
	Overdue   = typesv1.ReportKind_REPORT_KIND_RULE_OVERDUE
	Unchecked = typesv1.ReportKind_REPORT_KIND_RULE_UNCHECKED
	Possible  = typesv1.ReportKind_REPORT_KIND_POSSIBLE_DEVIATION
)

// ExistingRows is the Key.Reason of a rule that was broken by a backfill: by the steps before an adoption, which a source reports from
// existing rows.
const ExistingRows = 1

// ErasedID stands in reports for the identifier of an instance that is erased.
const ErasedID = "(erased)"

// maxRecent is how many of its newest findings an entry keeps as examples, and how many withdrawals.
const maxRecent = 5

// Key identifies an entry by what its reports have in common, such as one broken rule in one version of a specification. A key of findings
// without a transition and a rule is an overflow key: it stands for all findings beyond the limit of MaxNamed entries.
type Key struct {
	Namespace, Spec string
	// Version is 0 for the versions that are retired.
	Version uint64
	Kind    typesv1.ReportKind
	// Transition is the transition of a deviating step. For a lost step it has only the action, and for a timeout only the state, as From.
	Transition model.Transition
	Rule       string
	// Reason depends on Kind: why a step was lost, why a rule was not checked, ExistingRows, an Outcome, or the numbers that PossibleKey
	// packs.
	Reason int32
	// Reporter is the source or the service that has sent the records and requests of an Outcome.
	Reporter string
}

func (k Key) compare(o Key) int {
	if c := cmp.Or(cmp.Compare(k.Namespace, o.Namespace), cmp.Compare(k.Spec, o.Spec), cmp.Compare(k.Version, o.Version), cmp.Compare(k.Kind, o.Kind)); c != 0 {
		return c
	}
	return cmp.Or(cmp.Compare(k.Rule, o.Rule), model.Compare(k.Transition, o.Transition), cmp.Compare(k.Reason, o.Reason), cmp.Compare(k.Reporter, o.Reporter))
}

// KeyOf returns the key of the entry that a report is about. It returns false for a report that is about no deviation and no unchecked
// rule.
func KeyOf(r *statev1.ReportRecord) (Key, bool) {
	k := Key{Namespace: r.GetSpec().GetNamespace(), Spec: r.GetSpec().GetName(), Version: r.GetSpec().GetVersion(), Kind: r.GetKind()}
	if r.GetKind() == typesv1.ReportKind_REPORT_KIND_WITHDRAWN {
		k.Kind = r.GetFinding().GetKind()
	}
	switch k.Kind {
	case Step, typesv1.ReportKind_REPORT_KIND_RUN_VIOLATION, typesv1.ReportKind_REPORT_KIND_JOINT_DEVIATION:
		t := r.GetTransition()
		if r.GetOrigin().GetDeviates() {
			t = r.GetOrigin().GetTransition()
		}
		k.Kind, k.Transition = Step, transitionOf(t)
	case Timeout:
		k.Transition.From = r.GetState()
	case Lost:
		k.Transition.Action, k.Reason = r.GetTransition().GetAction(), int32(r.GetLost().GetReason())
	case Broken, Overdue:
		if k.Rule = r.GetFinding().GetRule(); r.GetFinding().GetExistingRows() {
			k.Reason = ExistingRows
		}
	case Unchecked:
		k.Rule, k.Reason = r.GetFinding().GetRule(), int32(r.GetFinding().GetReason())
		return k.listedAs(r.GetFinding().GetListedAs())
	default:
		return k, false
	}
	return k, true
}

func transitionOf(t *typesv1.Transition) model.Transition {
	return model.Transition{From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo()}
}

// Entry counts the reports with one key, and keeps a few as examples. Count minus Withdrawn is the number of findings that remain: a ship
// that was forbidden until its late pay arrived adds 1 to both. An entry in a ledger is never changed, and neither are its reports.
type Entry struct {
	Key
	// Count includes the findings that were withdrawn. After a split, Withdrawn may be higher, since the parent shard has counted the
	// findings.
	Count, Withdrawn uint64
	// Last is when the newest finding or outcome was stored, in Unix nanoseconds.
	Last int64
	// Conformance is the worst conformance among the counted steps, for the kind Step.
	Conformance string
	// First is the report of the first finding. It may be nil, and lacks its instance if that finding was withdrawn.
	First *statev1.ReportRecord
	// Recent has the newest findings, and the newest withdrawals of findings that are not among them; the newest first.
	Recent []*statev1.ReportRecord
	// Course is the histogram of the findings over time. For an Outcome, it has the times that RecordUnattributed was given. For a
	// possible deviation, read PossibleCourse.
	Course Course
	// Detail is what a source has said about the newest record of an Outcome. For the rule of a retired version, it has the names of
	// all rules of that version, with a line break between them.
	Detail string
	// Runs has what the newest runs of ingest have counted in each input of a source, the newest first.
	Runs []*statev1.RunCount
	// Awaited has the counted steps that may still be sent again, the oldest first.
	Awaited []Awaited
	// Gone counts the instances of a possible deviation that no longer exist.
	Gone uint64

	// earlierHappened is a time by which all findings that have left Recent had happened, or 0 if no such time was recorded.
	earlierHappened int64
	// dated is set in an entry that is to be added, and asks plus to track earlierHappened. Entries in a ledger do not have it set.
	dated bool
}

// Happened returns when the event of a report happened, in Unix nanoseconds: at its deadline, or else at its event time, or else when the
// report was stored. The result is never later than that last time.
func Happened(r *statev1.ReportRecord) int64 {
	return min(cmp.Or(r.GetDeadline(), r.GetEventTime(), r.GetTime()), r.GetTime())
}

// LastHappened returns a time in Unix nanoseconds by which all findings that are not withdrawn had happened.
func (e *Entry) LastHappened() int64 {
	last := e.earlierBound()
	for _, r := range e.findings() {
		last = max(last, Happened(r))
	}
	return last
}

// findings returns the newest findings that the entry keeps as examples: Recent without the withdrawals.
func (e *Entry) findings() []*statev1.ReportRecord {
	return slices.DeleteFunc(slices.Clone(e.Recent), func(r *statev1.ReportRecord) bool { return r.GetFinding().GetWithdrawn() })
}

// Example returns the newest finding that is not withdrawn, or nil.
func (e *Entry) Example() *statev1.ReportRecord {
	if findings := e.findings(); len(findings) > 0 {
		return findings[0]
	}
	return nil
}

// entryOf returns an entry that counts just one report, as a finding or as a withdrawal. It keeps what explains the report, and not the
// data of its step.
func entryOf(k Key, r *statev1.ReportRecord) Entry {
	kept := &statev1.ReportRecord{
		Time: r.Time, Kind: r.Kind, Spec: r.Spec, Step: r.Step, EventTime: r.EventTime, Deadline: r.Deadline, Finding: r.Finding, RunViolation: r.RunViolation,
		Revisable: r.Revisable,
	}
	if k.Kind == Lost { // its key has only the action
		kept.Transition = r.Transition
	}
	if r.GetFinding().GetWithdrawn() {
		found := min(cmp.Or(r.Deadline, r.StepTime), r.Time) // the finding was not made before
		return Entry{Key: k, Withdrawn: 1, Recent: []*statev1.ReportRecord{kept}, Course: Course{now: periodCount{minuteOf(found), -1}}}
	}
	return Entry{Key: k, Count: 1, Last: r.Time, First: kept, Recent: []*statev1.ReportRecord{kept}, Course: Course{now: periodCount{minuteOf(r.Time), 1}}}
}

// plus returns the sum of two entries, with the key of the first.
func (e Entry) plus(o Entry) *Entry {
	if o.dated || e.earlierHappened != 0 || o.earlierHappened != 0 {
		e.earlierHappened, o.dated = max(e.earlierBound(), o.earlierBound()), true
	}
	e.Count, e.Withdrawn, e.Last = e.Count+o.Count, e.Withdrawn+o.Withdrawn, max(e.Last, o.Last)
	e.Gone += o.Gone
	e.Detail, e.Runs = cmp.Or(o.Detail, e.Detail), slices.Concat(e.Runs, o.Runs)
	e.Conformance = conformance.Worse(e.Conformance, o.Conformance)
	if e.First == nil || o.First != nil && o.First.GetTime() < e.First.GetTime() {
		e.First = o.First
	}
	if len(o.Course.past) == 0 && o.Course.now.count == 1 {
		e.Course.Add(o.Course.now.minute * 60e9)
	} else {
		e.Course = e.Course.Plus(o.Course)
	}
	e.Recent = slices.Concat(o.Recent, e.Recent)
	slices.SortStableFunc(e.Recent, func(a, b *statev1.ReportRecord) int { return cmp.Compare(b.GetTime(), a.GetTime()) })
	if e.Withdrawn > 0 && e.Kind != Possible {
		e.withdraw()
	}
	var kept [2]int
	e.Recent = slices.DeleteFunc(e.Recent, func(r *statev1.ReportRecord) bool {
		class := 0
		if r.GetFinding().GetWithdrawn() {
			class = 1
		}
		kept[class]++
		if o.dated && class == 0 && kept[class] > maxRecent {
			e.earlierHappened = max(e.earlierHappened, Happened(r))
		}
		return kept[class] > maxRecent
	})
	return &e
}

// earlierBound returns a time by which all findings that have left Recent had happened. That is earlierHappened, or an estimate if that
// time was not recorded. It is 0 if all such findings are withdrawn.
func (e *Entry) earlierBound() int64 {
	findings := e.findings()
	switch {
	case e.Count <= e.Withdrawn+uint64(len(findings)):
		return 0
	case e.earlierHappened != 0:
		return e.earlierHappened
	case len(findings) > 0:
		return findings[len(findings)-1].GetTime()
	}
	return e.Last
}

// withdraw takes the findings that were withdrawn out of First and Recent.
func (e *Entry) withdraw() {
	for _, w := range slices.Clone(e.Recent) {
		if !w.GetFinding().GetWithdrawn() {
			continue
		}
		same := func(r *statev1.ReportRecord) bool {
			a, b := r.GetStep(), w.GetStep()
			return a.GetSeq() == b.GetSeq() && a.GetIncarnation() == b.GetIncarnation() && a.GetKey().GetId() == b.GetKey().GetId()
		}
		revised := func(r *statev1.ReportRecord) bool {
			return same(r) && (r.GetRevisable() || r.GetFinding().GetRevised())
		}
		if slices.ContainsFunc(e.Recent, revised) {
			e.withdrawInOrder(w, same)
			continue
		}
		if same(e.First) {
			e.First = &statev1.ReportRecord{Time: e.First.GetTime()}
		}
		if slices.ContainsFunc(e.Recent, func(r *statev1.ReportRecord) bool { return r != w && same(r) }) {
			e.Recent = slices.DeleteFunc(e.Recent, same)
		}
	}
	findings := e.findings()
	switch left := int64(e.Count - e.Withdrawn); {
	case left == 0 && len(findings) == 0:
		e.First = nil
	case left > 0 && left == int64(len(findings)):
		e.First = findings[left-1]
	}
}

// withdrawInOrder applies the withdrawal w to the examples, for a step that may get the same finding again. It takes back only the finding
// that precedes w. same reports whether a report is about that step.
func (e *Entry) withdrawInOrder(w *statev1.ReportRecord, same func(*statev1.ReportRecord) bool) {
	at := slices.Index(e.Recent, w)
	if at < 0 {
		return
	}
	accuses := func(r *statev1.ReportRecord) bool { return same(r) && !r.GetFinding().GetWithdrawn() }
	firstIsLater := slices.ContainsFunc(e.Recent[:at], accuses) && e.First.GetTime() >= w.GetTime()
	if same(e.First) && !firstIsLater {
		e.First = &statev1.ReportRecord{Time: e.First.GetTime()}
	}
	if before := slices.IndexFunc(e.Recent[at:], accuses); before >= 0 {
		e.Recent = slices.Delete(e.Recent, at+before, at+before+1)
		e.Recent = slices.Delete(e.Recent, at, at+1)
	}
}

// Record returns the stored form of an entry.
func (e *Entry) Record() *statev1.Record {
	r := &statev1.LedgerRecord{
		Spec: &statev1.SpecKey{Namespace: e.Namespace, Name: e.Spec, Version: e.Version}, Kind: e.Kind, Rule: e.Rule, Reason: e.Reason,
		Count: e.Count, Withdrawn: e.Withdrawn, LastTime: e.Last, Conformance: e.Conformance, First: e.First, Recent: e.Recent, Course: e.Course.Flat(),
		EarlierHappened: e.earlierHappened, Reporter: e.Reporter, Detail: e.Detail, Runs: e.Runs, Awaited: flatAwaited(e.Awaited),
		Gone: e.Gone,
	}
	if t := e.Transition; t != (model.Transition{}) {
		r.Transition = &typesv1.Transition{From: t.From, Action: t.Action, To: t.To}
	}
	return &statev1.Record{Kind: &statev1.Record_Ledger{Ledger: r}}
}

// EntryOf decodes an entry from the stored form that Entry.Record returns.
func EntryOf(r *statev1.LedgerRecord) Entry {
	return Entry{
		Key: Key{
			Namespace: r.GetSpec().GetNamespace(), Spec: r.GetSpec().GetName(), Version: r.GetSpec().GetVersion(),
			Kind: r.GetKind(), Transition: transitionOf(r.GetTransition()), Rule: r.GetRule(), Reason: r.GetReason(), Reporter: r.GetReporter(),
		},
		Count: r.GetCount(), Withdrawn: r.GetWithdrawn(), Last: r.GetLastTime(), Conformance: r.GetConformance(),
		First: r.GetFirst(), Recent: r.GetRecent(), Course: CourseOf(r.GetCourse()), earlierHappened: r.GetEarlierHappened(),
		Detail: r.GetDetail(), Runs: r.GetRuns(), Awaited: awaitedOf(r.GetAwaited()), Gone: r.GetGone(),
	}
}
