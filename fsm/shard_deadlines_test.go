package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/reports"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// askDue shows the instances that are due at the time of the scenario, and the deadlines in the view of every
// live instance.
func askDue(a args, m *Shard) {
	due, next := m.Due(a.Scenario.Now, 100)
	for _, d := range due {
		kind := "timeout"
		if d.Prune {
			kind = "prune"
		} else if d.Held {
			kind = "end of holds"
		}
		a.Scenario.Printf("%s of %s since +%s", kind, refText(d.Ref), d.At.Sub(base))
	}
	if !next.IsZero() {
		a.Scenario.Printf("next at +%s", next.Sub(base))
	}
	list, _, _ := m.List("default", "", "", "", 100)
	for _, v := range list {
		text := fmt.Sprintf("%s in %s:", v.Key.ID, v.State)
		for _, at := range []struct {
			name string
			time time.Time
		}{{"deadline", v.Deadline}, {"pruned", v.PruneAt}} {
			if !at.time.IsZero() {
				text += fmt.Sprintf(" %s +%s", at.name, at.time.Sub(base))
			}
		}
		a.Scenario.Printf("%s timed out=%t", text, v.TimedOut)
	}
}

// eventsOf lists the timeouts and prunes that a shard has reported.
func eventsOf(m *Shard) []string {
	var list []string
	for _, r := range m.Reports(0, reports.Filter{Kinds: []typesv1.ReportKind{typesv1.ReportKind_REPORT_KIND_TIMEOUT, typesv1.ReportKind_REPORT_KIND_PRUNED}}, 1<<20).Reports {
		t := r.GetTransition()
		list = append(list, fmt.Sprintf("%s %s in %s after %s/%s/%s at +%s, deadline +%s, rejected=%t", strings.ToLower(strings.TrimPrefix(r.GetKind().String(), "REPORT_KIND_")),
			refText(machine.StepRefOf(r.GetStep())), r.GetState(), t.GetFrom(), t.GetAction(), t.GetTo(), time.Unix(0, r.GetTime()).Sub(base), time.Unix(0, r.GetDeadline()).Sub(base), r.GetRejected()))
	}
	return list
}

// refDue returns the instances that must be due at now, by the documented rules.
func (r *reference) refDue(now int64) []Due {
	var list []Due
	for key, id := range r.idents {
		in := id.live
		if in == nil {
			continue
		}
		last := in.steps[len(in.steps)-1]
		for _, prune := range []bool{false, true} {
			if at, counts := r.refDeadline(in, prune); counts && now > at {
				list = append(list, Due{Ref: machine.StepRef{Key: key, Incarnation: in.incarnation, Seq: last.ref.Seq}, Prune: prune, At: time.Unix(0, at)})
			}
		}
	}
	slices.SortFunc(list, compareDue)
	return list
}

func compareDue(a, b Due) int {
	order := map[bool]int{true: 1}
	return cmp.Or(cmp.Compare(order[a.Prune], order[b.Prune]), a.Ref.Compare(b.Ref))
}

// refDeadline returns the deadline of an instance, and whether it counts with the current model.
func (r *reference) refDeadline(in *refInstance, prune bool) (at int64, counts bool) {
	sp := r.specs[in.spec]
	last := in.steps[len(in.steps)-1]
	open, final := sp.inSpecification(last.t.To)
	ended := sp.ended(last.t.To) && !(open && sp.mode == sealed)
	if !prune {
		d := sp.def.GetTransitionTimeout()
		return last.at + int64(d.AsDuration()), d != nil && !last.timedOut && (!ended || sp.def.GetTimeoutInTerminalStates())
	}
	d := sp.def.GetPruneTimeout()
	at = last.at + int64(d.AsDuration())
	switch p := sp.def.GetPrunableStates(); p.GetKind() {
	case typesv1.PrunableStates_KIND_ALL:
		return at, d != nil
	case typesv1.PrunableStates_KIND_TERMINAL:
		return at, d != nil && ended && final && sp.mode == sealed
	case typesv1.PrunableStates_KIND_LIST:
		return at, d != nil && slices.Contains(p.GetStates(), last.t.To)
	}
	return at, false
}

