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
	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/seed"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/reports"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// TestSealProperty runs a catalog with some shards, whose leaders hand over and adopt models in any order,
// late, twice, and with an old view of the catalog. It checks two promises: a step that was acknowledged as
// learned is in every model that is sealed later, and no shard judges by a sealed model without that step.
func TestSealProperty(t *testing.T) {
	long.Checks(t, 25)
	rapid.Check(t, func(rt *rapid.T) {
		w := newSealWorld(t, rt)
		for range rapid.IntRange(10, 120).Draw(rt, "moves") {
			w.move()
		}
		// At the end all leaders reach the catalog, and a seal completes.
		w.catalog.Do(machinetest.ChangeModeCommand(orderKey, sealing, time.Minute, 0))
		for range 4 {
			for _, s := range w.shards {
				w.handOver(s, 1000)
				w.follow(s, w.cat)
			}
		}
		w.check()
		if st, _ := w.cat.Model(orderKey); st.Mode != sealed || len(st.Acknowledged) != len(w.shards) {
			rt.Fatalf("the seal does not end: %+v", st)
		}
		for _, s := range w.shards {
			if st, found := s.shard.Spec(orderKey); !found || st.Mode != sealed || st.Installed && st.Learned != 0 {
				rt.Fatalf("shard %d ends as %+v", s.id, st)
			}
		}
	})
}

type sealShard struct {
	*log
	shard *Shard
	id    uint32
	next  int
}

type sealWorld struct {
	*rapid.T
	catalog *log
	cat     *catalog.Catalog
	shards  []*sealShard
	// late has reports that reach the catalog a second time, later.
	late []*statev1.Command
	// old is a state of the catalog that the leader of a shard may still have.
	old []byte
	// learned has the steps that callers know as learned.
	learned map[model.Transition]bool
}

func newSealWorld(t *testing.T, rt *rapid.T) *sealWorld {
	w := &sealWorld{T: rt, learned: map[model.Transition]bool{}}
	shards := uint32(rapid.IntRange(1, 4).Draw(rt, "shards"))
	w.catalog, w.cat = newFormed(t, shards)
	for id := range shards {
		l, s := newShardLog(t)
		w.shards = append(w.shards, &sealShard{log: l, shard: s, id: id + 1})
	}
	w.old = machinetest.Dump(t, w.cat)
	return w
}

// oldView is the view of the catalog that the leader of a shard may still have.
func (w *sealWorld) oldView() *catalog.Catalog {
	c := catalog.New()
	if err := c.Restore(bytes.NewReader(w.old)); err != nil {
		w.Fatal(err)
	}
	return c
}

func (w *sealWorld) move() {
	s := w.shards[rapid.IntRange(0, len(w.shards)-1).Draw(w.T, "shard")]
	view := w.cat
	if rapid.IntRange(0, 2).Draw(w.T, "stale") == 0 {
		view = w.oldView()
	}
	switch rapid.IntRange(0, 11).Draw(w.T, "move") {
	case 0:
		w.old = machinetest.Dump(w.catalog, w.cat)
	case 1:
		w.catalog.Entry(machinetest.ChangeModeCommand(orderKey, sealing, time.Minute, 0))
	case 2:
		w.catalog.Entry(machinetest.ChangeModeCommand(orderKey, learning, 0, 0))
	case 3:
		w.catalog.Entry(machinetest.ImportCommand("order", machinetest.Inline(w.catalog, &statev1.ModelImport{Transitions: []*typesv1.Transition{machine.TransitionProto(w.transition())}})))
	case 4:
		if len(w.late) > 0 {
			w.catalog.Entry(w.late[rapid.IntRange(0, len(w.late)-1).Draw(w.T, "late")])
		}
	case 5, 6:
		w.handOver(s, rapid.IntRange(1, 3).Draw(w.T, "items"))
	case 7, 8:
		w.follow(s, view)
	case 9:
		w.judge(s)
	default:
		w.use(s, view)
	}
	w.check()
}

func (w *sealWorld) transition() model.Transition {
	name := func(label string) string { return rapid.SampledFrom([]string{"a", "b", "c"}).Draw(w.T, label) }
	return model.Transition{From: name("from"), Action: name("action"), To: name("to")}
}

