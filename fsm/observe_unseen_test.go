package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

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
	w := newTills(t, tillSold)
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
	w.want("the beginning", record("a", "open", statev1.Observation_MODE_BEGINS, base), "EFFECT_UNCHANGED")
	w.want("a twin", record("a", "locked", statev1.Observation_MODE_ADOPT, base), "EFFECT_UNCHANGED")
	w.want("no twin", record("a", "open", statev1.Observation_MODE_ADOPT, base), "EFFECT_OUT_OF_ORDER")
	w.want("the instance", w.view("a").State+" "+w.view("a").Conformance, "fetched ok")

	w.begin("b")
	record("b", "locked", statev1.Observation_MODE_ADOPT, w.Now)
	w.want("after its record", w.step("b", "lock").Conformance, "ok")
	w.want("a second time", w.step("b", "lock").Conformance, "forbidden")
}
