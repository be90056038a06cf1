package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/sieve"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestMigrationSaysWhoStays(t *testing.T) {
	w := newTills(t, tillEnded+"  - {from: open, action: jam, to: jammed}\n  - {from: jammed, action: fix, to: open}\n  - {from: open, action: sell, to: sold}\n"+byName)
	w.begin("ended", "lock", "end")
	w.begin("jammed", "jam")
	w.begin("sold", "sell")
	for _, id := range []string{"held", "late", "gone"} {
		w.begin(id)
	}
	held := w.command("held", "put")
	held.GetStep().After = []string{"missing"}
	w.Do(held)
	w.apply(tillEnded + "  - {from: open, action: sell, to: sold}\n  - {from: sold, action: buy, to: open}\n" + byName)
	outcomes := func(moves []Move) (list []string) {
		for _, m := range moves {
			list = append(list, fmt.Sprint(m.ID, m.From, m.Stays))
		}
		return list
	}
	plan, cmd := w.plan()
	w.want("plan", outcomes(plan), "[ended1finished gone1 held1busy jammed1no_state late1 sold1]")
	w.step("late", "jam")
	w.Do(&statev1.Command{Kind: &statev1.Command_Erase{Erase: &statev1.Erasure{Number: 1, Namespace: "default", Instances: []*statev1.ErasedInstance{{Id: "gone"}}}}})
	pinned, before := w.s.Snapshot(), machinetest.Dump(t, w.s)
	defer pinned.Release()
	w.want("moves", outcomes(w.Do(cmd).([]Move)), "[gone1busy late1no_state sold1]")
	w.want("the log is cut through the command", w.s.machine.LastErasure.Index == w.Index, "true")
	var written bytes.Buffer
	if _, err := pinned.WriteTo(&written); err != nil || !bytes.Equal(written.Bytes(), before) {
		t.Errorf("the migration has changed an earlier snapshot: %v", err)
	}
	w.want("repeated", outcomes(w.Do(cmd).([]Move)), "[gone1busy late1no_state sold2]")
	plan, _, _, _ = w.s.PlanMigration(w.newest, 2, "jammed", &sieve.Migration{})
	w.want("after a deletion", outcomes(plan), "[late1deleted sold2]")
}

func TestMigratedStepsOutliveTheirVersion(t *testing.T) {
	w := newTills(t, "on_error: {rule: accept}\n"+withRules(covered))
	w.begin("a")
	old := w.newest
	w.Do(modeCommand(old, sealed, 2, 0))
	take := w.command("a", "take>open 5")
	w.Do(take)
	w.step("a", "lock")
	w.want("moves before the verdicts", w.migrate(byName), "[]")
	for _, c := range w.s.Cases(machine.StepRef{}, 2) {
		w.Do(verdictCommand(c.Ref, &typesv1.Judgement{Verdict: not, Reason: model.ReasonUnreachableSource, Explanation: "Unseen.", SpecVersion: 1}))
	}
	w.migrate(byName)
	w.Do(ackCommand(w.s.LastOutbox()))
	dropped := w.Do(&statev1.Command{Kind: &statev1.Command_DropSpecification{DropSpecification: &statev1.DropSpecification{Spec: old.Proto()}}})
	w.want("dropped", dropped.(*DropResult).Dropped, "true")
	w.reload()
	lock, _ := w.view("a").Step(3)
	w.want("the new step", lock.Conformance, "new")
	for range 2 {
		again := w.Do(take).(*StepResult)
		w.want("duplicate", []any{again.Duplicate, again.Spec.Version, again.Conformance, again.Rejected}, "[true 1 forbidden false]")
		w.Do(deleteCommand(machine.Key{Namespace: "default", ID: "a"}, &statev1.DeleteInstance{}))
	}
}

func TestMigrationOfACutHistory(t *testing.T) {
	const short = byName + "history_limit: 2\n"
	w := newTills(t, short+withRules(covered, "{name: few, action: take, require: count.put < 9}"))
	w.begin("a", "put 1", "put 2", "put 3")
	moves := w.migrate(short + withRules("{name: once, action: take, require: count.take == 0}", "{name: few, action: take, require: count.put < 3}", covered, lockSoon))
	res := w.step("a", "take 7")
	_, _, unchecked := w.view("a").Rules()
	w.want("rules", []any{moves[0].Unchecked, res.Findings.Rules(rules.Broken), unchecked}, "[true [few covered] [once soon]]")
}

