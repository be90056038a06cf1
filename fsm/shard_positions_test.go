package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/internal/positions"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// ingested is a step of spex ingest for a job: of a line, by an entry of the mapping. Without a reading, 5a22e39 has sent it.
func ingested(id, state string, line, entry uint64, r *typesv1.Reading) *statev1.Command {
	return seen(id, state, &statev1.Observation{
		Mode: statev1.Observation_MODE_ADOPT, Spec: "job", SpecVersion: 1, Reading: r, Position: &typesv1.Position{Source: "m/f", Major: line, Minor: entry, Global: true},
	})
}

func only(mapping uint32) *typesv1.Reading {
	return &typesv1.Reading{First: true, Last: true, Mapping: mapping}
}

// reader is a shard that has the specification job, and goes through a snapshot before each step.
type reader struct {
	*log
	t *testing.T
	s *Shard
}

func newReader(t *testing.T) *reader {
	l, s := newShardLog(t)
	l.Do(installFile(t, "job"))
	return &reader{l, t, s}
}

func (r *reader) gets(want judge.ObservationEffect, cmd *statev1.Command) *typesv1.ReadingResult {
	r.t.Helper()
	next := NewShard()
	if err := next.Restore(bytes.NewReader(machinetest.Dump(r.log, r.s))); err != nil || machinetest.Hash(r.log, next) != machinetest.Hash(r.log, r.s) {
		r.t.Fatalf("the snapshot gives another state: %v", err)
	}
	next.SetCacheBytes(0)
	next.highWaterMarks.limit, r.s, r.Machine = r.s.highWaterMarks.limit, next, next
	res := r.Do(cmd).(*StepResult)
	if judge.ObservationEffect(res.Effect) != want {
		r.t.Fatalf("%v: %v, want %v", cmd, res.Effect, typesv1.Effect(want))
	}
	return res.Reading
}

func (r *reader) dropped() (n uint64) {
	entries, _ := r.s.Ledger("default", "job")
	for _, e := range entries {
		if _, ok := e.Outcome(); ok && !onlyInAccounts(e) {
			n += e.Count - e.Withdrawn
		}
	}
	return n
}

func TestReleasedPositionsKeepTheirMeaning(t *testing.T) {
	r := newReader(t)
	r.gets(judge.EffectAdopted, ingested("a", "created", 4, 3, nil))
	if res := r.gets(judge.EffectAlreadyRead, ingested("a", "created", 4, 3, only(1))); res != nil {
		t.Errorf("nothing is known of the mapping, but: %v", res)
	}
	r.gets(judge.EffectAlreadyRead, ingested("a", "created", 4, 9, only(1)))
	r.gets(judge.EffectAlreadyRead, ingested("a", "active", 2, 0, only(1)))
	// The release was killed between two steps of one record.
	r.gets(judge.EffectAlreadyRead, ingested("a", "created", 4, 3, &typesv1.Reading{First: true, Mapping: 1}))
	r.gets(0, ingested("a", "active", 4, 5, &typesv1.Reading{Last: true, Mapping: 1}))
	// A copy of the release runs beside this one.
	r.gets(0, ingested("a", "created", 5, 3, only(1)))
	r.gets(judge.EffectAlreadyRead, ingested("a", "created", 5, 3, nil))
	r.gets(0, ingested("a", "active", 6, 3, nil))

	r.gets(judge.EffectAdopted, ingested("b", "created", 7, 0, nil))
	again := &typesv1.Reading{First: true, Last: true, Mapping: 1, Again: 1, From: 7}
	if res := r.gets(judge.EffectAlreadyRead, ingested("b", "created", 7, 0, again)); !res.GetKept() {
		t.Errorf("b may have records before the start of the run, but: %v", res)
	}
	again.Again, again.From = 2, 0
	r.gets(judge.EffectAdopted, ingested("b", "active", 3, 0, again))
	r.gets(judge.EffectAlreadyRead, ingested("b", "active", 3, 0, again)) // a retry
	r.gets(0, ingested("b", "created", 7, 0, again))
}

