package inproc

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// roundTime is how far the clock advances in a round. Holds end in its first half, acceptances in the second.
const roundTime = 4 * holdTime

// trial gives the same random events to Spex and to the oracle, for one specification.
type trial struct {
	*ledger
	dice
	versions []*rulebook
	current  *rulebook
	runs     []*oracleRun
	requests int
	// holed has the runs with a cause that never came. The oracle knows no missing steps; the reference in test/order does.
	holed map[*oracleRun]bool
	// occurred counts the kinds of events of all trials.
	occurred map[string]int
}

func newTrial(t testing.TB, f *fixture, seed int, occurred map[string]int) *trial {
	tr := &trial{ledger: newLedger(t, f, fmt.Sprint("seed", seed)), dice: newDice(seed), occurred: occurred, holed: map[*oracleRun]bool{}}
	tr.apply(tr.rulebook([]int{1, 2, 1, 3, 1, 2}[seed%6]))
	return tr
}

func (tr *trial) apply(r *rulebook) {
	if tr.current = r; !slices.Contains(tr.versions, r) {
		tr.versions = append(tr.versions, r)
	}
	s := r.specification(tr.spec, typesv1.FirstModel_FIRST_MODEL_SPECIFICATION)
	s.HistoryLimit = uint32(1000 + slices.Index(tr.versions, r)) // no two versions are the same by chance
	_, err := tr.m.ApplyWith(tr.Context(), s, forNew)
	tr.must(err)
}

// stored returns the steps of all instances.
func (tr *trial) stored() (list []ruling) {
	for _, o := range tr.runs {
		list = append(list, o.steps...)
	}
	return list
}

// review does what the owner of the specification does between two rounds.
func (tr *trial) review(last bool) {
	for range 2 {
		m := anyOf(tr.dice, tr.stored()).move
		for try := 0; try < 20 && slices.Contains(tr.current.targets(m.from, m.action), m.to); try++ {
			m = anyOf(tr.dice, tr.stored()).move
		}
		if c, _ := tr.current.judge(m); c != "forbidden" {
			continue
		}
		var expires time.Time
		if tr.oneIn(2) {
			expires = tr.clock().Add(roundTime - holdTime)
		}
		tr.accept(m, expires)
		tr.current.accepted[m] = expires
	}
	switch {
	case last && tr.oneIn(2):
		_, err := tr.m.SealModel(tr.Context(), tr.spec)
		tr.must(err)
		tr.current.seen = map[move]bool{}
		for _, o := range tr.runs {
			for _, s := range o.steps {
				if o.rules != tr.current || tr.holed[o] || s.rule == "not enabled after its cause" {
					tr.current.perhapsSeen = append(tr.current.perhapsSeen, s.action)
				} else if s.conformance != "forbidden" {
					tr.current.seen[s.move] = true
				}
			}
		}
	case tr.current != tr.versions[0] && tr.oneIn(2):
		tr.apply(tr.versions[0])
		tr.occurred["restored version"]++
	case !tr.oneIn(3):
		tr.apply(tr.revise(tr.current))
		tr.occurred["acceptance carried over"] += len(tr.current.accepted)
	}
}

// play continues an instance, perhaps of an earlier version, and begins two.
func (tr *trial) play() {
	if len(tr.runs) > 0 {
		o := anyOf(tr.dice, tr.runs)
		if !tr.holed[o] {
			tr.walk(o)
		}
		if o.rules != tr.current && !tr.holed[o] {
			tr.occurred["instance of another version"]++
		}
	}
	for range 2 {
		o := &oracleRun{id: fmt.Sprint(tr.spec, "-", len(tr.runs)), rules: tr.current}
		tr.runs = append(tr.runs, o)
		state := anyOf(tr.dice, o.rules.targets("", initAction))
		if tr.oneIn(6) {
			state = anyOf(tr.dice, []string{tr.state(o.rules), "lobby"})
		}
		tr.deliver(o, sentStep{request: "begin", action: initAction, state: state})
		tr.walk(o)
	}
}

// walk reports some steps. If they name their causes, they arrive in any order.
func (tr *trial) walk(o *oracleRun) {
	var list []sentStep
	state, cause, chained := o.state(), anyOf(tr.dice, o.steps).request, tr.oneIn(2)
	for range 3 + tr.IntN(5) {
		m := tr.step(o.rules, state)
		for _, a := range tr.accepted {
			if a.from == state && tr.oneIn(2) {
				m = a
			}
		}
		tr.requests++
		s := sentStep{request: fmt.Sprint("r", tr.requests), action: m.action, state: m.to}
		if tr.oneIn(4) {
			s.state, m.to = "", o.rules.choices(state, m.action)[0]
		}
		if chained {
			s.cause = cause
		}
		state, cause = m.to, s.request
		copies := anyOf(tr.dice, []int{0, 2, 1, 1, 1, 1, 1, 1, 1, 1})
		tr.occurred[[]string{"never sent", "sent once", "sent twice"}[copies]]++
		list = append(list, slices.Repeat([]sentStep{s}, copies)...)
	}
	if chained {
		tr.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	}
	for !o.decides(list) {
		list = list[:len(list)-1]
	}
	for _, s := range list {
		tr.deliver(o, s)
	}
}

func (tr *trial) deliver(o *oracleRun, s sentStep) {
	want := o.receive(s)
	tr.occurred[want]++
	if got := tr.send(o.id, s); got != want {
		tr.failf("%s: %+v is %s, want %s\n%s", o.id, s, got, want, o)
	}
}

