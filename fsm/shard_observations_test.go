package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// seen is an observation of a state.
func seen(id, state string, o *statev1.Observation) *statev1.Command {
	step := &statev1.Step{Observation: o}
	if o.GetPosition() == nil {
		step.Stamp = oneThread
	}
	return stepCommand(machine.Key{Namespace: "default", ID: id}, "", state, step)
}

func TestSourcesAreBounded(t *testing.T) {
	l, s := newShardLog(t)
	l.Do(installFile(t, "job"))
	s.highWaterMarks.limit = 20
	from := func(id string, source int, global bool) *statev1.Command {
		at := &typesv1.Position{Source: machinetest.Numbered("file-", source), Major: 1, Global: global}
		return seen(id, "active", &statev1.Observation{Mode: statev1.Observation_MODE_ADOPT, Spec: "job", SpecVersion: 1, Position: at})
	}
	wantEffect := func(cmd *statev1.Command, want typesv1.Effect) {
		t.Helper()
		l.Now = l.Now.Add(time.Second)
		if got := l.Do(cmd).(*StepResult).Effect; got != want {
			t.Fatalf("%v: %v, want %v", cmd, got, want)
		}
	}
	for n := range MaxSources {
		l.Do(from("local", n, false))
		l.Do(from("global", n, true))
	}
	l.Refused(typesv1.Reason_REASON_LIMIT_EXCEEDED, from("local", MaxSources, false))
	for n := range 100 {
		wantEffect(from("global", MaxSources+n, true), typesv1.Effect_EFFECT_UNCHANGED)
		wantEffect(from("global", n, true), typesv1.Effect_EFFECT_ALREADY_READ) // the source that has just made room
	}
	if v, _ := s.Instance(machine.Key{Namespace: "default", ID: "global"}); len(v.Positions()) != MaxSources || s.highWaterMarks.tree.Len() > 20 {
		t.Errorf("%d positions and %d marks", len(v.Positions()), s.highWaterMarks.tree.Len())
	}
	l.Now = l.Now.Add(settings.DedupeWindow)
	wantEffect(from("local", MaxSources, false), typesv1.Effect_EFFECT_UNCHANGED)
}

func TestAnIdentifierThatChangesItsSpecificationKeepsBothMarks(t *testing.T) {
	l, _ := newShardLog(t)
	l.Do(installFile(t, "job"))
	l.Do(installFile(t, "order"))
	var records []*statev1.Command
	for i, name := range []string{"job", "job", "order", "order"} {
		mode := []statev1.Observation_Mode{statev1.Observation_MODE_BEGINS, statev1.Observation_MODE_FORGET}[i%2]
		records = append(records, seen("a", "", &statev1.Observation{Mode: mode, Spec: name, SpecVersion: 1, Position: &typesv1.Position{Source: "log", Major: uint64(i), Global: true}}))
	}
	l.Entry(records...)
	l.Entry(machinetest.LeadCommand(1))
	l.Now = l.Now.Add(2 * settings.DedupeWindow)
	for i, res := range l.Entry(records...) {
		if res.Err != nil || res.Value.(*StepResult).Effect != typesv1.Effect_EFFECT_ALREADY_READ {
			t.Errorf("record %d: %s", i, describe(res))
		}
	}
}

func TestDryRunsAndMigrationsOfObservedHistories(t *testing.T) {
	w := newTills(t, tillEnded+byName)
	w.Do(seen("a", "locked", &statev1.Observation{Mode: statev1.Observation_MODE_ADOPT, Spec: "till", SpecVersion: 1}))
	w.Do(seen("a", "ended", &statev1.Observation{}))
	w.Do(seen("a", "open", &statev1.Observation{}))
	w.Do(seen("a", "open", &statev1.Observation{FromState: "locked"}))
	w.step("a", "put 1")
	w.Do(seen("a", "locked", &statev1.Observation{Mode: statev1.Observation_MODE_RESYNC}))
	w.step("a", "unlock")
	w.step("a", "take 5")
	w.wait(time.Hour)
	const reopens = "  - {from: ended, action: reopen, to: open}\n"
	for next, want := range map[string]string{
		tillEnded + byName + "description: the same\n": "[]",
		tillEnded + reopens + byName:                   "[allowed3]",
		reopens + byName:                               "[allowed3 forbidden2]",
		// More puts may have been in the gap, and before the adoption. Both end with a lock, so no deadline is open.
		tillEnded + byName + withRules(covered, lockSoon): "[unchecked9]",
	} {
		if res, got := w.try(next, 100); fmt.Sprint(got) != want || res.Undecided > 0 {
			t.Errorf("with %s: %v and %d undecided, want %s", next, got, res.Undecided, want)
		}
	}
	if moves := w.migrate(tillEnded + byName + withRules(covered, lockSoon)); len(moves) != 1 || !moves[0].Unchecked || moves[0].Overdue {
		t.Errorf("the migration: %+v", moves)
	}
	w.reload()
	if res := w.step("a", "take 5"); !w.view("a").Adopted || len(res.Findings.Rules(rules.Unchecked)) != 1 {
		t.Errorf("after the migration: %s", describe(machine.Result{Value: res}))
	}
}

func TestBelowProofAGapDoesNotClaimThatAStepWasInTime(t *testing.T) {
	for _, limit := range []string{withRules(lockSoon), "timeouts: {open: 5m}\n", "transition_timeout: 5m\n"} {
		w := &tills{}
		w.log, w.s = newShardLog(t)
		w.catalog, w.c = newFormed(t, 1)
		w.Level = feature.Proof - 1
		w.apply(byName + limit)
		w.begin("a", "put 1")
		w.wait(time.Hour)
		w.Do(seen("a", "locked", &statev1.Observation{Mode: statev1.Observation_MODE_RESYNC}))
		var found []*typesv1.Finding
		for seq := range uint64(2) {
			st, _ := w.view("a").Step(seq + 1)
			found = append(found, st.Findings.List()...)
		}
		if len(found) != 1 || !found[0].Withdrawn || !strings.Contains(found[0].Explanation, "its source had a gap") {
			t.Errorf("with %s: %v", limit, found)
		}
	}
}

func TestObservationsAreDecodedQuickly(t *testing.T) {
	at := &typesv1.Position{Source: "log", Major: 1 << 40, Minor: 200, Global: true}
	s, entry := NewShard(), machinetest.Encode(t, base, seen("a", "active", &statev1.Observation{Position: at, Behind: at, SpecVersion: 300}))
	if allocations := testing.AllocsPerRun(10, func() { s.machine.Decoder.Decode(entry) }); allocations > 8 {
		t.Errorf("%v allocations", allocations)
	}
	at.ProtoReflect().SetUnknown([]byte{0xf8, 0x3f, 1})
	for name, data := range map[string][]byte{
		"an unknown field": machinetest.Encode(t, base, seen("a", "active", &statev1.Observation{Position: at})),
		"an unknown mode":  machinetest.Encode(t, base, seen("a", "active", &statev1.Observation{Mode: 99})),
		"no text":          bytes.ReplaceAll(entry, []byte("log"), []byte("l\xffg")),
	} {
		if _, err := s.Apply(1, data); err == nil {
			t.Errorf("an entry with %s was applied", name)
		}
	}
}