func TestWhatAnErasureHidesIsCounted(t *testing.T) {
	r := newReader(t)
	twin := ""
	for n := 0; groupOf(machine.Key{ID: twin}) != groupOf(machine.Key{ID: "a"}); n++ {
		twin = machinetest.Numbered("b", n)
	}
	r.gets(judge.EffectAdopted, ingested("a", "created", 9, 0, only(1)))
	r.Do(machinetest.EraseCommand(r.Index, "a"))
	r.gets(judge.EffectMaybeErased, ingested(twin, "created", 8, 0, only(1)))
	r.gets(judge.EffectMaybeErased, ingested("a", "created", 9, 0, &typesv1.Reading{First: true, Last: true, Mapping: 1, Again: 1}))
	r.gets(judge.EffectAdopted, ingested("c", "created", 7, 0, only(1)))
	r.gets(judge.EffectAdopted, ingested(twin, "active", 10, 0, only(1)))

	r.s.highWaterMarks.limit = 3 // so that the marks of the groups become one
	for n, id := range []string{"d", "e", "f"} {
		r.gets(judge.EffectAdopted, ingested(id, "created", 20+uint64(n), 0, only(1)))
		r.Do(machinetest.EraseCommand(r.Index, id))
	}
	if r.gets(judge.EffectMaybeErased, ingested("g", "created", 6, 0, only(1))); r.dropped() != 3 {
		t.Errorf("%d steps are counted", r.dropped())
	}
}

func TestForgottenIdentifiersKnowTheirMapping(t *testing.T) {
	r := newReader(t)
	for line, id := range []string{"a", "b"} {
		r.gets(judge.EffectAdopted, ingested(id, "completed", uint64(line), 0, only(uint32(line)+1)))
	}
	for range 2 { // they are pruned, and then forgotten
		r.Now = r.Now.Add(2*time.Hour + settings.DedupeWindow)
		due, _ := r.s.Due(r.Now, 100)
		for _, d := range due {
			r.Do(d.Command())
		}
	}
	a, b := r.gets(judge.EffectAlreadyRead, ingested("a", "completed", 0, 0, only(2))), r.gets(judge.EffectAlreadyRead, ingested("b", "completed", 1, 0, only(2)))
	if !a.GetOtherMapping() || b != nil || r.s.highWaterMarks.tree.Len() != 1 {
		t.Errorf("%v for the record of the first mapping, %v for that of the second", a, b)
	}
	r.gets(judge.EffectAdopted, ingested("a", "completed", 0, 0, &typesv1.Reading{First: true, Last: true, Mapping: 2, Again: 1}))
}

func TestTimesThatPutAStepOutOfOrder(t *testing.T) {
	r, line := newReader(t), uint64(0)
	at := func(id, state string, ago time.Duration) *statev1.Command {
		line++
		cmd := ingested(id, state, line, 0, &typesv1.Reading{First: true, Last: true, Mapping: 1, SkewMillis: 1000, AllowedSkewMillis: 60_000})
		cmd.GetStep().EventTime = r.Now.Add(-ago).UnixNano()
		return cmd
	}
	r.gets(judge.EffectAdopted, at("private", "created", 0))
	r.gets(judge.EffectOutOfOrder, at("private", "active", time.Hour))
	if r.Do(machinetest.EraseCommand(r.Index, "private")); r.Mentions("private") > 0 {
		t.Error("the count of dropped steps names an erased instance")
	}
	r.gets(judge.EffectAdopted, at("a", "created", -1000*time.Hour))
	r.gets(0, at("a", "active", 0)) // the future does not count
	r.gets(judge.EffectUnchanged, at("a", "active", time.Hour))
	r.gets(0, at("a", "completed", 30*time.Second))
	r.gets(judge.EffectOutOfOrder, at("a", "active", 2*time.Second))
	r.gets(0, at("a", "cancelled", 0))
	if want := []string{"__unknown__ cancelled false"}; !slices.Equal(jobHistory(r.s, "a")[3:], want) {
		t.Errorf("the history is %q", jobHistory(r.s, "a"))
	}
	r.Now = r.Now.Add(90 * time.Minute)
	due, _ := r.s.Due(r.Now, 100)
	for _, d := range due {
		r.Do(d.Command())
	}
	if r.gets(judge.EffectOutOfOrder, at("a", "created", 3*time.Hour)); jobHistory(r.s, "a") != nil || r.dropped() != 3 {
		t.Errorf("the pruned job has %q, and %d steps are counted", jobHistory(r.s, "a"), r.dropped())
	}
}

func TestHolesAreBounded(t *testing.T) {
	r := newReader(t)
	version := func(n uint64) *statev1.Command {
		cmd := ingested("a", "created", n, 0, only(1))
		cmd.GetStep().Observation.Position.Global = false
		return cmd
	}
	for n := range uint64(positions.MaxSkippedRanges + 1) {
		r.Do(version(2*n + 1))
	}
	r.gets(judge.EffectAlreadyRead, version(0))
	r.gets(judge.EffectOutOfOrder, version(2))
	r.gets(judge.EffectAlreadyRead, version(2))
	r.gets(judge.EffectAlreadyRead, version(3))
}

