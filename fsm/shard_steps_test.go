package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/reports"
	"github.com/spexio/spex/internal/wire/protocol"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// TestDeleteAtAStep: a deletion that names the last step does nothing to an instance that has taken another
// step, nor to a later instance of that identifier.
func TestDeleteAtAStep(t *testing.T) {
	l, s := newOrders(t, learning)
	key := key1
	first := l.Do(initCommand(key, &statev1.InitInstance{Spec: "order", SpecVersion: 1})).(*StepResult)
	del := func(incarnation, seq uint64) *DeleteResult {
		return l.Do(deleteCommand(key, &statev1.DeleteInstance{Incarnation: incarnation, LastSeq: seq})).(*DeleteResult)
	}
	l.Do(stepCommand(key, "pay", "paid", &statev1.Step{}))
	before := machinetest.Body(t, s)
	for _, seq := range []uint64{1, 3} {
		if res := del(first.Ref.Incarnation, seq); res.Deleted || machinetest.Body(t, s) != before {
			t.Fatalf("a deletion at seq %d of an instance at 2 did something: %+v", seq, res)
		}
	}
	if res := del(first.Ref.Incarnation, 2); !res.Deleted {
		t.Fatalf("got %+v", res)
	}
	again := l.Do(initCommand(key, &statev1.InitInstance{Spec: "order", SpecVersion: 1})).(*StepResult)
	if res := del(first.Ref.Incarnation, 1); res.Deleted {
		t.Fatal("a later incarnation was deleted")
	}
	if v, ok := s.Instance(key); !ok || v.Incarnation != again.Ref.Incarnation {
		t.Fatalf("got %+v, %v", v, ok)
	}
}