func TestAChangedRuleStaysUncheckedWhileItsTotalsAreUnknown(t *testing.T) {
	w := newTills(t, byName+withRules(covered, "{name: small, action: take, require: data.n < 9}"))
	w.begin("a", "put 5", "take 1,50")
	w.migrate(byName + withRules("{name: covered, action: take, require: sum.take.n + data.n <= sum.put.n + 1}", "{name: small, action: take, require: data.n < 8}"))
	_, _, unchecked := w.view("a").Rules()
	w.want("unchecked", unchecked, "[covered]")
}

func TestATimeoutStaysReportedWhenAMigrationChangesItsKind(t *testing.T) {
	const ofState, ofStep = "timeouts: {open: 2m}\n", "transition_timeout: 2m\n"
	for old, next := range map[string]string{ofState: ofStep, ofStep: ofState} {
		w := newTills(t, byName+old)
		w.begin("a", "put")
		w.wait(time.Hour)
		w.migrate(byName + next)
		doubt := w.s.Doubts("default", "till")[0]
		w.want("reports, timed out, unreported, after "+old, []any{len(w.news()), doubt.TimedOut, doubt.TimeoutUnreported}, "[1 true false]")
	}
}

func TestATrialKnowsWhichLateStepNamedItsState(t *testing.T) {
	w := newTills(t, "  - {from: open, action: count, to: open}\n"+byName)
	w.begin("a")
	w.Now = base.Add(time.Minute)
	for i, text := range []string{"count", "put>open"} { // the second has happened first
		cmd := w.command("a", text)
		cmd.GetStep().EventTime = base.Add(time.Duration(20-10*i) * time.Second).UnixNano()
		w.Do(cmd)
	}
	w.want("order", w.view("a").InOrder(), "[1 3 2]")
	_, changes := w.try("  - {from: open, action: count, to: locked}\n"+byName, 10)
	w.want("changes", changes, "[]")
}

// By the times, the till was locked before the put. The migration keeps Spex from finding that out.
func TestALateStepThatAMigrationStopsIsUnchecked(t *testing.T) {
	for level, want := range map[uint32]string{feature.StoppedByMigration - 1: "false", feature.StoppedByMigration: "true"} {
		w := newTillsAt(t, level, byName+"timeouts: {open: 1m}\n")
		send := func(text string, happened time.Duration) {
			cmd := w.command("a", text)
			cmd.GetStep().EventTime = base.Add(happened).UnixNano()
			w.Do(cmd)
		}
		w.begin("a")
		w.wait(time.Hour)
		send("put", 10*time.Second)
		w.migrate(byName + "timeouts: {open: 2m}\n")
		send("lock", 9500*time.Millisecond)
		entries, _ := w.s.Ledger("default", "till")
		unchecked := slices.ContainsFunc(entries, func(e *ledger.Entry) bool {
			outcome, _ := e.Outcome()
			return outcome == ledger.TooLate
		})
		w.want(fmt.Sprint("unchecked at level ", level), unchecked, want)
	}
}

func TestMigratedDeadlines(t *testing.T) {
	w := newTills(t, byName+withRules(lockSoon))
	w.begin("a", "put")
	w.Now = w.Now.Add(6 * time.Minute)
	later := byName + "transition_timeout: 2m\n" + withRules("{name: past, action: put, expect: lock, within: 2m}", "{name: next, action: put, expect: take, within: 7m}", lockSoon)
	w.want("overdue", w.migrate(later)[0].Overdue, "true")
	w.want("what the old version owed, and what the new one finds", w.news(), "[RULE_OVERDUE 2 soon RULE_OVERDUE 2 past TIMEOUT 2 ]")
	w.wait(2 * time.Minute)
	w.want("after the migration", w.news(), "[RULE_OVERDUE 2 next]")
	for range 5 {
		w.migrate(later + "description: other\n")
		w.migrate(later + "description: again\n")
	}
	w.want("earlier versions", len(w.s.loadRecord(machine.Key{Namespace: "default", ID: "a"}).EarlierVersions), "2")
	inTime := w.command("a", "lock")
	inTime.GetStep().EventTime = base.Add(time.Minute).UnixNano()
	w.Do(inTime)
	w.want("a step in time", w.news(), "[WITHDRAWN 2  WITHDRAWN 2 past WITHDRAWN 2 soon]")
	counts := w.s.Rules("", "")[0].Counts
	w.want("counts of the first version", []uint64{counts.Overdue, counts.Withdrawn}, "[1 1]")
	w.migrate(byName)
	put, _ := w.view("a").Step(2)
	w.want("explanation", put.Findings.List()[0].Explanation, `"a" is overdue by rule "next": "take" did not come within 7m of step 2 "put".`)
}