func TestAnotherRecordWithAUsedNumber(t *testing.T) {
	r := newReader(t)
	start := r.Now.Add(-time.Minute)
	version := func(id, state string, n uint64, reading *typesv1.Reading) *statev1.Command {
		cmd := ingested(id, state, n, 0, reading)
		cmd.GetStep().Observation.Position.Global = false
		cmd.GetStep().EventTime = start.Add(time.Duration(n) * time.Second).UnixNano()
		return cmd
	}
	for id, reading := range map[string]*typesv1.Reading{"last": only(1), "earlier": only(1), "released": nil} {
		r.gets(judge.EffectAdopted, version(id, "created", 1, reading))
		r.gets(0, version(id, "active", 2, reading))
		r.gets(judge.EffectUnchanged, version(id, "active", 3, reading))
		r.gets(judge.EffectAlreadyRead, version(id, "active", 3, only(1)))
		r.gets(judge.EffectAlreadyRead, version(id, "created", 1, only(1)))
		r.gets(judge.EffectAlreadyRead, version(id, "completed", 3, only(2)))
	}
	r.gets(judge.EffectOutOfOrder, version("last", "completed", 3, only(1)))
	r.gets(judge.EffectOutOfOrder, version("earlier", "completed", 2, only(1)))
	r.gets(judge.EffectAlreadyRead, version("released", "completed", 3, only(1)))
	r.gets(judge.EffectUnchanged, version("released", "active", 4, only(1)))
	r.gets(judge.EffectAlreadyRead, version("released", "completed", 2, only(1)))

	// A row that is saved again leaves no step either.
	saved := func(n uint64) *statev1.Command {
		cmd := version("row", "active", n, only(1))
		cmd.GetStep().Action, cmd.GetStep().Observation.Once = "start", &typesv1.Once{Key: 1, Fresh: true}
		return cmd
	}
	r.gets(judge.EffectAdopted, version("row", "created", 1, only(1)))
	r.gets(0, saved(2))
	r.gets(judge.EffectUnchanged, saved(3))
	r.gets(judge.EffectAlreadyRead, saved(3))

	// A producer writes a record once more, and the source gives it another time.
	written := func(late time.Duration, sourceTime bool) *statev1.Command {
		cmd := version("copy", "active", 2, &typesv1.Reading{First: true, Last: true, Mapping: 1, SourceTime: sourceTime})
		cmd.GetStep().Action = "start"
		cmd.GetStep().EventTime += int64(late)
		return cmd
	}
	r.gets(judge.EffectAdopted, version("copy", "created", 1, only(1)))
	r.gets(0, written(0, true))
	r.gets(judge.EffectAlreadyRead, written(time.Second, true))
	if r.gets(judge.EffectOutOfOrder, written(time.Second, false)); r.dropped() != 3 {
		t.Errorf("%d steps are counted", r.dropped())
	}
}

func TestAKeptInstanceGetsNoStepTwice(t *testing.T) {
	r := newReader(t)
	merged := func(state string, line uint64) *statev1.Command {
		cmd := ingested("a", state, line, 0, &typesv1.Reading{First: true, Last: true, Mapping: 1, Again: 1})
		cmd.GetStep().Observation.Position.Source = "other/f"
		return cmd
	}
	r.gets(judge.EffectAdopted, ingested("a", "created", 1, 0, only(1)))
	r.gets(0, ingested("a", "active", 2, 0, only(1)))
	if res := r.gets(judge.EffectOutOfOrder, merged("created", 1)); !res.GetKept() { // without times, it may be a copy
		t.Errorf("a stays, but: %v", res)
	}
	r.gets(0, merged("completed", 2))
}