// use begins an instance and sends steps to it. It installs the specification first if necessary.
func (w *sealWorld) use(s *sealShard, view *catalog.Catalog) {
	t := w.transition()
	key := machine.Key{Namespace: "default", ID: machinetest.Numbered("k", s.next)}
	s.next++
	begin := initCommand(key, &statev1.InitInstance{Spec: "order", SpecVersion: 1, InitialState: t.From})
	res := s.Entry(begin)[0]
	if refusal.ReasonOf(machinetest.AsErr(res)) == typesv1.Reason_REASON_SPECIFICATION_NOT_INSTALLED {
		w.install(s, view)
		res = s.Entry(begin)[0]
	}
	if res.Err != nil {
		return // the leader's view was too old to install
	}
	w.told(res)
	w.told(s.Entry(stepCommand(key, t.Action, t.To, &statev1.Step{}))[0])
}

// told records a step that the caller knows as OK while the shard is learning.
func (w *sealWorld) told(res machine.Result) {
	v := res.Value.(*StepResult)
	if v.Verdict == ok {
		w.learned[model.Transition{From: v.From, Action: v.Action, To: v.State}] = true
	}
}

func (w *sealWorld) install(s *sealShard, view *catalog.Catalog) {
	content, st, _ := view.ModelContent(orderKey, 0)
	p := machinetest.Inline(s.TB, &statev1.SpecificationContent{Specification: machinetest.Order(), Model: content})
	s.Entry(installCommand(orderKey, p, st.Mode, st.ModeRevision))
}

// handOver reports the oldest items; the acknowledgement may get lost.
func (w *sealWorld) handOver(s *sealShard, limit int) {
	items := s.shard.Outbox(limit)
	if len(items) == 0 {
		return
	}
	report := machinetest.ReportCommand(s.id, items)
	w.catalog.Do(report)
	w.late = append(w.late, report)
	if rapid.IntRange(0, 3).Draw(w.T, "lost") > 0 || limit == 1000 {
		s.Do(ackCommand(items[len(items)-1].GetId()))
	}
}

// follow does for one model what the leader of a shard does by its view of the catalog: it sends the delta, the
// mode, and the acknowledgement.
func (w *sealWorld) follow(s *sealShard, view *catalog.Catalog) {
	m, _ := view.Model(orderKey)
	st, known := s.shard.Spec(orderKey)
	closing := m.Mode == sealing || m.Mode == sealed
	if !known && !closing {
		return
	}
	if st.Installed && st.ModelVersion < m.Version {
		content, _, _ := view.ModelContent(orderKey, st.ModelVersion)
		s.Do(extendCommand(orderKey, machinetest.Inline(s.TB, content)))
	}
	if st.ModeRevision < m.ModeRevision {
		s.Do(modeCommand(orderKey, m.Mode, m.ModeRevision, m.Version))
	}
	st, _ = s.shard.Spec(orderKey)
	if closing && st.ModeRevision == m.ModeRevision && (m.Mode == sealed || !s.shard.Unsent(orderKey)) {
		ack := machinetest.ReportCommand(s.id, nil, &statev1.ModelAcknowledgement{Spec: orderKey.Proto(), ModeRevision: m.ModeRevision})
		w.catalog.Do(ack)
		w.late = append(w.late, ack)
	}
}

func (w *sealWorld) judge(s *sealShard) {
	for _, c := range s.shard.Cases(machine.StepRef{}, 3) {
		s.Do(verdictCommand(c.Ref, &typesv1.Judgement{Verdict: not, SpecVersion: 1, ModelVersion: c.ModelVersion, PendingVersion: c.PendingVersion}))
	}
}

func (w *sealWorld) check() {
	if st, _ := w.cat.Model(orderKey); st.Mode == sealed {
		w.holds("the catalog", w.cat)
	}
	for _, s := range w.shards {
		st, found := s.shard.Spec(orderKey)
		if !found || !st.Installed || st.Mode != sealed {
			continue
		}
		e, _ := s.shard.Evidence(orderKey, st.ModelVersion, 0)
		if sealedContent := w.sealedContent(st.ModeRevision); sealedContent != nil && len(e.Model) < len(sealedContent) {
			w.Fatalf("shard %d judges by %d transitions, %d are sealed", s.id, len(e.Model), len(sealedContent))
		}
		if st.Learned != 0 {
			w.Fatalf("shard %d has %d learned transitions that its sealed model misses", s.id, st.Learned)
		}
	}
}

