package inproc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// ledger records the requests of one specification, and checks that everything that shows their steps agrees with the
// histories.
type ledger struct {
	testing.TB
	*fixture
	spec      string
	exchanges []exchange
	// accepted has the transitions that were accepted at some time, and acceptedAt these times.
	accepted   []move
	acceptedAt []time.Time
	// versionOf, histories and lost have the identifiers of instances as keys.
	versionOf map[string]uint64
	histories map[string][]*client.Step
	lost      map[string][]string
	// byCause has the state and the action of each step that was judged in the state after its cause.
	byCause map[move]bool
	// fixedByVersion counts the forbidden steps whose deviation another version allows. While that is the newest, it sends no message.
	fixedByVersion uint64
	failed         bool
}

type exchange struct {
	id       string
	sent     sentStep
	response *client.StepResponse
}

func newLedger(t testing.TB, f *fixture, spec string) *ledger {
	return &ledger{TB: t, fixture: f, spec: spec, versionOf: map[string]uint64{}, byCause: map[move]bool{}}
}

// failf reports only the first failure of a specification, since the others mostly follow from it.
func (l *ledger) failf(format string, args ...any) {
	l.Helper()
	if !l.failed {
		l.Errorf(format, args...)
	}
	l.failed = true
}

func (l *ledger) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatalf("%s: %v", l.spec, err)
	}
}

func (l *ledger) accept(m move, expires time.Time) {
	_, err := l.m.AcceptDeviations(l.Context(), client.Acceptance{
		Review: client.Review{Spec: l.spec, Transitions: movesToProto(m), Owner: "tests", Reason: "tolerated"}, Force: true, Expires: expires,
	})
	l.must(err)
	l.accepted, l.acceptedAt = append(l.accepted, m), append(l.acceptedAt, l.clock())
}

func (l *ledger) call(id string, s sentStep) (*client.StepResponse, error) {
	if s.action == initAction {
		return l.m.Init(l.Context(), l.spec, id, client.WithRequestID(s.request), client.WithInitialState(s.state), client.WithSpecVersion(l.versionOf[id]))
	}
	opts := []client.StepOption{client.WithRequestID(s.request)}
	if s.cause != "" {
		opts = append(opts, client.WithAfter(s.cause))
	}
	return l.m.Transition(l.Context(), id, s.action, s.state, opts...)
}

// send returns "stored", "held" or "refused".
func (l *ledger) send(id string, s sentStep) string {
	resp, err := l.call(id, s)
	var refusal *client.Error
	if errors.As(err, &refusal) && refusal.Reason == typesv1.Reason_REASON_INVALID_ARGUMENT {
		return "refused"
	}
	if !isDeviation(err) {
		l.must(err)
	}
	l.exchanges = append(l.exchanges, exchange{id, s, resp})
	if resp.GetHeld() != nil {
		return "held"
	}
	l.versionOf[id] = resp.GetSpecVersion()
	return "stored"
}

// read reads the histories and the lost steps.
func (l *ledger) read() {
	l.histories, l.lost = map[string][]*client.Step{}, map[string][]string{}
	for id := range l.versionOf {
		for s, err := range l.m.History(l.Context(), id) {
			l.must(err)
			l.histories[id] = append(l.histories[id], s)
			if then := s.GetJudgement().GetCauseState(); then != "" {
				l.byCause[move{from: then, action: s.GetAction()}] = true
			}
		}
		got, err := l.m.Get(l.Context(), id)
		l.must(err)
		for _, s := range got.GetLost() {
			l.lost[id] = append(l.lost[id], s.GetRequestId())
		}
		l.checkInstance(got.GetInstance())
	}
}

func stepMove(s *client.Step) move { return move{s.GetFromState(), s.GetAction(), s.GetState()} }

var fromBestToWorst = []string{"ok", "unchecked", "new", "unclear", "forbidden"}

func worseOf(a, b string) string {
	if slices.Index(fromBestToWorst, a) > slices.Index(fromBestToWorst, b) {
		return a
	}
	return b
}

func (l *ledger) worst(id string) (c string) {
	for _, s := range l.histories[id] {
		c = worseOf(c, s.GetConformance())
	}
	return c
}

// checkSurfaces checks all that every manager has. It needs a bubble.
func (l *ledger) checkSurfaces() {
	for _, e := range l.exchanges {
		l.checkResponse(e.id, e.response)
		if !l.mayBeRevised(e.id, e.response.GetSeq()) {
			l.compareWithHistory(e.id, e.response)
		}
		if e.response.GetConformance() == "ok" || slices.Contains(l.lost[e.id], e.sent.request) {
			continue
		}
		again, err := l.call(e.id, e.sent)
		if !again.GetDuplicate() || again.GetHeld() != nil || isDeviation(err) != again.GetRejected() {
			l.failf("%s: the duplicate of %+v: %v, %v", e.id, e.sent, again, err)
			continue
		}
		l.checkResponse(e.id, again)
		l.compareWithHistory(e.id, again)
	}
	l.checkLists()
	l.checkReports()
	list, err := l.m.Deviations(l.Context(), l.spec, 0)
	l.must(err)
	l.checkDeviations(list)
}

