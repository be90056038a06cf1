package drill

import (
	"bytes"
	"strings"
	"testing"
	"time"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TestWindows: a deviation belongs to the last fault before it.
func TestWindows(t *testing.T) {
	w := NewAdjoiningWindows()
	add := func(at int) { w.Add(Deviation{At: ms(at), Instance: "order"}) }
	kill := Fault{Kind: Kill, Node: "payment", Service: true, Begin: ms(1000)}
	add(999)
	w.Tell(kill)
	add(1000)
	add(5000) // it lasts
	kill.End, kill.Whole = ms(6000), ms(6000)
	w.Tell(kill)
	add(6500)
	add(6501)
	pause := Fault{Kind: Pause, Node: "n1", Begin: ms(6600)}
	w.Tell(pause)
	add(6400) // added late
	pause.End, pause.Whole = ms(7000), ms(8000)
	w.Tell(pause)
	add(8500)
	dropped := Fault{Kind: Kill, Node: "n2", Begin: ms(9000)}
	w.Tell(dropped)
	add(9100)
	got := w.Sorted([]Fault{kill, pause})
	if len(got.ByFault) != 2 || got.ByFault[0].Count != 5 || got.ByFault[1].Count != 2 || got.Outside.Count != 1 {
		t.Fatalf("%+v", got)
	}
	if first := got.ByFault[0].First; len(first) != 5 || first[0].At != ms(1000) || first[4].At != ms(6400) {
		t.Errorf("%+v", first)
	}
}

// TestWindowsAreBounded: deviations beyond the limit are only counted.
func TestWindowsAreBounded(t *testing.T) {
	w := NewAdjoiningWindows()
	fault := Fault{Begin: 1}
	w.Tell(fault)
	for range MaxDeviations + 5 {
		w.Add(Deviation{At: 0})
		w.Add(Deviation{At: 1})
	}
	for _, faults := range [][]Fault{{fault}, {}} {
		got := w.Sorted(faults)
		if n := MaxDeviations + 5; got.Outside.Count != n*(2-len(faults)) || len(got.Outside.First) != MaxDeviations {
			t.Errorf("outside of %d faults: %d, and %d kept", len(faults), got.Outside.Count, len(got.Outside.First))
		}
	}
}

// TestReportDeviations: the report shows which fault broke which instance, and how many
// deviations it leaves out.
func TestReportDeviations(t *testing.T) {
	s := tell()
	faults := []Fault{
		{Kind: Kill, Node: "payment", Service: true, Begin: ms(50), End: ms(60), Whole: ms(60), Proof: "process 7 was killed; process 9 runs now"},
		{Kind: Pause, Node: "n1", Begin: ms(100), End: ms(110), Whole: ms(110)},
	}
	r := NewReport(&s.h, Check(&s.h, &s.final), faults)
	w := NewAdjoiningWindows()
	for _, f := range faults {
		w.Tell(f)
	}
	for range maxShown + 2 {
		w.Add(Deviation{At: ms(55), Namespace: "shop", Spec: "order", Instance: "o\x1b[1m", Seq: 4, What: "paid twice", Why: "only once"})
	}
	r.Deviations = w.Sorted(faults)
	r.Deviations.Missing = "reports were dropped"
	var text bytes.Buffer
	if err := r.WriteText(&text); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"kill   service payment  50ms", "kill service payment at 50ms, for 10ms: 12 deviations\n  process 7 was killed; process 9 runs now\n",
		`  55ms  shop/order  o\x1b[1m#4  paid twice` + "\n      only once\n", "  and 2 more\n", "pause n1 at 100ms, for 10ms: no deviation\n",
		"before the first fault: no deviation\n", "SOME MAY BE MISSING: reports were dropped\n",
	} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("there is no %q in\n%s", want, text.String())
		}
	}
	if n, reasons := strings.Count(text.String(), "paid twice"), strings.Count(text.String(), "only once"); n != maxShown || reasons != 1 {
		t.Errorf("%d deviations are shown with %d reasons, want %d with their one", n, reasons, maxShown)
	}
	// A service costs no shard its leader.
	if len(r.Unavailability) != 1 || r.Unavailability[0].Kind != Pause {
		t.Errorf("%+v", r.Unavailability)
	}
}

