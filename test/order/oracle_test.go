package order

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The cases that a check can meet. In the first three, the order of arrival has another verdict than the true order.
const (
	cleared      = "correct, and deviates as it arrived"
	exposed      = "faulty, and correct as it arrived"
	revised      = "faulty in another way as it arrived"
	leftUnknown  = "order unknown"
	givenUp      = "the search is given up"
	longAndLate  = "long, with late steps"
	toldTwice    = "told twice"
	oneMoment    = "correct, with transactions"
	overMigrated = "a late step passes a migration"
	causeAwaited = "in doubt while a cause is awaited"
)

// An inspection compares one instance, at one time, with the check of its log.
type inspection struct {
	testing.TB
	*account
	now      time.Time
	instance *spexv1.Instance
	steps    []*spexv1.Step
	// got is what Spex says.
	got verdict
}

// check fails the test unless an instance is as its log says. It sets what the instance must count for.
func (a *account) check(t testing.TB, in *spexv1.Instance, steps []*spexv1.Step, now time.Time) {
	i := &inspection{TB: t, account: a, now: now, instance: in, steps: steps}
	for place, st := range steps {
		i.got = append(i.got, remarksOn(st, place)...)
	}
	a.counts, a.unknownCounts, a.cases = counts{}, nil, nil
	a.counts.addVerdict(a.id, i.got)
	a.counts.addSuspicions(in)
	if in.GetOrderUnknown() && len(in.GetPossibleDeviations()) == 0 {
		i.fail("its order is unknown, but it has no possible deviation")
	}
	switch {
	case a.evidence == byCommits && a.heard < len(a.messages):
		// What a record means depends on the records that are still missing.
		a.unknownCounts = []string{tallied, passed}
	case a.transactions:
		i.checkTransactions()
	default:
		i.checkLog()
	}
}

func (i *inspection) fail(format string, args ...any) {
	i.Helper()
	var history []string
	for _, st := range i.steps {
		history = append(history, fmt.Sprintf("#%d(seq %d) %s>%s", eventOf(st), st.GetSeq(), st.GetAction(), st.GetState()))
	}
	i.Fatalf("%s: %s\nits history: %s\nits remarks: %q\nits possible deviations: %v",
		i.id, fmt.Sprintf(format, args...), strings.Join(history, ", "), i.got.lines(), i.instance.GetPossibleDeviations())
}

func (i *inspection) meet(c string) { i.cases = append(i.cases, c) }

// followedLog returns the events in the order of the history, which must have each of them once.
func (i *inspection) followedLog(sorted []*event) (log []*event) {
	for _, st := range i.steps {
		at := slices.IndexFunc(sorted, func(e *event) bool { return e.number == eventOf(st) })
		if at < 0 || slices.Contains(log, sorted[at]) {
			i.fail("the history has a step that did not happen: seq %d", st.GetSeq())
		}
		log = append(log, sorted[at])
		if st.GetToldTwice() && !slices.Contains(i.cases, toldTwice) {
			i.meet(toldTwice)
		}
	}
	if len(log) != len(sorted) {
		i.fail("the history has %d of %d steps", len(log), len(sorted))
	}
	return log
}