func (l *ledger) checkResponse(id string, r *client.StepResponse) {
	// A new step may lead to a forced transition that the model did not reach, and so end its equivalence.
	if field := contradiction(r); field != "" && (field != "baseline_equivalent" || len(l.accepted) == 0) {
		l.failf("%s: %s contradicts the conformance\n%v", id, field, r)
	}
}

func (l *ledger) compareWithHistory(id string, r *client.StepResponse) {
	if r.GetHeld() != nil {
		return
	}
	s := l.histories[id][r.GetSeq()-1]
	explanation := s.GetExplanation()
	if explanation == "" && len(s.GetPossibleDeviations()) > 0 { // a history has these words in fields of their own
		d := s.GetPossibleDeviations()[0]
		explanation = fmt.Sprintf("Possible deviation: %s. %s %s", d.GetTitle(), d.GetWhy(), d.GetRemedy())
	}
	if r.GetConformance() != s.GetConformance() || r.GetExplanation() != explanation || r.GetState() != s.GetState() ||
		r.GetVerdict() != s.GetVerdict() || r.GetAllowed() != s.GetAllowed() || !proto.Equal(r.GetOrigin(), s.GetOrigin()) {
		l.failf("%s: response and history differ\n%v\n%v", id, r, s)
	}
}

// mayBeRevised reports whether a cause that never came has excused a step, or one before it.
func (l *ledger) mayBeRevised(id string, seq uint64) bool {
	return slices.ContainsFunc(l.histories[id][:seq], func(st *client.Step) bool { return slices.ContainsFunc(st.GetFindings(), isExcuse) })
}

func isExcuse(f *typesv1.Finding) bool {
	return f.GetReason() == typesv1.UncheckedReason_UNCHECKED_REASON_MISSING_STEP
}

// accuses reports whether a conformance holds anything against a step.
func accuses(c string) bool { return c != "ok" && c != "unchecked" }

// contradiction names a field that disagrees with the conformance of a response, under the default policy.
func contradiction(r *client.StepResponse) string {
	c, j := r.GetConformance(), r.GetJudgement()
	// These specifications have no rules, and their steps no times. So a step is unchecked only if a missing one excuses it.
	if !accuses(c) {
		isSuspect := strings.HasPrefix(r.GetExplanation(), "Possible deviation") // it is at fault if a later forbidden step is right
		if (c == "unchecked") != (isSuspect || slices.ContainsFunc(r.GetFindings(), isExcuse)) {
			return "findings"
		}
		c = "ok"
	}
	proves := r.GetRunViolation() != nil && r.GetRunViolation().GetFoundSeq() == r.GetSeq()
	switch {
	case (r.GetHeld() != nil) != (c == "pending"):
		return "held"
	case (r.GetExplanation() == "") != (r.GetConformance() == "ok"):
		return "explanation"
	case (r.GetVerdict() == verdictOK) != (c == "ok"), (r.GetVerdict() == verdictPending) != (c == "pending"):
		return "verdict"
	case c != "unclear" && r.GetRejected() != (c == "forbidden"):
		return "rejected"
	case r.GetAllowed() != (c == "new"):
		return "allowed"
	case c != "ok" && c != "pending" && !r.GetOffModel():
		return "off_model"
	case proves && c != "forbidden":
		return "run_violation"
	case c == "forbidden" && (j.GetReason() == "" || j.GetReason() == "ALLOWED" || strings.Contains(j.GetExplanation(), "allows it.")), c == "ok" && j.GetReason() != "":
		return "reason"
	case c == "forbidden" && j.GetGrade() == "EQUIVALENT" && r.GetRunViolation() == nil:
		return "grade"
	case c != "ok" && j.GetWithPending() == verdictOK, c == "ok" && j.GetWithPending() == verdictNot:
		return "with_pending"
	case c == "new" && j.GetBaselineEquivalent() && r.GetVerdict() != verdictStill:
		return "baseline_equivalent"
	}
	return ""
}

// checkInstance checks that an instance is as bad as its worst step, and at best unchecked if it lacks or has lost a step.
func (l *ledger) checkInstance(in *client.Instance) {
	id := in.GetId()
	want := l.worst(id)
	if in.GetLacksStep() || len(l.lost[id]) > 0 {
		want = worseOf(want, "unchecked")
	}
	if in.GetConformance() != want || int(in.GetLost()) != len(l.lost[id]) {
		l.failf("%s: the instance differs from its history, which is %s and lost %q\n%v", id, l.worst(id), l.lost[id], in)
	}
}

func (l *ledger) checkLists() {
	listed := 0
	for _, c := range fromBestToWorst {
		for in, err := range l.m.List(l.Context(), client.ListFilter{Spec: l.spec, Where: fmt.Sprintf("conformance == %q", c)}) {
			l.must(err)
			l.checkInstance(in)
			if listed++; in.GetConformance() != c {
				l.failf("%s: an expression selects it as %s\n%v", in.GetId(), c, in)
			}
		}
	}
	if listed != len(l.histories) {
		l.failf("%s: expressions select %d of %d instances", l.spec, listed, len(l.histories))
	}
}

