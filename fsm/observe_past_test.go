package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/internal/recordstore"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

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
		w.Do(stepCommand(Key{Namespace: "default", ID: id}, row.Action, "", &statev1.Step{Data: row.Data, EventTime: row.EventTime}))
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
			b.ReportMetric(float64(len(new(recordstore.RecordCodec).Pack(w.s.loadRecord(Key{Namespace: "default", ID: machinetest.Numbered("order-", 0)})))), "bytes/instance")
		})
	}
}