// serviceBreaker is a testBreaker that also has services.
type serviceBreaker struct {
	fakeBreaker
	services []string
}

func (b serviceBreaker) Services() []string { return b.services }

// TestPlan: every round breaks each service once, each service gets all kinds of faults in
// turn, and the same seed gives the same plan.
func TestPlan(t *testing.T) {
	b := serviceBreaker{fakeBreaker{"n1", "n2", "n3"}, []string{"payment", "stock"}}
	schedule := Schedule{Kinds: []FaultKind{Kill, Pause}, Seed: 7}
	leads := map[string]int{"n2": 5}
	p, again := newPlanner(b, schedule), newPlanner(b, schedule)
	seen := map[Fault]int{}
	for range 2 * 5 {
		f := p.next(leads)
		if same := again.next(leads); same != f {
			t.Fatalf("the same seed plans %+v and %+v", f, same)
		}
		if f.Service != (f.Node == "payment" || f.Node == "stock") || f.Leaderships != leads[f.Node] {
			t.Errorf("%+v", f)
		}
		if f.Service {
			seen[f]++
		}
	}
	if len(seen) != 4 {
		t.Errorf("in two rounds each of two services has two faults: %v", seen)
	}
	alone := serviceBreaker{nil, []string{"payment"}}
	if err := schedule.Validate(alone); err != nil {
		t.Error(err)
	}
	if f := newPlanner(alone, schedule).next(nil); f != (Fault{Kind: Kill, Node: "payment", Service: true}) {
		t.Errorf("%+v", f)
	}
}

// TestInjectBreaksServices: a service is whole once Mend has returned, whatever the status
// of the cluster.
func TestInjectBreaksServices(t *testing.T) {
	_, w := startCluster(t)
	b := &provingBreaker{}
	faults, err := w.Inject(t.Context(), b, Schedule{Kinds: []FaultKind{Kill}, Count: 1, Hold: 10 * time.Millisecond})
	if err != nil || len(faults) != 1 {
		t.Fatalf("%+v: %v", faults, err)
	}
	if f := faults[0]; !f.Service || f.Node != "payment" || f.Error != "" || f.Whole != f.End || f.Proof != "payment was seen" {
		t.Errorf("%+v", f)
	}
}

type provingBreaker struct{ testBreaker }

func (*provingBreaker) Nodes() []string            { return nil }
func (*provingBreaker) Services() []string         { return []string{"payment"} }
func (*provingBreaker) Proof(target string) string { return target + " was seen" }

// TestNodesThatGoOnAnswering: a node that still answers was not broken, whatever the
// Breaker reports.
func TestNodesThatGoOnAnswering(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		kind   FaultKind
		breaks bool
		// other is set if another node has the address.
		other bool
		fails bool
	}{
		{"killed", Kill, true, false, false},
		{"another was killed", Kill, false, false, true},
		{"another was paused", Pause, false, false, true},
		{"nobody can tell", Pause, false, true, false},
		{"isolated", Isolate, false, false, false},
	} {
		runInBubble(t, c.name, func(t *testing.T) {
			f, w := startCluster(t)
			b := &oneNode{}
			if c.breaks {
				b.breaks = func(node string) error { f.change(away(node)); return nil }
				b.mends = func(string) error {
					f.change(func(st *spexv1.GetStatusResponse) { st.Nodes[0].Reachable = true })
					return nil
				}
			}
			f.change(func(st *spexv1.GetStatusResponse) {
				if st.Nodes[0].ClientAddress = w.cfg.Addresses[0]; !c.other {
					st.NodeId = "n1"
				}
			})
			faults, err := w.Inject(t.Context(), b, Schedule{Kinds: []FaultKind{c.kind}, Count: 1, Hold: time.Second})
			if err != nil || len(faults) != 1 {
				t.Fatalf("%+v: %v", faults, err)
			}
			if got := faults[0].Error; c.fails != strings.Contains(got, "n1 still answered, so the "+string(c.kind)) || !c.fails && got != "" {
				t.Errorf("%q", got)
			}
		})
	}
}

type oneNode struct{ testBreaker }

func (*oneNode) Nodes() []string { return []string{"n1"} }
