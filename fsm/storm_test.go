package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// newLookedUp returns a shard that looks up the steps of a specification.
func newLookedUp(t testing.TB, def *typesv1.Specification) (*log, *Shard) {
	t.Helper()
	def.FirstModel = typesv1.FirstModel_FIRST_MODEL_SPECIFICATION
	own := []model.Transition{model.Init(def.GetInitialState())}
	for _, tr := range def.GetTransitions() {
		own = append(own, machine.TransitionOf(tr))
	}
	c := content(def, own...)
	var err error
	if c.FrontierTable, err = FrontierTableOf(def); err != nil {
		t.Fatal(err)
	}
	l, s := newShardLog(t)
	l.Do(installCommand(orderKey, machinetest.Inline(t, c), sealed, 1))
	return l, s
}

// run begins an order and takes steps, given as pairs of an action and a state, in one entry.
func (l *log) run(id string, steps ...string) *StepResult {
	key := Key{Namespace: "default", ID: id}
	cmds := []*statev1.Command{initCommand(key, &statev1.InitInstance{Spec: "order", SpecVersion: 1})}
	for pair := range slices.Chunk(steps, 2) {
		cmds = append(cmds, stepCommand(key, pair[0], pair[1], &statev1.Step{}))
	}
	return l.Entry(cmds...)[len(cmds)-1].Value.(*StepResult)
}

func TestALookUpNeedsNoSecondEntry(t *testing.T) {
	l, s := newLookedUp(t, machinetest.Order())
	res := l.run("k", "pay", "shipped")
	if res.Conformance != conformance.Forbidden || !res.Rejected || s.Stats().Awaiting != 0 {
		t.Errorf("got %+v with %+v", res, s.Stats())
	}
	sentence := res.Judgement.GetExplanation()
	if want := `Action "pay" leads from "new" to "paid", not to "shipped".`; sentence != want {
		t.Errorf("got %q, want %q", sentence, want)
	}
	if bytes.Contains(machinetest.Dump(t, s), []byte(sentence)) {
		t.Error("the state has the sentence, so no release could word it differently")
	}
}

func TestALaggingLeaderBringsNoOldRulesBack(t *testing.T) {
	l, s := newLookedUp(t, machinetest.Order())
	l.run(key1.ID)
	restored := NewShard()
	if err := restored.Restore(bytes.NewReader(machinetest.Dump(t, s))); err != nil {
		t.Fatal(err)
	}
	entry := machinetest.Marshal(t, &statev1.Entry{FeatureLevel: 1, Commands: []*statev1.Command{stepCommand(key1, "pay", "payed", &statev1.Step{})}})
	for _, s := range []*Shard{s, restored} {
		if res, err := s.Apply(l.Index+1, entry); err != nil || res[0].Value.(*StepResult).Conformance != conformance.Forbidden {
			t.Errorf("got %v, %v", machinetest.DescribeAll(res, describe), err)
		}
	}
}

// TestAFloodOfNamesHidesNoBug: bugs from before and after a flood stay listed, and every step is counted once.
func TestAFloodOfNamesHidesNoBug(t *testing.T) {
	long.Only(t)
	const flood = MaxDeviations + 1500
	l, s := newLookedUp(t, machinetest.Order())
	l.run("early", "ship", "shipped")
	for i := range flood {
		l.Now = l.Now.Add(time.Millisecond)
		l.run(machinetest.Numbered("k", i), "pay", machinetest.Numbered("paid-", i), "ship", machinetest.Numbered("shipped-", i))
	}
	l.run("late", "pay", "shipped")
	l.run("typo", "pay", "payed")
	overflow := s.Overflow("default", "order")
	if len(overflow) != 1 || overflow[0].Counts.GetForbiddenSteps() != overflow[0].Counts.GetSteps() {
		t.Fatalf("the overflow is %v", overflow)
	}
	steps, listed := overflow[0].Counts.GetSteps(), map[string]bool{}
	for _, d := range s.Deviations("default", "order") {
		steps, listed[d.First.ID] = steps+d.Count+d.Consequences.GetCount(), true
	}
	if steps != 2*flood+3 || len(listed) > MaxDeviations || !listed["early"] || !listed["late"] || !listed["typo"] {
		t.Errorf("%d steps in %d deviations; early %t, late %t, typo %t", steps, len(listed), listed["early"], listed["late"], listed["typo"])
	}
	if n := s.Stats().Outbox; n != judge.FloodFrom+1 {
		t.Errorf("the catalog gets %d deviations", n)
	}
	s.records, s.live = NewShard().records, 0 // they would only make the snapshot slow
	if err := s.Restore(bytes.NewReader(machinetest.Dump(t, s))); err != nil || !proto.Equal(s.Overflow("default", "")[0].Counts, overflow[0].Counts) {
		t.Errorf("the snapshot has the overflow %v: %v", s.Overflow("default", ""), err)
	}
}

