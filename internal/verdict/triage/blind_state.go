package triage

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/settle"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// This file gives each blind spot an id, a remedy and a state. As for a deviation, Spec.Judge computes the state.

// The names of the groups into which blind spots are sorted, by what the user has to do about them.
const (
	groupPossible      = "possible"
	groupCluster       = "cluster"
	groupSource        = "source"
	groupReporter      = "reporter"
	groupSpecification = "specification"
	groupWait          = "wait"
)

// Group is a section of the list of blind spots: Name is the value of BlindSpot.Group, and Heading the title that users see.
type Group struct{ Name, Heading string }

// Groups lists the groups of blind spots, the most urgent first.
func Groups() []Group {
	return []Group{
		{groupPossible, "possible deviations"}, {groupCluster, "look at the cluster"}, {groupSource, "look at a source"}, {groupReporter, "mend what is reported"},
		{groupSpecification, "look at a specification"}, {groupWait, "wait"},
	}
}

// blindSpotLifecycle says how a kind of blind spot is shown and how it ends: its group, the marks (known, fixed) that a user may give it,
// and the sentence that tells the user what ends it.
type blindSpotLifecycle struct {
	group  string
	marks  []string
	remedy string
}

var (
	// conditionMarks are the marks allowed for a blind spot that describes a present condition, such as a source that is behind. A
	// condition holds or does not, so nobody can call it fixed.
	conditionMarks = []string{Known}
	// eventMarks are the marks allowed for a blind spot that counts events, such as refused steps. Events can stop, and come back.
	eventMarks = []string{Fixed, Known}
	// repairMarks are the marks allowed if each case needs its own repair. They exclude known, which would hide the next case.
	repairMarks = []string{Fixed}
)

const checkClocks = "Check the clocks and time zones of your reporters."

const endsWithInstances = "This line ends when its instances finish in a later step or are gone"

// lifecycles has the group, the allowed marks and the remedy of every kind of blind spot. A kind that allows no marks says that the list
// itself is not complete yet.
var lifecycles = map[string]blindSpotLifecycle{
	ShardSilent: {groupCluster, nil, "This line ends when all shards respond."},
	Truncated:   {groupCluster, nil, "This line ends when the whole list fits into a response."},
	OldCatalog:  {groupCluster, nil, "This line ends when the catalog has a leader."},
	Upgrade:     {groupCluster, nil, "This line ends when the upgrade is finished."},
	LogAhead:    {groupCluster, nil, "This line ends when the clock reaches the time in the log."},
	ShardLost:   {groupCluster, eventMarks, "From your own records, report only the steps that the histories lack, with their original times. A mark covers only the losses so far."},
	Restored:    {groupCluster, eventMarks, "You can report the lost steps from your own records, with their original times. This line ends when its instances are gone."},
	Unaccounted: {groupCluster, eventMarks, "This is a fault of Spex: please report it."},

	SourceBehind:  {groupSource, conditionMarks, "This line ends when the source has caught up, or is released."},
	SourceLost:    {groupSource, conditionMarks, "This line ends when the source leaves nothing out."},
	LostCommit:    {groupSource, repairMarks, "Repair these instances in your system, and mark this line fixed. It is back with the next loss."},
	OutOfOrder:    {groupSource, eventMarks, "This line ends when the records are read again."},
	MaybeErased:   {groupSource, eventMarks, "Spex keeps no identifier of an erased instance, so it cannot check these steps."},
	MaybeRepeated: {groupSource, eventMarks, ""},

	Refused:        {groupReporter, eventMarks, "The response to each step had the details. This line ends when the same steps are sent again and accepted."},
	NeverBegun:     {groupReporter, eventMarks, "Report the beginning of each instance first, or give each step a state. A child row needs the row of its parent."},
	BeginningLost:  {groupReporter, eventMarks, "From your own records, report these instances from their beginnings, with the original times."},
	CauseLost:      {groupReporter, eventMarks, "Send each under the request id that was named, or correct 'after'."},
	TooLate:        {groupReporter, eventMarks, ""},
	Dropped:        {groupReporter, eventMarks, "The logs of your services say why."},
	DataDiffers:    {groupReporter, eventMarks, ""},
	RuleUnchecked:  {groupReporter, eventMarks, endsWithInstances + ", or when the rule changes."},
	ImpossibleTime: {groupReporter, eventMarks, checkClocks + " " + endsWithInstances + "."},
	OrderUnknown:   {groupReporter, eventMarks, "This line ends when its instances are gone."},
	LacksStep:      {groupReporter, eventMarks, "'spex instance get' names the step. This line ends when the steps are sent again and take their place, or when its instances are gone."},
	Adoption:       {groupReporter, eventMarks, ""},
	Unseen:         {groupReporter, eventMarks, ""},
	NoSteps:        {groupReporter, conditionMarks, "This line ends with the next step, or when you delete the specification."},

	OlderVersion: {groupSpecification, conditionMarks, "This line ends when these instances are migrated, have finished or are gone."},
	Learning:     {groupSpecification, conditionMarks, "This line ends when the model is sealed."},
	RuleNeverRan: {groupSpecification, conditionMarks, "This line ends when a step passes or breaks the rule."},

	RuleCannotFail: {groupSpecification, conditionMarks, "This line ends when the rule changes, or an amount has the other sign."},
	RivalColumn:    {groupSource, nil, "This line ends when an option replaces the guess."},

	Held:      {groupWait, conditionMarks, "This line ends when the earlier steps arrive, or after the cause_timeout."},
	Pending:   {groupWait, nil, "This line ends when the steps have their verdicts."},
	Due:       {groupWait, nil, "This line ends when the deadlines are reported."},
	Unsettled: {groupWait, nil, "This line ends within 5 minutes."},
}