func (o *oracleRun) String() string {
	return fmt.Sprintf("specification %q\naccepted %q\nexpected %v", o.rules.parts, slices.Collect(maps.Keys(o.rules.accepted)), o.steps)
}

func (tr *trial) awaitHolds() {
	for _, o := range tr.runs {
		if len(o.held) == 0 {
			continue
		}
		tr.occurred["cause never came"]++
		tr.holed[o] = true
		o.endHolds()
		Eventually(tr, "the holds of "+o.id+" to end", func() bool {
			got, err := tr.m.Get(tr.Context(), o.id)
			return err == nil && len(got.GetHeld()) == 0
		})
	}
}

func (tr *trial) expire() {
	for _, r := range tr.versions {
		for m, end := range r.accepted {
			if !end.IsZero() && end.Before(tr.clock()) {
				delete(r.accepted, m)
				tr.occurred["acceptance expired"]++
			}
		}
	}
}

// compare compares the histories with the oracle.
func (tr *trial) compare() {
	tr.read()
	for _, o := range tr.runs {
		steps, faults := tr.histories[o.id], 0
		tr.countFixedByVersion(o, steps)
		excused := slices.IndexFunc(steps, func(st *client.Step) bool { return len(st.GetPossibleDeviations()) > 0 })
		if tr.holed[o] && excused >= 0 {
			tr.compareUntilExcused(o, steps[:excused])
			continue
		}
		for i, want := range o.steps[:min(len(steps), len(o.steps))] {
			tr.compareStep(o, steps[i], want)
			tr.occurred[want.rule]++
			if want.consequence {
				tr.occurred["consequence"]++
			} else if want.conformance == "forbidden" {
				faults++
			}
			if want.conformance == "forbidden" && slices.Contains(tr.accepted, want.move) {
				tr.occurred["accepted at another time"]++
			}
		}
		if faults > 1 {
			tr.occurred["several faults in a run"]++
		}
		tr.occurred["lost"] += len(o.lost)
		if len(steps) != len(o.steps) || !slices.Equal(tr.lost[o.id], o.lost) {
			tr.failf("%s has %d steps and lost %q, want %d and %q\n%s", o.id, len(steps), tr.lost[o.id], len(o.steps), o.lost, o)
		}
	}
}

func (tr *trial) countFixedByVersion(o *oracleRun, steps []*client.Step) {
	for _, st := range steps {
		under := st
		if st.GetOrigin().GetDeviates() {
			under = steps[st.GetOrigin().GetSeq()-1]
		}
		m, afterCause := stepMove(under), under.GetJudgement().GetCauseState()
		allows := func(r *rulebook) bool {
			if afterCause != "" {
				return r != o.rules && r.enables(afterCause, m.action)
			}
			return r != o.rules && slices.Contains(r.targets(m.from, m.action), m.to)
		}
		if st.GetConformance() == "forbidden" && slices.ContainsFunc(tr.versions, allows) {
			tr.fixedByVersion++
		}
	}
}

// compareUntilExcused compares the steps before the first one that a missing cause has excused. That one must need an excuse.
func (tr *trial) compareUntilExcused(o *oracleRun, steps []*client.Step) {
	for i, st := range steps {
		tr.compareStep(o, st, o.steps[i])
	}
	if o.steps[len(steps)].conformance == "ok" {
		tr.failf("%s: step %d is correct, and has a possible deviation\n%s", o.id, len(steps)+1, o)
	}
}

func (tr *trial) compareStep(o *oracleRun, got *client.Step, want ruling) {
	var problem string
	switch origin := got.GetOrigin(); {
	case stepMove(got) != want.move:
		problem = "another transition"
	case !slices.Contains(strings.Split(want.conformance, " or "), got.GetConformance()):
		problem = got.GetConformance() + " instead of " + want.conformance
	case int(origin.GetSeq()) != want.origin || origin.GetDeviates() != want.consequence,
		origin != nil && moveOf(origin.GetTransition()) != o.steps[want.origin-1].move:
		problem = "another origin"
	case want.conformance == "forbidden" && (got.GetVerdict() != verdictNot || want.from != "" && got.GetJudgement().GetGrade() != "EXTRA_BEHAVIOUR"),
		want.conformance == "new" && o.rules.seen == nil && got.GetVerdict() != verdictStill: // a seal may leave a coverage gap
		problem = "another verdict"
	default:
		return
	}
	tr.failf("%s: %s (%s)\ngot %v\nwant %+v\n%s", o.id, problem, want.rule, got, want, o)
}

// runTrials plays some rounds with each seed, and compares the histories with the oracle. It calls disturb in each round
// while steps are held. More than two rounds need a bubble.
func runTrials(t testing.TB, f *fixture, seeds []int, rounds int, occurred map[string]int, disturb func(round int)) (ledgers []*ledger) {
	var trials []*trial
	for _, seed := range seeds {
		trials = append(trials, newTrial(t, f, seed, occurred))
	}
	for round := range rounds {
		if round > 1 {
			f.advance(roundTime / 2)
			time.Sleep(3 * time.Second) // the shards learn which acceptances have expired
		}
		for _, tr := range trials {
			if tr.expire(); round > 0 {
				tr.review(round == rounds-1)
			}
			tr.play()
		}
		disturb(round)
		f.advance(roundTime / 2)
		for _, tr := range trials {
			tr.awaitHolds()
		}
	}
	for _, tr := range trials {
		tr.compare()
		ledgers = append(ledgers, tr.ledger)
	}
	return ledgers
}