func TestTheStateOfARowThatHasExistedIsNotGuessed(t *testing.T) {
	r := newReader(t)
	existed := func(earlier string) *typesv1.Reading {
		return &typesv1.Reading{First: true, Last: true, Mapping: 1, Existed: true, EarlierState: earlier}
	}
	for id, c := range map[string]struct {
		earlier, want string
		seq           uint64
	}{"without the old row": {"", "ok", 1}, "from a final state": {"completed", "forbidden", 2}, "saved again": {"active", "ok", 1}} {
		res := r.Do(ingested(id, "active", 1, 0, existed(c.earlier))).(*StepResult)
		if judge.ObservationEffect(res.Effect) != judge.EffectAdopted || res.Conformance != c.want || res.Ref.Seq != c.seq {
			t.Errorf("%s: %v, %s at step %d", id, res.Effect, res.Conformance, res.Ref.Seq)
		}
	}
	ofRow := func(id, action string, line uint64, once *typesv1.Once) *statev1.Command {
		cmd := ingested(id, "", line, 0, existed(""))
		if cmd.GetStep().Action, cmd.GetStep().Observation.Once = action, once; action == "" {
			cmd.GetStep().Observation.Mode = statev1.Observation_MODE_SKIP_UNKNOWN
		}
		return cmd
	}
	r.gets(judge.EffectSkipped, ofRow("no parent", "start", 2, &typesv1.Once{Key: 1, Fresh: true}))

	// A key is that of another row once its row was deleted, and if the row is new.
	r.gets(0, ofRow("saved again", "start", 3, &typesv1.Once{Key: 1, Fresh: true}))
	r.gets(judge.EffectUnchanged, ofRow("saved again", "start", 4, &typesv1.Once{Key: 1, Fresh: true}))
	r.gets(0, ofRow("saved again", "start", 5, &typesv1.Once{Key: 1, Fresh: true, Inserted: true}))
	r.gets(judge.EffectUnchanged, ofRow("saved again", "", 6, &typesv1.Once{Key: 1, Ends: true}))
	r.gets(0, ofRow("saved again", "start", 7, &typesv1.Once{Key: 1, Fresh: true}))
}

func TestASecondReadingCountsOnce(t *testing.T) {
	// counts reads some states for a specification several times, and returns what the shard has counted.
	counts := func(name string, level uint32, readings int64) string {
		l, s := newShardLog(t)
		l.Level = level
		l.Do(installFile(t, name))
		key := machine.SpecKey{Namespace: "default", Name: name, Version: 1}
		for run := range readings {
			transitions := s.judge.Spec(key).Definition.GetTransitions()
			state := s.judge.Spec(key).Definition.GetInitialState()
			l.Do(readingOf(name, "", state, 0, run))
			for n := range 2 * len(transitions) { // some of these steps are forbidden
				next := transitions[n%len(transitions)]
				l.Do(readingOf(name, next.Action, next.To, uint64(n+1), run))
			}
		}
		found := map[string]int64{}
		for _, d := range s.judge.Spec(key).Deviations.Items() {
			found[fmt.Sprint("deviation ", d.T)] = int64(d.Count + d.Consequences - d.Withdrawn - d.WithdrawnConsequences)
		}
		for e := range s.judge.Ledger.All() {
			if !onlyInAccounts(e) { // each reading is received
				found[fmt.Sprint(e.Key)] = int64(e.Count - e.Withdrawn)
			}
		}
		for _, tally := range s.Tallies(key, false, l.Now) {
			found[fmt.Sprint(machine.TransitionOf(tally.Transition))] = int64(tally.Count - tally.Withdrawn)
		}
		for i, c := range s.judge.Spec(key).RuleCounts {
			found[fmt.Sprint("passed ", i)] = int64(c.Passed - c.PassedWithdrawn)
			found[fmt.Sprint("unchecked ", i)] = int64(c.Unchecked - c.UncheckedWithdrawn)
			found[fmt.Sprint("violated ", i)] = int64(c.Broken + c.Overdue - c.Withdrawn)
		}
		return fmt.Sprint(found)
	}
	for _, name := range []string{"door", "invoice", "job", "noted", "order", "parcel", "payment", "sale", "shop", "taught"} {
		if once, thrice := counts(name, feature.ReadAgain, 1), counts(name, feature.ReadAgain, 3); once != thrice {
			t.Errorf("%s: one reading counts\n%s\nand three count\n%s", name, once, thrice)
		}
	}
	if counts("job", feature.Readings, 1) == counts("job", feature.Readings, 2) {
		t.Error("the result of a released level has changed")
	}
}

// readingOf is a line of a log in a run. Each run but the first reads again.
func readingOf(spec, action, state string, line uint64, run int64) *statev1.Command {
	cmd := ingested("a", state, line, 0, rereading(run))
	step := cmd.GetStep()
	step.Action, step.Data = action, string(rules.DataOf(map[string]string{"n": fmt.Sprint(line % 3)}))
	step.Observation.Spec = spec
	if line == 0 {
		step.Observation.Mode = statev1.Observation_MODE_BEGINS
	}
	return cmd
}