func (i *inspection) checkLog() {
	sorted, checker := i.sortedLog(), i.checker
	byTime := checker.check(sorted, i.now)
	log := i.followedLog(sorted)
	if i.instance.GetOrderUnknown() {
		i.meet(leftUnknown)
		i.checkUnknownOrder(log, byTime)
	} else if !slices.Equal(log, sorted) {
		i.fail("the history is not in the true order, %v", sorted)
	}
	if lenient := i.lenientLog(sorted); byTime.deviates() && lenient != nil && !checker.check(lenient, i.now).deviates() && i.got.deviates() {
		i.fail("it is accused, although it deviates only by steps within the tolerance that arrived in a correct order")
	}
	i.checkOvertakers(sorted)

	want, traffic := checker.checkAndCount(i.withExcusedTargets(log), i.now)
	i.counts.addAll(traffic)
	want = i.excuseByAwaitedCauses(want)
	want = slices.DeleteFunc(want, i.isLostByRestore)
	if slices.ContainsFunc(want, i.isUndecided) {
		i.meet(givenUp)
		want = slices.DeleteFunc(want, i.isUndecided)
	}
	want = append(want, i.forbiddenAfterTheirCauses(log, byTime, want)...)
	if !slices.Equal(i.got.lines(), want.lines()) {
		i.fail("log check says %q", want.lines())
	}
	if i.timed {
		i.checkDeadlines(checker.check(log, i.now.Add(time.Hour)))
	}
	if last := i.steps[len(i.steps)-1]; i.instance.GetState() != last.GetState() {
		i.fail("its state is %s", i.instance.GetState())
	}
	isForbidden := slices.ContainsFunc(want, func(r remark) bool { return r.kind == forbidden || r.kind == "broken" })
	if c := i.instance.GetConformance(); i.instance.GetHeld() == 0 && (c == forbidden) != isForbidden {
		i.fail("its conformance is %s", c)
	}
	i.meetArrivalOrder(byTime)
}

// forbiddenAfterTheirCauses returns the true faults that Spex reports although the followed order hides them. A step must also be allowed
// right after its cause, where it stands in the true order. It must count as the transition of that order.
func (i *inspection) forbiddenAfterTheirCauses(followed []*event, byTime, byFollowed verdict) (more verdict) {
	for _, r := range i.got {
		cause, named := i.causes[followed[r.place]]
		if r.kind != forbidden || !named || followed[r.place-1].number == cause {
			continue
		}
		same := func(o remark) bool { return o.kind == forbidden && o.event == r.event }
		truth := slices.IndexFunc(byTime, same)
		if truth < 0 || slices.ContainsFunc(byFollowed, same) {
			continue
		}
		more = append(more, r)
		shown := counts{}
		shown.addVerdict(i.id, verdict{r})
		for key, n := range shown {
			i.counts[key] -= n
		}
		i.counts.addVerdict(i.id, verdict{byTime[truth]})
		i.unknownCounts = []string{tallied} // the check of the log has tallied the step as allowed
	}
	return more
}

// checkUnknownOrder checks that an instance has a reason to be left unchecked, and to follow another order than that of the times.
func (i *inspection) checkUnknownOrder(followed []*event, byTime verdict) {
	if !byTime.deviates() {
		i.fail("its order is unknown, although the order by time is correct")
	}
	swapped := false
	for at, e := range followed {
		for _, later := range followed[at+1:] {
			laterAudit := later.action == "audit" && later.number > e.number // the audits share a moment
			if laterAudit || !i.isBefore(later, e) {
				continue
			}
			swapped = true
			doubtful := i.mayTakeArrivalOrder(e, later) || i.hasWrongClock(later, e)
			if !doubtful || !i.arrivedBefore(e, later) {
				i.fail("#%d stands before #%d against the evidence", e.number, later.number)
			}
		}
	}
	if !swapped {
		i.fail("its order is unknown, although it follows the times")
	}
}

// isUndecided reports whether Spex lists a forbidden step or a broken rule as a possible deviation, since it has given up the search for
// another order.
func (i *inspection) isUndecided(r remark) bool {
	namesIt := func(p *typesv1.PossibleDeviation) bool {
		atItsStep := slices.Contains(p.GetSeqs(), i.steps[r.place].GetSeq())
		return isForTheLimit(p) && atItsStep && titleOf(p) == r.kind+" "+r.subject
	}
	return r.due.IsZero() && slices.ContainsFunc(i.instance.GetPossibleDeviations(), namesIt)
}

// isLostByRestore reports whether a remark is a transition timeout that Spex lacks, and that a restore has begun anew.
func (i *inspection) isLostByRestore(r remark) bool {
	same := func(o remark) bool { return o.String() == r.String() }
	return r.kind == timeout && i.countsFromRestore(r) && !slices.ContainsFunc(i.got, same)
}