// sealedContent returns the model of the revision, if the catalog still has that revision.
func (w *sealWorld) sealedContent(revision uint64) []model.Transition {
	list, st, _ := w.cat.ModelTransitions(orderKey)
	if st.ModeRevision != revision {
		return nil
	}
	return list
}

func (w *sealWorld) holds(who string, c *catalog.Catalog) {
	list, _, _ := c.ModelTransitions(orderKey)
	for t := range w.learned {
		if _, found := slices.BinarySearchFunc(list, t, model.Compare); !found {
			w.Fatalf("%s is sealed without %s, which was learned", who, fmt.Sprint(t))
		}
	}
}

// newNearlyFull returns a learning shard whose model can learn only this many transitions more.
func newNearlyFull(t *testing.T, room int) (*log, *Shard) {
	t.Helper()
	l, s := newShardLog(t)
	c := content(machinetest.Order())
	c.Model.Version = 1
	const limit = 20_000
	for i := range limit - room {
		c.Model.Transitions = append(c.Model.Transitions, &statev1.VersionedTransition{Transition: &typesv1.Transition{From: "a", Action: "x", To: machinetest.Numbered("s", i)}, Version: 1})
	}
	p, chunks, err := machine.NewPayload(c)
	if err != nil {
		t.Fatal(err)
	}
	l.stage(chunks...)
	l.Do(installCommand(orderKey, p, learning, 1))
	return l, s
}

// TestLearningStopsAtTheLimit: a model whose states carry data does not grow forever.
func TestLearningStopsAtTheLimit(t *testing.T) {
	l, s := newNearlyFull(t, 2)
	l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
	l.Do(stepCommand(key1, "x", "y", &statev1.Step{}))
	before := machinetest.Body(t, s)
	l.Refused(typesv1.Reason_REASON_MODEL_LIMIT, stepCommand(key1, "x", "z", &statev1.Step{RequestId: "r"}))
	l.Refused(typesv1.Reason_REASON_MODEL_LIMIT, initCommand(key2, &statev1.InitInstance{Spec: "order", SpecVersion: 1, InitialState: "z", RequestId: "r"}))
	if machinetest.Body(t, s) != before {
		t.Error("the refused step changed the state")
	}
	l.Do(initCommand(key2, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "r"})) // known, and the id was not used
}

// TestAbortedSealKeepsTheLimit: of the steps that waited for a seal, a model learns only as many as it has room for. The
// others are judged, since the shard has stored them.
func TestAbortedSealKeepsTheLimit(t *testing.T) {
	l, s := newNearlyFull(t, 2)
	l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
	l.Do(modeCommand(orderKey, sealing, 2, 0))
	for i := range 3 {
		l.Do(stepCommand(key1, "count", machinetest.Numbered("n", i), &statev1.Step{}))
	}
	settled := l.Do(modeCommand(orderKey, learning, 3, 0)).(*ModeResult).Settled
	if st, _ := s.Spec(orderKey); len(settled) != 1 || st.Learned != 2 {
		t.Errorf("the model learned %d transitions, and has %d new ones, want 1 and 2", len(settled), st.Learned)
	}
	for _, c := range s.Cases(machine.StepRef{}, 10) {
		l.Do(verdictCommand(c.Ref, &typesv1.Judgement{Verdict: still, SpecVersion: 1, ModelVersion: c.ModelVersion, PendingVersion: c.PendingVersion}))
	}
	if n := s.Stats().Awaiting; n != 0 {
		t.Errorf("%d steps never get a verdict", n)
	}
}

// newOwnNames returns a shard whose learned model begins in a state with a name of its own, with one instance.
func newOwnNames(t *testing.T, mode typesv1.ModelMode, more ...model.Transition) (*log, *Shard) {
	c := content(machinetest.Order(), append(more, model.Init("fresh"))...)
	var err error
	if c.FrontierTable, err = FrontierTableOf(machinetest.Order()); err != nil {
		t.Fatal(err)
	}
	l, s := newShardLog(t)
	l.Do(installCommand(orderKey, machinetest.Inline(t, c), mode, 1))
	l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, InitialState: "fresh"}))
	return l, s
}