func TestASnapshotKeepsItsCounts(t *testing.T) {
	l, s := newLookedUp(t, machinetest.Order())
	l.run("a", "pay", "payed", "ship", "shipped")
	want, snap := machinetest.Hash(t, s), s.Snapshot()
	defer snap.Release()
	l.run("b", "pay", "payed", "ship", "sent")
	if _, got, err := HashOf(snap); err != nil || got != want || s.Deviations("default", "")[0].Consequences.GetCount() != 2 {
		t.Errorf("a later step changed the snapshot, or was not counted: %v", err)
	}
}

func TestTimeoutsPushNoDeviationOut(t *testing.T) {
	const kept = 100
	def := machinetest.Order()
	def.TransitionTimeout = durationpb.New(time.Minute)
	l, s := newLookedUp(t, def)
	s.judge.Reports.Retain(kept)
	l.run("bad", "ship", "shipped")
	for i := range 3 * kept {
		l.run(machinetest.Numbered("k", i))
	}
	l.Now = l.Now.Add(time.Hour)
	due, _ := s.Due(l.Now, 3*kept)
	for i, d := range due {
		if l.Do(d.Command()); i == kept {
			if err := s.Restore(bytes.NewReader(machinetest.Dump(t, s))); err != nil {
				t.Fatal(err)
			}
		}
	}
	page := func(kind typesv1.ReportKind) ReportPage {
		return s.Reports(0, ReportFilter{Kinds: []typesv1.ReportKind{kind}}, 3*kept)
	}
	if p := page(typesv1.ReportKind_REPORT_KIND_DEVIATION); len(p.Reports) != 1 || len(p.Gaps) != 0 {
		t.Errorf("%d deviations, with the gaps %v", len(p.Reports), p.Gaps)
	}
	if p := page(typesv1.ReportKind_REPORT_KIND_TIMEOUT); len(p.Reports) != kept || len(p.Gaps) != 1 {
		t.Errorf("%d timeouts, with the gaps %v", len(p.Reports), p.Gaps)
	}
}

// TestBehindComparesTheBody: a step fails if another body has taken the request id of the step before it.
func TestBehindComparesTheBody(t *testing.T) {
	l, _ := newLookedUp(t, machinetest.Order())
	l.run(key1.ID)
	stored := stepCommand(key1, "pay", "paid", &statev1.Step{RequestId: "two", EventTime: 7})
	l.Do(stored)
	ship := stepCommand(key1, "ship", "shipped", &statev1.Step{ExpectedSeq: 3})
	PutBehind(ship.GetStep(), &statev1.Step{RequestId: "two", Action: "other"}, FeatureLevel)
	l.Refused(typesv1.Reason_REASON_SEQUENCE_MISMATCH, ship)
	PutBehind(ship.GetStep(), stored.GetStep(), FeatureLevel)
	l.Do(ship)
}

// BenchmarkBadDeploy reports the bytes in the store, before compression, of an order with a UUID, 200 B of metadata and eight steps, all but the
// first of which are allowed or forbidden.
func BenchmarkBadDeploy(b *testing.B) {
	const orders, steps = 20_000, 7
	def := &typesv1.Specification{Name: "order", InitialState: "status-0"}
	for i := range steps {
		def.Transitions = append(def.Transitions, &typesv1.Transition{From: machinetest.Numbered("status-", i), Action: machinetest.Numbered("action-", i), To: machinetest.Numbered("status-", i+1)})
	}
	for _, kind := range []string{"allowed", "renamed-actions", "renamed-states", "ever-new-states"} {
		b.Run(kind, func(b *testing.B) {
			for b.Loop() {
				l, s := newLookedUp(b, def)
				for n := range orders {
					l.Now = l.Now.Add(time.Millisecond)
					key, meta := Key{Namespace: "default", ID: machinetest.RequestID(base, n)}, map[string]string{"note": strings.Repeat("x", 196)}
					cmds := []*statev1.Command{initCommand(key, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: machinetest.RequestID(l.Now, steps), Meta: meta})}
					for i, t := range def.GetTransitions() {
						action, to := t.GetAction(), t.GetTo()
						switch kind {
						case "renamed-actions":
							action += "-v2"
						case "renamed-states":
							to += "-v2"
						case "ever-new-states":
							to += fmt.Sprintf("-%08x", n)
						}
						cmds = append(cmds, stepCommand(key, action, to, &statev1.Step{RequestId: machinetest.RequestID(l.Now, i)}))
					}
					l.Entry(cmds...)
				}
				mustCheckpoint(b, s)
				stored := 0
				if err := s.Store().Scan([]byte(recordstore.AfterHead), []byte{0xff}, false, func(key, value []byte) bool { stored += len(key) + len(value); return true }); err != nil {
					b.Fatal(err)
				}
				b.ReportMetric(float64(stored)/orders, "B/instance")
			}
		})
	}
}