// TestDeleteAtAStepIsAnotherRequest: the step is part of the body of the request.
func TestDeleteAtAStepIsAnotherRequest(t *testing.T) {
	l, _ := newOrders(t, learning)
	key, id := key1, machinetest.RequestID(base, 7)
	l.Do(initCommand(key, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
	cmd := func(seq uint64) *statev1.Command {
		return deleteCommand(key, &statev1.DeleteInstance{RequestId: id, LastSeq: seq})
	}
	l.Do(cmd(9))
	if res := l.Do(cmd(9)).(*DeleteResult); !res.Duplicate || res.Deleted {
		t.Fatalf("the repetition got %+v", res)
	}
	if res := l.Entry(cmd(1))[0]; res.Err == nil {
		t.Fatalf("the id was taken for another step: %+v", res.Value)
	}
}

// TestScanSaysWhatIsTerminal: a state is terminal once the model leads to it and not away from it. Scan and
// List return the same instances.
func TestScanSaysWhatIsTerminal(t *testing.T) {
	l, s := newOrders(t, learning)
	for i := range 3 {
		key := machine.Key{Namespace: "default", ID: fmt.Sprint("i", i)}
		l.Do(initCommand(key, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
		if i > 0 {
			l.Do(stepCommand(key, "pay", "paid", &statev1.Step{}))
			if list, _, _ := s.Scan("default", "", "paid", "", 1); list[0].Terminal {
				t.Error("a state that the specification can leave is terminal")
			}
			l.Do(stepCommand(key, "ship", "shipped", &statev1.Step{}))
		}
		if i > 1 {
			l.Do(deleteCommand(key, &statev1.DeleteInstance{}))
		}
	}
	list, last, more := s.Scan("default", "", "", "", 10)
	var terminal []bool
	for _, c := range list {
		terminal = append(terminal, c.Terminal)
	}
	if !slices.Equal(terminal, []bool{false, true}) || last != "i1" || more {
		t.Errorf("got %v, %q, %v", terminal, last, more)
	}
	listed, _, _ := s.List("default", "", "", "", 10)
	if len(listed) != len(list) {
		t.Errorf("List has %d instances and Scan %d", len(listed), len(list))
	}
	if list, last, more := s.Scan("default", "", "", "", 1); len(list) != 1 || list[0].Key.ID != "i0" || last != "i0" || !more {
		t.Errorf("got %v, %q, %v", list, last, more)
	}
	if list, _, more := s.Scan("other", "", "", "", 10); len(list) != 0 || more {
		t.Errorf("another namespace has %v", list)
	}
}

// A command that names specifications does nothing to the instances of others, whatever came before it.
func TestCommandsOfLimitedCallers(t *testing.T) {
	loan := machine.SpecKey{Namespace: "default", Name: "loan", Version: 1}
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
	for name, command := range map[string]func(machine.Key) *statev1.Command{
		"step": func(k machine.Key) *statev1.Command {
			return stepCommand(k, "pay", "paid", &statev1.Step{RequestId: "s", Specs: only})
		},
		"delete": func(k machine.Key) *statev1.Command {
			return deleteCommand(k, &statev1.DeleteInstance{RequestId: "d", Specs: only})
		},
		"mock": func(k machine.Key) *statev1.Command {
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
		early := func(k machine.Key) *statev1.Command {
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

// A mock replaces an existing instance, is answered once for each request, has an empty history that snapshots
// keep, and continues with seq 2.
func TestMock(t *testing.T) {
	l, s := newOrders(t, typesv1.ModelMode_MODEL_MODE_LEARNING)
	key := machine.Key{Namespace: "default", ID: "x"}
	mock := func(state, id string) *statev1.Command {
		return mockCommand(key, &statev1.MockInstance{Spec: machinetest.Order().GetName(), SpecVersion: 1, State: state, RequestId: id})
	}
	began := l.Do(initCommand(key, &statev1.InitInstance{Spec: machinetest.Order().GetName(), SpecVersion: 1, RequestId: "init"})).(*StepResult)
	first := l.Do(mock("xxx", "m1")).(*StepResult)
	if first.Duplicate || first.Ref.Incarnation <= began.Ref.Incarnation || first.Ref.Seq != 1 || first.State != "xxx" {
		t.Fatalf("the mock got %+v", first)
	}
	if v, ok := s.Instance(key); !ok || v.State != "xxx" || v.Seq != 1 || v.FirstKept != 2 || s.Stats().Instances != 1 {
		t.Fatalf("the instance is %+v", v)
	}
	again := NewShard()
	if err := again.Restore(bytes.NewReader(machinetest.Dump(t, s))); err != nil {
		t.Fatal(err)
	}
	if machinetest.Hash(t, again) != machinetest.Hash(t, s) {
		t.Error("a snapshot loses something of a mock")
	}
	if r := l.Do(mock("xxx", "m1")).(*StepResult); !r.Duplicate || r.Ref != first.Ref {
		t.Errorf("the same request got %+v", r)
	}
	l.Refused(typesv1.Reason_REASON_REQUEST_ID_REUSED, mock("yyy", "m1"))
	l.Refused(typesv1.Reason_REASON_SPECIFICATION_NOT_INSTALLED, mockCommand(key, &statev1.MockInstance{Spec: "none", SpecVersion: 1, State: "s"}))
	l.Refused(typesv1.Reason_REASON_INVALID_ARGUMENT, mock("", ""))
	// The request that began the previous instance is not applied again.
	if r := l.Do(initCommand(key, &statev1.InitInstance{Spec: machinetest.Order().GetName(), SpecVersion: 1, RequestId: "init"})).(*StepResult); !r.Duplicate {
		t.Errorf("a late init got %+v", r)
	}
	if r := l.Do(stepCommand(key, "a", "z", &statev1.Step{})).(*StepResult); r.Ref.Seq != 2 || r.From != "xxx" {
		t.Errorf("the step got %+v", r)
	}
	l.Refused(typesv1.Reason_REASON_SEQUENCE_MISMATCH, stepCommand(key, "a", "z", &statev1.Step{ExpectedSeq: 1}))
}

// Of two steps that were sent together, the second fails if another client took the place of the first, although it then
// has the right number. A repetition of both is answered, and one of which only the first was stored goes on.
func TestAStepBehindALostOneFails(t *testing.T) {
	l, _ := newOrders(t, sealed, model.Init("new"), payStep)
	l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "i"}))
	step := func(id string, seq uint64, behind string) *statev1.Command {
		return stepCommand(key1, "pay", "paid", &statev1.Step{RequestId: id, ExpectedSeq: seq, Behind: behind})
	}
	l.Do(step("other", 2, ""))
	for _, c := range []*statev1.Command{step("a", 2, ""), step("b", 3, "a")} {
		if e := l.Refused(typesv1.Reason_REASON_SEQUENCE_MISMATCH, c); e.CurrentSeq != 2 {
			t.Errorf("the step %s got %+v", c.GetStep().GetRequestId(), e)
		}
	}
	for _, duplicate := range []bool{false, true} {
		for i, c := range []*statev1.Command{step("c", 3, ""), step("d", 4, "c"), step("e", 5, "d")} {
			if res := l.Do(c).(*StepResult); res.Ref.Seq != uint64(3+i) || res.Duplicate != duplicate {
				t.Errorf("duplicate %t: step %d got %+v", duplicate, i, res)
			}
		}
	}
	if res := l.Do(step("f", 6, "e")).(*StepResult); res.Duplicate {
		t.Errorf("a step behind a stored one got %+v", res)
	}
}

func TestALinkEndsWithItsEntry(t *testing.T) {
	l, s := newOrders(t, sealed, model.Init("new"), payStep)
	l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
	step := func(link, needs uint64) *statev1.Command {
		cmd := stepCommand(key1, "pay", "paid", &statev1.Step{})
		cmd.Link, cmd.NeedsLink = link, needs
		return cmd
	}
	l.Entry(step(1, 0), step(2, 1))
	for _, res := range l.Entry(step(3, 2), step(0, 3)) {
		if res != (machine.Result{}) {
			t.Errorf("a step without its link got %+v", res)
		}
	}
	if v, _ := s.Instance(key1); v.Seq != 3 {
		t.Errorf("the instance has %d steps, want 3", v.Seq)
	}
}

// onlyInAccounts reports whether an entry counts requests whose responses have shown their outcome, or that other entries have too.
func onlyInAccounts(e *ledger.Entry) bool {
	o, isOutcome := e.Outcome()
	elsewhere := o == ledger.Held || o == ledger.LostStep
	return isOutcome && (!o.IsUnchecked() || o.IsRefusal() || elsewhere)
}

func TestANewWayToDropAStepIsUnaccounted(t *testing.T) {
	var a requestOutcomeCounter
	for name, res := range map[string]machine.Result{
		"no response":            {},
		"a response of no step":  {Value: &StepResult{}},
		"a new effect":           {Value: &StepResult{Ref: machine.StepRef{Seq: 3}, Effect: 99}},
		"dropped without a note": {Value: &StepResult{Ref: machine.StepRef{Seq: 3}, Effect: typesv1.Effect_EFFECT_OUT_OF_ORDER}},
	} {
		if got := a.outcomeOf(&statev1.Step{}, res); got != ledger.Unaccounted || !got.IsUnchecked() {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestRefusalsOfADrillAreItsOwn(t *testing.T) {
	for level, want := range map[uint32]string{feature.DrillRefusals - 1: "", feature.DrillRefusals: protocol.DrillSpec} {
		l, s := newShardLog(t)
		l.Level = level
		l.Entry(stepCommand(machine.Key{Namespace: "default", ID: protocol.DrillSpec + "-1"}, "pay", "paid", &statev1.Step{}))
		if entries, _ := s.Ledger("default", ""); len(entries) != 1 || entries[0].Spec != want {
			t.Errorf("level %d: %v", level, entries)
		}
	}
}

func TestRefusalsFillNoMemory(t *testing.T) {
	long.InGate(t)
	steps := long.Pick(5*ledger.MaxNamed+50, 12*ledger.MaxNamed) // more than either limit
	for name, vary := range map[string]func(i int, cmd *statev1.Command){
		"identifiers":    func(int, *statev1.Command) {},
		"namespaces":     func(i int, cmd *statev1.Command) { cmd.GetStep().Key.Namespace = fmt.Sprint("n", i) },
		"specifications": func(i int, cmd *statev1.Command) { cmd.GetStep().Specs = []string{fmt.Sprint("s", i)} },
		"sources": func(i int, cmd *statev1.Command) {
			cmd.GetStep().Observation = &statev1.Observation{Spec: "order", Position: &typesv1.Position{Source: fmt.Sprint("s", i), Major: 1}}
		},
	} {
		l, s := newOrders(t, typesv1.ModelMode_MODEL_MODE_LEARNING)
		s.retention.tombstones = settings.MinTombstones
		var cmds []*statev1.Command
		for i := range steps {
			cmds = append(cmds, stepCommand(machine.Key{Namespace: "default", ID: fmt.Sprint("unknown-", i)}, "pay", "paid", &statev1.Step{}))
			vary(i, cmds[i])
		}
		l.Entry(cmds...)
		var entries, awaited, counted int
		for e := range s.judge.Ledger.All() {
			entries, awaited, counted = entries+1, awaited+len(e.Awaited), counted+int(e.Count)
		}
		if counted != steps || s.records.Len() > settings.MinTombstones/2 {
			t.Errorf("%s: %d of %d steps are counted, and the shard has %d records", name, counted, steps, s.records.Len())
		}
		if entries > 5*ledger.MaxNamed+1 || awaited > ledger.MaxAwaited {
			t.Errorf("%s: %d entries await %d steps", name, entries, awaited)
		}
	}
}

func TestAHeldStepThatIsRemovedHasAnOutcome(t *testing.T) {
	ofProgram := func() *statev1.Command {
		return stepCommand(machine.Key{Namespace: "default", ID: "a"}, "fetch", "active", &statev1.Step{Stamp: "shop"})
	}
	again := []*statev1.Command{readingOf("job", "", "created", 0, 1)}
	ended := []*statev1.Command{deleteCommand(machine.Key{Namespace: "default", ID: "a"}, &statev1.DeleteInstance{}), machinetest.EraseEndedCommand(1, "default")}
	for name, c := range map[string]struct {
		held *statev1.Command
		then []*statev1.Command
		want ledger.Outcome
	}{
		"its instance is erased":     {ofProgram(), []*statev1.Command{machinetest.EraseCommand(1, "a")}, ledger.Deleted},
		"ended instances are erased": {ofProgram(), ended, ledger.LostStep},
		"its source reads again":     {readingOf("job", "fetch", "active", 1, 0), again, ledger.Repeated},
		"another source reads again": {ofProgram(), again, ledger.Held},
	} {
		for level, want := range map[uint32]uint64{feature.HeldCounted - 1: 0, feature.HeldCounted: 1} {
			l, s := newShardLog(t)
			l.Level = level
			l.Do(installFile(t, "job"))
			l.Do(readingOf("job", "", "created", 0, 0))
			c.held.GetStep().After = []string{"missing"}
			l.Do(c.held)
			l.Entry(c.then...)
			var got uint64
			entries, _ := s.Ledger("default", "")
			for _, e := range entries {
				if outcome, _ := e.Outcome(); outcome == c.want {
					got += e.Count
				}
			}
			if got != want {
				t.Errorf("%s, level %d: %d steps are %s, want %d", name, level, got, c.want, want)
			}
		}
	}
}

// The setting of the cluster reaches a shard through its log. The shard drops surplus reports at once. The
// setting and the ids of the dropped reports survive a snapshot.
func TestReportRetentionIsReplicated(t *testing.T) {
	l, s := newShardLog(t)
	for range 300 {
		s.judge.Report(&statev1.ReportRecord{Kind: typesv1.ReportKind_REPORT_KIND_DEVIATION})
	}
	set := func(n uint64) *statev1.Command {
		return &statev1.Command{Kind: &statev1.Command_SetRetention{SetRetention: &statev1.SetRetention{Reports: n}}}
	}
	l.Do(set(200))
	l.Refused(typesv1.Reason_REASON_INVALID_ARGUMENT, set(settings.MinReportRetention-1))
	l.Refused(typesv1.Reason_REASON_INVALID_ARGUMENT, set(settings.MaxReportRetention+1))
	restored := NewShard()
	if err := restored.Restore(bytes.NewReader(machinetest.Dump(t, s))); err != nil {
		t.Fatal(err)
	}
	for name, m := range map[string]*Shard{"applied": s, "restored": restored} {
		p := m.Reports(0, reports.Filter{}, 1000)
		if len(p.Reports) != 200 || p.Reports[0].GetId() != 101 || len(p.Gaps) != 1 || p.Gaps[0].Through != 100 || m.Retention().ReportRetention != 200 || m.LastReport() != 300 {
			t.Errorf("%s: %d reports from %v, gaps %+v, retention %d, last %d", name, len(p.Reports), p.Reports[0].GetId(), p.Gaps, m.Retention().ReportRetention, m.LastReport())
		}
	}
	if machinetest.Hash(t, s) != machinetest.Hash(t, restored) {
		t.Error("the restored state has another hash")
	}
}