func wantOneForbidden(t *testing.T, s *Shard) {
	t.Helper()
	list, counted := s.Deviations("default", ""), s.TakeActivity()[judge.TalliedSpec(orderKey)]
	if len(list) != 1 || list[0].Conformance != conformance.Forbidden || list[0].Count != 1 || counted.Forbidden != 1 {
		t.Errorf("listed are %+v, counted %+v", list, counted)
	}
}

func TestAForbiddenStepDuringAnAbortedSeal(t *testing.T) {
	for name, learned := range map[string][]model.Transition{"waits": nil, "learned before": {{From: "fresh", Action: "ship", To: "gone"}}} {
		t.Run(name, func(t *testing.T) {
			l, s := newOwnNames(t, learning, learned...)
			l.Do(modeCommand(orderKey, sealing, 2, 1))
			l.Do(stepCommand(key1, "ship", "gone", &statev1.Step{}))
			l.Do(modeCommand(orderKey, learning, 3, 1))
			wantOneForbidden(t, s)
		})
	}
}

func TestARunViolationOutlivesItsInstance(t *testing.T) {
	l, s := newOwnNames(t, sealed)
	res := l.Do(stepCommand(key1, "ship", "gone", &statev1.Step{})).(*StepResult)
	l.Do(deleteCommand(key1, &statev1.DeleteInstance{}))
	if err := s.Restore(bytes.NewReader(machinetest.Dump(t, s))); err != nil {
		t.Fatal(err)
	}
	l.Do(verdictCommand(res.Ref, &typesv1.Judgement{Verdict: still, Reason: model.ReasonUnreachableSource, SpecVersion: 1, ModelVersion: 1}))
	wantOneForbidden(t, s)
}

func TestLostStepsStayWithTheirSpecification(t *testing.T) {
	l, s := newOwnNames(t, learning)
	l.Do(stepCommand(key1, "ship", "gone", &statev1.Step{RequestId: "b", After: []string{"a"}}))
	l.Do(deleteCommand(key1, &statev1.DeleteInstance{}))
	l.Now = l.Now.Add(time.Hour)
	l.Do(Due{Ref: machine.StepRef{Key: key1}, Held: true}.Command())
	if own, other := s.Lost(key1, []string{"order"}), s.Lost(key1, []string{"other"}); len(own) != 1 || len(other) != 0 {
		t.Errorf("its callers see %v, and others %v", own, other)
	}
	l.Do(installCommand(machine.SpecKey{Namespace: "default", Name: "other", Version: 1}, machinetest.Inline(t, content(machinetest.Order())), learning, 1))
	l.Do(initCommand(key1, &statev1.InitInstance{Spec: "other", SpecVersion: 1}))
	if lost := s.Lost(key1, nil); len(lost) != 0 {
		t.Errorf("an instance of another specification has %v", lost)
	}
}

func TestALostStepThatWaitsAgainIsNotLost(t *testing.T) {
	l, s := newOwnNames(t, sealed)
	pay := stepCommand(key1, "pay", "", &statev1.Step{RequestId: "b", After: []string{"a"}})
	l.Do(pay)
	l.Now = l.Now.Add(time.Hour)
	l.Do(Due{Ref: machine.StepRef{Key: key1}, Held: true}.Command())
	before := s.Lost(key1, nil)
	l.Do(pay)
	if v, _ := s.Instance(key1); len(before) != 1 || len(v.Lost) != 0 || len(v.Held) != 1 {
		t.Errorf("lost were %v, and are %v; held are %v", before, v.Lost, v.Held)
	}
}

