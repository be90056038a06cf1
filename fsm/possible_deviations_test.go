package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// named returns the accusations and the possible deviations of the instance. It checks that the ledger counts just these, and that
// the history shows each at a step.
func (r *rental) named() string {
	r.outcome()
	v, _ := r.shard.Instance(rentalKey)
	list, ids := r.accusations(), []string{}
	for _, d := range v.PossibleDeviations() {
		list, ids = append(list, fmt.Sprintf("%s (%s)", d.Title, d.Reason)), append(ids, d.Id)
		if st, kept := v.Step(d.Seqs[0]); kept && !slices.ContainsFunc(st.PossibleDeviations(), func(o *possible.Deviation) bool { return o.Id == d.Id }) {
			r.Errorf("step %d does not show %s after %s", d.Seqs[0], d.Title, r)
		}
	}
	counted := []string{}
	entries, _ := r.shard.Ledger("default", "")
	for _, e := range entries {
		switch outcome, _ := e.Outcome(); {
		case e.Count == e.Withdrawn:
		case e.Kind == ledger.Possible && e.Count == e.Withdrawn+1:
			counted = append(counted, e.ID())
		case e.Kind == ledger.Possible, outcome == ledger.OrderUnknown, outcome == ledger.LacksStep:
			list = append(list, fmt.Sprintf("%d in the line %s", int64(e.Count-e.Withdrawn), outcome))
		}
	}
	slices.Sort(ids)
	slices.Sort(counted)
	if !slices.Equal(ids, counted) {
		r.Errorf("the instance has %v, and the ledger %v after %s", ids, counted, r)
	}
	return strings.Join(list, "; ")
}

