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
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// teams is a shard with three specifications. order and loan have the action pay, and parcel has only send.
type teams struct {
	*log
	s *Shard
}

func newTeams(t *testing.T, level uint32) *teams {
	l, s := newShardLog(t)
	l.Level = level
	parcel := &typesv1.Specification{Name: "parcel", InitialState: "new", Transitions: []*typesv1.Transition{{From: "new", Action: "send", To: "sent"}}}
	loan := machinetest.Order()
	loan.Name = "loan"
	for _, def := range []*typesv1.Specification{machinetest.Order(), loan, parcel} {
		l.Do(installCommand(SpecKey{Namespace: "default", Name: def.Name, Version: 1}, machinetest.Inline(t, content(def)), learning, 1))
	}
	return &teams{l, s}
}

// early is a step of key1 from a caller with some specifications, which waits for a request.
func early(id, action, cause string, specs ...string) *statev1.Command {
	data := rules.DataOf(map[string]string{"amount": "5"})
	return stepCommand(key1, action, "paid", &statev1.Step{RequestId: id, After: []string{cause}, Specs: specs, Data: string(data)})
}

// adopting is a held observation of key1, which would begin an instance of the caller's only specification.
func adopting(name string) *statev1.Command {
	cmd := early("s", "pay", "never", name)
	cmd.GetStep().Observation = &statev1.Observation{Mode: statev1.Observation_MODE_ADOPT, Spec: name, SpecVersion: 1}
	return cmd
}

func (w *teams) begin(name string) {
	w.Do(initCommand(key1, &statev1.InitInstance{Spec: name, SpecVersion: 1, RequestId: "begin-" + name}))
}

func (w *teams) endHolds() {
	w.Now = w.Now.Add(spec.DefaultCauseTimeout + time.Second)
	w.Do(Due{Ref: StepRef{Key: key1}, Held: true}.Command())
}

// lostIn returns how many lost steps the list of deviations of a specification has.
func (w *teams) lostIn(name string) (n uint64) {
	entries, _ := w.s.Ledger("default", name)
	for _, e := range slices.DeleteFunc(entries, onlyInAccounts) {
		n += e.Count
	}
	return n
}

func (w *teams) losses() []*statev1.ReportRecord {
	return w.s.Reports(0, ReportFilter{Kinds: []typesv1.ReportKind{typesv1.ReportKind_REPORT_KIND_LOST_STEP}}, 100).Reports
}

// In each story, a caller with only the specification order loses a step of an identifier that loan gets.
func TestAHeldStepLeavesOtherSpecificationsAlone(t *testing.T) {
	remove := deleteCommand(key1, &statev1.DeleteInstance{RequestId: "delete"})
	for name, story := range map[string]func(w *teams){
		"it waits for the instance": func(w *teams) {
			w.Do(early("s", "pay", spec.Initialisation, "order"))
			w.begin("loan")
		},
		"it waits for a request that never comes": func(w *teams) {
			w.Do(early("s", "pay", "never", "order"))
			w.begin("loan")
		},
		"the instance is mocked": func(w *teams) {
			w.Do(early("s", "pay", "never", "order"))
			w.Do(mockCommand(key1, &statev1.MockInstance{Spec: "loan", SpecVersion: 1, State: "new"}))
		},
		"it is lost before the instance begins": func(w *teams) {
			w.Do(early("s", "pay", "never", "order", "order"))
			w.endHolds()
			w.begin("loan")
		},
		"it was sent to an earlier instance": func(w *teams) {
			w.begin("order")
			w.Do(early("s", "pay", "never", "order"))
			w.Do(remove)
			w.begin("loan")
		},
		"it would adopt the instance": func(w *teams) {
			w.Do(adopting("order"))
			w.begin("loan")
		},
		"it is lost on a tombstone": func(w *teams) {
			w.begin("loan")
			w.Do(remove)
			cmd := adopting("order")
			cmd.GetStep().Observation.SpecVersion = 7 // so that it cannot begin its instance
			w.Do(cmd)
			w.endHolds()
			w.Do(initCommand(key1, &statev1.InitInstance{Spec: "loan", SpecVersion: 1}))
		},
		"it was held before the upgrade": func(w *teams) {
			w.Level = feature.HeldApart - 1
			w.Do(early("s", "pay", "never", "order"))
			w.begin("loan")
			w.Level = feature.HeldApart
			w.endHolds()
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newTeams(t, FeatureLevel)
			story(w)
			v, _ := w.s.Instance(key1)
			if v.Spec.Name != "loan" || v.Seq != 1 || len(v.Held)+len(v.Lost) > 0 || v.Conformance != conformance.OK {
				t.Errorf("the instance of %s has seq %d, %d held and %d lost steps, and is %s", v.Spec.Name, v.Seq, len(v.Held), len(v.Lost), v.Conformance)
			}
			if loan, order := w.lostIn("loan"), w.lostIn("order"); loan != 0 || order != 1 {
				t.Errorf("loan has %d lost steps and order has %d, want 0 and 1", loan, order)
			}
			for _, r := range w.losses() {
				if r.GetStep().GetIncarnation() != 0 || r.GetTransition().GetFrom() != "" || r.GetState() != "paid" {
					t.Errorf("the report describes the instance of loan: %v", r)
				}
			}
		})
	}
}