// drawTransitions draws a small system with internal steps.
func drawTransitions(t *rapid.T, what string) []*typesv1.Transition {
	var list []*typesv1.Transition
	for range rapid.IntRange(1, 8).Draw(t, what) {
		next := &typesv1.Transition{
			From: rapid.SampledFrom([]string{"s0", "s1", "s2", "s3"}).Draw(t, "from"), Action: rapid.SampledFrom([]string{"a", "b", "c", spec.Internal}).Draw(t, "action"),
			To: rapid.SampledFrom([]string{"s0", "s1", "s2", "s3"}).Draw(t, "to"),
		}
		if len(list) == 0 {
			next.From = "s0"
		}
		if !slices.ContainsFunc(list, func(o *typesv1.Transition) bool { return machine.TransitionOf(o) == machine.TransitionOf(next) }) {
			list = append(list, next)
		}
	}
	return list
}

// walk is the run of one instance, as the test knows it.
type walk struct {
	key machine.Key
	run []string
	// left is set once a step was not in the model.
	left, anywhere bool
}

// TestFrontiersEqualTheModels: the frontier of an instance that has left the model is the one that model.Follow
// computes for its whole run, and the shard finds the violations that Follow finds. This holds whatever the
// instances do, however often the shard is restored from a snapshot, and also when the history is not kept.
func TestFrontiersEqualTheModels(t *testing.T) {
	long.Only(t)
	tally := map[string]int{}
	property := func(rt *rapid.T) {
		l, s := newShardLog(t)
		def := &typesv1.Specification{Name: "order", InitialState: "s0", Transitions: drawTransitions(rt, "specification"), HistoryLimit: uint32(rapid.SampledFrom([]int{3, 100}).Draw(rt, "history"))}
		table, err := FrontierTableOf(def)
		if err != nil {
			rt.Fatal(err)
		}
		parsed, err := spec.FromProto(def)
		if err != nil {
			rt.Fatal(err)
		}
		fs := model.NewFrontiers(parsed)
		known := map[model.Transition]bool{model.Init("s0"): true}
		for _, tr := range drawTransitions(rt, "model") {
			known[machine.TransitionOf(tr)] = true
		}
		c := content(def, sortedTransitions(known)...)
		c.FrontierTable = table
		l.Do(installCommand(orderKey, machinetest.Inline(t, c), sealed, 1))
		walks := []*walk{{key: key1}, {key: key2, anywhere: true}}
		l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
		l.Do(mockCommand(key2, &statev1.MockInstance{Spec: "order", SpecVersion: 1, State: "s1"}))
		for range rapid.IntRange(1, 14).Draw(rt, "steps") {
			w := rapid.SampledFrom(walks).Draw(rt, "instance")
			v, _ := s.Instance(w.key)
			next := model.Transition{
				From: v.State, Action: rapid.SampledFrom([]string{"a", "b", "c", "evil", spec.Internal}).Draw(rt, "action"),
				To: rapid.SampledFrom([]string{"s0", "s1", "s2", "s3", "new"}).Draw(rt, "state"),
			}
			res := l.Do(stepCommand(w.key, next.Action, next.To, &statev1.Step{Stamp: oneThread})).(*StepResult)
			w.run = append(w.run, next.Action)
			leaves := !w.left && !known[next]
			w.left = w.left || leaves
			if rapid.IntRange(0, 3).Draw(rt, "restore") == 0 {
				if err := s.Restore(bytes.NewReader(machinetest.Dump(t, s))); err != nil {
					rt.Fatal(err)
				}
			}
			v, _ = s.Instance(w.key)
			got, anywhere, followed := v.Frontier()
			if followed != w.left {
				rt.Fatalf("%v: followed=%t after %v", w.key, followed, w.run)
			}
			if !followed {
				continue
			}
			from := fs.Start()
			run := w.run
			if leaves {
				// Steps that are not kept when the instance leaves the model are not known.
				first := 2
				if v.FirstKept > 1 {
					from, w.anywhere, first = fs.Anywhere(), true, max(2, int(v.FirstKept))
				}
				w.run = run[first-2:]
				run = w.run
			}
			if w.anywhere {
				from = fs.Anywhere()
			}
			if leaves && fs.Follow(from, run[:len(run)-1]).Violation != model.NoViolation {
				// The sealed model had a forbidden run, so somebody has answered for it.
				if v := res.RunViolation; v != nil && v.GetSeq() != res.Ref.Seq {
					rt.Fatalf("%v: %v blames a step of the model in %v", w.key, v, run)
				}
				return
			}
			want := fs.Follow(from, run)
			if anywhere != w.anywhere || !got.Equal(want.Frontier) {
				rt.Fatalf("%v: at %v (anywhere %t) after %v, want %v", w.key, got, anywhere, run, want.Frontier)
			}
			tally[fmt.Sprint(want.Violation, " ", w.anywhere)]++
			if (want.Violation == model.NoViolation) != (res.RunViolation == nil) || res.RunViolation.GetKind() != judge.ViolationKindOf(want.Violation) {
				rt.Fatalf("%v: %v after %v, want %v", w.key, res.RunViolation, run, want.Violation)
			}
			if res.RunViolation == nil {
				continue
			}
			if at := int(v.Seq) - len(run) + 1 + want.At; int(res.RunViolation.GetSeq()) != at || v.RunViolation.GetExplanation() != res.RunViolation.GetExplanation() || res.RunViolation.GetExplanation() == "" {
				rt.Fatalf("%v: %v and %v after %v, want it at %d", w.key, res.RunViolation, v.RunViolation, run, at)
			}
			if len(run) <= judge.MaxLastActions && !w.anywhere && def.GetHistoryLimit() == 100 && res.RunViolation.GetExplanation() != want.Sentence {
				rt.Fatalf("%q, want %q", res.RunViolation.GetExplanation(), want.Sentence)
			}
		}
	}
	// The rarest kind comes about once in a hundred runs.
	for range seed.Rounds(10) {
		rapid.Check(t, property)
	}
	for _, kind := range []string{"NONE false", "NONE true", "FORBIDDEN false", "FORBIDDEN true", "NOT_EQUIVALENT false"} {
		if tally[kind] == 0 {
			t.Errorf("no example of %s: %v", kind, tally)
		}
	}
}