func TestAPossibleDeviationKeepsItsName(t *testing.T) {
	const closely = " (close_steps)"
	others := strings.Repeat("; set n=2 t=15s by=a", 150)
	charges := strings.Repeat("; charge t=15s by=a", 150)
	for _, tt := range []struct{ name, file, script, want string }{
		{"a handover", "plan", handover, activatedEarly + closely},
		{"whatever arrives first", "plan", "; order t=10.103s by=a; activate t=10.101s by=b", activatedEarly + closely},
		{"later steps get no name", "plan", handover + "; charge t=10.11s by=b; charge t=12s; cancel t=13s", activatedEarly + closely},
		{"a race", "plan", inOrder + race, chargedLate + closely},
		{"both", "plan", handover + race, activatedEarly + closely + "; " + chargedLate + closely},
		{"both, far apart", "plan", handover + charges + race, activatedEarly + closely + "; " + chargedLate + closely},
		{"both within one swap", "plan", "; activate t=10.101s by=b; cancel t=10.102s by=c; charge t=10.103s by=d; order t=10.104s by=a",
			activatedEarly + closely + "; " + chargedLate + closely},
		{"two races around one step", "pausing", "; edit t=10.06s by=b; pause t=10.07s by=a; load t=10.08s by=c; resume t=10.11s by=a",
			"active --[edit]-> active" + closely + "; paused --[load]-> paused" + closely},
		{"two steps in one pause", "pausing", "; pause t=10.05s by=a; load t=10.07s by=b; charge t=10.09s by=b; resume t=10.12s by=a",
			"paused --[charge]-> paused" + closely + "; paused --[load]-> paused" + closely},
		{"a race that is mended first", "pausing", "; archive t=10.06s by=b; pause t=10.07s by=a; load t=10.08s by=c",
			"active --[archive]-> archived" + closely + "; paused --[load]-> paused" + closely},
		{"each has its own reason", "pausing", "; edit t=10.06s by=b; pause t=10.07s by=a; resume t=20.9s by=a; charge t=20.1s by=c",
			"active --[edit]-> active" + closely + "; paused --[charge]-> paused (clocks)"},
		{"beside a deviation", "plan", handover + "; order t=12s", "order; " + activatedEarly + closely},
		{"one version", "plan", inOrder + "; cancel t=20.101s by=a v=3; charge t=20.161s by=b v=3", chargedLate + " (same_version)"},
		{"clocks", "plan", "; order t=10.5s by=a; activate t=10.1s by=b", activatedEarly + " (clocks)"},
		{"a late step decides it", "rental", "; pay t=5s; return t=10.101s by=b; lend t=10.103s by=a; lend t=8s; return t=12s", ""},
		{"a rule", "rental", "; credit n=1 t=10.1s by=b; charge n=1 t=10.102s by=a", `rule "covered" is broken` + closely},
		{"beside a deadline that every order misses", "rental", "; pay t=5s; return t=10.101s by=b; lend t=10.103s by=a; lend t=10.6s by=a; wait",
			"back; paid --[return]-> paid" + closely},
		{"a rule that the next version lacks", "rental", "; credit n=1 t=10.1s by=b; charge n=1 t=10.102s by=a; migrate lenient; close t=20s by=a; insure t=20.01s by=b",
			`close; rule "covered" is broken` + closely},
		{"a deadline", "questions", "; set n=1 t=10.1s by=b; ask n=1 t=10.102s by=a; wait", `rule "soon" is overdue` + closely},

		{"a deadline beyond the reach of a search", "questions", "; set n=1 t=10.1s by=b; ask n=1 t=10.102s by=a" + others + "; wait", `rule "soon" is overdue (search_limit)`},
		{"but not if its step was not close", "questions", "; set n=1 t=9s by=b; ask n=1 t=10.102s by=a" + others + "; wait", "soon"},
		{"or had another key", "questions", "; set n=3 t=10.1s by=b; ask n=1 t=10.102s by=a" + others + "; wait", "soon"},

		{"a missing step", "rental", "; pay t=10s missing=refused; close t=20s", "new --[close]-> closed (refused)"},
		{"its mark comes later", "rental", "; close t=20s; pay t=10s missing=dropped", "new --[close]-> closed (dropped)"},
		{"the step comes", "rental", "; pay t=10s missing=refused; close t=20s; pay t=10s", ""},
		{"a total", "rental", "; charge t=10s missing=dropped; credit n=5 t=20s", `rule "covered" is broken (dropped)`},
		{"not a total that is enough", "rental", "; charge n=9 t=5s; charge t=10s missing=dropped; credit n=5 t=20s", ""},
		{"the total becomes known", "rental", "; charge t=10s missing=refused; credit n=5 t=20s; charge n=5 t=10s", ""},
		{"a missed deadline", "rental", "; pay t=5s; lend t=10s; return t=20s missing=refused; wait", `rule "back" is overdue (refused)`},
		{"a timeout", "rental", "; pay missing=refused; wait", `timeout in state "new" (refused)`},
		{"a transition timeout", "errand", "; pay t=5s; close t=9s missing=refused; wait", `timeout in state "paid" (refused)`},
		{"a learned model", "sealed", "; credit n=5 t=20s; charge t=10s missing=dropped", `rule "covered" is broken (dropped)`},
		{"beyond the history", "rental", "; close t=20s" + strings.Repeat("; charge n=1 t=30s", 30) + "; pay t=10s missing=dropped",
			"new --[close]-> closed (dropped)"},
		{"not a deadline that still runs", "rental", "; pay t=5s; lend t=10s; return t=20s missing=dropped; charge t=25s; lend t=30s; return t=40s; wait",
			"lent --[lend]-> lent (dropped)"},
		{"the deadline of another key", "questions", "; ask n=1 t=10s; set t=20s missing=dropped; ask n=2 t=30s; set n=2 t=40s; wait", `rule "soon" is overdue (dropped)`},
		{"which is met after all", "questions", "; ask n=1 t=10s; set t=20s missing=dropped; ask n=2 t=30s; set n=2 t=40s; set n=1 t=50s; wait", ""},
		{"a step that seems to keep its state", "plan", "; order t=5s; activate t=7s missing=dropped; charge t=9s", "ordered --[charge]-> ordered (dropped)"},
		{"a restore", "rental", "; restore; close t=11m", "new --[close]-> closed (restore)"},

		{"exact times", "plan_exact", inOrder + race, "charge"},
		{"exact times within a millisecond", "plan_exact", inOrder + "; cancel t=20.101s by=a; charge t=20.1015s by=b", chargedLate + closely},
		{"exact times, a microsecond apart", "plan_exact", inOrder + "; cancel t=20.101001s by=a; charge t=20.101002s by=b", "charge"},
		{"exact times of clocks that may differ", "plan_exact", inOrder + "; charge t=20.161s by=b; cancel t=20.101s by=a", chargedLate + " (clocks)"},
		{"exact times before a commit", "plan_exact", "; activate t=10.101s; order t=10.105s at=table/1 db=1", activatedEarly + " (two_reporters)"},
		{"exact times after a commit", "plan_exact", inOrder + "; cancel t=20.101s at=table/1 db=1; charge t=20.161s", "charge"},

		{"not the times before a migration", "plan", inOrder + race + "; migrate plan_exact; charge t=15s", chargedLate + closely},
		{"but those after it", "plan", inOrder + "; migrate plan_exact" + race, "charge"},

		{"a table and a service", "plan", "; activate t=10.101s; order t=10.101s at=table/1 db=1", activatedEarly + " (two_reporters)"},
		{"two logs", "plan", "; activate t=10.101s at=a/1; order t=10.102s at=b/1", activatedEarly + " (two_reporters)"},
		{"two logs of one process", "plan", "; activate t=10.101s at=a/1 by=a; order t=10.102s at=b/1 by=a", "order; activate"},
		{"two tables of one database", "plan", "; activate t=10.101s at=a/1 db=1; order t=10.102s at=b/1 db=1", "order; activate"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := newRental(t, tt.file, feature.Possible)
			r.play("begin" + tt.script)
			want := strings.Split(tt.want, "; ")
			got := strings.Split(r.named(), "; ")
			slices.Sort(want)
			slices.Sort(got)
			if !slices.Equal(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

// By the times, both puts are wrong, and the missing step excuses the first. In the other order, only that first one is wrong.
func TestAMissingStepMovesNoBlameToAnotherStep(t *testing.T) {
	const (
		opened  = "begin; open data=b:100 t=2s; note t=10s id=note missing=dropped"
		racing  = "; put data=n:2,b:111 t=20.101s by=a; put data=n:8,b:108 t=20.104s by=b"
		inDoubt = `rule "adds" is broken (close_steps); rule "adds" is broken (dropped)`
	)
	for _, tt := range []struct {
		name, script, want string
		level              uint32
	}{
		{"both are in doubt", racing, inDoubt, feature.PlainFaults},
		{"later steps", racing + "; put data=n:1,b:112 t=30s; note t=25s; wait", inDoubt, feature.PlainFaults},
		{"the missing step comes", racing + "; note t=10s id=note", `adds; rule "adds" is broken (close_steps)`, feature.PlainFaults},
		{"the level before", racing, `adds; rule "adds" is broken (dropped)`, feature.PlainFaults - 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := newRental(t, "purse", tt.level)
			r.play(opened + tt.script)
			if got := r.named(); got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

func TestWhatAnEarlierLevelHasCountedKeepsItsLine(t *testing.T) {
	const oldOrder, oldHole = "1 in the line order_unknown", "1 in the line lacks_step"
	const dropped = "; pay t=10s missing=dropped; lend t=20s"
	for _, tt := range []struct{ name, file, before, after, want string }{
		{"further steps", "plan", handover, "; charge t=10.11s by=b; charge t=13s; charge t=12s", oldOrder},
		{"a new race", "plan", handover, race, activatedEarly + " (close_steps); " + chargedLate + " (close_steps); " + oldOrder},
		{"a late step beside a hole", "rental", dropped + "; return t=30s", "; charge n=1 t=15s", oldHole},
		{"a new fault beside a hole", "rental", dropped, "; return t=30s missing=dropped; close t=40s", "lent --[close]-> closed (dropped); " + oldHole},
		{"the missing step comes", "rental", dropped, "; pay t=10s", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := newRental(t, tt.file, feature.Possible-1)
			r.play("begin" + tt.before)
			r.level = feature.Possible
			r.play(strings.TrimPrefix(tt.after, ";"))
			if got := r.named(); got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

func TestAFurtherRaceOfAnInstanceDatesItsLine(t *testing.T) {
	r := newRental(t, "rental", feature.Possible)
	example := func(script string) string {
		r.play(script)
		entries, _ := r.shard.Ledger("default", "")
		e := entries[slices.IndexFunc(entries, func(e *ledger.Entry) bool { return e.Kind == ledger.Possible })]
		return fmt.Sprintf("%d instance, step %d, now: %t", e.Count, e.Example().GetStep().GetSeq(), e.Last == r.now.UnixNano())
	}
	for _, c := range [][2]string{
		{"begin; credit n=1 t=10.101s by=b; charge n=1 t=10.103s by=a", "1 instance, step 2, now: true"},
		{"insure t=15s", "1 instance, step 2, now: false"},
		{"credit n=1 t=20.101s by=b; charge n=1 t=20.103s by=a", "1 instance, step 5, now: true"},
	} {
		if got := example(c[0]); got != c[1] {
			t.Errorf("%s: got %q, want %q", c[0], got, c[1])
		}
	}
}

func TestALateRecordOfALogNamesItsClockSkew(t *testing.T) {
	r := newRental(t, "plan", feature.Possible)
	r.play("begin" + inOrder + "; charge t=80s")
	cancel := timedLine(args{Scenario: &scenario{T: t, Now: r.now}, Words: strings.Fields("see a cancel - at=log/1 t=20s")}, r.shard)
	cancel.GetStep().Observation.Reading = &typesv1.Reading{First: true, Last: true, Mapping: 1, AllowedSkewMillis: 300_000}
	r.apply(cancel)
	if got, want := r.named(), chargedLate+" (source_clock)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAnInstanceHasFewNames(t *testing.T) {
	var list possible.List
	for i := range 3 * possible.MaxNames {
		list = list.With(&possible.Deviation{Kind: ledger.Broken, Rule: fmt.Sprint("rule-", i), Reason: possible.CloseSteps, Seqs: []uint64{uint64(i + 1)}})
	}
	further := list[len(list)-1]
	wantSeqs := []uint64{possible.MaxNames + 1, 42, 43, 44, 45, 46, 47, 48}
	if len(list) != possible.MaxNames+1 || further.Rule != "" || !slices.Equal(further.Seqs, wantSeqs) {
		t.Errorf("%d names, and the last one is %v", len(list), further)
	}
}

func TestTheReasonsForWhichAnInstanceIsNotChecked(t *testing.T) {
	for _, tt := range []struct {
		file, script, want string
		level              uint32
	}{
		{"plan", inOrder, "", feature.Possible},
		{"plan", handover, "possible_deviation", feature.Possible},
		{"plan", handover, "order_unknown", feature.Possible - 1},
		{"rental", "; insure t=5s missing=dropped", "lacks_step", feature.Possible},
		{"rental", "; credit t=5s", "rule_unchecked", feature.Possible},
		{"rental", "; pay t=-5h", "impossible_time", feature.Possible},
		{"rental", "; pay id=2 after=1", "held", feature.Possible},
		{"sealed", "; close", "pending", feature.Possible},
		{"plan", "; ->active mode=resync spec=rental", "gap", feature.Resynced - 1},
		{"errand", "; ->paid mode=resync spec=rental" + strings.Repeat("; pay", 1100), "gap", feature.Resynced},
	} {
		r := newRental(t, tt.file, tt.level)
		r.play("begin" + tt.script)
		v, _ := r.shard.Instance(rentalKey)
		var kinds []string
		for _, d := range v.NotChecked() {
			kinds = append(kinds, d.Kind)
		}
		if got := strings.Join(kinds, " "); got != tt.want {
			t.Errorf("%.60s: got %q, want %q", tt.script, got, tt.want)
		}
	}
}

// One transaction orders and activates. A table tells the first step, and a service without a sender tells the second.
func TestATableAndAServiceAreDifferentProcesses(t *testing.T) {
	const commit = " at=table/%d db=1 spec=rental t=10.1015s"
	tables := map[string][]string{
		"a row that begins in the state":  {fmt.Sprintf("order>ordered mode=begins"+commit, 1)},
		"a row that is adopted":           {fmt.Sprintf("order>ordered mode=adopt"+commit, 1)},
		"an insert, and then its update":  {fmt.Sprintf("->new mode=begins"+commit, 1), fmt.Sprintf("order>ordered"+commit, 2)},
		"an update of an earlier row":     {"->new mode=begins at=table/1 db=1 spec=rental t=5s", fmt.Sprintf("order>ordered"+commit, 2)},
		"a slow commit":                   {"->new mode=begins at=table/1 db=1 spec=rental t=5s", fmt.Sprintf("order>ordered commit=10.6s"+commit, 2)},
		"an update that has only a state": {"->new mode=begins at=table/1 db=1 spec=rental t=5s", fmt.Sprintf("->ordered from=new"+commit, 2)},
	}
	for name, records := range tables {
		for _, file := range []string{"plan", "plan_exact"} {
			for _, at := range []string{"10.101s", "10.1015s", "10.1018s"} {
				for place := range len(records) + 1 {
					service := "activate id=1 after=__initialisation__ t=" + at
					r := newRental(t, file, feature.SourcesApart)
					r.play(strings.Join(slices.Insert(slices.Clone(records), place, service), ";"))
					got := r.named()
					v, _ := r.shard.Instance(rentalKey)
					if v.State != "active" || got != "" && got != activatedEarly+" (two_reporters)" {
						t.Errorf("%s: %s, %q after %s", name, v.State, got, r)
					}
				}
			}
		}
	}
}

func TestAnInstanceLeavesItsPossibleDeviationOnce(t *testing.T) {
	read := func(l *log, run int64) {
		for line, step := range [][2]string{{"", "new"}, {"activate", "active"}, {"order", "ordered"}} {
			cmd := readingOf("plan", step[0], step[1], uint64(line), run)
			c := cmd.GetStep()
			c.EventTime, c.Stamp = l.Now.Add(-time.Minute).Truncate(time.Hour).UnixNano()+int64(line), fmt.Sprint("shop\x00\x00", line)
			c.Observation.Reading.SkewMillis = 1000
			l.Do(cmd)
		}
	}
	for want, end := range map[string]func(*log){
		"1 counted, 0 withdrawn, 0 gone": func(*log) {},
		"2 counted, 1 withdrawn, 0 gone": func(l *log) { read(l, 1) },
		"1 counted, 0 withdrawn, 1 gone": func(l *log) { l.Do(machinetest.EraseCommand(1, "a")) },
	} {
		l, s := newShardLog(t)
		l.Do(installFileAs(t, "plan", machine.SpecKey{Namespace: "default", Name: "plan", Version: 1}))
		read(l, 0)
		end(l)
		var got []string
		for e := range s.judge.Ledger.All() {
			if e.Kind == ledger.Possible {
				got = append(got, fmt.Sprintf("%d counted, %d withdrawn, %d gone", e.Count, e.Withdrawn, e.Gone))
			}
		}
		if !slices.Equal(got, []string{want}) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestALaterMarkLeavesTheTimeoutOfAnEarlierStay(t *testing.T) {
	const first = "begin; charge t=5s missing=dropped; pause t=10s; wait; resume t=3h1m"
	const second = "; pause t=3h2m; resume t=3h3m missing=dropped; note t=3h4m; load t=3h5m missing=dropped"
	playRentals(t, feature.OwnDeadlines, []rentalCase{{"in the same state", "pausing", first + second, "timeout (lacks)", "(lacks) (excused)"}})
}

func TestAMissingStepTakesItsPlaceAtEveryAge(t *testing.T) {
	long.InGate(t)
	for age := range 2 * judge.MaxSavedApart {
		r := newRental(t, "plan", feature.AfterAllInReach)
		r.play("begin" + inOrder + strings.Repeat("; charge t=8s", judge.MaxReplayed-8+age))
		r.play("charge id=1 t=10s missing=refused; charge t=12s; charge t=13s; charge id=1 t=10s")
		if got := r.outcome(); got != "" {
			t.Errorf("after %d further steps: %q", age, got)
		}
	}
}

// standing returns the accusations and possible deviations of the instance, the steps with an excused deadline, and the passed rules. It is
// "-" if there are none.
func (r *rental) standing() string {
	list := []string{r.named()}
	v, _ := r.shard.Instance(rentalKey)
	for seq := v.FirstKept; seq <= v.Seq; seq++ {
		st, _ := v.Step(seq)
		ofDeadline := func(f *typesv1.Finding) bool { return judge.IsForMissingStep(f) && (f.Rule != "" || len(f.Key) > 0) }
		if slices.ContainsFunc(st.Findings.List(), ofDeadline) {
			list = append(list, fmt.Sprint("?", seq))
		}
	}
	for _, rule := range r.shard.Rules("default", "rental") {
		if n := rule.Counts.GetPassed(); n > 0 {
			list = append(list, fmt.Sprint(rule.Rule.GetName(), "=", n))
		}
	}
	return cmp.Or(strings.TrimSpace(strings.Join(list, " ")), "-")
}

// playStanding plays each script at the given level and, unless before is empty, at the level before it.
func playStanding(t *testing.T, level uint32, cases []rentalCase) {
	for _, tt := range cases {
		t.Run(tt.name, func(t *testing.T) {
			play := func(level uint32, want string) {
				r := newRental(t, tt.file, level)
				r.play(tt.script)
				if got := r.standing(); got != want {
					t.Errorf("level %d: got %q, want %q", level, got, want)
				}
			}
			play(level, tt.want)
			if tt.before != "" {
				play(level-1, tt.before)
			}
		})
	}
}

func TestAStepThatIsSentAgainEndsThePossibleDeadlineThatItMeets(t *testing.T) {
	const (
		paid, packed = "begin; pay t=2s; restore; wait; ", "begin; pack t=2s; restore; wait; "
		lent         = "begin; lend data=k:a t=2s; lend data=k:b t=3s; restore; wait; "
		billed       = "begin; bill data=due:DUE t=2s; restore; wait; "
		baked        = "begin; bake t=2s; restore; wait; "
		soon, back   = `rule "soon" is overdue (restore)`, `rule "back" is overdue (restore)`
		stays, idle  = `timeout in state "packed" (restore)`, `timeout in state "hot" (restore)`
		dropped, due = `rule "soon" is overdue (dropped) ?2`, `rule "due" is overdue (restore) ?2`
		refused      = `rule "soon" is overdue (refused) ?2`
	)
	bill := strings.Replace(billed, "DUE", base.Add(time.Hour).Format(time.RFC3339), 1)
	var lends, returns string
	for i := range 10 {
		lends += fmt.Sprintf("lend data=k:%d t=%ds; ", i, 2+i)
		returns += fmt.Sprintf("; return data=k:%d t=%ds", (i+9)%10, 20+i)
	}
	allButOne := strings.Replace(returns, "data=k:1 ", "data=k:x ", 1)
	playStanding(t, feature.MetAfterAll, []rentalCase{
		{"as the last step", "depot", paid + "ship t=3s", "soon=1", soon + " ?2"},
		{"before another step", "depot", paid + "deliver t=3h; ship t=3s", "soon=1", "soon=1"},
		{"after a saved state", "depot", paid + strings.Repeat("note t=3s; ", 40) + "deliver t=3h; ship t=4s", "soon=1", soon + " ?2"},
		{"and a later replay", "depot", paid + strings.Repeat("note t=3s; ", 40) + "ship t=5s; note t=4s; wait", "soon=1", ""},
		{"and a replay of all", "depot", paid + "ship t=5s; note t=1.5s; wait", "soon=1", ""},
		{"after a recovery", "depot", "begin; pay t=2s; recover; wait; ship t=3s", "soon=1", soon + " ?2"},
		{"after an adoption", "depot", "->paid mode=snapshot spec=rental t=2s; note t=3s; restore; wait; ship t=4s", "soon=1", soon + " ?1"},
		{"after a step without a time", "depot", "begin; pay; restore; wait; ship t=11m", "soon=1", soon + " ?2"},
		{"after a migration", "depot", paid + "migrate depot; ship t=3s", "soon=1", soon + " ?2"},
		{"with a learned model", "depot_learned", paid + "ship t=3s", "soon=1", soon + " ?2"},
		{"that was dropped", "depot_learned", "begin; pay t=2s; ship t=3s missing=dropped; wait; ship t=3s", "soon=1", dropped},
		{"that was refused", "depot", "begin; pay t=2s; ship t=3s missing=refused; wait; ship t=3s", "soon=1", "soon=1"},
		{"that had no name", "depot", "begin; pay t=2s; - t=3s missing=dropped several=1; wait; ship t=3s", "soon=1", dropped},
		{"that was missed first", "depot", "begin; pay t=2s; wait; - t=3s missing=dropped several=1; ship t=3s", "soon=1", dropped},
		{"with a calculated deadline", "depot", bill + "settle t=3s", "due=1", due},
		{"for one key", "depot", lent + "return data=k:b t=4s", back + " ?2 back=1", back + " ?2 ?3"},
		{"for both keys", "depot", lent + "return data=k:a t=4s; return data=k:b t=5s", "back=2", back + " ?2 ?3"},
		{"for many keys", "depot", "begin; " + lends + "restore; wait" + returns, "back=10", ""},
		{"for all keys but one", "depot", "begin; " + lends + "restore; wait" + allButOne, back + " ?3 back=9", ""},
		{"a state's timeout", "depot", packed + "ship t=3s", "-", stays + " ?2"},
		{"the transition timeout", "kiln", baked + "close t=3s", "-", idle + " ?2"},
		{"the timeout of a learned model", "kiln_learned", baked + "close t=3s", "-", idle + " ?2"},

		{"too late", "depot", paid + "ship t=2h", soon + " ?2", ""},
		{"too late for a calculated deadline", "depot", bill + "settle t=2h", due, ""},
		{"too late for its own version", "depot", paid + "migrate depot_slower; ship t=90m", soon + " ?2", ""},
		{"too late, and known", "depot", "begin; pay t=2s; ship id=s t=3s missing=refused; wait; ship id=s t=2h", "soon", "soon"},
		{"too late, and judged again", "depot", paid + "deliver t=3h; ship t=2h", "soon", "soon"},
		{"too late for a learned model", "depot_learned", "begin; pay t=2s; ship id=s missing=refused; wait; ship id=s t=2h", refused, ""},
		{"too late for a learned timeout", "kiln_learned",
			"begin; bake t=2s; close id=s t=3s missing=refused; wait; close id=s t=2h", "timeout", ""},
		{"without a time", "depot", paid + "ship", soon + " ?2", ""},
		{"with another action", "depot", paid + "note t=3s", soon + " ?2", ""},
		{"with another key", "depot", lent + "return data=k:c t=4s", back + " ?2 ?3", ""},
		{"without a key", "depot", lent + "return t=4s", back + " ?2 ?3", ""},
		{"before the deadline began", "depot", lent + "return data=k:b t=1.5s", back + " ?2 ?3", ""},
		{"in the same state", "depot", packed + "note t=3s", stays + " ?2", ""},
		{"too late for a state", "depot", packed + "ship t=2h", stays + " ?2", ""},
		{"too late for the transition timeout", "kiln", baked + "close t=5m", idle + " ?2", ""},
		{"too late, before another step", "kiln", baked + "close t=5m30s; bake t=5m", idle + " ?2", "-"},
	})
}

// A record without a time makes the deadline seem missed, and the next record shows that the order had been shipped by its own time.
func TestADeadlineThatOneStepFindsAndWithdrawsIsNotExcused(t *testing.T) {
	const paid, dropped = "begin; pay t=2s; ", "ship t=3s missing=dropped; "
	delivered := strings.Repeat("minutes_later; ", 13) + "note at=db/1; deliver>delivered from=shipped "
	playStanding(t, feature.PairedWithdrawals, []rentalCase{
		{"without a missing step", "depot", paid + delivered + "t=4s", "__missed__ soon=1", ""},
		{"after a restore", "depot", paid + "restore; " + delivered + "t=4s", "__missed__ soon=1", ""},
		{"after a dropped step", "depot", paid + dropped + delivered + "t=4s", "__missed__ soon=1", ""},
		{"too late", "depot", paid + dropped + delivered + "t=64m", `__missed__; rule "soon" is overdue (dropped) ?2`, ""},
	})
}

func TestAStepEndsAPossibleDeadlineFromBeforeTheUpgrade(t *testing.T) {
	r := newRental(t, "depot", feature.MetAfterAll-1)
	r.play("begin; pay t=2s; restore; wait; upgrade; ship t=3s")
	if got := r.standing(); got != "soon=1" {
		t.Errorf("got %q", got)
	}
}