func TestMigratedRunIsFollowedByTheNewVersion(t *testing.T) {
	w := newTills(t, "  - {from: open, action: slam, to: locked}\n")
	w.begin("a", "slam", "unlock")
	w.begin("b", "unlock>open")
	w.migrate("")
	w.want("a step with a name of its own", w.step("a", "lock>shut").RunViolation == nil, "true")
	w.want("a forbidden step", w.step("a", "put>shut").Conformance, "forbidden")
	w.want("an old violation", w.view("b").RunViolation.GetSeq(), "2")
}

func TestMigrationIsBoundedForEachEntry(t *testing.T) {
	w := newTills(t, byName)
	var steps []*statev1.Command
	for i := range maxMoves + 1 {
		w.begin(machinetest.Numbered("i", i))
	}
	for i := range 900 {
		steps = append(steps, w.command("i0", fmt.Sprintf("put 1 %040d", i)))
	}
	w.Entry(steps...)
	var list []string
	for i := range 4 {
		list = append(list, fmt.Sprintf("{name: r%d, action: put, per: [k], require: count.put == 0}", i))
	}
	w.apply(byName + withRules(list...))
	plan, cmd := w.plan()
	results := w.Entry(cmd, cmd)
	w.want("planned, moved, moved", []int{len(plan), len(results[0].Value.([]Move)), len(results[1].Value.([]Move))}, "[200 1 0]")
	w.want("too much work", w.step("i0", "put 1 new").Findings.List()[0].Reason, "UNCHECKED_REASON_NO_TOTALS")
	w.want("the next entry", len(w.Do(cmd).([]Move)), "200")
}

func TestMigrationNeedsItsFeatureLevel(t *testing.T) {
	l, _ := newOldOrders(t, learning)
	l.Refused(typesv1.Reason_REASON_FEATURE_LEVEL, &statev1.Command{Kind: &statev1.Command_MigrateInstances{MigrateInstances: &statev1.MigrateInstances{Spec: orderKey.Proto()}}})
}

// try returns what a trial finds about the first instance, after at most a number of steps.
func (w *tills) try(rest string, steps int) (res Tried, differences []string) {
	before := [][]byte{machinetest.Dump(w, w.s), machinetest.Dump(w, w.c)}
	trial, err := NewDryRun(w.c, "default", w.introduction(rest))
	if err != nil {
		w.Fatal(err)
	}
	trial.Stop = func() bool { steps--; return steps < 0 }
	if _, err := trial.Run(w.s, "", 1, w.Now, func(t Tried) bool { res = t; return true }); err != nil {
		w.Fatal(err)
	}
	if !slices.EqualFunc(before, [][]byte{machinetest.Dump(w, w.s), machinetest.Dump(w, w.c)}, bytes.Equal) {
		w.Error("the trial has changed the state")
	}
	for _, d := range res.Differences {
		differences = append(differences, fmt.Sprint(d.Kind, d.Seq))
	}
	slices.Sort(differences)
	return res, slices.Compact(differences)
}

func TestTrialSaysWhatItCannotTell(t *testing.T) {
	const short = "history_limit: 2\n"
	for _, c := range []struct{ name, old, next, steps, want string }{
		{"an unchanged rule needs no history", byName + short + withRules(covered), byName + withRules(covered), "put 1,put 1,take 5", "[true 0 []]"},
		{"a changed one does", byName + short + withRules(covered), byName + withRules(strings.Replace(covered, "<=", "<", 1)), "put 1,put 1,take 5", "[true 0 [unchecked4]]"},
		{"a run without its beginning", short, "", "put,put,unlock>open,put", "[true 1 []]"},
		{"a step without a state follows the document", byName, tillEnded + byName, "lock,end", "[false 0 [allowed3]]"},
		{"one with a state does not", byName, tillEnded + byName, "lock,end>locked", "[false 0 []]"},
		{"two targets", byName, "  - {from: open, action: put, to: locked}\n" + byName, "put", "[false 0 [refused2]]"},
		{"no time left", byName, byName + withRules(covered), "take 1,put,put,put,put", "[false 6 []]"},
	} {
		w := newTills(t, c.old)
		w.begin("a", strings.Split(c.steps, ",")...)
		res, differences := w.try(c.next, 5)
		w.want(c.name, []any{res.Cut, res.Undecided, differences}, c.want)
	}
}