// BenchmarkObservations applies entries of 16 states with positions to 32 instances.
func BenchmarkObservations(b *testing.B) {
	l, s := newShardLog(b)
	l.Do(installFile(b, "job"))
	b.ReportAllocs()
	for n := 0; b.Loop(); {
		b.StopTimer()
		cmds := make([]*statev1.Command, stepsPerEntry)
		for i := range cmds {
			at := &typesv1.Position{Source: "jobs/postgres", Major: 1<<32 + uint64(n), Global: true}
			cmds[i] = seen(machinetest.Numbered("job-", n%32), []string{"created", "active"}[n/32%2], &statev1.Observation{Mode: statev1.Observation_MODE_ADOPT, Spec: "job", SpecVersion: 1, Position: at})
			cmds[i].GetStep().RequestId = machinetest.RequestID(l.Now, n)
			n++
		}
		l.Index, l.Now = l.Index+1, l.Now.Add(time.Millisecond)
		data := machinetest.Encode(b, l.Now, cmds...)
		b.StartTimer()
		if _, err := s.Apply(l.Index, data); err != nil {
			b.Fatal(err)
		}
	}
}

// rows makes the steps of a past of "ACTION [N [K]]", a second apart unless timed is unset.
func (w *tills) rows(timed bool, steps ...string) (list []*statev1.PastRow) {
	for i, text := range steps {
		c := w.command("", text).GetStep()
		list = append(list, &statev1.PastRow{Action: c.Action, Data: c.Data})
		if timed {
			list[i].EventTime = base.Add(time.Duration(i-len(steps)) * time.Second).UnixNano()
		}
	}
	return list
}

// tell sends the past of put and take in parts of a size, and returns the findings. It adopts an unknown instance.
func (w *tills) tell(id string, rows []*statev1.PastRow, size int) []*typesv1.Finding {
	o := &statev1.Observation{Mode: statev1.Observation_MODE_SNAPSHOT, Spec: "till", SpecVersion: w.newest.Version, Past: &statev1.PastPart{Actions: []string{"put", "take"}}}
	for state := "open"; ; state = "" {
		n := min(size, len(rows))
		o.Past.Steps, o.Past.More, rows = rows[:n], n < len(rows), rows[n:]
		if res := w.Do(seen(id, state, o)).(*StepResult); !o.Past.More {
			return res.Findings.List()
		}
		o = &statev1.Observation{Mode: statev1.Observation_MODE_SKIP_UNKNOWN, Past: &statev1.PastPart{Continues: true}}
	}
}

// probe returns what the rules of lock find for a key.
func (w *tills) probe(id, key string) (list []string) {
	for _, f := range w.step(id, "lock 0 "+key).Findings.List() {
		list = append(list, fmt.Sprint(f.Rule, f.Values, lowerName(f.Reason, "UNCHECKED_REASON_")))
	}
	w.step(id, "unlock")
	return list
}

// showing has rules that lock always breaks, so that their findings show all kinds of totals.
var showing = []string{
	"{name: count, action: lock, require: count.put + count.take < 0}",
	"{name: sum, action: lock, require: sum.put.n - sum.take.n > 1000000}",
	"{name: last, action: lock, require: last.take.n > 1000000}",
	"{name: when, action: lock, require: last.put.time != last.put.time}",
	"{name: keyed, action: lock, per: [k], require: count.take + sum.take.n + last.take.n > 1000000}",
}

func drawTillSteps(rt *rapid.T, amounts, keys []string) []string {
	return rapid.SliceOfN(rapid.Custom(func(rt *rapid.T) string {
		return strings.Join([]string{rapid.SampledFrom([]string{"put", "take"}).Draw(rt, "action"), rapid.SampledFrom(amounts).Draw(rt, "n"), rapid.SampledFrom(keys).Draw(rt, "k")}, " ")
	}), 0, 8).Draw(rt, "steps")
}

// takeLive begins an instance that takes the steps of a past.
func (w *tills) takeLive(id string, rows []*statev1.PastRow) {
	w.begin(id)
	for _, row := range rows {
		w.Do(stepCommand(machine.Key{Namespace: "default", ID: id}, row.Action, "", &statev1.Step{Data: row.Data, EventTime: row.EventTime}))
	}
}

func TestPastGivesTheTotalsOfLiveSteps(t *testing.T) {
	w, runs := newTills(t, byName+withRules(showing...)), 0
	rapid.Check(t, func(rt *rapid.T) {
		runs++
		live, told := machinetest.Numbered("live", runs), machinetest.Numbered("told", runs)
		amounts, keys := []string{"1", "2.5", "-3", "1", "2.5", "-3", "7", "some"}, []string{"x", "y", "x", "y", "x", "y", "x", ""}
		rows := w.rows(true, drawTillSteps(rt, amounts, keys)...)
		w.takeLive(live, rows)
		switch other := w.rows(true, drawTillSteps(rt, amounts, keys)...); rapid.IntRange(0, 2).Draw(rt, "before") {
		case 1:
			w.takeLive(told, other)
		case 2:
			w.tell(told, other, 3)
		}
		for range rapid.IntRange(1, 2).Draw(rt, "times") {
			w.tell(told, rapid.Permutation(rows).Draw(rt, "order"), rapid.IntRange(1, 8).Draw(rt, "size"))
		}
		for _, key := range []string{"x", "y"} {
			if got, want := w.probe(told, key), w.probe(live, key); !slices.Equal(got, want) {
				rt.Fatalf("key %s: got %v, want %v", key, got, want)
			}
		}
	})
	w.reload()
}

// Steps that kept a rule in their true order never break it as a past, and a sum that is too high is always found.
func TestPastBreaksOnlyWhatItsStepsBroke(t *testing.T) {
	w, runs := newTills(t, byName+withRules(covered,
		"{name: bounded, action: take, per: [k], require: sum.take.n + data.n <= 5}",
		"{name: rising, action: put, require: count.put == 0 || data.n >= last.put.n}",
		"{name: first, action: take, require: count.take == 0 || data.n < 3}",
		"{name: before, action: put, require: count.take == 0}")), 0
	rapid.Check(t, func(rt *rapid.T) {
		runs++
		live, told := machinetest.Numbered("live", runs), machinetest.Numbered("told", runs)
		rows := w.rows(rapid.Bool().Draw(rt, "timed"), drawTillSteps(rt, []string{"1", "2", "4"}, []string{"x", "y"})...)
		w.takeLive(live, rows)
		w.tell(told, rapid.Permutation(rows).Draw(rt, "order"), rapid.IntRange(1, 8).Draw(rt, "size"))
		got, _, _ := w.view(told).Rules()
		want, _, _ := w.view(live).Rules()
		invented := slices.ContainsFunc(got, func(rule string) bool { return !slices.Contains(want, rule) })
		if invented || slices.Contains(want, "bounded") && !slices.Contains(got, "bounded") {
			rt.Fatalf("the past breaks %v, and the steps %v", got, want)
		}
	})
}