// inSpecification reports whether a state stands only for states that the specification can leave, or for one in which it
// ends. The specification has no internal steps.
func (sp *refSpec) inSpecification(state string) (open, final bool) {
	pairs := map[[2]string]bool{{"", ""}: true}
	own := append(slices.Clone(sp.def.GetTransitions()), machine.TransitionProto(model.Init(sp.def.GetInitialState())))
	for size := 0; size < len(pairs) && sp.mode == sealed; {
		size = len(pairs)
		for t := range sp.model {
			for _, o := range own {
				if pairs[[2]string{t.From, o.From}] && t.Action == o.Action || pairs[[2]string{t.From, o.To}] && t.Action == spec.Internal {
					pairs[[2]string{t.To, o.To}] = true
				}
			}
		}
	}
	named := slices.ContainsFunc(own, func(o *typesv1.Transition) bool { return o.To == state })
	for _, o := range own {
		if o.To == state || !named && pairs[[2]string{state, o.To}] {
			leaves := slices.ContainsFunc(own, func(next *typesv1.Transition) bool { return next.From == o.To })
			open, final = open || leaves, final || !leaves
		}
	}
	return open && !final, final
}

// ended reports whether the model leads to a state and not away from it.
func (sp *refSpec) ended(state string) bool {
	to, from := false, false
	see := func(t model.Transition) {
		to, from = to || t.To == state, from || t.From == state
	}
	for t := range sp.model {
		see(t)
	}
	if sp.mode != sealed {
		for t := range sp.learned {
			see(t)
		}
	}
	return to && !from
}

// refLast returns the live instance whose last step is the one that a command names.
func (r *reference) refLast(step *statev1.StepRef) (*refIdent, *refStep) {
	ref := machine.StepRefOf(step)
	id := r.idents[ref.Key]
	if id == nil || id.live == nil {
		return nil, nil
	}
	last := id.live.steps[len(id.live.steps)-1]
	if last.ref != ref {
		return nil, nil
	}
	return id, last
}

func (r *reference) checkFire(c *statev1.FireTimeout, res machine.Result) {
	want := &TimeoutResult{Ref: machine.StepRefOf(c.GetStep())}
	if id, last := r.refLast(c.GetStep()); id != nil {
		at, counts := r.refDeadline(id.live, false)
		if want.Fired = counts && r.now > at; want.Fired {
			last.timedOut = true
			r.timeouts++
		}
	}
	if v, found := res.Value.(*TimeoutResult); !found || *v != *want {
		r.fail("a timeout got %s, want %+v", describe(res), *want)
	}
}

func (r *reference) checkPrune(c *statev1.PruneInstance, res machine.Result) {
	want := &PruneResult{Ref: machine.StepRefOf(c.GetStep())}
	if id, _ := r.refLast(c.GetStep()); id != nil {
		at, counts := r.refDeadline(id.live, true)
		if want.Pruned = counts && r.now > at; want.Pruned {
			id.live, id.deletedAt = nil, r.now
			r.prunes++
		}
	}
	if v, found := res.Value.(*PruneResult); !found || *v != *want {
		r.fail("a prune got %s, want %+v", describe(res), *want)
	}
}

// withDeadlines gives the specifications of a world different rules.
func withDeadlines(d *typesv1.Specification, n int) {
	switch n % 4 {
	case 0:
		d.TransitionTimeout, d.PruneTimeout, d.PrunableStates = durationpb.New(time.Minute), durationpb.New(20*time.Hour), machinetest.Prunable(typesv1.PrunableStates_KIND_TERMINAL)
	case 1:
		d.TransitionTimeout, d.TimeoutInTerminalStates = durationpb.New(time.Second), true
		d.PruneTimeout, d.PrunableStates = durationpb.New(13*time.Hour), machinetest.Prunable(typesv1.PrunableStates_KIND_LIST, "q", "elsewhere")
	case 2:
		d.TransitionTimeout, d.PruneTimeout, d.PrunableStates = durationpb.New(30*time.Hour), durationpb.New(14*time.Hour), machinetest.Prunable(typesv1.PrunableStates_KIND_ALL)
	}
}