// TestFrontierIsBounded: with a specification of very many places, the stored frontier of an instance stays
// small, and the shard can still find a violation.
func TestFrontierIsBounded(t *testing.T) {
	// After "a" the instance is in any of 3,000 places, every second of which allows "b".
	def := &typesv1.Specification{Name: "order", InitialState: "s0"}
	for i := range 3000 {
		name := fmt.Sprint("p", i)
		def.Transitions = append(def.Transitions, &typesv1.Transition{From: "s0", Action: "a", To: name}, &typesv1.Transition{From: name, Action: fmt.Sprint("end", i), To: "over"})
	}
	table, err := FrontierTableOf(def)
	if err != nil {
		t.Fatal(err)
	}
	l, s := newShardLog(t)
	c := content(def, model.Init("s0"))
	c.FrontierTable = table
	p, chunks, err := machine.NewPayload(c)
	if err != nil {
		t.Fatal(err)
	}
	for _, chunk := range chunks {
		l.Do(machinetest.ChunkCommand(chunk))
	}
	l.Do(installCommand(orderKey, p, sealed, 1))
	l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
	l.Do(stepCommand(key1, "a", "x", &statev1.Step{}))
	at := func() model.Frontier {
		v, _ := s.Instance(key1)
		f, _, _ := v.Frontier()
		return f
	}
	if n := len(at().Strict); n != len(table.GetPlaces()) {
		t.Fatalf("in %d places, want all %d", n, len(table.GetPlaces()))
	}
	if raw, _ := at().MarshalBinary(); len(raw) > 16 {
		t.Fatalf("it takes %d bytes", len(raw))
	}
	l.Do(stepCommand(key1, "end7", "y", &statev1.Step{}))
	if f := at(); len(f.Strict) != 1 {
		t.Fatalf("then in %v", f)
	}
	res := l.Do(stepCommand(key1, "end7", "y", &statev1.Step{})).(*StepResult)
	if v := res.RunViolation; v.GetSeq() != 4 || !strings.Contains(v.GetExplanation(), `"end7"`) {
		t.Fatalf("%v", v)
	}
}