func TestLastStepOfAPastNeedsTimes(t *testing.T) {
	w := newTills(t, byName+withRules(showing[2:4]...))
	w.tell("one", w.rows(false, "put 1", "take 2"), 9)
	w.want("one step without a time", w.probe("one", "x"), "[last[2]unspecified when[]past_time]")
	mixed := slices.Concat(w.rows(true, "take 1"), w.rows(false, "take 2"), w.rows(true, "take 3"))
	w.tell("mixed", mixed, 1)
	w.want("one of several", w.probe("mixed", "x")[0], "last[]past_time")
	w.tell("tied", slices.Concat(w.rows(true, "take 1"), w.rows(true, "take 2")), 9)
	w.want("equal times", w.probe("tied", "x")[0], "last[]past_time")

	rows := w.rows(true, "take 1", "take 2")
	w.Do(seen("open", "open", &statev1.Observation{
		Mode: statev1.Observation_MODE_SNAPSHOT, Spec: "till", SpecVersion: 1, Past: &statev1.PastPart{Actions: []string{"take"}, Steps: rows[:1], More: true},
	}))
	w.step("open", "take 9")
	w.reload()
	w.Do(seen("open", "", &statev1.Observation{Mode: statev1.Observation_MODE_SKIP_UNKNOWN, Past: &statev1.PastPart{Steps: rows[1:], Continues: true}}))
	w.want("a live step between the parts", w.probe("open", "x")[0], "last[9]unspecified")
}

func TestPastThatIsTooLongToCheckSaysSo(t *testing.T) {
	w := newTills(t, byName+withRules(covered))
	found := w.tell("a", w.rows(false, slices.Repeat([]string{"take 1 " + strings.Repeat("x", 500)}, 200)...), 50)
	if len(found) != 1 || !strings.Contains(found[0].Explanation, "more than 64 KiB") {
		t.Errorf("found %v", found)
	}
	w.want("the totals", w.step("a", "take 1").Findings.List()[0].Values, "[200 1 0]")
}

func TestTrialDoesNotKnowThePast(t *testing.T) {
	w := newTills(t, byName+withRules(covered))
	w.begin("a")
	w.tell("a", w.rows(false, "put 5", "take 6"), 9)
	w.step("a", "take 1")
	res, differences := w.try(byName+withRules(strings.Replace(covered, "<=", "<", 1)), 5)
	w.want("a changed rule", []any{res.Undecided, differences}, "[1 [unchecked2]]")
}

func TestKeysAndLinksAreBounded(t *testing.T) {
	w := newTills(t, byName)
	rows := make([]*statev1.PastRow, spec.MaxOnceKeys)
	for i := range rows {
		rows[i] = &statev1.PastRow{Action: "put", Once: uint64(i + 1)}
	}
	w.tell("a", rows, spec.MaxPastSteps)
	put := func(key uint64) string {
		cmd := w.command("a", "put")
		cmd.GetStep().Observation = &statev1.Observation{Once: &typesv1.Once{Key: key}}
		return lowerName(w.Do(cmd).(*StepResult).Effect, "EFFECT_")
	}
	w.want("keys", []string{put(1), put(5000), put(2), put(1)}, "[unchanged unspecified unchanged maybe_repeated]")

	for i := range spec.MaxLinks + 1 {
		if _, more := w.view("a").Links(); more {
			t.Fatalf("%d links are too many", i)
		}
		w.Do(seen("a", "", &statev1.Observation{Mode: statev1.Observation_MODE_SKIP_UNKNOWN, Links: []string{fmt.Sprint(i), fmt.Sprint(i)}}))
	}
	w.reload()
	links, more := w.view("a").Links()
	w.want("links", []any{len(links), links[0], links[len(links)-1], more}, "[100 1 100 true]")
}

// BenchmarkAdoption adopts instances in entries of 100 as a follower does, without a past and with one of three steps.
func BenchmarkAdoption(b *testing.B) {
	for _, name := range []string{"plain", "past"} {
		b.Run(name, func(b *testing.B) {
			w := newTills(b, byName+withRules(covered))
			o := &statev1.Observation{Mode: statev1.Observation_MODE_SNAPSHOT, Spec: "till", SpecVersion: 1, Position: &typesv1.Position{Source: "db", Major: 1, Global: true}}
			if name == "past" {
				o.Past = &statev1.PastPart{Actions: []string{"put", "take"}, Steps: w.rows(true, "put 100", "take 20", "take 30")}
				for i, row := range o.Past.Steps {
					row.Once = uint64(i + 1)
				}
			}
			entries := make([][]byte, b.N)
			for i := range entries {
				cmds := make([]*statev1.Command, 100)
				for n := range cmds {
					cmds[n] = seen(machinetest.Numbered("order-", 100*i+n), "open", o)
				}
				entries[i] = machinetest.Encode(b, w.Now, cmds...)
			}
			b.ReportAllocs()
			b.ResetTimer()
			before := processorTime(b)
			for _, data := range entries {
				w.Index++
				if _, err := w.s.ApplyUnread(w.Index, data); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(processorTime(b)-before)/float64(100*b.N), "cpu-ns/instance")
			b.ReportMetric(float64(len(new(recordstore.RecordCodec).Pack(w.s.loadRecord(machine.Key{Namespace: "default", ID: machinetest.Numbered("order-", 0)})))), "bytes/instance")
		})
	}
}

// tillSold lets a till be sold, and then fetched or written off. It may be billed and paid at any time.
const tillSold = `  - [locked, sell, sold]
  - [sold, fetch, fetched]
  - [sold, lose, lost]
  - {action: bill, in: any}
  - {action: pay, in: any}
` + byName

const (
	fetchSoon = "{name: r, action: sell, expect: fetch, within: 1h}"
	paySoon   = "{name: r, action: sell, expect: pay, within: 1h}"
	payBills  = "{name: r, action: bill, expect: pay, per: [k], within: 1h}"
)

// find sends the row of the till "a" as "STATE [TIME] [ACTION[@TIME[/KEY]]]...". Times count from base. An action alone has no rows.
func (w *tills) find(mode statev1.Observation_Mode, text string) {
	words := strings.Fields(text)
	o := &statev1.Observation{Mode: mode, Spec: "till", SpecVersion: w.newest.Version, Reading: &typesv1.Reading{Mapping: 1}}
	w.requests++
	o.Position = &typesv1.Position{Source: "log", Major: uint64(w.requests), Global: true}
	for i, word := range words[1:] {
		if d, err := time.ParseDuration(strings.TrimPrefix(word, "created")); err == nil {
			o.Reading.RowTime, o.Reading.RowTimeIsCreation = base.Add(d).UnixNano(), strings.HasPrefix(word, "created")
			continue
		}
		action, rest, hasRow := strings.Cut(word, "@")
		if o.Past == nil {
			o.Past = &statev1.PastPart{}
		}
		if !slices.Contains(o.Past.Actions, action) {
			o.Past.Actions = append(o.Past.Actions, action)
		}
		if !hasRow {
			continue
		}
		at, key, _ := strings.Cut(rest, "/")
		row := &statev1.PastRow{Action: action, Once: uint64(i + 1), Data: string(rules.DataOf(map[string]string{"k": key}))}
		if d, err := time.ParseDuration(at); err == nil {
			row.EventTime = base.Add(d).UnixNano()
		}
		o.Past.Steps = append(o.Past.Steps, row)
	}
	w.Do(seen("a", words[0], o))
	w.reload()
}

