package fsm

import (
	"slices"
	"testing"
	"time"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/sieve"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// auditedTill may be audited after its end. Its history is too short to rebuild a rule.
const auditedTill = tillEnded + "  - {action: audit, in: any}\n" + byName + "history_limit: 1\n"

const tillReopens = "  - [ended, reopen, open]\n"

func auditRequires(condition string) string {
	return auditedTill + withRules(covered, "{name: audited, action: audit, require: '"+condition+"'}")
}

// supersede applies a version as the heir of all earlier ones, and returns the instances that the plan has looked at.
func (w *tills) supersede(rest string) (ids []string) { return w.supersedeOnly(rest, 1, 2, 3) }

// supersedeOnly is supersede for some versions. Without any, it is a plain migration.
func (w *tills) supersedeOnly(rest string, versions ...uint64) (ids []string) {
	w.apply(rest)
	plan, cmd, _, err := w.s.PlanSelectedMigration(w.newest, w.c.FirstVersion(w.newest), "", &sieve.Migration{Superseded: versions})
	if err != nil {
		w.Fatal(err)
	}
	if cmd != nil {
		w.Do(cmd)
	}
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
		"another heir": func(w *tills) { w.supersede(tillReopens + amended) },
		"heir's heir":  func(w *tills) { w.supersedeOnly(tillReopens+amended, 2) },
		"split":        (*tills).becomeChild,
		"migration":    func(w *tills) { w.migrate(tillReopens + amended) },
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
		tillReopens + auditRequires("data.n == 0") + "timeouts: {ended: 1h}\n",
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
	w.Do(rollback)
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

// newReopeningTills has the deferred instance "a", which may take another step only by the heir.
func newReopeningTills(t *testing.T) *tills {
	w := newTills(t, tillEnded+byName)
	w.begin("a", "lock", "end")
	w.want("planned", w.supersede(tillReopens+tillEnded+byName), "[]")
	return w
}

func TestAMigrationTakesBackWhatAnHeirAllows(t *testing.T) {
	w := newReopeningTills(t)
	w.migrate(tillEnded + byName + withRules(covered))
	w.want("reopen", w.step("a", "reopen>open").Conformance, "forbidden")
}

func TestTheHeirTellsWhatAMissingStepMayHaveBeen(t *testing.T) {
	w := newReopeningTills(t)
	refusal := &statev1.RefuseStep{Step: w.command("a", ">open").GetStep(), Missing: missingstep.Refused}
	w.Do(&statev1.Command{Kind: &statev1.Command_RefuseStep{RefuseStep: refusal}})
	w.wait(time.Minute)
	w.want("lock", w.step("a", "lock>locked").Verdict, "VERDICT_OK")
}

func TestAStepThatIsHeldAfterTheMigrationIsJudgedByTheHeir(t *testing.T) {
	w := newReopeningTills(t)
	w.Do(w.held("a", "reopen>open"))
	w.wait(time.Hour)
	v := w.view("a")
	w.want("the instance", []any{v.Spec.Version, v.State, v.OffModel}, "[2 open false]")
}

func TestADeletedVersionGetsNoNewHeir(t *testing.T) {
	w := newReopeningTills(t)
	w.apply(tillReopens + auditedTill)
	_, cmd, _, _ := w.s.PlanSelectedMigration(w.newest, 3, "", &sieve.Migration{Superseded: []uint64{1, 2}})
	w.Do(cmd)
	w.dropUnused()
	w.want("version", w.step("a", "reopen").Spec.Version, "2")
}