// deadlines sends the commands that the timers of a leader send, and commands that they must not send: for
// instances that are not due, twice, and for steps that are not the last.
func (w *world) deadlines() {
	var cmds []*statev1.Command
	due, _ := w.s.Due(w.now, 3)
	for _, d := range due {
		cmds = append(cmds, d.Command())
	}
	for _, id := range w.ref.idents {
		if id.live != nil && len(cmds) < 8 {
			st := id.live.steps[len(id.live.steps)-1]
			cmds = append(cmds, Due{Ref: st.ref}.Command(), Due{Ref: st.ref, Prune: true}.Command(), Due{Ref: id.live.steps[0].ref}.Command())
		}
	}
	slices.SortFunc(cmds, func(a, b *statev1.Command) int { return cmp.Compare(a.String(), b.String()) })
	if len(cmds) > 0 {
		w.entry(append(cmds, due0(due)...)...)
	}
}

func due0(due []Due) []*statev1.Command {
	if len(due) == 0 {
		return nil
	}
	return []*statev1.Command{due[0].Command()}
}

// compareDeadlines compares the index of all copies with the reference.
func (w *world) compareDeadlines() {
	for _, now := range []time.Time{w.s.Time(), w.now.Add(time.Hour), time.Unix(0, math.MaxInt64)} {
		want := w.ref.refDue(now.UnixNano())
		for _, s := range append(w.cached.shards(), w.s, w.twin) {
			got, next := s.Due(now, 1<<20)
			slices.SortFunc(got, compareDue)
			if !slices.Equal(got, want) {
				w.Fatalf("entry %d: at %v due are %v, want %v", w.index, now, got, want)
			}
			if len(want) > 0 {
				continue
			}
			// next is the first nanosecond at which the reference has a due instance.
			if after := w.ref.refDue(math.MaxInt64); (len(after) > 0) == next.IsZero() {
				w.Fatalf("entry %d: next is %v, and there will be %v", w.index, next, after)
			} else if len(after) > 0 && (len(w.ref.refDue(next.UnixNano())) > 0 || len(w.ref.refDue(next.UnixNano()+1)) == 0) {
				w.Fatalf("entry %d: next is %v, but the deadlines are %v", w.index, next, after)
			}
		}
	}
	timeouts, prunes := 0, 0
	for _, e := range eventsOf(w.s) {
		if strings.HasPrefix(e, "timeout") {
			timeouts++
		} else {
			prunes++
		}
	}
	if timeouts != w.ref.timeouts || prunes != w.ref.prunes {
		w.Fatalf("entry %d: reported are %d timeouts and %d prunes, want %d and %d", w.index, timeouts, prunes, w.ref.timeouts, w.ref.prunes)
	}
}

// TestDueIsBounded: Due respects the limit and lists the rest the next time, and timeouts come before prunes.
func TestDueIsBounded(t *testing.T) {
	l, s := newShardLog(t)
	d := machinetest.Order()
	d.TransitionTimeout, d.PruneTimeout, d.PrunableStates = durationpb.New(time.Hour), durationpb.New(time.Minute), machinetest.Prunable(typesv1.PrunableStates_KIND_ALL)
	l.Do(installCommand(orderKey, machinetest.Inline(t, content(d, model.Init("new"), payStep)), sealed, 1))
	for i := range 10 {
		l.Do(initCommand(machine.Key{Namespace: "default", ID: machinetest.Numbered("k", i)}, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
	}
	l.Now = l.Now.Add(2 * time.Hour)
	due, next := s.Due(l.Now, 15)
	if len(due) != 15 || !next.IsZero() || due[9].Prune || !due[10].Prune {
		t.Fatalf("due are %v, next %v", due, next)
	}
	fired := 0
	for round := range 10 {
		due, _ := s.Due(l.Now, 3)
		if len(due) == 0 {
			if fired != 20 {
				t.Fatalf("%d commands had an effect", fired)
			}
			break
		}
		if round == 9 {
			t.Fatal("there is always more")
		}
		for _, d := range due {
			switch v := l.Do(d.Command()).(type) {
			case *TimeoutResult:
				if v.Fired {
					fired++
				}
			case *PruneResult:
				if v.Pruned {
					fired++
				}
			}
		}
	}
	if due, next := s.Due(time.Unix(0, machine.MaxTime), 1); s.Stats().Instances != 0 || len(due) > 0 || !next.IsZero() {
		t.Fatalf("%+v with the deadlines %v and %v", s.Stats(), due, next)
	}
}

// TestSoonest: an entry that may have made something due earlier wakes the timers.
func TestSoonest(t *testing.T) {
	l, s := newShardLog(t)
	d := machinetest.Order()
	d.TransitionTimeout = durationpb.New(time.Hour)
	l.Do(installCommand(orderKey, machinetest.Inline(t, content(d, model.Init("fresh"))), learning, 1))
	l.Do(machinetest.LeadCommand(2))
	if at, ok := s.Soonest(); ok {
		t.Fatalf("an entry without deadlines has the soonest deadline %v", at)
	}
	l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, InitialState: "fresh"}))
	if at, ok := s.Soonest(); !ok || !at.Equal(base.Add(time.Hour)) {
		t.Fatalf("an initialisation has the soonest deadline %v, %t", at, ok)
	}
	// The state was terminal as far as the model knew; a step of another instance shows that it is not.
	l.Now = l.Now.Add(2 * time.Hour)
	if due, next := s.Due(l.Now, 1); len(due) != 0 || !next.IsZero() {
		t.Fatalf("due are %v, next %v", due, next)
	}
	l.Do(initCommand(key2, &statev1.InitInstance{Spec: "order", SpecVersion: 1, InitialState: "fresh"}))
	l.Do(stepCommand(key2, "pay", "paid", &statev1.Step{}))
	if at, ok := s.Soonest(); !ok || at.After(l.Now) {
		t.Fatalf("a learned step has the soonest deadline %v, %t", at, ok)
	}
	if due, _ := s.Due(l.Now, 10); len(due) != 1 || due[0].Ref.Key != key1 {
		t.Fatalf("due are %v", due)
	}
}