// listed returns the missed deadlines that the ledger holds against the till "a", and whether a rule is unchecked.
func (w *tills) listed() (list []string) {
	entries, _ := w.s.Ledger("default", "till")
	for _, e := range entries {
		if e.Kind != ledger.Overdue && e.Kind != ledger.Timeout || e.Count == e.Withdrawn {
			continue
		}
		for _, r := range e.Recent {
			text := fmt.Sprint(time.Unix(0, r.Deadline).Sub(base).Hours(), "h")
			for _, word := range []string{"its rows", "its adoption", "the end of a gap", "had a gap"} {
				if r.Finding != nil && strings.Contains(w.s.Finding(r).Explanation, word) {
					text += ", " + word
				}
			}
			list = append(list, text)
		}
	}
	if _, _, unchecked := w.view("a").Rules(); len(unchecked) > 0 {
		list = append(list, "unchecked")
	}
	return list
}

func TestDeadlinesOfExistingRows(t *testing.T) {
	onlyX := withRules(`{name: r, action: sell, when: data.k == "x", expect: fetch, within: 1h}`)
	for _, c := range [][3]string{
		{withRules(fetchSoon), "sold -9h", "[-8h, its rows]"},
		{withRules(fetchSoon), "sold -2h sell@-9h", "[-8h, its rows]"},
		{withRules(fetchSoon), "sold", "[1h, its adoption]"},
		{withRules(fetchSoon), "sold created-9h", "[1h, its adoption]"},
		{withRules(fetchSoon), "sold 99h", "[1h, its adoption]"},
		{withRules(fetchSoon), "locked -9h", "[]"},
		{withRules(fetchSoon), "fetched -9h", "[]"},
		{withRules(fetchSoon), "lost -9h", "[]"},
		{withRules(paySoon), "fetched -9h pay", "[-8h, its rows]"},
		{withRules(paySoon), "fetched -9h pay@", "[]"},
		{withRules(paySoon), "fetched -9h", "[unchecked]"},
		{withRules(payBills), "sold -9h bill pay", "[]"},
		{withRules(payBills), "sold -9h bill@-5h/x bill@-4h/y pay@-3h/x", "[-3h, its rows]"},
		{withRules(payBills), "sold -9h bill@/x pay", "[1h, its adoption]"},
		{withRules(payBills), "sold -9h bill@/x pay@/x", "[]"},
		{withRules(payBills), "sold -9h pay", "[unchecked]"},
		{withRules("{name: r, action: sell, expect: fetch, per: [k], within: 1h}"), "sold -9h", "[unchecked]"},
		{withRules("{name: r, action: sell, expect: fetch, per: [k], within: 1h}"), "sold sell@-9h/x", "[-8h, its rows]"},
		{withRules("{name: r, action: [sell, pay], expect: pay, within: 1h}"), "sold -9h", "[1h, its adoption]"},
		{withRules("{name: r, action: [sell, pay], expect: pay, within: 1h}"), "sold -9h pay@-7h pay@-5h", "[-4h, its rows]"},
		{onlyX, "sold -9h", "[unchecked]"},
		{onlyX, "sold sell@-9h/x", "[-8h, its rows]"},
		{onlyX, "sold sell@-9h/y", "[]"},
		{"timeouts: {sold: 1h}\n", "sold -9h", "[-8h, its rows]"},
		{"timeouts: {sold: 1h}\n", "sold sell@-9h", "[-8h, its rows]"},
		{"timeouts: {sold: 1h}\n", "sold", "[1h, its adoption]"},
		{"transition_timeout: 1h\n", "sold -9h", "[-8h, its rows]"},
		{"transition_timeout: 1h\n", "fetched -9h", "[]"},
		{"transition_timeout: 1h\n", "open -9h", "[1h, its adoption]"},
		{"transition_timeout: 1h\n", "open -9h put@-5h take", "[-4h, its rows]"},
	} {
		w := newTills(t, tillSold+c[0])
		w.find(statev1.Observation_MODE_SNAPSHOT, c[1])
		w.wait(2 * time.Hour)
		w.want(c[0]+c[1], w.listed(), c[2])
	}
	for row, want := range map[string]string{"locked -9h": "[-8h, its rows]", "locked": "[1h, its adoption]"} {
		w := newTills(t, byName+"transition_timeout: 1h\n")
		w.find(statev1.Observation_MODE_SNAPSHOT, row)
		w.wait(2 * time.Hour)
		w.want("without stays: "+row, w.listed(), want)
	}
}

// No capture can follow the sale, and no fetch the loss.
func TestDeadlinesOfFinishedRows(t *testing.T) {
	const (
		payments    = "  - {action: authorise, in: [locked]}\n  - {action: capture, in: [locked]}\n"
		captureSoon = "{name: r, action: authorise, expect: capture, per: [k], within: 1h}"
		sellSoon    = "{name: r, action: authorise, expect: sell, within: 1h}"
	)
	for _, c := range [][3]string{
		{captureSoon, "fetched authorise@-9h/x capture", "[-8h, its rows]"},
		{captureSoon, "fetched authorise@/x capture", "[1h, its adoption]"},
		{captureSoon, "fetched authorise@-9h/x authorise@-7h/y capture@-510m/x", "[-6h, its rows]"},
		{captureSoon, "fetched authorise@-9h/x capture@-510m/x", "[]"},
		{captureSoon, "fetched authorise capture", "[]"},
		{captureSoon, "fetched authorise@-9h/x", "[unchecked]"},
		{captureSoon, "fetched", "[unchecked]"},
		{captureSoon, "fetched; fetched authorise@-9h/x capture", "[-8h, its rows]"},
		{captureSoon, "fetched; fetched authorise capture", "[]"},
		{sellSoon, "fetched authorise@-9h", "[]"},
		{sellSoon, "fetched authorise@-9h sell@-510m", "[]"},
		{sellSoon, "fetched authorise@-9h sell", "[unchecked]"},
		{sellSoon, "fetched authorise@-5h sell@-9h", "[unchecked]"},
		{fetchSoon, "lost sell@-9h", "[-8h, its rows]"},
		{fetchSoon, "locked sell@-9h", "[unchecked]"},
	} {
		for level, want := range map[uint32]string{feature.LeftOpen - 1: "[]", feature.LeftOpen: c[2]} {
			w := newTillsAt(t, level, payments+tillSold+withRules(c[0]))
			for rows := range strings.SplitSeq(c[1], ";") {
				w.find(statev1.Observation_MODE_SNAPSHOT, rows)
			}
			w.wait(2 * time.Hour)
			w.want(fmt.Sprint(level, c), w.listed(), want)
		}
	}
}