// keptReports returns the reports of a specification. It needs a bubble.
func keptReports(t testing.TB, m client.Manager, spec string, kinds ...client.ReportKind) (list []client.Report) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer time.AfterFunc(time.Second, cancel).Stop()
	for r, err := range m.Watch(ctx, client.WatchOptions{Specs: []string{spec}, Kinds: kinds, Oldest: true}) {
		if err == nil {
			list = append(list, r)
		} else if ctx.Err() == nil {
			t.Fatal(err)
		}
	}
	return list
}

func (l *ledger) checkReports() {
	reported, lost := map[*client.Step]int{}, map[string]int{}
	for _, r := range keptReports(l, l.m, l.spec, client.ReportDeviation, client.ReportRunViolation, client.ReportLostStep) {
		if r.GetKind() == client.ReportLostStep {
			lost[r.GetInstance()]++
			continue
		}
		s := l.histories[r.GetInstance()][r.GetSeq()-1]
		if l.mayBeRevised(r.GetInstance(), s.GetSeq()) {
			continue
		}
		if r.GetConformance() != s.GetConformance() || r.GetAllowed() != s.GetAllowed() ||
			!r.GetAlsoDeviation() && (r.GetExplanation() != s.GetExplanation() || !proto.Equal(r.GetOrigin(), s.GetOrigin())) {
			l.failf("%s: report and history differ\n%v\n%v", r.GetInstance(), r.Report, s)
		}
		if !r.GetAlsoDeviation() {
			reported[s]++
		}
	}
	for id, steps := range l.histories {
		for _, s := range steps {
			if l.mayBeRevised(id, s.GetSeq()) {
				break
			}
			if n := reported[s]; n > 1 || (n == 0) != (s.GetConformance() == "ok") {
				l.failf("%s: a step has %d reports\n%v", id, n, s)
			}
		}
		if lost[id] != len(l.lost[id]) {
			l.failf("%s: %d reports about the lost steps %q", id, lost[id], l.lost[id])
		}
	}
}

type deviationKey struct {
	version uint64
	move
}

type deviationSum struct {
	conformance         string
	count, consequences uint64
}

func (s deviationSum) plus(conformance string, count, consequences uint64) deviationSum {
	return deviationSum{worseOf(s.conformance, conformance), s.count + count, s.consequences + consequences}
}

// listedAs drops a target that no history tells: where a step would have led from the state after its cause.
func (l *ledger) listedAs(m move) move {
	if short := (move{from: m.from, action: m.action}); l.byCause[short] {
		return short
	}
	return m
}

// deviations sums up the steps of the histories that deviate, from a time on.
func (l *ledger) deviations(since time.Time) map[deviationKey]deviationSum {
	sums := map[deviationKey]deviationSum{}
	for id, steps := range l.histories {
		for _, s := range steps {
			if !accuses(s.GetConformance()) || s.GetTime().AsTime().Before(since) {
				continue
			}
			under, own := s, uint64(1)
			if s.GetOrigin().GetDeviates() {
				under, own = steps[s.GetOrigin().GetSeq()-1], 0
			}
			m := stepMove(under)
			m.from = cmp.Or(under.GetJudgement().GetCauseState(), m.from)
			key := deviationKey{l.versionOf[id], l.listedAs(m)}
			sums[key] = sums[key].plus(s.GetConformance(), own, 1-own)
		}
	}
	return sums
}

func (l *ledger) checkDeviations(list *spexv1.ListDeviationsResponse) {
	got, want := map[deviationKey]deviationSum{}, l.deviations(time.Time{})
	for _, d := range list.GetDeviations() {
		key := deviationKey{d.GetSpecVersion(), l.listedAs(moveOf(d.GetTransition()))}
		got[key] = got[key].plus(d.GetConformance(), d.GetCount(), d.GetConsequences().GetCount())
		if want[key].count == 0 || d.GetAllowed() != (d.GetConformance() == "new") || d.GetExplanation() == "" {
			l.failf("%s: a deviation is in no history, or contradicts itself\n%v", l.spec, d)
		}
		if d.GetJoint().GetJoint() {
			want[key] = want[key].plus("forbidden", 0, 0)
		}
	}
	for key, sum := range want {
		listed := got[key]
		agrees := listed == sum
		for i, m := range l.accepted {
			if l.listedAs(m) == key.move { // an acceptance may take the steps before it off the list
				later := l.deviations(l.acceptedAt[i].Add(time.Second))[key]
				agrees = later.count <= listed.count && listed.count <= sum.count &&
					later.consequences <= listed.consequences && listed.consequences <= sum.consequences
			}
		}
		if !agrees {
			l.failf("%s: a deviation differs from the histories\n%+v is listed as %+v, want %+v", l.spec, key, listed, sum)
		}
	}
}