// TestLongDurations: a duration that no clock will reach the end of means never.
func TestLongDurations(t *testing.T) {
	l, s := newShardLog(t)
	d := machinetest.Order()
	d.TransitionTimeout, d.PruneTimeout, d.PrunableStates = durationpb.New(math.MaxInt64), durationpb.New(math.MaxInt64), machinetest.Prunable(typesv1.PrunableStates_KIND_ALL)
	l.Do(installCommand(orderKey, machinetest.Inline(t, content(d, model.Init("new"))), sealed, 1))
	l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
	if due, next := s.Due(time.Unix(0, math.MaxInt64), 10); len(due) != 0 || !next.IsZero() {
		t.Fatalf("due are %v, next %v", due, next)
	}
}

// TestMocksHaveNoDeadlines: an instance without steps neither times out nor is
// pruned; its first step begins its time.
func TestMocksHaveNoDeadlines(t *testing.T) {
	l, s := newShardLog(t)
	d := machinetest.Order()
	d.TransitionTimeout, d.PruneTimeout, d.PrunableStates = durationpb.New(time.Hour), durationpb.New(time.Hour), machinetest.Prunable(typesv1.PrunableStates_KIND_ALL)
	l.Do(installCommand(orderKey, machinetest.Inline(t, content(d, model.Init("new"), payStep)), sealed, 1))
	mock := &statev1.Command{Kind: &statev1.Command_MockInstance{MockInstance: &statev1.MockInstance{Key: key1.Proto(), Spec: "order", SpecVersion: 1, State: "new"}}}
	// The mock replaces an instance that had deadlines.
	l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
	l.Do(mock)
	l.Now = l.Now.Add(100 * time.Hour)
	if due, next := s.Due(l.Now, 10); len(due) != 0 || !next.IsZero() {
		t.Fatalf("due are %v, next %v", due, next)
	}
	v, _ := s.Instance(key1)
	for _, prune := range []bool{false, true} {
		l.Do(Due{Ref: machine.StepRef{Key: key1, Incarnation: v.Incarnation, Seq: v.Seq}, Prune: prune}.Command())
	}
	if v, found := s.Instance(key1); !found || v.TimedOut || !v.Deadline.IsZero() || !v.PruneAt.IsZero() || len(eventsOf(s)) != 0 {
		t.Fatalf("a mock is %+v, found=%t", v, found)
	}
	restored := NewShard()
	if err := restored.Restore(bytes.NewReader(machinetest.Dump(t, s))); err != nil {
		t.Fatal(err)
	}
	l.Do(stepCommand(key1, "pay", "paid", &statev1.Step{}))
	if due, next := s.Due(l.Now, 10); len(due) != 0 || !next.Equal(l.Now.Add(time.Hour)) {
		t.Fatalf("due are %v, next %v", due, next)
	}
}