// Nodes of the release before apply the same entries.
func TestAForeignHeldStepBeforeItsLevel(t *testing.T) {
	w := newTeams(t, feature.HeldApart-1)
	w.Do(early("s", "pay", "never", "order"))
	w.begin("loan")
	if v, _ := w.s.Instance(key1); len(v.Held) != 1 {
		t.Errorf("%d steps are held", len(v.Held))
	}
	w.endHolds()
	if loan, order := w.lostIn("loan"), w.lostIn("order"); loan != 1 || order != 0 {
		t.Errorf("loan has %d lost steps and order has %d, want 1 and 0", loan, order)
	}
}

func TestWhomALostStepWithoutAnInstanceConcerns(t *testing.T) {
	for _, tt := range []struct {
		specs  []string
		action string
		// want has the lost steps of order, loan and parcel.
		want     string
		withData bool
	}{
		{nil, "pay", "1 1 1", true},
		{[]string{"order"}, "send", "1 0 0", true},
		{[]string{"order", "parcel"}, "send", "0 0 1", false},
		{[]string{"order", "loan"}, "pay", "1 1 0", false},
		{[]string{"order", "parcel"}, "misspelt", "1 0 1", false},
	} {
		w := newTeams(t, FeatureLevel)
		w.Do(early("s", tt.action, "never", tt.specs...))
		w.endHolds()
		if got := fmt.Sprint(w.lostIn("order"), w.lostIn("loan"), w.lostIn("parcel")); got != tt.want {
			t.Errorf("%q from a caller with %q: %s, want %s", tt.action, tt.specs, got, tt.want)
		}
		for _, r := range w.losses() {
			if (r.GetData() != "") != tt.withData {
				t.Errorf("%q from a caller with %q: the report has the data %q", tt.action, tt.specs, r.GetData())
			}
		}
	}
}

func TestWhoReadsTheStepsOfAnIdentifierWithoutAnInstance(t *testing.T) {
	w := newTeams(t, FeatureLevel)
	w.Do(early("any", "pay", "never"))
	w.Do(early("order", "pay", "never", "order"))
	w.Do(early("both", "pay", "never", "order", "loan"))
	readers := map[string]string{"": "any order both", "order": "order", "loan": "", "loan order parcel": "order both"}
	for reader, want := range readers {
		var ids []string
		for _, h := range w.s.HeldFor(key1, strings.Fields(reader)) {
			ids = append(ids, h.RequestID)
		}
		if got := strings.Join(ids, " "); got != want {
			t.Errorf("a reader of %q sees the held steps %q, want %q", reader, got, want)
		}
	}
	if got := fmt.Sprint(w.s.CountHeld("default", "order"), w.s.CountHeld("default", "loan"), w.s.CountHeld("default", "parcel")); got != "3 2 1" {
		t.Errorf("order, loan and parcel count %s held steps", got)
	}
	w.endHolds()
	restored := NewShard()
	if err := restored.Restore(bytes.NewReader(machinetest.Dump(t, w.s))); err != nil {
		t.Fatal(err)
	}
	for reader, want := range readers {
		var ids []string
		for _, l := range restored.Lost(key1, strings.Fields(reader)) {
			ids = append(ids, l.GetRequestId())
		}
		if got := strings.Join(ids, " "); got != want {
			t.Errorf("a reader of %q sees the lost steps %q, want %q", reader, got, want)
		}
	}
	w.begin("loan")
	if v, _ := w.s.Instance(key1); len(v.Lost) != 2 {
		t.Errorf("the instance takes over %v, want the two steps that may have been meant for it", v.Lost)
	}
}

