package fsm

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/rules"
)

func oneOf(t *rapid.T, list ...string) string { return rapid.SampledFrom(list).Draw(t, "") }

// drawTill draws a version of till. Versions share rules, in any order, and change them.
func drawTill(t *rapid.T) string { return drawTillWith(t) }

// drawRecallingTill is drawTill with a previous value, a product and for_every.
func drawRecallingTill(t *rapid.T) string {
	return drawTillWith(t,
		"{name: previous, action: [put, take], "+oneOf(t, "", "per: [k], ")+"require: data.n "+oneOf(t, "!= last.n", "* 2 > last.n")+"}",
		"{name: every, action: lock, for_every: [k], require: "+oneOf(t, "count.take >= count.put", "last.n > 1")+"}",
	)
}

// drawTillWith leaves none of the further rules out. Whether a step without a field makes its previous value unknown depends on all rules.
func drawTillWith(t *rapid.T, more ...string) string {
	list := rapid.Permutation([]string{
		oneOf(t, covered, "{name: covered, action: take, require: sum.take.n <= sum.put.n}", "{name: covered, action: take, require: data.n < last.put.n}"),
		"{name: once, action: put, " + oneOf(t, "", "when: data.n > 1, ", "when: count.take > 0, ") + "per: [" + oneOf(t, "k", "n") + "], require: count.put == 0}",
		"{name: soon, action: put, " + oneOf(t, "", "", "when: state == 'open', ", "when: sum.put.n > 1, ") + "expect: lock, within: " + oneOf(t, "5m", "2m") + "}",
		"{name: back, action: take, per: [k], within: 4m, expect: " + oneOf(t, "put", "[put, take]") + "}",
	}).Draw(t, "rules")
	list = append(list, more...)
	return oneOf(t, "", "  - {from: locked, action: put, to: locked}\n") + byName + withRules(list[rapid.IntRange(0, 3).Draw(t, "without"):]...) +
		oneOf(t, "", "transition_timeout: 2m\n", "transition_timeout: 6m\n") + oneOf(t, "", "timeouts: {open: 5m}\n", "timeouts: {open: 3m, locked: none}\n") +
		oneOf(t, "", "on_error: {rule: accept}\n")
}

func drawTillStep(t *rapid.T) string {
	return oneOf(t, "put>open", "take>open", "put>open", "put>locked", "lock>locked", "unlock>open") + oneOf(t, " 1 a", " 2 b", " 3 a", " 1 b", " 2 a", " x a", "")
}

func drawPause(t *rapid.T) time.Duration {
	return time.Duration(rapid.IntRange(0, 4).Draw(t, "minutes")) * time.Minute
}

func (w *tills) told(last uint64) (list []string) {
	for seq := range last {
		st, _ := w.view("a").Step(seq + 1)
		again, _ := w.s.Answer(StepRef{Key: Key{Namespace: "default", ID: "a"}, Incarnation: w.view("a").Incarnation, Seq: seq + 1})
		list = append(list, fmt.Sprint(said(st.Outcome, st.Judgement), said(again.Outcome, again.Judgement), again.Rejected, again.Spec, st.RunViolation.GetExplanation()))
	}
	return list
}

// twins returns two shards whose instance has taken the same steps. between is called before each.
func twins(t *testing.T, rt *rapid.T, old, next string, between func(*tills)) (w, twin *tills) {
	w, twin = newTills(t, old), newTills(t, next)
	w.begin("a")
	twin.begin("a")
	for range rapid.IntRange(0, 10).Draw(rt, "steps") {
		between(w)
		step, pause := drawTillStep(rt), drawPause(rt)
		for _, w := range []*tills{w, twin} {
			w.step("a", step)
			w.wait(pause)
		}
	}
	return w, twin
}

func TestMigratedInstanceIsLikeOneThatBeganOnTheNewVersion(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		same := func(what string, got, want any) {
			if fmt.Sprint(got) != fmt.Sprint(want) {
				rt.Fatalf("%s:\ngot  %v\nwant %v", what, got, want)
			}
		}
		draw := rapid.SampledFrom([]func(*rapid.T) string{drawTill, drawRecallingTill}).Draw(rt, "rules")
		next := draw(rt)
		w, twin := twins(t, rt, draw(rt), next, func(w *tills) {
			if rapid.IntRange(0, 5).Draw(rt, "detour") == 5 {
				w.migrate(draw(rt))
			}
		})
		old := w.view("a")
		w.news()
		past := w.told(old.Seq)
		w.migrate(next)
		reports := w.s.LastReport()
		w.wait(0)
		same("version, conformance, reports", []any{w.view("a").Spec, w.view("a").Conformance, w.s.LastReport()}, []any{w.newest, old.Conformance, reports})
		// The migration reports only what the twin has reported by now.
		passed := twin.news()
		for _, report := range w.news() {
			same("the twin has "+report, slices.Contains(passed, report), true)
		}
		news := func(w *tills) []string {
			return slices.DeleteFunc(w.news(), func(report string) bool { return slices.Contains(passed, report) })
		}
		for range 6 {
			if rapid.Bool().Draw(rt, "reload") {
				w.reload()
			}
			step, pause := drawTillStep(rt), drawPause(rt)
			observe := func(w *tills) []any {
				w.wait(pause)
				v, res := w.view("a"), w.step("a", step)
				return []any{v.Expected(), v.Deadline, v.TimedOut, said(res.Outcome, res.Judgement), res.Rejected, res.Verdict, news(w)}
			}
			same(step, observe(w), observe(twin))
		}
		same("the past", w.told(old.Seq), past)
	})
}

func TestTrialFindsWhatTheNewVersionWouldHave(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		draw := rapid.SampledFrom([]func(*rapid.T) string{drawTill, drawRecallingTill}).Draw(rt, "rules")
		next := draw(rt)
		w, twin := twins(t, rt, draw(rt), next, func(*tills) {})
		var want []string
		for seq := uint64(1); seq <= w.view("a").Seq; seq++ {
			was, _ := w.view("a").Step(seq)
			now, _ := twin.view("a").Step(seq)
			beyond := func(a, b []string) bool {
				return slices.ContainsFunc(a, func(s string) bool { return !slices.Contains(b, s) })
			}
			unchecked, lateWas, lateNow := now.Findings.Rules(rules.Unchecked), was.Findings.Rules(rules.Overdue), now.Findings.Rules(rules.Overdue)
			unsure := slices.ContainsFunc(was.Findings.Rules(rules.Broken), func(rule string) bool { return slices.Contains(unchecked, rule) })
			for kind, differs := range map[string]bool{
				wouldForbid:   was.Conformance == conformance.OK && now.Conformance == conformance.Forbidden,
				wouldAllow:    was.Conformance == conformance.Forbidden && now.Conformance == conformance.OK && !unsure,
				wouldNotCheck: beyond(unchecked, was.Findings.Rules(rules.Unchecked)),
				wouldBeLate:   beyond(lateNow, lateWas) || now.TimedOut && !was.TimedOut,
				wouldBeInTime: beyond(lateWas, slices.Concat(lateNow, unchecked)) || was.TimedOut && !now.TimedOut,
			} {
				if differs {
					want = append(want, fmt.Sprint(kind, seq))
				}
			}
		}
		slices.Sort(want)
		if res, got := w.try(next, 100); !slices.Equal(got, want) || res.Undecided > 0 {
			rt.Fatalf("got %v with %d undecided, want %v", got, res.Undecided, want)
		}
	})
}