// BenchmarkDue shows that the time of Due does not depend on the number of instances: they share few groups.
func BenchmarkDue(b *testing.B) {
	for _, n := range []int{1000, 100_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			l, s := newShardLog(b)
			d := machinetest.Order()
			d.TransitionTimeout = durationpb.New(time.Hour)
			l.Do(installCommand(orderKey, machinetest.Inline(b, content(d, model.Init("new"), payStep)), sealed, 1))
			var cmds []*statev1.Command
			for i := range n {
				cmds = append(cmds, initCommand(machine.Key{Namespace: "default", ID: machinetest.Numbered("k", i)}, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
			}
			for batch := range slices.Chunk(cmds, 1000) {
				l.Entry(batch...)
			}
			b.ResetTimer()
			for range b.N {
				s.Due(l.Now, 256)
			}
		})
	}
}

// limits give a till five minutes between unlock and lock, each in its own way. The reports are about step 3.
var limits = []struct{ text, reported, withdrawn string }{
	{withRules("{name: soon, action: unlock, expect: lock, within: 5m}"), "RULE_OVERDUE 3 soon", "WITHDRAWN 3 soon"},
	{"timeouts: {open: 5m}\n", "TIMEOUT 3 ", "WITHDRAWN 3 "},
	{"transition_timeout: 5m\n", "TIMEOUT 3 ", "WITHDRAWN 3 "},
}

// stepAt sends a step that happened at a time. With sourced, it has a position.
func (w *tills) stepAt(id, text string, at time.Time, sourced bool) {
	cmd := w.command(id, text)
	if cmd.GetStep().EventTime = at.UnixNano(); sourced {
		cmd.GetStep().Observation = &statev1.Observation{Position: &typesv1.Position{Source: "log", Major: uint64(w.requests), Global: true}}
	}
	w.Do(cmd)
}

// lead does what the timers of a leader do after some time.
func (w *tills) lead(d time.Duration) {
	w.Now = w.Now.Add(d)
	due, _ := w.s.DueBehind(w.Now, 100, w.c.Horizon())
	for _, d := range due {
		w.Do(d.Command())
	}
}

// mark sets the watermark of a source. With the zero time, it catches up.
func (w *tills) mark(source string, until time.Time) {
	m := &statev1.Watermark{Namespace: "default", Spec: "till", Source: source, Until: until.UnixNano(), CatchingUp: until.IsZero()}
	w.catalog.Now = w.Now
	w.catalog.Do(&statev1.Command{Kind: &statev1.Command_SetWatermarks{SetWatermarks: &statev1.SetWatermarks{Set: []*statev1.Watermark{m}}}})
}

// waitingTill returns a till whose step 3 has opened a limit at a time.
func waitingTill(t *testing.T, limit string, opened time.Duration, sourced bool) (w *tills, at time.Time) {
	w = newTills(t, byName+limit)
	at = w.Now.Add(opened)
	w.begin("a")
	lock := w.command("a", "lock")
	lock.GetStep().ExpectedSeq = 2 // so it stays before the next step, whatever time that has
	w.Do(lock)
	w.stepAt("a", "unlock", at, sourced)
	return w, at
}

func (w *tills) impossibleTimes() (n uint64) {
	entries, _ := w.s.Ledger("default", "till")
	for _, e := range entries {
		if e.Reason == int32(rules.ImpossibleTime) {
			n += e.Count
		}
	}
	return n
}

