package inproc

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// twins are two specifications with the same learned model and the same steps. Only one has a forced acceptance.
type twins struct {
	dice
	rules         *rulebook
	plain, forced *ledger
	// prefix turns a state of the specification into one of the program.
	prefix   string
	occurred map[string]int
}

// runTwins checks what holds for every learned model, whatever bisimilarity says about a step.
func runTwins(t testing.TB, f *fixture, seed int, occurred map[string]int) []*ledger {
	w := &twins{dice: newDice(seed), occurred: occurred}
	w.plain, w.forced = newLedger(t, f, fmt.Sprint("plain", seed)), newLedger(t, f, fmt.Sprint("forced", seed))
	w.rules, w.prefix = w.rulebook(1), anyOf(w.dice, []string{"", "my-"})
	lessons, runs := w.walks(1+w.IntN(5), false), w.walks(8, true)
	for _, l := range []*ledger{w.plain, w.forced} {
		_, err := l.m.ApplySpecification(t.Context(), w.rules.specification(l.spec, typesv1.FirstModel_FIRST_MODEL_LEARNED))
		l.must(err)
		w.report(l, "-lesson", lessons)
		_, err = l.m.SealModel(t.Context(), l.spec)
		l.must(err)
	}
	before := w.report(w.plain, "-", runs)
	// Accepting a correct transition teaches the model something, which may show other steps to be wrong.
	forbidden := slices.DeleteFunc(slices.Concat(before...), func(s *client.Step) bool {
		return s.GetConformance() != "forbidden" || s.GetOrigin() != nil || byRunOnly(s)
	})
	if len(forbidden) == 0 {
		return []*ledger{w.plain}
	}
	w.forced.accept(stepMove(anyOf(w.dice, forbidden)), time.Time{})
	for i, after := range w.report(w.forced, "-", runs) {
		about := fmt.Sprintf("specification %q\nlearned %q\naccepted %q\nrun %d: %q", w.rules.parts, lessons, w.forced.accepted, i, runs[i])
		w.checkRun(before[i], about)
		w.compare(before[i], after, about)
	}
	return []*ledger{w.plain, w.forced}
}

// byRunOnly reports whether a step is forbidden only because of the steps before it.
func byRunOnly(s *client.Step) bool { return s.GetJudgement().GetReason() == "RUN_VIOLATION" }

func (w *twins) walks(n int, faulty bool) (runs [][]move) {
	for range n {
		run := []move{{"", initAction, w.rules.initial()}}
		for range 5 {
			state := run[len(run)-1].to
			next := slices.DeleteFunc(slices.Clone(w.rules.parts[0]), func(m move) bool { return m.from != state })
			if faulty && (len(next) == 0 || w.oneIn(2)) {
				run = append(run, w.step(w.rules, state))
			} else if len(next) > 0 {
				run = append(run, anyOf(w.dice, next))
			}
		}
		runs = append(runs, run)
	}
	return runs
}

// report sends runs, and returns their histories.
func (w *twins) report(l *ledger, infix string, runs [][]move) (histories [][]*client.Step) {
	for i, run := range runs {
		for n, m := range run {
			if got := l.send(fmt.Sprint(l.spec, infix, i), sentStep{request: fmt.Sprint("r", n), action: m.action, state: w.prefix + m.to}); got != "stored" {
				l.Fatalf("%s: %q is %s", l.spec, m, got)
			}
		}
	}
	l.read()
	for i := range runs {
		histories = append(histories, l.histories[fmt.Sprint(l.spec, infix, i)])
	}
	return histories
}

// checkRun checks a run without acceptances: it has a forbidden step once the specification cannot take its actions, and
// none while it follows the specification.
func (w *twins) checkRun(steps []*client.Step, about string) {
	possible, faithful, alarmed := w.rules.targets("", initAction), true, false
	for _, s := range steps[1:] {
		var next []string
		for _, state := range possible {
			next = append(next, w.rules.targets(state, s.GetAction())...)
		}
		possible = distinct(next)
		m := move{strings.TrimPrefix(s.GetFromState(), w.prefix), s.GetAction(), strings.TrimPrefix(s.GetState(), w.prefix)}
		faithful = faithful && slices.Contains(w.rules.parts[0], m)
		alarmed = alarmed || s.GetConformance() == "forbidden"
		w.occurred["learned: "+s.GetConformance()]++
		if len(possible) == 0 && !alarmed {
			w.plain.failf("%s: an impossible run has no forbidden step\n%v\n%s", w.plain.spec, s, about)
		}
		if faithful && alarmed {
			w.plain.failf("%s: a correct run has a forbidden step\n%v\n%s", w.plain.spec, s, about)
		}
	}
}

func (w *twins) compare(before, after []*client.Step, about string) {
	allowed := func(s *client.Step) bool { return !accuses(s.GetConformance()) || s.GetConformance() == "new" }
	forbidden := func(s *client.Step) bool { return s.GetConformance() == "forbidden" }
	behind := false
	for i, a := range after {
		var problem string
		switch b := before[i]; {
		case stepMove(a) == w.forced.accepted[0]:
			w.occurred["learned: accepted"]++
			if behind = true; a.GetConformance() != "ok" && !(byRunOnly(a) && a.GetOrigin().GetDeviates()) {
				problem = "the accepted step is not ok"
			}
		case a.GetAction() == "smuggle":
			w.occurred["learned: unknown action"]++
			if !forbidden(a) || !forbidden(b) {
				problem = "an unknown action is not forbidden"
			}
		case behind && (allowed(a) && byRunOnly(b) || allowed(b) && byRunOnly(a)):
			// The transition is not at fault, but the run, which Spex follows anew from an accepted step on.
		case forbidden(b) && allowed(a), allowed(b) && forbidden(a):
			problem = "the acceptance changes another step from " + b.GetConformance() + " to " + a.GetConformance()
		}
		if problem != "" {
			w.forced.failf("%s: %s\nwithout the acceptance %v\nwith it %v\n%s", w.forced.spec, problem, before[i], a, about)
		}
	}
}