func TestTrialDoesNotKnowTheEndOfALog(t *testing.T) {
	w := newTills(t, byName+withRules(lockSoon))
	w.Do(initCommand(machine.Key{Namespace: "default", ID: "a"}, &statev1.InitInstance{Spec: "till", SpecVersion: 1, EventClock: true}))
	put := w.command("a", "put")
	put.GetStep().EventTime, put.GetStep().QuietUntil = base.UnixNano(), base.Add(time.Hour).UnixNano()
	w.Do(put)
	for within, want := range map[string]string{"1m": "[0 []]", "9m": "[1 []]"} {
		res, differences := w.try(byName+withRules(strings.Replace(lockSoon, "5m", within, 1)), 5)
		w.want(within, []any{res.Undecided, differences}, want)
	}
}

func retained(timeout, states string) string {
	return "prune_timeout: " + timeout + "\nprunable_states: " + states + "\n"
}

func TestAFinishedInstanceGetsAnotherRetention(t *testing.T) {
	const ends = tillEnded + byName
	for _, c := range []struct {
		name, before, after string
		// outcome is that of the migration two hours after the last step. lives is for how many further hours, up to 10.
		outcome string
		lives   int
	}{
		{"added and over", ends, ends + retained("1h", "terminal"), "expired", 0},
		{"added", ends, ends + retained("5h", "[ended]"), "moved", 3},
		{"shorter", ends + retained("9h", "terminal"), ends + retained("4h", "all"), "moved", 2},
		{"longer", ends + retained("3h", "terminal"), ends + retained("6h", "terminal"), "moved", 4},
		{"removed", ends + retained("3h", "terminal"), ends, "moved", 10},
		{"for other states", ends + retained("3h", "[ended]"), ends + retained("3h", "[locked]"), "moved", 10},
		{"the same", ends + retained("3h", "terminal"), ends + retained("3h", "terminal") + withRules(covered), staysFinished, 1},
		{"none", ends, ends + withRules(covered), staysFinished, 10},
		{"without the state", ends, byName + retained("1h", "terminal"), staysNoState, 10},
		{"without the state, and not for it", ends, byName + retained("1h", "[locked]"), staysFinished, 10},
		{"a new rule expects a step", ends, ends + retained("1h", "terminal") + withRules("{name: again, action: end, expect: put, within: 4h}"), "blocked", 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newTills(t, c.before)
			w.begin("a", "lock", "end")
			w.wait(2 * time.Hour)
			trial, err := NewDryRun(w.c, "default", w.introduction(c.after))
			if err != nil {
				t.Fatal(err)
			}
			trial.Stop = func() bool { return false }
			trial.Judge = func(*Shard, Case) (*typesv1.Judgement, error) { return nil, fmt.Errorf("no step needs a judge") }
			var tried Tried
			if _, err := trial.Run(w.s, "", 1, w.Now, func(got Tried) bool { tried = got; return true }); err != nil || !tried.ExpiryKnown || tried.Expired != (c.outcome == "expired") {
				t.Errorf("the dry run: %+v, %v", tried, err)
			}

			w.apply(c.after)
			moves, cmd := w.plan()
			if cmd != nil {
				moves = w.Do(cmd).([]Move)
			}
			w.want("the outcome", outcomeOf(moves[0]), c.outcome)
			w.reload()
			lives := 0
			for ; lives < 10; lives++ {
				w.wait(time.Second)
				if w.wait(time.Second); w.view("a") == nil { // the first round may only report a deadline
					break
				}
				w.Now = w.Now.Add(time.Hour)
			}
			w.want("further hours", lives, fmt.Sprint(c.lives))
		})
	}
}

func outcomeOf(m Move) string {
	switch {
	case m.Stays != "":
		return m.Stays
	case m.Expired:
		return "expired"
	case m.PruneBlocked:
		return "blocked"
	}
	return "moved"
}