func TestALaterReadingDatesDeadlines(t *testing.T) {
	const snapshot, resync = statev1.Observation_MODE_SNAPSHOT, statev1.Observation_MODE_RESYNC
	for _, c := range []struct{ limit, first, later string }{
		{tillSold + withRules(fetchSoon), "sold", "sold -9h"},
		{tillSold + withRules(fetchSoon), "sold", "sold sell@-9h"},
		{tillSold + withRules(payBills), "sold bill@/x pay", "sold bill@-9h/x pay"},
		{tillSold + "timeouts: {sold: 1h}\n", "sold", "sold -9h"},
		{tillSold + "transition_timeout: 1h\n", "sold", "sold -9h"},
		{byName + "transition_timeout: 1h\n", "locked", "locked -9h"},
		{byName + withRules("{name: r, action: lock, expect: unlock, within: 1h}"), "locked", "locked -9h"},
	} {
		for _, level := range []uint32{feature.Proof - 1, feature.Proof} {
			for _, mode := range []statev1.Observation_Mode{snapshot, resync} {
				w := &tills{}
				w.log, w.s = newShardLog(t)
				w.log.Level = level
				w.catalog, w.c = newFormed(t, 1)
				w.apply(c.limit)
				w.find(snapshot, c.first)
				w.log.Level = feature.Proof
				w.wait(time.Minute)
				for _, pause := range []time.Duration{time.Minute, 2 * time.Hour} {
					w.find(mode, c.later)
					w.wait(pause)
					w.want(fmt.Sprint(c, level, mode, pause), strings.ReplaceAll(fmt.Sprint(w.listed()), ", had a gap", ""), "[-8h, its rows]")
				}
			}
		}
	}
}

func TestALaterReadingThatMovesNothing(t *testing.T) {
	for _, limit := range []string{withRules(fetchSoon), "timeouts: {sold: 1h}\n", "transition_timeout: 1h\n"} {
		for row, after := range map[string]time.Duration{"sold -9h": 2 * time.Hour, "sold created-9h": 0, "locked -9h": 0, "sold 1m": 2 * time.Minute} {
			w := newTills(t, tillSold+limit)
			w.find(statev1.Observation_MODE_SNAPSHOT, "sold")
			w.wait(after)
			w.find(statev1.Observation_MODE_SNAPSHOT, row)
			w.wait(2 * time.Hour)
			w.want(limit+row, w.listed(), "[1h, its adoption]")
		}
		w := newTills(t, tillSold+limit)
		w.find(statev1.Observation_MODE_SNAPSHOT, "locked")
		w.step("a", "sell")
		w.find(statev1.Observation_MODE_SNAPSHOT, "sold -9h")
		w.wait(2 * time.Hour)
		w.want(limit+"after a step that was seen", w.listed(), "[1h]")

		w = newTills(t, tillSold+limit)
		w.find(statev1.Observation_MODE_SNAPSHOT, "locked")
		w.find(statev1.Observation_MODE_RESYNC, "sold")
		w.find(statev1.Observation_MODE_SNAPSHOT, "sold -9h")
		w.wait(2 * time.Hour)
		w.want(limit+"with a time from before the gap", w.listed(), "[1h, the end of a gap]")
	}
}

func TestAMigrationAfterALaterReading(t *testing.T) {
	for _, limit := range []string{withRules(fetchSoon), "timeouts: {sold: 1h}\n", "transition_timeout: 1h\n"} {
		for _, row := range []string{"sold -9h", "sold sell@-9h"} {
			w := newTills(t, tillSold)
			w.find(statev1.Observation_MODE_SNAPSHOT, "sold")
			w.find(statev1.Observation_MODE_SNAPSHOT, row)
			w.migrate(tillSold + limit)
			w.want(limit+row, w.listed(), "[-8h, its rows]")
		}
	}
}

// Such a request changes nothing else, so only its dates can make the timers look at the instance.
func TestALaterReadingWithoutAPositionDatesDeadlines(t *testing.T) {
	w := newTills(t, tillSold+withRules(fetchSoon))
	w.find(statev1.Observation_MODE_SNAPSHOT, "sold")
	reading := &typesv1.Reading{Mapping: 1, RowTime: base.Add(-9 * time.Hour).UnixNano()}
	w.Do(seen("a", "sold", &statev1.Observation{Mode: statev1.Observation_MODE_SNAPSHOT, Spec: "till", SpecVersion: 1, Reading: reading}))
	w.wait(time.Minute)
	w.want("a minute later", w.listed(), "[-8h, its rows]")
}