func TestDeadlinesGoByEventTimes(t *testing.T) {
	const month, minute = 30 * 24 * time.Hour, time.Minute
	for _, c := range []struct {
		name string
		// The first step happens at opened and arrives at 0. The second happens at closed and arrives at arrives.
		opened, closed, arrives time.Duration
		// passes is set if the timers run before the second step.
		passes     bool
		want       string
		impossible bool
	}{
		{name: "a backlog in time", opened: -month, closed: -month + 5*minute},
		{name: "a backlog with a late step", opened: -month, closed: -month + 6*minute, want: "reported"},
		{name: "a forgotten one whose step comes after all", opened: -month, closed: -month + minute, arrives: 3 * time.Second, passes: true, want: "reported withdrawn"},
		{name: "the timers wait for a backlog", opened: -month, closed: -month + minute, arrives: time.Second, passes: true},
		{name: "a part of the time is over", opened: -4 * minute, closed: 2 * minute, arrives: 2 * minute, passes: true, want: "reported"},
		{name: "a time before its cause", closed: -month, arrives: time.Hour, passes: true, want: "reported", impossible: true},
		{name: "a time before its cause that arrives in time", closed: -month, arrives: minute, impossible: true},
		{name: "clocks that differ a little", closed: -30 * time.Second, arrives: time.Hour, passes: true, want: "reported withdrawn"},
		{name: "a fast clock that closes", closed: time.Hour, arrives: minute, impossible: true},
		{name: "two fast clocks prove no delay", opened: time.Hour, closed: time.Hour + 6*minute, impossible: true},
		{name: "one fast clock for both, in time", opened: time.Hour, closed: time.Hour + minute, impossible: true},
		{name: "a fast clock that opens gains no time", opened: time.Hour, closed: 6 * minute, arrives: 6 * minute, passes: true, want: "reported", impossible: true},
		{name: "nor once its time has come", opened: time.Hour, closed: 61 * minute, arrives: 61 * minute, passes: true, want: "reported", impossible: true},
		{name: "one fast clock and an outage", opened: time.Hour, closed: 61 * minute, arrives: 2 * time.Hour, passes: true, want: "reported withdrawn", impossible: true},
	} {
		for _, limit := range limits {
			t.Run(c.name+"/"+limit.text[:8], func(t *testing.T) {
				w, at := waitingTill(t, limit.text, c.opened, false)
				if w.reload(); !c.passes {
					w.Now = w.Now.Add(c.arrives)
				} else {
					in := w.s.loadRecord(machine.Key{Namespace: "default", ID: "a"}).Live
					w.s.judge.Backlogs.Observe(in, in.Seq, w.Now.UnixNano()) // a snapshot does not have that
					w.lead(c.arrives)
				}
				w.stepAt("a", "lock", at.Add(c.closed-c.opened), false)
				want := strings.NewReplacer("reported", limit.reported, "withdrawn", limit.withdrawn).Replace(c.want)
				w.want("the reports", w.news(), "["+want+"]")
				if got := w.impossibleTimes(); (got > 0) != c.impossible {
					t.Errorf("%d impossible times", got)
				}
			})
		}
	}
}

// The instance has not left its state in any allowed way, so it owes the step all the same.
func TestAForbiddenStepThatKeepsTheStateEndsNoTimeout(t *testing.T) {
	playRentals(t, feature.OnlyAhead, []rentalCase{
		{"no allowed step follows", "depot", "begin; pack t=5s; pay t=10s; wait", "pay soon timeout", ""},
		{"an allowed step follows", "depot", "begin; pack t=5s; pay t=10s; ship t=20s; wait", "pay", ""},
	})
}

func TestDeadlinesPassBehindEveryWatermark(t *testing.T) {
	for _, limit := range limits {
		w, at := waitingTill(t, limit.text+"prune_timeout: 1m\nprunable_states: all\n", -time.Hour, true)
		w.mark("orders", time.Time{})
		w.mark("payments", at.Add(5*time.Minute))
		next := catalog.New()
		if err := next.Restore(bytes.NewReader(machinetest.Dump(w, w.c))); err != nil {
			t.Fatal(err)
		}
		w.c, w.catalog.Machine = next, next
		w.lead(time.Hour)
		w.mark("orders", w.Now)
		w.lead(time.Hour)
		w.want("while a source is behind", fmt.Sprint(w.news(), w.s.Unreported(w.Now, w.c.Horizon()), w.view("a") != nil), "[] false true")
		w.mark("payments", at.Add(6*time.Minute))
		w.want("before the timers", w.s.Unreported(w.Now, w.c.Horizon()), "true")
		w.lead(0)
		w.want("behind both", fmt.Sprint(w.news(), w.s.Unreported(w.Now, w.c.Horizon())), "["+limit.reported+"] false")
	}
}