// The plan is made while the last entry of the shard still has the old level.
func TestFinishedInstancesMoveOnlyAtTheirLevel(t *testing.T) {
	w := &tills{}
	w.log, w.s = newShardLog(t)
	w.catalog, w.c = newFormed(t, 1)
	w.Level = feature.MigrateFinished - 1
	w.apply(tillEnded + byName)
	w.begin("a", "lock", "end")
	w.apply(tillEnded + byName + retained("1h", "terminal"))
	_, cmd := w.plan()

	untouched := &log{&machinetest.EntryLog{TB: t, Machine: NewShard(), Index: w.Index, Now: w.Now, Level: w.Level}}
	if err := untouched.Machine.Restore(bytes.NewReader(machinetest.Dump(t, w.s))); err != nil {
		t.Fatal(err)
	}
	untouched.Do(&statev1.Command{Kind: &statev1.Command_Lead{Lead: &statev1.Lead{}}})
	if got := w.Do(cmd).([]Move)[0]; got.Stays != staysLevel || machinetest.Hash(t, w.s) != machinetest.Hash(t, untouched.Machine) {
		t.Errorf("the entry of an earlier level has changed the state: %+v", got)
	}
	w.Level = 0
	w.want("at the new level", outcomeOf(w.Do(cmd).([]Move)[0]), "moved")
}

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
	plan, cmd, _, err := w.s.PlanMigration(w.newest, w.c.FirstVersion(w.newest), "", &sieve.Migration{Superseded: versions})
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
			w := newEndedTills(t, feature.Newest)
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
		if ids := newEndedTills(t, feature.Newest).supersede(next); len(ids) != 3 {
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
	_, cmd, _, _ := w.s.PlanMigration(w.newest, 3, "", &sieve.Migration{Superseded: []uint64{1, 2}})
	w.Do(cmd)
	w.dropUnused()
	w.want("version", w.step("a", "reopen").Spec.Version, "2")
}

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
		again, _ := w.s.Answer(machine.StepRef{Key: machine.Key{Namespace: "default", ID: "a"}, Incarnation: w.view("a").Incarnation, Seq: seq + 1})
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
	long.Checks(t, 25)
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
	long.Checks(t, 25)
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

// drawAuditedTill draws a version of till whose finished instances may take steps.
func drawAuditedTill(t *rapid.T) string {
	condition := oneOf(t, "data.n == 1", "data.n < sum.put.n", "sum.take.n < sum.put.n", "count.lock == 1", "count.lock < sum.put.n", "count.audit < 2")
	list := rapid.Permutation([]string{
		covered,
		"{name: audited, action: audit, require: " + condition + "}",
		"{name: soon, action: put, expect: lock, within: " + oneOf(t, "5m", "2m") + "}",
	}).Draw(t, "rules")
	return oneOf(t, "", tillReopens) + tillEnded + "  - {action: audit, in: any}\n" + byName + withRules(list...)
}

// supersedeAtOnce is supersedeOnly with a command that names the finished instances too.
func (w *tills) supersedeAtOnce(rest string, versions ...uint64) {
	w.apply(rest)
	c := &statev1.MigrateInstances{Spec: w.newest.Proto(), SupersededVersions: versions}
	if _, all := w.plan(); all != nil {
		c.Instances = all.GetMigrateInstances().Instances
	}
	w.Do(&statev1.Command{Kind: &statev1.Command_MigrateInstances{MigrateInstances: c}})
}

// becomeChild splits the shard, unless it comes from a split, and goes on with the half that has the instances.
func (w *tills) becomeChild() {
	if w.s.Origin() == nil {
		w.Do(machinetest.SplitCommand(machinetest.AllButOneSlot()))
		w.s = divided(w, w.s)
		w.Machine = w.s
	}
}

// dropUnused drops each earlier version that the shard lets go.
func (w *tills) dropUnused() {
	w.Do(ackCommand(w.s.LastOutbox()))
	for _, version := range w.s.sortedSpecs() {
		if version.Key != w.newest {
			w.Do(dropCommand(version.Key))
		}
	}
}