func TestDeadlinesAcrossAGap(t *testing.T) {
	const stateLimit = "timeouts: {sold: 1h}\n"
	for _, c := range []struct {
		limit string
		// reported is set if the timers have run before the rows come, two hours after the sale.
		reported   bool
		rows, want string
	}{
		{withRules(paySoon), true, "sold pay", "[1h]"},
		{withRules(paySoon), true, "sold", "[1h, had a gap unchecked]"},
		{withRules(paySoon), true, "sold pay@", "[1h, had a gap]"},
		{withRules(paySoon), true, "sold pay@90m", "[1h]"},
		{withRules(paySoon), true, "sold pay@30m", "[]"},
		{withRules(paySoon), true, "sold; sold pay@30m", "[]"},
		{withRules(paySoon), false, "sold pay", "[1h, had a gap]"},
		{withRules(paySoon), false, "sold", "[unchecked]"},
		{withRules(paySoon), false, "sold pay@", "[unchecked]"},
		{withRules(paySoon), false, "sold; sold pay", "[1h, had a gap]"},
		{withRules(paySoon), false, "sold; sold pay@30m", "[]"},
		{withRules(fetchSoon), true, "fetched 30m", "[]"},
		{withRules(fetchSoon), true, "fetched 0s", "[1h, had a gap]"},
		{withRules(fetchSoon), false, "fetched 90m", "[unchecked]"},
		{withRules("{name: r, action: fetch, expect: pay, within: 1h}"), false, "fetched 30m pay", "[1.5h, its rows]"},
		{withRules("{name: r, action: fetch, expect: pay, within: 1h}"), false, "fetched 0s pay", "[3h, the end of a gap]"},
		{stateLimit, true, "sold 30m", "[1h]"},
		{stateLimit, true, "fetched", "[1h, had a gap]"},
		{stateLimit, true, "fetched 30m", "[]"},
	} {
		w := newTills(t, tillSold+c.limit)
		w.begin("a", "lock", "sell")
		w.Now = w.Now.Add(2 * time.Hour)
		if c.reported {
			w.wait(0)
		}
		first, later, again := strings.Cut(c.rows, ";")
		w.find(statev1.Observation_MODE_RESYNC, first)
		if again {
			w.find(statev1.Observation_MODE_SNAPSHOT, later)
		}
		w.wait(2 * time.Hour)
		w.want(fmt.Sprint(c), w.listed(), c.want)
	}
}

func TestAGapInACycle(t *testing.T) {
	for _, limit := range []string{withRules("{name: r, action: lock, expect: unlock, within: 1h}"), "timeouts: {locked: 1h}\n", "transition_timeout: 1h\n"} {
		for row, want := range map[string]string{"locked 0s": "[1h]", "open": "[1h, had a gap]", "open 30m": "[]"} {
			w := newTills(t, byName+limit)
			w.begin("a")
			w.stepAt("a", "lock", base, true)
			w.wait(2 * time.Hour)
			w.find(statev1.Observation_MODE_RESYNC, row)
			w.wait(time.Minute)
			w.want(limit+row, w.listed(), want)
		}
	}
}

// The truth is a shard that has seen every step. One that has only the rows must not report a deadline before that one does, and
// must admit it if it knows of no deadline that the truth has.
func TestRowsNeverAccuseEarly(t *testing.T) {
	actions := []string{"put", "take", "lock", "unlock", "bill", "pay"}
	rapid.Check(t, func(r *rapid.T) {
		some := func(name string, least, most int) []string {
			return rapid.SliceOfNDistinct(rapid.SampledFrom(actions), least, most, rapid.ID).Draw(r, name)
		}
		text := tillSold + withRules(fmt.Sprintf("{name: r, action: [%s], expect: [%s], within: 1h}", strings.Join(some("action", 1, 2), ","), strings.Join(some("expect", 1, 2), ",")))
		truth, w, told := newTills(t, text), newTills(t, text), some("told", 0, len(actions))
		truth.begin("a")
		steps := rapid.IntRange(0, 8).Draw(r, "steps")
		seenSteps := rapid.IntRange(-1, steps).Draw(r, "seen")
		if seenSteps >= 0 {
			w.begin("a")
		}
		rows, moved := slices.Clone(told), time.Duration(0)
		for i := range steps {
			truth.Now = truth.Now.Add(time.Minute)
			w.Now = truth.Now
			choices := map[string][]string{"open": {"put", "take", "lock", "bill", "pay"}, "locked": {"unlock", "bill", "pay"}}
			action := rapid.SampledFrom(choices[truth.view("a").State]).Draw(r, "step")
			truth.step("a", action)
			if strings.HasSuffix(action, "lock") {
				moved = truth.Now.Sub(base)
			}
			cmd := w.command("a", action)
			cmd.GetStep().EventTime = w.Now.UnixNano()
			if slices.Contains(told, action) {
				rows = append(rows, fmt.Sprint(action, "@", truth.Now.Sub(base)))
				cmd.GetStep().Observation = &statev1.Observation{Once: &typesv1.Once{Key: uint64(1 + len(rows)), Inserted: true}}
			}
			if i < seenSteps {
				w.Do(cmd)
			}
		}
		w.Now = w.Now.Add(time.Minute)
		w.find(statev1.Observation_MODE_RESYNC, fmt.Sprint(truth.view("a").State, " ", moved, " ", strings.Join(rows, " ")))
		got, want := w.view("a").Expected(), truth.view("a").Expected()
		if len(got) > len(want) || len(got) == 1 && got[0].Deadline.Before(want[0].Deadline) {
			r.Fatalf("the rows give %v, and the steps %v", got, want)
		}
		if len(got) < len(want) && len(w.listed()) == 0 {
			r.Fatalf("nothing tells of %v", want)
		}
	})
}

func TestAMigrationRecordsItsFindingsOnce(t *testing.T) {
	for _, limit := range []string{withRules("{name: r, action: lock, expect: unlock, within: 1h}"), "timeouts: {locked: 1h}\n", "transition_timeout: 1h\n"} {
		w := newTills(t, byName)
		w.begin("a", "lock")
		w.wait(2 * time.Hour)
		for _, next := range []string{limit, limit + "description: again\n", strings.Replace(limit, "1h", "30m", 1)} {
			w.migrate(byName + next)
			w.wait(time.Minute)
			w.want(next, w.listed(), "[1h]")
		}
		w.step("a", "unlock")
		w.want(limit+"after the late step", w.listed(), "[1h]")
	}
}

func TestAMigrationOfExistingRows(t *testing.T) {
	w := newTills(t, tillSold)
	w.find(statev1.Observation_MODE_SNAPSHOT, "sold -9h pay")
	w.migrate(tillSold + withRules(paySoon))
	w.migrate(tillSold + withRules(covered, paySoon))
	w.want("without the rows", w.listed(), "[unchecked]")
	entries, _ := w.s.Ledger("default", "till")
	entries = slices.DeleteFunc(entries, func(e *ledger.Entry) bool { return e.Rule != "r" })
	if len(entries) != 1 || entries[0].Kind != ledger.Unchecked || entries[0].Count != 1 {
		t.Errorf("the ledger has %v", entries)
	}
	w.find(statev1.Observation_MODE_SNAPSHOT, "sold -9h pay")
	w.wait(time.Second)
	w.want("read again", w.listed(), "[-8h, its rows]")
}

