package triage

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/ledger"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// This file makes blind spots from the counts of the records and requests that were not checked, such as refused steps and skipped records.

// shownCases is the largest number of occurrences that a blind spot lists.
const shownCases = 20

// OutcomePart converts a ledger entry that counts records or requests with one outcome to a part of a blind spot. It returns nil if the
// outcome makes no blind spot.
//
// In the part, Total is all that the shard has counted, and Count is how many have been sent again since. They are kept apart because after
// a split they may be on different shards. Instances is the number of steps refused after the time settled, which their clients probably
// still retry.
func OutcomePart(e *ledger.Entry, settled time.Time) *spexv1.BlindSpot {
	b := &spexv1.BlindSpot{Spec: e.Spec, Total: e.Count, Count: e.Withdrawn, Text: e.Detail, Example: &spexv1.Occurrence{}}
	outcome, _ := e.Outcome()
	switch name := outcome.String(); {
	case outcome == ledger.Adopted:
		b.Kind = adoptedInstances
	case outcome == ledger.AdoptedUnasked:
		b.Kind = adoptedUnasked
	case outcome == ledger.RestoredGone:
		b.Kind = restoredGone
	case !outcome.IsUnchecked(), outcome == ledger.Held, outcome == ledger.LostStep: // the list counts the last two elsewhere
		return nil
	case outcome.IsRefusal():
		b.Kind, b.Reporter, b.Reason = Refused, e.Reporter, name
	case outcome == ledger.LostCommit:
		b.Kind, b.Reporter = LostCommit, e.Reporter
	case sourceLosses[name] != "":
		b.Kind, b.Reporter, b.Reason = SourceLost, e.Reporter, name
	case droppedTexts[name] != "", name == OrderUnknown, name == LacksStep, name == ShardLost:
		b.Kind = name
	default:
		b.Kind = Unaccounted
	}
	last := e.Last
	if outcome.IsRefusal() && e.Withdrawn > 0 && len(e.Runs) == 0 { // the last step may have been judged since
		last = lastOpenRefusal(e)
	}
	b.Example.Time, b.FirstTime = Timestamp(last), Timestamp(firstCase(e))
	for _, step := range e.Awaited {
		if outcome.IsRefusal() && time.Unix(0, step.At).After(settled) {
			b.Instances++
		}
	}
	for _, r := range e.Recent {
		if r.GetStep().GetKey().GetNamespace() == e.Namespace {
			b.Occurrences = append(b.Occurrences, &spexv1.Occurrence{Instance: r.GetStep().GetKey().GetId(), Time: Timestamp(r.GetTime()), EventTime: Timestamp(r.GetEventTime())})
		}
	}
	if len(b.Occurrences) > 0 {
		b.Example.Instance, b.Example.EventTime = b.Occurrences[0].Instance, b.Occurrences[0].EventTime
		b.Example.Explanation = fmt.Sprintf("The last one was of %q.", b.Example.Instance)
	}
	return b
}

// firstCase returns when the first of the records or requests arrived that the entry of an outcome counts, in Unix nanoseconds. It returns
// 0 if the entry no longer has that time.
func firstCase(e *ledger.Entry) int64 {
	switch {
	case e.Count == 1:
		return e.Last
	case len(e.Awaited) > 0 && uint64(len(e.Awaited))+e.Withdrawn == e.Count:
		return e.Awaited[0].At
	case len(e.Recent) > 0 && uint64(len(e.Recent)) == e.Count:
		return e.Recent[len(e.Recent)-1].GetTime()
	}
	return 0
}

// addFirstTime makes sum.FirstTime the earlier one of sum and part. isFirst is set if sum has no cases yet. The time of a sum is unknown
// if any part has no first time.
func addFirstTime(sum, part *spexv1.BlindSpot, isFirst bool) {
	if isFirst || nanos(part.FirstTime) < nanos(sum.FirstTime) {
		sum.FirstTime = part.FirstTime
	}
}

// lastOpenRefusal returns when the newest refused step arrived that has not been sent again, in Unix nanoseconds, or 0 if the entry cannot
// tell.
func lastOpenRefusal(e *ledger.Entry) int64 {
	if len(e.Awaited) == 0 {
		return 0
	}
	return e.Awaited[len(e.Awaited)-1].At
}

// droppedTexts has the text of each kind of blind spot that counts dropped or unchecked steps. %s stands for their number, as in "3 steps".
var droppedTexts = map[string]string{
	OutOfOrder:    "Ingest has dropped %s that came after later ones or had a used position: put the records in order, and see 'spex ingest --read-again'.",
	TooLate:       "Spex has not checked %s that arrived too late to be put in order: send steps sooner, and give each an event time.",
	Merged:        "Spex has taken %s of a service and a log for one step each. If the action did happen twice, that is not checked.",
	DataDiffers:   "A service and a source have reported %s with different data. Spex has not checked all of their values.",
	Dropped:       "Clients have dropped %s, for example because a queue was full. If a client has not named their instances, these may seem to deviate.",
	MaybeErased:   "Ingest has dropped %s that may be of erased instances.",
	MaybeRepeated: "Ingest has dropped %s whose rows may have counted before: set REPLICA IDENTITY FULL on their table.",
	NeverBegun:    "Spex has skipped %s of unknown instances, since nothing tells the state to adopt them in.",
	BeginningLost: "Spex has not checked %s of instances whose beginnings it lacks, as with orders that are older than Spex.",
	CauseLost:     "Spex has waited in vain for %s that other steps named as causes.",
	DeletedEarly:  "Spex has not checked %s that a deadline or timeout awaited when the instance was removed.",
	SameState:     "Spex has not checked %s that named only the state which the instance already had.",
	Unaccounted:   "Spex cannot say what became of %s.",
}