// TestRunsNameTheirPart: although the stored table has no names of states, the explanation of a run names the
// part of the specification that forbids the last step.
func TestRunsNameTheirPart(t *testing.T) {
	part := func(name, from, action, to string) *typesv1.SpecificationPart {
		return &typesv1.SpecificationPart{Name: name, InitialState: from, Transitions: []*typesv1.Transition{{From: from, Action: action, To: to}}}
	}
	sp, err := spec.FromProto(&typesv1.Specification{Name: "order", Parts: []*typesv1.SpecificationPart{part("invoice", "open", "pay", "paid"), part("parcel", "packed", "send", "sent")}})
	if err != nil {
		t.Fatal(err)
	}
	def := sp.Proto()
	c := content(def, model.Init(def.GetInitialState()))
	if c.FrontierTable, err = FrontierTableOf(def); err != nil {
		t.Fatal(err)
	}
	l, s := newShardLog(t)
	l.Do(installCommand(orderKey, machinetest.Inline(t, c), learning, 1))
	l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
	l.Do(stepCommand(key1, "pay", "paid, packed", &statev1.Step{}))
	res := l.Do(stepCommand(key1, "pay", "paid, packed", &statev1.Step{})).(*StepResult)
	const want = `the part "invoice" is in state "paid"`
	if got := res.RunViolation.GetExplanation(); !strings.Contains(got, want) {
		t.Errorf("got %q", got)
	}
	if err := s.Restore(bytes.NewReader(machinetest.Dump(t, s))); err != nil {
		t.Fatal(err)
	}
	if v, _ := s.Instance(key1); !strings.Contains(v.RunViolation.GetExplanation(), want) {
		t.Errorf("after a restart: %q", v.RunViolation.GetExplanation())
	}
}

// TestDamagedTrails: a snapshot whose frontiers do not fit is refused.
func TestDamagedTrails(t *testing.T) {
	version := judge.NewSpecVersionState(orderKey)
	version.Define(machinetest.Order())
	raw, _ := model.Frontier{Strict: []uint32{0}, Weak: []uint32{0}}.MarshalBinary()
	if _, err := version.RestoreRunState(&statev1.InstanceRecord{Frontier: raw}); err == nil || !strings.Contains(err.Error(), "no frontier table") {
		t.Errorf("without a table: %v", err)
	}
	table, err := FrontierTableOf(machinetest.Order())
	if err != nil {
		t.Fatal(err)
	}
	if err := version.InstallFrontiers(table); err != nil {
		t.Fatal(err)
	}
	if _, err := version.RestoreRunState(&statev1.InstanceRecord{Frontier: []byte{9}}); err == nil {
		t.Error("a frontier that is none was read")
	}
	if trail, err := version.RestoreRunState(&statev1.InstanceRecord{}); trail != nil || err != nil {
		t.Errorf("of an instance on the model: %v, %v", trail, err)
	}
	table.Places[0].Targets = nil
	if _, err := judge.FrontiersOf("order", table); err == nil || !strings.Contains(err.Error(), "targets") {
		t.Errorf("a table with steps to nowhere: %v", err)
	}
}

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
	key := machine.Key{Namespace: "default", ID: id}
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
	const flood = machine.MaxDeviations + 1500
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
	if steps != 2*flood+3 || len(listed) > machine.MaxDeviations || !listed["early"] || !listed["late"] || !listed["typo"] {
		t.Errorf("%d steps in %d deviations; early %t, late %t, typo %t", steps, len(listed), listed["early"], listed["late"], listed["typo"])
	}
	if n := s.Stats().Outbox; n != judge.FloodThreshold+1 {
		t.Errorf("the catalog gets %d deviations", n)
	}
	s.records, s.liveCount = NewShard().records, 0 // they would only make the snapshot slow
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
	if _, got, err := machine.HashOf(snap); err != nil || got != want || s.Deviations("default", "")[0].Consequences.GetCount() != 2 {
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
	page := func(kind typesv1.ReportKind) reports.Page {
		return s.Reports(0, reports.Filter{Kinds: []typesv1.ReportKind{kind}}, 3*kept)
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
	PutBehind(ship.GetStep(), &statev1.Step{RequestId: "two", Action: "other"}, feature.Newest)
	l.Refused(typesv1.Reason_REASON_SEQUENCE_MISMATCH, ship)
	PutBehind(ship.GetStep(), stored.GetStep(), feature.Newest)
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
					key, meta := machine.Key{Namespace: "default", ID: machinetest.RequestID(base, n)}, map[string]string{"note": strings.Repeat("x", 196)}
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