func TestAMigrationDoesNotMissAStepThatAGapHid(t *testing.T) {
	w := newTills(t, tillSold)
	w.begin("a", "lock", "sell")
	w.wait(2 * time.Hour)
	w.find(statev1.Observation_MODE_RESYNC, "sold pay@30m")
	w.migrate(tillSold + withRules(paySoon))
	w.want("migrated", w.listed(), "[unchecked]")
	w.find(statev1.Observation_MODE_SNAPSHOT, "sold pay@30m")
	w.wait(time.Hour)
	w.want("read again", w.listed(), "[]")
}

func TestAMissedStepMakesTotalsUnknown(t *testing.T) {
	w := newTills(t, byName+withRules(covered))
	w.begin("a")
	w.Do(seen("a", "open", &statev1.Observation{FromState: "locked"}))
	w.want("unchecked", w.step("a", "take 5").Findings.Rules(rules.Unchecked), "[covered]")
	w.Do(seen("a", "open", &statev1.Observation{Mode: statev1.Observation_MODE_SNAPSHOT, Past: &statev1.PastPart{
		Actions: []string{"put", "take"},
		Steps: []*statev1.PastRow{
			{Action: "put", Data: string(rules.DataOf(map[string]string{"n": "5"}))}, {Action: "take", Data: string(rules.DataOf(map[string]string{"n": "5"}))},
		},
	}}))
	w.want("after a past", w.listed(), "[]")
}

// A record shows, two hours after the sale, that steps were left out. Whether the timers have run by then changes no verdict.
func TestAMissedStepMayHaveMetADeadline(t *testing.T) {
	for _, c := range []struct {
		level uint32
		// lastHeard is when the last step before the missed one happened, and from is the record's old state.
		lastHeard                 time.Duration
		from, timersFirst, others string
	}{
		{feature.MissedInTime, time.Minute, "fetched", "[unchecked]", "[unchecked]"},
		{feature.MissedInTime, 90 * time.Minute, "fetched", "[1h]", "[1h]"},
		{feature.MissedInTime, time.Minute, "lost", "[1h]", "[1h]"},
		{feature.MissedInTime - 1, time.Minute, "fetched", "[1h]", "[unchecked]"},
	} {
		for timersFirst, want := range map[bool]string{true: c.timersFirst, false: c.others} {
			w := newTillsAt(t, c.level, tillSold+withRules(fetchSoon))
			w.begin("a", "lock", "sell")
			w.Now = w.Now.Add(c.lastHeard)
			w.step("a", "bill")
			w.Now = base.Add(2 * time.Hour)
			if timersFirst {
				w.wait(0)
			}
			w.Do(seen("a", c.from, &statev1.Observation{FromState: c.from}))
			w.wait(2 * time.Hour)
			w.want(fmt.Sprint(c, timersFirst), w.listed(), want)
		}
	}
}

func TestATimeThatAnUpdateKeptProvesNothing(t *testing.T) {
	for set, want := range map[time.Duration]string{0: "[1h]", time.Minute: "[]"} {
		w := newTills(t, tillSold+withRules(fetchSoon))
		w.begin("a", "lock")
		w.stepAt("a", "sell", base, true)
		w.wait(2 * time.Hour)
		cmd := seen("a", "fetched", &statev1.Observation{Reading: &typesv1.Reading{Mapping: 1, FallbackTime: w.Now.UnixNano()}})
		cmd.GetStep().EventTime = base.Add(set).UnixNano()
		w.Do(cmd)
		w.want(set.String(), w.listed(), want)
	}
}

func TestAnImpossibleTimeIsRemembered(t *testing.T) {
	w := newTills(t, byName+withRules(lockSoon))
	w.begin("a")
	w.Now = w.Now.Add(time.Minute)
	w.stepAt("a", "put 1", w.Now.Add(time.Hour), false)
	w.stepAt("a", "take 1", w.Now.Add(-time.Second), false)
	w.migrate(byName)
	w.reload()
	w.want("after a replay and a migration", w.view("a").rules.GetImpossibleSeq(), "2")
}

func TestAServiceWithoutEventTimesBesideASource(t *testing.T) {
	// The records are merged with the steps, and the one without a twin shows that the till was sold while it was open.
	playServiceBesideSource(t, feature.ArrivalTimes, "EFFECT_UNSPECIFIED", "EFFECT_UNSPECIFIED", "fetched forbidden")
	playServiceBesideSource(t, feature.ArrivalTimes-1, "EFFECT_UNCHANGED", "EFFECT_OUT_OF_ORDER", "fetched ok")
}

func playServiceBesideSource(t *testing.T, level uint32, ofTwin, ofOther, instance string) {
	w := newTillsAt(t, level, tillSold)
	record := func(id, state string, mode statev1.Observation_Mode, at time.Time) typesv1.Effect {
		w.requests++
		cmd := seen(id, state, &statev1.Observation{
			Mode: mode, Reading: &typesv1.Reading{Mapping: 1, Database: 1}, Position: &typesv1.Position{Source: "db", Major: uint64(w.requests), Global: true},
		})
		cmd.GetStep().EventTime = at.UnixNano()
		return w.Do(cmd).(*StepResult).Effect
	}
	w.begin("a", "lock", "sell")
	w.wait(time.Minute)
	w.step("a", "fetch")
	w.want("the beginning", record("a", "open", statev1.Observation_MODE_BEGINS, base), ofTwin)
	w.want("a twin", record("a", "locked", statev1.Observation_MODE_ADOPT, base), ofTwin)
	w.want("steps", w.view("a").Seq, "4")
	w.want("no twin", record("a", "open", statev1.Observation_MODE_ADOPT, base), ofOther)
	w.want("the instance", w.view("a").State+" "+w.view("a").Conformance, instance)

	w.begin("b")
	record("b", "locked", statev1.Observation_MODE_ADOPT, w.Now)
	w.want("after its record", w.step("b", "lock").Conformance, "ok")
	w.want("a second time", w.step("b", "lock").Conformance, "forbidden")
}

// fieldsOfText reads fields such as "n=1 -k", where k was left out.
func fieldsOfText(text string) map[string]string {
	fields := map[string]string{}
	for word := range strings.FieldsSeq(strings.ReplaceAll(text, "-", "__dropped__=")) {
		name, value, _ := strings.Cut(word, "=")
		fields[name] = value
	}
	return fields
}

// trimmed returns a step of the instance a, such as "put n=1 -k", that happened some seconds ago.
func (w *tills) trimmed(text string, ago time.Duration) *statev1.Command {
	action, fields, _ := strings.Cut(text, " ")
	cmd := w.command("a", action)
	cmd.GetStep().Data = string(rules.DataOf(fieldsOfText(fields)))
	cmd.GetStep().EventTime = w.Now.Add(-ago * time.Second).UnixNano()
	return cmd
}

