package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// till is the beginning of the specifications of these tests. More transitions may follow.
const till = `name: till
data: {n: number, k: text}
transitions:
  - {from: open, action: put, to: open}
  - {from: open, action: take, to: open}
  - {from: open, action: lock, to: locked}
  - {from: locked, action: unlock, to: open}
`

const (
	byName    = "model: specification\n"
	covered   = "{name: covered, action: take, require: sum.take.n + data.n <= sum.put.n}"
	lockSoon  = "{name: soon, action: put, expect: lock, within: 5m}"
	tillEnded = "  - {from: locked, action: end, to: ended}\n"
)

func withRules(list ...string) string { return "rules: [" + strings.Join(list, ", ") + "]\n" }

// tills is a catalog and a shard with versions of till.
type tills struct {
	*log
	s        *Shard
	catalog  *log
	c        *Catalog
	newest   SpecKey
	requests int
	read     uint64
}

func newTills(t testing.TB, rest string) *tills { return newTillsAt(t, FeatureLevel, rest) }

func newTillsAt(t testing.TB, level uint32, rest string) *tills {
	w := &tills{}
	w.log, w.s = newShardLog(t)
	w.Level = level
	w.catalog, w.c = newFormed(t, 1)
	w.apply(rest)
	return w
}

func (w *tills) introduction(rest string) *statev1.Introduction {
	w.Helper()
	s, err := compile.Parse("till", []byte(till+rest))
	if err != nil {
		w.Fatal(err)
	}
	def, _ := compile.Specification(s.Proto())
	return &statev1.Introduction{Specification: def, FromVersion: w.newest.Version}
}

func (w *tills) apply(rest string) {
	w.Helper()
	i := w.introduction(rest)
	res := w.catalog.Do(&statev1.Command{Kind: &statev1.Command_IntroduceSpecification{IntroduceSpecification: &statev1.IntroduceSpecification{Namespace: "default", Name: "till", Payload: machinetest.Inline(w, i)}}})
	w.newest = SpecKey{Namespace: "default", Name: "till", Version: res.(*CatalogResult).Version}
	m, status, _ := w.c.ModelContent(w.newest, 0)
	table, _ := FrontierTableOf(i.Specification)
	w.Do(installCommand(w.newest, machinetest.Inline(w, &statev1.SpecificationContent{Specification: i.Specification, Model: m, FrontierTable: table}), status.Mode, 1))
}

// begin begins an instance, and sends steps.
func (w *tills) begin(id string, steps ...string) {
	w.Do(initCommand(Key{Namespace: "default", ID: id}, &statev1.InitInstance{Spec: "till", SpecVersion: w.newest.Version}))
	for _, st := range steps {
		w.step(id, st)
	}
}

// command makes a step of "ACTION[>STATE] [N [K]]".
func (w *tills) command(id, text string) *statev1.Command {
	words, data := strings.Fields(text), map[string]string{}
	for i, v := range words[1:] {
		data["nk"[i:i+1]] = v
	}
	action, to, _ := strings.Cut(words[0], ">")
	w.requests++
	return stepCommand(Key{Namespace: "default", ID: id}, action, to, &statev1.Step{RequestId: machinetest.Numbered("r", w.requests), Data: string(rules.DataOf(data))})
}

func (w *tills) step(id, text string) *StepResult { return w.Do(w.command(id, text)).(*StepResult) }

func (w *tills) wait(d time.Duration) {
	w.Now = w.Now.Add(d)
	due, _ := w.s.Due(w.Now, 100)
	for _, d := range due {
		w.Do(d.Command())
	}
}

func (w *tills) plan() ([]Move, *statev1.Command) {
	plan, cmd, _, err := w.s.PlanMigration(w.newest, 1, "")
	if err != nil {
		w.Fatal(err)
	}
	return plan, cmd
}

func (w *tills) migrate(rest string) []Move {
	w.apply(rest)
	if _, cmd := w.plan(); cmd != nil {
		return w.Do(cmd).([]Move)
	}
	return nil
}

// reload replaces the shard by its snapshot, which also packs its records.
func (w *tills) reload() {
	next := NewShard()
	if err := next.Restore(bytes.NewReader(machinetest.Dump(w, w.s))); err != nil || machinetest.Hash(w, next) != machinetest.Hash(w, w.s) {
		w.Fatalf("the snapshot gives another state: %v", err)
	}
	w.s, w.Machine = next, next
}

func (w *tills) view(id string) *InstanceView {
	v, _ := w.s.Instance(Key{Namespace: "default", ID: id})
	return v
}

// news returns the reports about deadlines and broken rules since the last call.
func (w *tills) news() (list []string) {
	for _, r := range w.s.Reports(w.read, ReportFilter{}, 1000).Reports {
		if r.Kind == rules.Timeout || r.Finding != nil && r.Kind != rules.Unchecked {
			list = append(list, fmt.Sprint(strings.TrimPrefix(r.Kind.String(), "REPORT_KIND_"), " ", r.Step.Seq, " ", r.Finding.GetRule()))
		}
	}
	w.read = w.s.LastReport()
	return list
}

func (w *tills) want(what string, got any, want string) {
	w.Helper()
	if fmt.Sprint(got) != want {
		w.Errorf("%s: got %v, want %s", what, got, want)
	}
}

// said returns all that is said about a step itself.
func said(o Outcome, judgement *typesv1.Judgement) string {
	text := fmt.Sprint(o.Conformance, judgement.GetExplanation(), o.Proof.GetExplanation())
	for _, f := range o.Findings.List() {
		if f.Deadline == nil {
			text += " " + f.Explanation
		}
	}
	return text
}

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
	plan, _, _, _ = w.s.PlanMigration(w.newest, 2, "jammed")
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
	for _, c := range w.s.Cases(StepRef{}, 2) {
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
		w.Do(deleteCommand(Key{Namespace: "default", ID: "a"}, &statev1.DeleteInstance{}))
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
	w.want("earlier versions", len(w.s.loadRecord(Key{Namespace: "default", ID: "a"}).Earlier), "2")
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
	trial, err := w.c.Try("default", w.introduction(rest))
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
	w.Do(initCommand(Key{Namespace: "default", ID: "a"}, &statev1.InitInstance{Spec: "till", SpecVersion: 1, EventClock: true}))
	put := w.command("a", "put")
	put.GetStep().EventTime, put.GetStep().QuietUntil = base.UnixNano(), base.Add(time.Hour).UnixNano()
	w.Do(put)
	for within, want := range map[string]string{"1m": "[0 []]", "9m": "[1 []]"} {
		res, differences := w.try(byName+withRules(strings.Replace(lockSoon, "5m", within, 1)), 5)
		w.want(within, []any{res.Undecided, differences}, want)
	}
}