func TestABacklogHoldsDeadlinesOnlyForAWhile(t *testing.T) {
	w, at := waitingTill(t, limits[0].text, -time.Hour, false)
	w.begin("b")
	for waited := time.Duration(0); len(w.news()) == 0; waited += time.Second {
		if waited > 6*time.Minute {
			t.Fatal("a slow clock keeps the deadline from passing")
		}
		w.stepAt("b", "take 0", at, false)
		w.stepAt("a", "take 0", at, false)
		w.lead(time.Second)
	}
	if waited := w.Now.Sub(at) - time.Hour; waited < 5*time.Minute {
		t.Errorf("it has passed after %v", waited)
	}
}

func TestADeletionHidesNoDeadline(t *testing.T) {
	for _, limit := range limits {
		for after, want := range map[time.Duration]string{time.Minute: "[]", time.Hour: "[" + limit.reported + "]"} {
			w, at := waitingTill(t, limit.text, -2*time.Hour, true)
			gone := seen("a", "", &statev1.Observation{Mode: statev1.Observation_MODE_FORGET})
			gone.GetStep().EventTime = at.Add(after).UnixNano()
			w.Do(gone)
			w.want("the reports", w.news(), want)
		}
	}
}

func TestALateStepWithdrawsWhatAnEarlierVersionFound(t *testing.T) {
	for _, limit := range limits {
		for after, want := range map[time.Duration]string{time.Minute: "[" + limit.withdrawn + "]", 10 * time.Minute: "[]"} {
			w, at := waitingTill(t, limit.text, 0, false)
			w.lead(time.Hour)
			w.want("the outage", w.news(), "["+limit.reported+"]")
			w.migrate(byName + strings.ReplaceAll(limit.text, "5m", "2h"))
			w.migrate(byName + strings.ReplaceAll(limit.text, "5m", "3h"))
			w.reload()
			w.stepAt("a", "lock", at.Add(after), false)
			w.want(limit.text, w.news(), want)
		}
	}
}

func TestAStepWithoutItsKeyWithdrawsWhatItMayHaveMet(t *testing.T) {
	for after, want := range map[time.Duration]string{time.Minute: "[WITHDRAWN 2 soon]", time.Hour: "[]"} {
		w := newTills(t, byName+withRules("{name: soon, action: put, per: [k], expect: lock, within: 5m}"))
		at := w.Now
		w.begin("a", "put 1 x")
		w.lead(2 * time.Hour)
		w.news()
		w.stepAt("a", "lock", at.Add(after), false)
		w.want("the reports", w.news(), want)
	}
}

func TestAReplayedInstanceGoesOnLive(t *testing.T) {
	for _, limit := range limits {
		for name, c := range map[string]struct {
			age           time.Duration
			sourced, goes bool
		}{"a program": {goes: true}, "a source": {time.Hour, true, true}, "the next export": {age: time.Hour}} {
			w := newTills(t, byName+limit.text)
			old := w.Now.Add(-c.age)
			w.Do(initCommand(machine.Key{Namespace: "default", ID: "a"}, &statev1.InitInstance{Spec: "till", SpecVersion: 1, EventClock: true, EventTime: old.UnixNano()}))
			last := w.command("a", "lock")
			last.GetStep().EventTime, last.GetStep().QuietUntil = old.UnixNano(), old.UnixNano()
			w.Do(last)
			w.stepAt("a", "unlock", old, c.sourced)
			w.lead(4 * time.Minute)
			if c.goes {
				w.lead(2 * time.Minute)
			}
			w.want(name, w.news(), map[bool]string{true: "[" + limit.reported + "]", false: "[]"}[c.goes])
		}
	}
}

func TestTotalsOfAnActionThatAVersionLackedAreUnknown(t *testing.T) {
	const tips = "  - {from: open, action: tip, to: open}\n"
	for before, want := range map[string]string{"": "[] [tipped]", tips: "[tipped] []"} {
		w := newTills(t, before+byName)
		w.begin("a", "put 1")
		w.migrate(tips + byName + withRules("{name: tipped, action: take, require: data.n <= sum.tip.n}"))
		found := w.step("a", "take 1").Findings
		w.want("broken and unchecked", fmt.Sprint(found.Rules(rules.Broken), found.Rules(rules.Unchecked)), want)
	}
}

