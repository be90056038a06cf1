package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// TestSealProperty runs a catalog with some shards, whose leaders hand over and adopt models in any order,
// late, twice, and with an old view of the catalog. It checks two promises: a step that was acknowledged as
// learned is in every model that is sealed later, and no shard judges by a sealed model without that step.
func TestSealProperty(t *testing.T) {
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
	cat     *Catalog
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
func (w *sealWorld) oldView() *Catalog {
	c := NewCatalog()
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
func (w *sealWorld) use(s *sealShard, view *Catalog) {
	t := w.transition()
	key := Key{Namespace: "default", ID: machinetest.Numbered("k", s.next)}
	s.next++
	begin := initCommand(key, &statev1.InitInstance{Spec: "order", SpecVersion: 1, InitialState: t.From})
	res := s.Entry(begin)[0]
	if ReasonOf(machinetest.AsErr(res)) == typesv1.Reason_REASON_SPECIFICATION_NOT_INSTALLED {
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
func (w *sealWorld) told(res Result) {
	v := res.Value.(*StepResult)
	if v.Verdict == ok {
		w.learned[model.Transition{From: v.From, Action: v.Action, To: v.State}] = true
	}
}

func (w *sealWorld) install(s *sealShard, view *Catalog) {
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
func (w *sealWorld) follow(s *sealShard, view *Catalog) {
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
	for _, c := range s.shard.Cases(StepRef{}, 3) {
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

func (w *sealWorld) holds(who string, c *Catalog) {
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
	p, chunks, err := NewPayload(c)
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
	for _, c := range s.Cases(StepRef{}, 10) {
		l.Do(verdictCommand(c.Ref, &typesv1.Judgement{Verdict: still, SpecVersion: 1, ModelVersion: c.ModelVersion, PendingVersion: c.PendingVersion}))
	}
	if n := s.Stats().Awaiting; n != 0 {
		t.Errorf("%d steps never get a verdict", n)
	}
}
