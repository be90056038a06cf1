package fsm

import (
	"slices"
	"testing"
	"time"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/sieve"
)

// auditedTill may be audited after its end. Its history is too short to rebuild a rule.
const auditedTill = tillEnded + "  - {action: audit, in: any}\n" + byName + "history_limit: 1\n"

func auditRequires(condition string) string {
	return auditedTill + withRules(covered, "{name: audited, action: audit, require: '"+condition+"'}")
}

// supersede applies a version as the heir of all earlier ones, and returns the instances that the plan has looked at.
func (w *tills) supersede(rest string) (ids []string) {
	w.apply(rest)
	plan, cmd, _, err := w.s.PlanSelectedMigration(w.newest, 1, "", &sieve.Migration{Superseded: []uint64{1, 2, 3}})
	if err != nil {
		w.Fatal(err)
	}
	w.do(cmd)
	for _, m := range plan {
		ids = append(ids, m.ID)
	}
	return ids
}

func newEndedTills(t *testing.T, level uint32) *tills {
	w := newTillsAt(t, level, auditRequires("data.n == 0"))
	w.begin("empty", "lock", "end")
	w.begin("full", "put 5", "lock", "end")
	w.begin("open")
	return w
}

func TestAFinishedInstanceMovesWithItsNextStep(t *testing.T) {
	amended := auditRequires("data.n == 0 || sum.put.n == 5")
	for name, meanwhile := range map[string]func(*tills){
		"nothing":      func(*tills) {},
		"snapshot":     (*tills).reload,
		"another heir": func(w *tills) { w.supersede("  - [ended, reopen, open]\n" + amended) },
		"migration":    func(w *tills) { w.migrate("  - [ended, reopen, open]\n" + amended) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newEndedTills(t, FeatureLevel)
			if ids := w.supersede(amended); !slices.Equal(ids, []string{"open"}) {
				t.Errorf("the plan has %v", ids)
			}
			meanwhile(w)
			if got := w.step("full", "audit 1"); got.Spec != w.newest || len(got.Findings.List()) > 0 {
				t.Errorf("the accepted path: %v, %v", got.Spec, got.Findings.List())
			}
			w.step("empty", "audit 1")
			if news := w.news(); !slices.Equal(news, []string{"RULE_BROKEN 4 audited"}) {
				t.Errorf("the fault: %v", news)
			}
		})
	}
}

func TestAFinishedInstanceMovesAtOnceIfWaitingWouldMatter(t *testing.T) {
	for _, next := range []string{
		auditRequires("count.audit < 9"),
		auditRequires("data.n == 0") + "prune_timeout: 1h\nprunable_states: all\n",
		"  - [ended, reopen, open]\n" + auditRequires("data.n == 0") + "timeouts: {ended: 1h}\n",
		auditedTill + withRules(lockSoon),
	} {
		if ids := newEndedTills(t, FeatureLevel).supersede(next); len(ids) != 3 {
			t.Errorf("the plan has only %v for\n%s", ids, next)
		}
	}
}

func TestAnHeirIsKeptUntilARollback(t *testing.T) {
	w := newTills(t, auditRequires("data.n == 0"))
	w.begin("before", "lock", "end")
	first := w.newest
	w.supersede(auditRequires("data.n < 9"))
	second := w.newest
	if w.s.Droppable(second) {
		t.Error("the heir can be dropped")
	}
	w.wait(time.Second)
	w.newest = first
	w.begin("after", "lock", "end", "audit 0")
	_, rollback := w.plan()
	if len(rollback.GetMigrateInstances().GetInstances()) > 0 {
		t.Error("an instance that began later has moved to the heir")
	}
	w.do(rollback)
	if got := w.step("before", "audit 0"); got.Spec != first || !w.s.Droppable(second) {
		t.Errorf("the heir has outlasted the rollback: %v", got.Spec)
	}
}

func TestNoHeirBelowItsLevel(t *testing.T) {
	w := newEndedTills(t, feature.Heirs-1)
	w.supersede(auditRequires("data.n < 9"))
	if got := w.step("full", "audit 0"); got.Spec.Version != 1 {
		t.Errorf("it has moved to %v", got.Spec)
	}
}