func (i *inspection) countsFromRestore(r remark) bool {
	return i.idle && !i.steps[r.place].GetTime().AsTime().After(i.restored)
}

// A deadline is one that has not passed. Its rule is empty for a timeout.
type deadline struct {
	rule string
	due  time.Time
}

func (d deadline) String() string { return d.rule + " " + clock(d.due) }

func (d deadline) compare(o deadline) int {
	return cmp.Or(cmp.Compare(d.rule, o.rule), d.due.Compare(o.due))
}

func openDeadlines(in *spexv1.Instance) (list []deadline) {
	for _, e := range in.GetExpected() {
		if !e.GetOverdue() {
			list = append(list, deadline{e.GetRule(), e.GetDeadline().AsTime()})
		}
	}
	if in.GetDeadline() != nil && !in.GetTimedOut() {
		list = append(list, deadline{"", in.GetDeadline().AsTime()})
	}
	slices.SortFunc(list, deadline.compare)
	return list
}

// checkDeadlines compares the open deadlines with those that pass if no further step comes.
func (i *inspection) checkDeadlines(eventually verdict) {
	var want []deadline
	for _, r := range eventually {
		if r.due.After(i.now) {
			want = append(want, deadline{r.subject, r.due})
		}
	}
	slices.SortFunc(want, deadline.compare)
	got := openDeadlines(i.instance)
	if i.countsFromRestore(remark{place: len(i.steps) - 1}) {
		isTimeout := func(d deadline) bool { return d.rule == "" }
		got, want = slices.DeleteFunc(got, isTimeout), slices.DeleteFunc(want, isTimeout)
	}
	same := func(got, want deadline) bool {
		// A transition timeout may count from an arrival within a second. A step that is told twice has two times.
		var slack time.Duration
		if got.rule == "" && i.idle || i.evidence == byCommits {
			slack = time.Second
		}
		late := got.due.Sub(want.due)
		return got.rule == want.rule && late >= 0 && late <= slack
	}
	if !slices.EqualFunc(got, want, same) {
		i.fail("its deadlines are %v, want %v", got, want)
	}
}

// checkTransactions checks a story without planted faults. The steps of one transaction may stand in either order.
func (i *inspection) checkTransactions() {
	i.unknownCounts = []string{tallied, passed}
	log := i.followedLog(i.log)
	if !slices.IsSortedFunc(log, func(a, b *event) int { return a.happened.Compare(b.happened) }) || i.instance.GetOrderUnknown() {
		i.fail("the history does not follow the commits, %v", i.log)
	}
	want := i.checker.check(i.log, i.now)
	// A walk that was cut short has missed deadlines, which the order within a transaction may move or meet.
	isAboutTime := func(r remark) bool { return r.kind == timeout || r.kind == "overdue" }
	got := slices.Clone(i.got)
	if slices.ContainsFunc(want, isAboutTime) {
		got, want = slices.DeleteFunc(got, isAboutTime), slices.DeleteFunc(want, isAboutTime)
	}
	if !slices.Equal(got.lines(), want.lines()) {
		i.fail("log check says %q", want.lines())
	}
	if !want.deviates() && slices.ContainsFunc(log[1:], func(e *event) bool { return e.pause == 0 }) {
		i.meet(oneMoment)
	}
}

// meetArrivalOrder notes what the instance would have been without the true order.
func (i *inspection) meetArrivalOrder(byTime verdict) {
	if i.arrived[0].number != 0 || i.instance.GetOrderUnknown() {
		return
	}
	asArrived := i.checker.check(i.arrived, i.now)
	switch {
	case slices.Equal(asArrived.lines(), byTime.lines()):
		return
	case !byTime.deviates():
		i.meet(cleared)
	case !asArrived.deviates():
		i.meet(exposed)
	default:
		i.meet(revised)
	}
	if len(i.log) > longStory {
		i.meet(longAndLate)
	}
	if i.passesMigration {
		i.meet(overMigrated)
	}
}