func TestTheLimitOfHeldStepsNamesNoForeignRequest(t *testing.T) {
	w := newTeams(t, FeatureLevel)
	for i := range MaxHeldOfOne {
		w.Do(early(machinetest.Numbered("s", i), "pay", "secret", "loan"))
	}
	for name, named := range map[string]bool{"loan": true, "order": false} {
		err := w.Refused(typesv1.Reason_REASON_HELD_LIMIT, early("more", "pay", "never", name))
		if strings.Contains(err.Error(), "secret") != named {
			t.Errorf("a caller with %s is told: %v", name, err)
		}
	}
}

func TestReadingAgainDropsNoForeignHeldStep(t *testing.T) {
	w := newTeams(t, FeatureLevel)
	read := func(name string, line uint64, again int64) *statev1.Command {
		cmd := adopting(name)
		step := cmd.GetStep()
		step.RequestId = machinetest.Numbered(name, int(line))
		step.Observation.Position = &typesv1.Position{Source: "m/f", Major: line, Global: true}
		step.Observation.Reading = &typesv1.Reading{First: true, Last: true, Mapping: 1, Again: again}
		return cmd
	}
	w.Do(read("loan", 1, 0))
	w.Do(read("order", 2, 0))
	if res := w.Do(read("order", 3, 1)).(*StepResult); len(res.Reading.GetReplaced()) == 0 {
		t.Fatalf("the identifier was not replaced: %+v", res)
	}
	var ids []string
	for _, h := range w.s.Held(key1) {
		ids = append(ids, h.RequestID)
	}
	if !slices.Equal(ids, []string{"loan1", "order3"}) {
		t.Errorf("the held steps are %q", ids)
	}
}

// A command that names specifications does nothing to the instances of others, whatever came before it.
func TestCommandsOfLimitedCallers(t *testing.T) {
	loan := SpecKey{Namespace: "default", Name: "loan", Version: 1}
	only := []string{"order"}
	newWorld := func(t testing.TB) (*log, *Shard) {
		l, s := newOrders(t, learning)
		def := machinetest.Order()
		def.Name = "loan"
		l.Do(installCommand(loan, machinetest.Inline(t, content(def)), learning, 1))
		l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "i1"}))
		l.Do(initCommand(key2, &statev1.InitInstance{Spec: "loan", SpecVersion: 1, RequestId: "i2"}))
		return l, s
	}
	for name, command := range map[string]func(Key) *statev1.Command{
		"step": func(k Key) *statev1.Command {
			return stepCommand(k, "pay", "paid", &statev1.Step{RequestId: "s", Specs: only})
		},
		"delete": func(k Key) *statev1.Command {
			return deleteCommand(k, &statev1.DeleteInstance{RequestId: "d", Specs: only})
		},
		"mock": func(k Key) *statev1.Command {
			return mockCommand(k, &statev1.MockInstance{Spec: "order", SpecVersion: 1, State: "paid", RequestId: "m", Specs: only})
		},
	} {
		t.Run(name, func(t *testing.T) {
			l, s := newWorld(t)
			l.Do(command(key1))
			before := machinetest.Body(t, s)
			l.Refused(typesv1.Reason_REASON_PERMISSION_DENIED, command(key2))
			if machinetest.Body(t, s) != before {
				t.Error("the refused command changed the state")
			}
		})
	}
	t.Run("held", func(t *testing.T) {
		l, s := newOrders(t, learning)
		def := machinetest.Order()
		def.Name = "loan"
		l.Do(installCommand(loan, machinetest.Inline(t, content(def)), learning, 1))
		early := func(k Key) *statev1.Command {
			return stepCommand(k, "pay", "paid", &statev1.Step{RequestId: "s", After: []string{spec.Initialisation}, Specs: only})
		}
		l.Do(early(key1))
		l.Do(early(key2))
		l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "i1"}))
		l.Do(initCommand(key2, &statev1.InitInstance{Spec: "loan", SpecVersion: 1, RequestId: "i2"}))
		own, _ := s.Instance(key1)
		other, _ := s.Instance(key2)
		if own.Seq != 2 || other.Seq != 1 {
			t.Errorf("the held steps led to seq %d and %d", own.Seq, other.Seq)
		}
	})
}