// tillWith returns a till with the rule r, whose instance a began a minute ago.
func tillWith(t *testing.T, level uint32, rule, meta string) *tills {
	w := newTillsAt(t, level, byName+withRules("{name: r, "+rule+"}"))
	w.Do(initCommand(machine.Key{Namespace: "default", ID: "a"}, &statev1.InitInstance{Spec: "till", SpecVersion: 1, Meta: fieldsOfText(meta), EventTime: w.Now.UnixNano()}))
	w.wait(time.Minute)
	return w
}

// standing returns what the only rule has found in the instance a.
func (w *tills) standing() string {
	broken, overdue, unchecked := w.view("a").Rules()
	return strings.Repeat("broken", len(broken)) + strings.Repeat("overdue", len(overdue)) + strings.Repeat("unchecked", len(unchecked))
}

func TestALeftOutFieldIsUnknown(t *testing.T) {
	for _, c := range []struct{ rule, meta, steps, want, atLevel10 string }{
		{"action: put, require: has(data.k)", "", "put -n,k", "unchecked", "broken"},
		{"action: put, require: has(data.k)", "", "put -*", "unchecked", "broken"},
		{"action: put, require: has(data.k)", "-k", "put -kk,n", "broken", "broken"},
		{"action: put, require: '!has(data.k)'", "", "put -k", "unchecked", ""},
		{"action: put, require: has(meta.k)", "-k", "put", "unchecked", "broken"},
		{"action: put, require: data.n > 1", "", "put n=1 -*", "broken", "broken"},
		{"action: put, require: data.n > 1", "", "put n=2 -k", "", ""},
		{"action: put, when: has(data.k), require: data.n > 1", "", "put n=1 -k", "unchecked", ""},
		{"action: take, require: has(last.put.k)", "", "put -k; take", "unchecked", "broken"},
		{"action: take, require: has(last.put.k)", "", "put -k; put k=x; take", "", ""},
		{"action: take, require: sum.put.n > 5", "", "put -n; put n=1; take", "unchecked", "unchecked"},
		{"action: put, per: k, require: count.put == 0", "k=x", "put; put -k", "unchecked", "broken"},
		{"action: put, per: k, expect: take, within: 5m", "k=x", "put k=y; take -k", "unchecked", "overdue"},
		{"action: put, when: '!has(data.k)', expect: take, within: 5m", "", "put -k", "unchecked", "overdue"},
	} {
		for level, want := range map[uint32]string{feature.LeftOut: c.want, feature.LeftOut - 1: c.atLevel10} {
			w := tillWith(t, level, c.rule, c.meta)
			for step := range strings.SplitSeq(c.steps, "; ") {
				w.Do(w.trimmed(step, 0))
				w.wait(10 * time.Second)
				w.reload()
			}
			w.wait(time.Hour)
			if got := w.standing(); got != want {
				t.Errorf("%s after %s at level %d: got %q, want %q", c.rule, c.steps, level, got, want)
			}
		}
	}
}

func TestALeftOutFieldStaysUnknown(t *testing.T) {
	const rule = "action: take, require: has(last.put.k)"
	w := tillWith(t, feature.Newest, rule, "")
	w.Do(w.trimmed("take", 10))
	w.want("before a late step", w.standing(), "broken")
	w.Do(w.trimmed("put -k", 20))
	w.want("after it", w.standing(), "unchecked")

	w = tillWith(t, feature.Newest, "action: take, require: data.n > 0", "")
	w.Do(w.trimmed("put -k", 0))
	w.migrate(byName + withRules("{name: r, "+rule+"}"))
	w.want("after a migration", w.step("a", "take").Findings.List()[0].Explanation, `Rule "r" was not checked for "a": step 2 has no "k", `+
		`and its sender has left out fields that were malformed or over a limit. Send fewer or shorter fields, in UTF-8.`)

	w = newTills(t, byName+withRules("{name: r, "+rule+"}"))
	w.tell("a", []*statev1.PastRow{{Action: "put", Data: w.trimmed("put -k", 0).GetStep().Data}}, 9)
	w.step("a", "take")
	w.want("after a past", w.standing(), "unchecked")

	w = newTills(t, byName+withRules("{name: r, action: lock, when: '!has(meta.k)', expect: unlock, within: 5m}"))
	meta := string(rules.DataOf(fieldsOfText("-k")))
	w.Do(seen("a", "locked", &statev1.Observation{Mode: statev1.Observation_MODE_SNAPSHOT, Spec: "till", SpecVersion: 1, Meta: meta}))
	w.wait(time.Hour)
	w.want("after an adoption", w.standing(), "unchecked")
}

func TestALeftOutFieldUpholdsNoFinding(t *testing.T) {
	w := tillWith(t, feature.Newest, "action: take, require: has(data.k) && count.put > 0", "")
	found := w.Do(w.trimmed("take -k", 0)).(*StepResult).Findings.List()[0]
	if !strings.HasSuffix(found.Explanation, "has((left out)) && 0 > 0 is false.") {
		t.Errorf("explanation: %s", found.Explanation)
	}
	lacksPut := &rules.LegacyMissingSteps{Action: func(string) *statev1.MissingStep { return &statev1.MissingStep{} }}
	w.want("a missing put explains it", w.s.judge.Spec(w.newest).RuleSet.ExplainedLegacy(found, lacksPut), "true")
}

func TestTwinsWithLeftOutFields(t *testing.T) {
	for ofSource, want := range map[string]string{"k=x": "", "n=1": "unchecked", "-n": "unchecked"} {
		w := tillWith(t, feature.Newest, "action: lock, require: has(data.k)", "")
		w.Do(w.trimmed("lock -k", 5))
		record := w.trimmed(">locked "+ofSource, 5)
		record.GetStep().Observation = &statev1.Observation{Mode: statev1.Observation_MODE_SKIP_UNKNOWN, Position: &typesv1.Position{Source: "db", Major: 1}}
		w.Do(record)
		w.want(ofSource, w.standing(), want)
		w.want("steps", w.view("a").Seq, "2")
	}
}

// sighting is a record of a source about a job of testdata/observe/job.yaml.
type sighting struct {
	id, from, to string
	mode         statev1.Observation_Mode
	source       string
	// request is empty if each delivery has a new id.
	request string
}

// jobActions has the first action by name between two states of a job.
var jobActions = map[string]string{
	"created active": "fetch", "created cancelled": "cancel", "active completed": "complete", "active created": "expire", "active cancelled": "cancel",
}

// jobBook has the histories of jobs. It sees each record once, and knows nothing of positions.
type jobBook map[string]*bookedJob

type bookedJob struct {
	state string
	steps []string
	last  time.Time
	// pruned is set while only its tombstone is left, and deleted if a record has caused that.
	pruned, deleted bool
}

func (j *bookedJob) add(action, to string, fine bool, now time.Time) {
	j.steps, j.state, j.last = append(j.steps, fmt.Sprint(action, " ", to, " ", fine)), to, now
}