// malformedReasons has the reasons for which a node may refuse a step before any shard sees it.
var malformedReasons = []string{"invalid_argument", "limit_exceeded", "reserved_name", "feature_level", "permission_denied"}

// identify sets the id, the group, the allowed marks and the remedy of a blind spot.
func identify(b *spexv1.BlindSpot) {
	l, reason := lifecycles[b.Kind], b.Reason
	switch {
	case b.Possible != nil:
		l.group, l.remedy = groupPossible, b.Possible.GetRemedy()+" This line ends when its instances are decided or gone."
	case b.Kind == SourceBehind:
		reason = ""
	case b.Kind == SourceLost && reason == ledger.Gap.String():
		// Nobody can know a gap before it has happened, so the next gap makes a new line.
		l.marks, l.remedy = eventMarks, "What happened in a gap cannot be read again. A mark covers only the gaps so far."
		reason += strconv.FormatUint(b.Count, 10)
	case b.Kind == Restored: // each restore makes a new line
		reason = b.LastTime.AsTime().Format(time.RFC3339)
	case b.Kind == ShardLost:
		reason = strconv.FormatUint(b.Count, 10)
	case b.Kind == Refused && slices.Contains(malformedReasons, reason):
		l.remedy = "The response to each step had the details. Spex may not recognise a corrected step, so this line can stay."
	case b.Kind == SourceLost && reason != "" && settle.IsOutbox(b.Source):
		l.marks, l.remedy = eventMarks, "To send a row again, set its column refused to NULL."
	case b.Kind == SourceLost && reason != "":
		l.marks, l.remedy = eventMarks, sourceLosses[reason].remedy
	}
	b.Id = cmp.Or(b.Possible.GetId(), ledger.IDOf(b.Spec, b.Kind, b.Rule, cmp.Or(b.Reporter, b.Source), reason))
	b.Group, b.Marks, b.Remedy = l.group, l.marks, l.remedy
	if slices.Equal(l.marks, eventMarks) {
		b.Remedy = strings.TrimSpace(b.Remedy + " You can mark it fixed once the cause is mended, or known.")
	} else if slices.Equal(l.marks, conditionMarks) {
		b.Remedy += " You can also mark it known."
	}
}

// whyEnded returns the text that replaces the remedy of a blind spot which has ended because its instances have finished or are gone.
func whyEnded(b *spexv1.BlindSpot) string {
	if b.Possible != nil {
		return "Its instances are gone. It was never decided."
	}
	return "Its instances have finished or are gone, or the rule has changed. These steps were never checked."
}

// AsDeviation converts a blind spot to a DeviationInfo with the fields that triage needs, so that it can be marked and given a state like a
// deviation.
func AsDeviation(b *spexv1.BlindSpot) *spexv1.DeviationInfo {
	return &spexv1.DeviationInfo{Id: b.GetId(), Kind: b.GetKind(), Spec: b.GetSpec(), State: b.GetState(), Triage: b.GetTriage(), Count: b.GetCount(), LastStoredTime: b.GetLastTime()}
}

// AllBlindSpots returns the blind spots of a response in all states, those that are open or back first.
func AllBlindSpots(resp *spexv1.ListDeviationsResponse) []*spexv1.BlindSpot {
	return slices.Concat(resp.GetBlindSpots(), resp.GetMarkedBlindSpots())
}

// addBlindSpots gives blind spots their states, and adds them to a response.
func (f ListInput) addBlindSpots(resp *spexv1.ListDeviationsResponse, req *spexv1.ListDeviationsRequest, spots []*spexv1.BlindSpot, now time.Time) {
	for _, b := range spots {
		identify(b)
		if f.keepsHappening(b, resp.Checked) {
			b.Remedy = strings.TrimSpace(cureOf(b) + " " + keepsHappeningRemedy)
		}
		f.pruningLossOf(b).explain(b)
		d := AsDeviation(b)
		d.State = Open
		if b.Possible != nil {
			f.Specs[b.Spec].judgePossible(d, b, now)
		} else if b.Kind == Adoption || b.Kind == Unseen {
			f.judgeUnknownPast(d, b, now)
		} else if len(b.Marks) > 0 {
			f.Specs[b.Spec].Judge(d, nil, now)
		}
		b.State, b.Triage = d.State, d.Triage
		b.Instances = f.uncheckedCountOf(b).instances
		if isOpenOrBack(d) && f.hasEnded(b, req, resp.Checked) {
			b.State, b.Triage, b.Remedy = Fixed, nil, whyEnded(b)
		}
		if b.State == Open || b.State == Back {
			resp.BlindSpots = append(resp.BlindSpots, b)
		} else {
			resp.MarkedBlindSpots = append(resp.MarkedBlindSpots, b)
		}
	}
}