// sourceLosses says what the source of a blind spot of the kind SourceLost did, by reason. %s stands for the amount, as in "3 records".
var sourceLosses = map[string]string{
	ledger.Gap.String():            "had %s",
	ledger.BadRecord.String():      "skipped %s",
	ledger.RefusedRecord.String():  "had %s refused",
	ledger.Incomplete.String():     "read %s only in part",
	ledger.Edited.String():         "seen %s to rows that were counted before",
	ledger.UnknownValue.String():   "read %s with a value that no step of its mapping knows",
	ledger.RivalColumn.String():    "read %s with a guessed column",
	ledger.NoTime.String():         "read %s without the time that deadlines and timeouts need",
	ledger.Emptied.String():        "emptied a table %s",
	ledger.NoEarlierState.String(): "read %s of unknown instances without the state before",
}

// lostRecords reports whether a blind spot counts records of a source that could not become steps.
func lostRecords(b *spexv1.BlindSpot) bool {
	return b.Kind == SourceLost && (b.Reason == ledger.RefusedRecord.String() || b.Reason == ledger.BadRecord.String())
}

// refusalTexts says why steps were refused.
var refusalTexts = map[typesv1.Reason]string{
	typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND:      "the instance had not begun, or was gone",
	typesv1.Reason_REASON_INSTANCE_IDENTIFIER_ALREADY_IN_USE: "another specification has an instance with that identifier",
	typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND:            "the specification or its version did not exist",
	typesv1.Reason_REASON_INVALID_ARGUMENT:                   "the request was malformed, or lacked a state that it needed",
	typesv1.Reason_REASON_LIMIT_EXCEEDED:                     "the request exceeded a limit",
	typesv1.Reason_REASON_SEQUENCE_MISMATCH:                  "the instance was not at the expected step",
	typesv1.Reason_REASON_REQUEST_ID_REUSED:                  "another request had used the request id",
	typesv1.Reason_REASON_PERMISSION_DENIED:                  "the token has no role for the specification",
}

// outcomeSumKey identifies the blind spot to which outcomeSums adds a part. id is set only for possible deviations.
type outcomeSumKey struct{ kind, spec, reporter, reason, id string }

// outcomeSums adds up the parts that OutcomePart and PossibleParts make, and returns one blind spot for each line, sorted. In the result,
// Count is what is still unchecked: all that was counted, less what was sent again or withdrawn.
func (f ListInput) outcomeSums() []*spexv1.BlindSpot {
	sums := map[outcomeSumKey]*spexv1.BlindSpot{}
	sumOf := func(part *spexv1.BlindSpot) *spexv1.BlindSpot {
		name := outcomeSumKey{part.Kind, part.Spec, part.Reporter, part.Reason, part.Id}
		if sums[name] == nil {
			sums[name] = &spexv1.BlindSpot{Kind: part.Kind, Spec: part.Spec, Reporter: part.Reporter, Reason: part.Reason, Source: ledger.SourceOf(part.Reporter)}
			sums[name].Id, sums[name].Possible = part.Id, part.Possible
		}
		return sums[name]
	}
	for _, part := range f.BlindSpots {
		if droppedTexts[part.Kind] == "" && !slices.Contains([]string{Refused, SourceLost, OrderUnknown, LacksStep, ShardLost, LostCommit}, part.Kind) {
			continue
		}
		sum := sumOf(part)
		if part.Possible != nil {
			addTimeline(sum, part)
		} else if part.Total > 0 {
			addFirstTime(sum, part, sum.Total == 0)
		}
		sum.Total, sum.Count, sum.Instances = sum.Total+part.Total, sum.Count+part.Count, sum.Instances+part.Instances
		sum.Occurrences = newestCases(sum.Occurrences, part.Occurrences)
		if nanos(part.Example.GetTime()) > nanos(sum.Example.GetTime()) {
			sum.Example, sum.Text = part.Example, part.Text
			sum.Possible, sum.SpecVersion = part.Possible, part.SpecVersion
		}
	}
	for _, part := range lossesInWatermarks(f.Watermarks) {
		if sum := sumOf(part); sum.Total < part.Total { // otherwise the ledger already includes these counts
			sum.Total, sum.Example, sum.Text, sum.FirstTime = part.Total, part.Example, part.Text, part.FirstTime
		}
	}
	for _, sum := range sums {
		sum.Count, sum.Total = sum.Total-min(sum.Total, sum.Count), 0
		sum.LastTime = sum.Example.GetTime()
	}
	return slices.SortedFunc(maps.Values(sums), func(a, b *spexv1.BlindSpot) int {
		return cmp.Or(cmp.Compare(a.Spec, b.Spec), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Reporter, b.Reporter), cmp.Compare(a.Reason, b.Reason),
			cmp.Compare(b.Count, a.Count), cmp.Compare(a.Id, b.Id))
	})
}