// The deferring shard is compared with one that moves its instance at once, with a replica that never restarts, and with a shard that
// has only ever had the last version. A detour can lose totals, so deferring may check a rule that moving at once leaves unchecked.
func TestDeferringGivesTheVerdictsOfMovingAtOnce(t *testing.T) {
	long.Checks(t, 15)
	rapid.Check(t, func(rt *rapid.T) {
		limit := oneOf(rt, "", "history_limit: 1\n")
		pool := rapid.SliceOfN(rapid.Custom(drawAuditedTill), 4, 4).Draw(rt, "pool")
		versions := rapid.SliceOfN(rapid.SampledFrom(pool), 2, 4).Draw(rt, "versions")
		lazy, replica, eager := newTills(t, pool[0]+limit), newTills(t, pool[0]+limit), newTills(t, pool[0]+limit)
		born := newTills(t, versions[len(versions)-1])
		all := []*tills{lazy, replica, eager, born}
		life := rapid.SliceOfN(rapid.SampledFrom([]string{"put 1", "put 3", "take 1", "audit 1"}), 0, 4).Draw(rt, "life")
		for _, w := range all {
			w.begin("a", append(life, "lock", "end")...)
		}
		for _, version := range versions {
			superseded := rapid.SampledFrom([][]uint64{{1, 2, 3, 4}, {lazy.newest.Version}, nil}).Draw(rt, "superseded")
			splits, audits := rapid.Bool().Draw(rt, "split"), rapid.IntRange(0, 3).Draw(rt, "audit") == 3
			eager.supersedeAtOnce(version+limit, superseded...)
			for _, w := range []*tills{lazy, replica} {
				w.supersedeOnly(version+limit, superseded...)
				if splits {
					w.becomeChild()
				}
			}
			for _, w := range all {
				w.wait(time.Hour)
				if audits {
					w.step("a", "audit 1")
				}
			}
			lazy.reload()
		}
		lazy.dropUnused()
		replica.dropUnused()
		// A retired version no longer tells which actions it knew, so a later move leaves their new totals unknown.
		eras := lazy.s.judge.VersionSpansOf(lazy.s.records.Peek(machine.Key{Namespace: "default", ID: "a"}))
		lostEra := slices.ContainsFunc(eras, func(e judge.VersionSpan) bool { return e.Spec.Retired })
		for range 4 {
			step := oneOf(rt, "audit 1", "audit 2", "reopen>open", "put>open 2", "take>open 2")
			got, atOnce, truth := lazy.step("a", step), eager.step("a", step), born.step("a", step)
			replica.step("a", step)
			unchecked := got.Findings.Rules(rules.Unchecked)
			isUnchecked := func(rule string) bool { return slices.Contains(unchecked, rule) }
			verdict := func(r *StepResult) string {
				return fmt.Sprint(r.Verdict, slices.DeleteFunc(r.Findings.Rules(rules.Broken), isUnchecked))
			}
			checksLess := len(unchecked) > len(atOnce.Findings.Rules(rules.Unchecked))
			if got.Spec != atOnce.Spec || checksLess && !lostEra {
				rt.Fatalf("%s: %v finds %v, and at once %v finds %v", step, got.Spec, got.Findings.List(), atOnce.Spec, atOnce.Findings.List())
			}
			if verdict(got) != verdict(truth) {
				rt.Fatalf("%s: got %s, want %s", step, verdict(got), verdict(truth))
			}
		}
		if machinetest.Hash(t, lazy.s) != machinetest.Hash(t, replica.s) {
			rt.Fatal("the replicas differ")
		}
	})
}

func TestATrialCopiesOnlyAsManyInstancesAsFitItsBytes(t *testing.T) {
	w := newTills(t, byName)
	want := []string{"a", "b", "c", "d", "e"}
	for _, id := range want {
		w.begin(id, "put 1", "put 1")
	}
	w.s.records.Limits.Bytes = 2 * recordstore.ViewBytes(w.s.records.Peek(machine.Key{Namespace: "default", ID: "a"}))
	trial, err := NewDryRun(w.c, "default", w.introduction(byName+withRules(covered)))
	if err != nil {
		t.Fatal(err)
	}
	trial.Stop = func() bool { return false }
	var pages [][]string
	for after := ""; after != "" || pages == nil; {
		var page []string
		after, err = trial.Run(w.s, after, len(want), w.Now, func(tried Tried) bool {
			page = append(page, tried.ID)
			return true
		})
		if err != nil {
			t.Fatal(err)
		}
		pages = append(pages, page)
	}
	if len(pages) != 3 || !slices.Equal(slices.Concat(pages...), want) {
		t.Errorf("the pages are %v, want %v in twos", pages, want)
	}
}
