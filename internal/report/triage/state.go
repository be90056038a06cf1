package triage

import (
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/verdict/lookup"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The states of a deviation or a blind spot. It is open until a decision makes it known or fixed, and back if it happens again after it was
// fixed.
const (
	Back  = "back"
	Open  = "open"
	Known = "known"
	Fixed = "fixed"
)

// States lists the states, the worst first.
func States() []string { return []string{Back, Open, Known, Fixed} }

// Version is one version of a specification: its number, its definition, and when it was applied.
type Version struct {
	Number     uint64
	Definition *typesv1.Specification
	Applied    time.Time
	// Learning is set while its steps are learned, and not judged.
	Learning bool

	// table indexes the transitions of Definition. It is built on first use.
	table *lookup.Table
}

// Spec is what the catalog knows of one specification, as far as the states of its deviations depend on it: its versions, and the marks
// that users have set. The zero value has neither.
type Spec struct {
	// Versions has the versions since the specification was last deleted, the most recently applied first.
	Versions []*Version
	// Decision returns the newest mark or assignment of the line with an id, or nil. The function itself may be nil.
	Decision func(id string) *statev1.Decision
	// Impacts has, by id, the releases with findings of each deviation that is marked as fixed in a release. Under the empty id, it has all
	// releases that have taken steps. Each record is the sum of all shards; see package impact.
	Impacts map[string]*statev1.ImpactRecord

	// omitted describes the unsettled findings that were left out of the deviation passed to Judge. Impacts still counts them.
	omitted omittedFindings
}

func (s Spec) newest() *Version {
	if len(s.Versions) == 0 {
		return &Version{}
	}
	return s.Versions[0]
}

// Seen returns what a mark records of a deviation, so that later findings can be recognised: the number of its findings and consequences,
// and when the last one was stored, in Unix nanoseconds.
func Seen(d *spexv1.DeviationInfo) (count uint64, last int64) {
	return d.GetCount() + d.GetConsequences().GetCount(), nanos(d.GetLastStoredTime())
}

// Uncounted is the SeenCount of a mark that was set while a shard did not respond. Only times can then tell what has happened since.
const Uncounted uint64 = math.MaxUint64

// Judge sets the State, Triage, Rejected and Fails of the deviation d. The newest of three kinds of decisions determines the state: a mark,
// a rejection, and a version that allows the deviation. versions are the numbers of the versions in which it has happened.
func (s Spec) Judge(d *spexv1.DeviationInfo, versions []uint64, now time.Time) {
	count, last := Seen(d)
	var again bool
	happened := lastHappened(d)
	decide := func(t *spexv1.Triage, since bool) {
		// What arrives late may be from before the decision. Without an event time, the clock of its shard decides nothing.
		old := happened != last && happened <= nanos(t.Time)
		if d.Triage == nil || nanos(t.Time) > nanos(d.Triage.Time) {
			d.Triage, again = t, since && !old
		}
	}
	m := s.decision(d.Id)
	if m.GetState() != "" {
		// The clocks of shards differ, and counts fall with an acceptance, so neither alone would do. Once all findings that a
		// deviation has kept are withdrawn, its last time is only an estimate.
		lastIsGone := d.Kind == Step && d.Count > 0 && d.LastHappenedTime != nil && d.LastInstance == ""
		exact := (d.Withdrawn == 0 || len(d.Occurrences) > 0) && !lastIsGone
		since := count > m.SeenCount || exact && last > m.SeenTime
		if m.SeenCount == Uncounted {
			since = last == 0 || last > m.SeenTime
		}
		decide(&spexv1.Triage{State: m.State, Owner: m.Owner, Note: m.Note, Principal: m.Principal, Time: Timestamp(m.Time), Until: Timestamp(m.Until), Release: m.Release},
			since)
	}
	if r := d.Rejection; r != nil {
		decide(&spexv1.Triage{State: Fixed, Owner: r.Owner, Note: r.Reason, Principal: r.Principal, Time: r.Time}, last > nanos(r.Time))
	}
	var allowing *Version
	for _, v := range s.Versions {
		if slices.Contains(versions, v.Number) || !v.allows(d) || s.renames(v, d) {
			break
		}
		allowing = v
	}
	if allowing != nil && !isKnown(d.Triage, now) { // older instances may go on doing it
		decide(&spexv1.Triage{State: Fixed, ByVersion: allowing.Number, Time: timestamppb.New(allowing.Applied)}, last > allowing.Applied.UnixNano())
	}
	if d.Triage.GetRelease() != "" {
		again = releaseFix{m, s.Impacts[""], s.Impacts[d.Id], s.omitted}.judge(d, again)
	}
	switch t := d.Triage; {
	case t == nil, t.State == Known && !isKnown(t, now):
		d.State = Open
	case t.State == Fixed && again:
		d.State = Back
	default:
		d.State = t.State
	}
	addOwner(d, m)
	d.Rejected = rejects(s.newest().Definition.GetErrorPolicy(), d)
	d.Fails = d.Rejected && isOpenOrBack(d)
}

// addOwner gives a deviation the owner that m has assigned to it, unless a later decision has named another. m may be nil.
func addOwner(d *spexv1.DeviationInfo, m *statev1.Decision) {
	if m.GetAssignedTime() == 0 || d.Triage == nil && m.Owner == "" {
		return
	}
	if d.Triage == nil {
		d.Triage = &spexv1.Triage{}
	}
	if t := d.Triage; t.Owner == "" || t.Owner == m.Owner || nanos(t.Time) < m.AssignedTime {
		t.Owner, t.AssignedBy, t.AssignedTime = m.Owner, m.AssignedBy, Timestamp(m.AssignedTime)
	}
}

func isKnown(t *spexv1.Triage, now time.Time) bool {
	return t.GetState() == Known && (t.GetUntil() == nil || now.Before(t.GetUntil().AsTime()))
}

func (s Spec) decision(id string) *statev1.Decision {
	if s.Decision == nil {
		return nil
	}
	return s.Decision(id)
}

func isOpenOrBack(d *spexv1.DeviationInfo) bool { return d.State == Open || d.State == Back }

// Timestamp converts Unix nanoseconds to a protobuf timestamp. It returns nil for 0.
func Timestamp(nanos int64) *timestamppb.Timestamp {
	if nanos == 0 {
		return nil
	}
	return timestamppb.New(time.Unix(0, nanos))
}

func nanos(t *timestamppb.Timestamp) int64 {
	return t.GetSeconds()*int64(time.Second) + int64(t.GetNanos())
}