// newestCases merges two lists of occurrences, and returns up to shownCases of them, the newest first.
func newestCases(a, b []*spexv1.Occurrence) []*spexv1.Occurrence {
	all := slices.Concat(a, b)
	slices.SortStableFunc(all, func(a, b *spexv1.Occurrence) int { return cmp.Compare(nanos(b.GetTime()), nanos(a.GetTime())) })
	return all[:min(len(all), shownCases)]
}

// uncheckedOutcomes returns the blind spots for the records and requests that were not checked in the time range of req, and for possible
// deviations. If req waits for findings to settle, steps that were just refused also get a blind spot of the kind Unsettled.
func (f ListInput) uncheckedOutcomes(req *spexv1.ListDeviationsRequest, now time.Time) (list []*spexv1.BlindSpot) {
	for _, b := range f.outcomeSums() {
		young := min(b.Instances, b.Count)
		b.Instances = 0
		switch through := req.GetSettling().GetAwaitThrough(); {
		case req.GetSettling() == nil || young == 0:
		case b.Possible != nil && !settle.AwaitsNone(req.GetSettling()): // a gate counts a possible deviation at once
		case through != nil && !now.Before(through.AsTime()):
			b.Count, b.LastTime = b.Count-young, nil
		default:
			text := "Refused steps may still come again: try again in a moment."
			list = append(list, &spexv1.BlindSpot{Kind: Unsettled, Spec: b.Spec, Reporter: b.Reporter, Reason: b.Reason, Since: timestamppb.New(now.Add(settle.ForRefusals(f.SettleTime))), Text: text})
		}
		if b.Count == 0 || b.LastTime != nil && nanos(b.LastTime) < nanos(req.GetSince()) {
			continue
		}
		describeOutcome(b)
		if b.Example.GetInstance() == "" {
			b.Example = nil
		}
		list = append(list, b)
	}
	return list
}

// describeOutcome sets the Text of a blind spot from outcomeSums, and for some kinds its Where. Before the call, Text holds the detail that
// the source gave.
func describeOutcome(b *spexv1.BlindSpot) {
	if b.Possible != nil {
		describePossible(b)
		return
	}
	switch b.Kind {
	case OrderUnknown:
		b.Where = "order_unknown"
		b.Text = fmt.Sprintf("The order of steps is unknown for %s: their event times make a deviation, but are too close to prove an order, "+
			"or come from a clock that may be wrong. To give evidence, send the row's 'version' with each step, or let each step name its cause with 'after'.", wording.Count(b.Count, "instance"))
	case LacksStep:
		b.Where = "lacks_step"
		b.Text = fmt.Sprintf("A missing step could explain a deviation of %s, so that deviation is unchecked.", wording.Count(b.Count, "instance"))
	case LostCommit:
		b.Where = "lost_commit"
		b.Text = fmt.Sprintf("The database of %q has lost commits of %s, last noticed at %s: 'spex outbox lost' lists them.",
			cmp.Or(b.Source, b.Reporter), wording.Count(b.Count, "instance"), b.LastTime.AsTime().Format("2006-01-02 15:04:05Z"))
	case DeletedEarly, SameState:
		b.Text = fmt.Sprintf(droppedTexts[b.Kind], wording.Count(b.Count, "step")) + " " + b.Text
	case ShardLost:
		b.Text = "Steps and their findings were lost with a shard. " + b.Text
	case Refused:
		name := strings.ToUpper(b.Reason)
		why := cmp.Or(refusalTexts[typesv1.Reason(typesv1.Reason_value["REASON_"+name])], "the error was "+name)
		b.Text = fmt.Sprintf("Spex has refused %s from %s: %s.", wording.Count(b.Count, "step"), b.Reporter, why)
	case SourceLost:
		detail := b.Text
		did := fmt.Sprintf(sourceLosses[b.Reason], wording.Count(b.Count, specialGuide(b.Kind, b.Reason).unit))
		b.Text = fmt.Sprintf("The source %q has %s, last at %s", cmp.Or(b.Source, b.Reporter), did, b.LastTime.AsTime().Format("2006-01-02 15:04:05Z"))
		switch {
		case detail == "":
			b.Text += ": its log says where."
		case b.Reason == ledger.Gap.String():
			b.Text += ": its log says where. The last gap: " + sentence(detail)
		default:
			b.Text += ". " + sentence(detail)
		}
	default:
		b.Text = fmt.Sprintf(droppedTexts[b.Kind], wording.Count(b.Count, "step"))
	}
}