func (b jobBook) see(r sighting, now time.Time) {
	j, known := b[r.id], r.to != "odd"
	if j != nil && j.pruned {
		switch {
		case r.mode == statev1.Observation_MODE_FORGET, r.mode == statev1.Observation_MODE_SKIP_UNKNOWN:
			return
		case j.deleted:
			returns := r.to != "created" && (r.to == j.state || jobActions[j.state+" "+r.to] != "")
			if returns && r.mode == statev1.Observation_MODE_BEGINS {
				r.mode = statev1.Observation_MODE_ADOPT
			}
			j = nil
		case r.mode != statev1.Observation_MODE_ADOPT:
			j = nil
		case r.to == j.state && cmp.Or(r.from, r.to) == r.to:
			return
		default:
			j.pruned = false
			j.add("__initialisation__", j.state, true, now)
		}
	}
	switch {
	case r.mode == statev1.Observation_MODE_FORGET:
		if j != nil {
			j.steps, j.pruned, j.deleted = nil, true, true
		}
		return
	case j == nil && r.mode == statev1.Observation_MODE_SKIP_UNKNOWN, j != nil && r.mode == statev1.Observation_MODE_SNAPSHOT:
		return
	case j == nil:
		j = &bookedJob{}
		b[r.id] = j
		first := cmp.Or(r.from, r.to)
		j.add("__initialisation__", first, first == "created" || first != "odd" && r.mode != statev1.Observation_MODE_BEGINS, now)
	case r.mode == statev1.Observation_MODE_RESYNC:
		if j.state != r.to || r.to != "completed" && r.to != "cancelled" { // it cannot have left these
			j.add("__resync__", r.to, known, now)
		}
	}
	if r.from != "" && r.from != j.state {
		j.add("__missed__", r.from, false, now)
	}
	if action, allowed := jobActions[j.state+" "+r.to]; j.state != r.to {
		j.add(cmp.Or(action, "__unknown__"), r.to, allowed, now)
	}
}

func (b jobBook) prune(now time.Time) {
	for _, j := range b {
		if (j.state == "completed" || j.state == "cancelled") && now.Sub(j.last) > time.Hour {
			j.steps, j.pruned = nil, true
		}
	}
}

func drawSighting(t *rapid.T, ids []string, n int) sighting {
	states := rapid.SampledFrom([]string{"created", "active", "completed", "cancelled", "odd"})
	r := sighting{
		id: rapid.SampledFrom(ids).Draw(t, "id"), to: states.Draw(t, "to"), mode: statev1.Observation_Mode(rapid.IntRange(1, 6).Draw(t, "mode")),
		source: rapid.SampledFrom([]string{"p0", "p1"}).Draw(t, "source"), request: rapid.SampledFrom([]string{"", machinetest.Numbered("event-", n)}).Draw(t, "request"),
	}
	if r.mode <= statev1.Observation_MODE_ADOPT && rapid.Bool().Draw(t, "has from") {
		r.from = states.Draw(t, "from")
	}
	return r
}

// However often a source is read again, from whatever place and however much later, the shard has the histories of a reader that
// saw each record once. In between, instances are pruned and erased, identifiers forgotten, and the shard restored.
func TestRecordsCountOnce(t *testing.T) {
	long.Checks(t, 40)
	install, ids := installFile(t, "job"), []string{"a", "b", "c"}
	rapid.Check(t, func(rt *rapid.T) {
		l, s := newShardLog(rapidTB{t, rt})
		l.Do(install)
		book, sent := jobBook{}, 0
		var source []sighting
		deliver := func(from int) {
			var cmds []*statev1.Command
			for i, r := range source[from:] {
				sent++
				cmds = append(cmds, stepCommand(machine.Key{Namespace: "default", ID: r.id}, "", r.to, &statev1.Step{RequestId: cmp.Or(r.request, machinetest.RequestID(l.Now, sent)), Observation: &statev1.Observation{
					Mode: r.mode, FromState: r.from, Spec: "job", SpecVersion: 1, Position: &typesv1.Position{Source: r.source, Major: uint64(from+i) / 3, Minor: uint64(from+i) % 3, Global: true},
				}}))
			}
			for i, res := range l.Entry(cmds...) {
				if res.Err != nil {
					rt.Fatalf("record %d: %v", from+i, res.Err)
				}
			}
		}
		read := func(rt *rapid.T) {
			source = append(source, drawSighting(rt, ids, len(source)))
			l.Do(install) // any entry lets old tombstones expire
			if id := source[len(source)-1].id; book[id] != nil && book[id].pruned && s.loadRecord(machine.Key{Namespace: "default", ID: id}) == nil {
				delete(book, id)
			}
			book.see(source[len(source)-1], l.Now)
			deliver(len(source) - 1)
		}
		rt.Repeat(map[string]func(*rapid.T){
			"read": read, "read on": read, "read more": read,
			"read again": func(rt *rapid.T) { deliver(rapid.IntRange(0, len(source)).Draw(rt, "from")) },
			"wait": func(rt *rapid.T) {
				l.Now = l.Now.Add(rapid.SampledFrom([]time.Duration{time.Minute, 2 * time.Hour, 500 * time.Hour}).Draw(rt, "time"))
				due, _ := s.Due(l.Now, 100)
				for _, d := range due {
					l.Do(d.Command())
				}
				book.prune(l.Now)
			},
			"erase": func(rt *rapid.T) {
				id := rapid.SampledFrom(ids).Draw(rt, "id")
				l.Do(machinetest.EraseCommand(l.Index, id))
				delete(book, id)
			},
			"restore": func(rt *rapid.T) {
				next := NewShard()
				if err := next.Restore(bytes.NewReader(machinetest.Dump(l, s))); err != nil || machinetest.Hash(l, next) != machinetest.Hash(l, s) {
					rt.Fatalf("the snapshot gives another state: %v", err)
				}
				s, l.Machine = next, next
				s.SetCacheBytes(0)
				// 6 is the least with which no source is forgotten: two marks for each, one for erasures, and one that is free.
				s.highWaterMarks.limit = rapid.SampledFrom([]int{6, MaxSourceMarks}).Draw(rt, "marks")
			},
			"": func(rt *rapid.T) {
				for _, id := range ids {
					if got, want := jobHistory(s, id), cmp.Or(book[id], &bookedJob{}).steps; !slices.Equal(got, want) {
						rt.Fatalf("%s has the history %q, want %q", id, got, want)
					}
				}
			},
		})
	})
}

func jobHistory(s *Shard, id string) (steps []string) {
	v, ok := s.Instance(machine.Key{Namespace: "default", ID: id})
	for seq := uint64(1); ok && seq <= v.Seq; seq++ {
		st, _ := v.Step(seq)
		steps = append(steps, fmt.Sprint(st.Action, " ", st.State, " ", st.Conformance == conformance.OK))
	}
	return steps
}

// rapidTB lets the helpers of a log fail a property, so that it is shrunk.
type rapidTB struct {
	testing.TB
	rt *rapid.T
}

func (t rapidTB) Fatalf(format string, args ...any) { t.rt.Fatalf(format, args...) }