func TestALateStepDoesNotRepeatWhatAMigrationFound(t *testing.T) {
	for _, limit := range limits {
		w, _ := waitingTill(t, strings.ReplaceAll(limit.text, "5m", "2h"), 0, false)
		w.lead(time.Hour)
		w.migrate(byName + limit.text)
		w.want("the migration", w.news(), "["+limit.reported+"]")
		w.step("a", "lock")
		w.want(limit.text, w.news(), "[]")
	}
}

func TestARecordWithoutATimeAmongOldOnesIsCounted(t *testing.T) {
	for _, limit := range limits {
		w := newTills(t, byName+limit.text)
		w.begin("a")
		w.stepAt("a", "lock", time.Unix(0, 0), true)
		w.stepAt("a", "unlock", time.Unix(0, 0), true)
		w.stepAt("a", "lock", w.Now.Add(-time.Hour), true)
		w.want(limit.text, w.impossibleTimes(), "1")
	}
}

// The following tests are about steps that stay in a state. See also testdata/observe/stays.txt.

const tillNotes = "  - {action: note, in: any}\n"

func TestStaysInAGapLeaveTheTimeRunning(t *testing.T) {
	w := newTills(t, "  - {from: locked, action: jam, to: jammed}\n  - {from: jammed, action: scrap, to: gone}\n"+tillNotes+byName+
		"transition_timeout: 5m\n"+withRules("{name: few, action: note, require: count.note < 9}"))
	w.begin("a", "lock", "jam")
	w.wait(4 * time.Minute)
	w.Do(seen("a", "jammed", &statev1.Observation{Mode: statev1.Observation_MODE_RESYNC, Spec: "till", SpecVersion: 1}))
	w.want("the steps", w.view("a").Seq, "4")
	w.wait(2 * time.Minute)
	w.want("the reports", w.news(), "[TIMEOUT 3 ]")
}

func TestFinishedInstancesThatMayStayAreMigrated(t *testing.T) {
	w := newTills(t, tillEnded+tillNotes+byName)
	w.begin("a", "lock", "end", "note")
	w.migrate(tillEnded + tillNotes + byName + withRules("{name: once, action: note, require: count.note == 0}"))
	w.step("a", "note")
	w.want("the reports", w.news(), "[RULE_BROKEN 5 once]")
}

func TestMigrationChangesWhatRestartsTheTime(t *testing.T) {
	const loop, rest = "  - {from: locked, action: note, to: locked}\n", byName + "transition_timeout: 5m\n"
	for _, c := range []struct{ name, from, to, at6, at10 string }{
		{"to a stay", loop, tillNotes, "[TIMEOUT 2 ]", "[]"},
		{"to a loop", tillNotes, loop, "[]", "[TIMEOUT 3 ]"},
		{"to a loop beside a stay", tillNotes, loop + "  - {action: look, in: any}\n", "[]", "[TIMEOUT 3 ]"},
		{"with the same stay", tillNotes, tillNotes + tillEnded, "[TIMEOUT 2 ]", "[]"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newTills(t, c.from+rest)
			w.begin("a", "lock")
			w.wait(4 * time.Minute)
			w.step("a", "note")
			w.migrate(c.to + rest)
			w.reload()
			w.wait(2 * time.Minute)
			w.want("after 6 minutes", w.news(), c.at6)
			w.wait(4 * time.Minute)
			w.want("after 10 minutes", w.news(), c.at10)
		})
	}
}

func TestPruningDoesNotWaitForTheTransitionTimeout(t *testing.T) {
	w := newTills(t, tillNotes+byName+"transition_timeout: 5m\nprune_timeout: 1m\nprunable_states: all\n")
	w.begin("a", "note")
	if w.wait(2 * time.Minute); w.view("a") != nil {
		t.Error("the instance is still there")
	}
}

func TestLateStepWithdrawsTheTimeoutFromBeforeAStay(t *testing.T) {
	w := newTills(t, tillNotes+byName+"transition_timeout: 5m\n")
	at := w.Now
	w.begin("a", "lock")
	w.stepAt("a", "unlock", at, false)
	w.lead(6 * time.Minute)
	w.stepAt("a", "note", at.Add(time.Minute), false)
	w.want("after the stay", w.news(), "[TIMEOUT 3 ]")
	w.stepAt("a", "lock", at.Add(2*time.Minute), false)
	w.want("after the move", w.news(), "[WITHDRAWN 3 ]")
}
