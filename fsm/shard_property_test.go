package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/internal/requests"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/verdict/oldids"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// TestShardProperty applies random entries to two copies, one of which is replaced by its restored snapshot at
// random points, and to three that keep 0, 1 and all records in their caches. It compares every answer and every
// instance with the reference.
func TestShardProperty(t *testing.T) {
	long.Checks(t, 10)
	rapid.Check(t, func(rt *rapid.T) {
		w := newWorld(t, rt)
		for range rapid.IntRange(1, 60).Draw(rt, "entries") {
			w.step()
		}
	})
}

type world struct {
	*rapid.T
	t    *testing.T
	s    *Shard
	twin *Shard
	ref  *reference
	// cached has the copies that take checkpoints, and crash.
	cached cachedCopies
	index  uint64
	now    time.Time
	sent   []*statev1.Command
	specs  []machine.SpecKey
	ids    int
	// acked is the id up to which the outbox was acknowledged; handed has the learned transitions up to there.
	acked  uint64
	handed map[machine.SpecKey]map[model.Transition]bool
}

func newWorld(t *testing.T, rt *rapid.T) *world {
	w := &world{T: rt, t: t, s: NewShard(), twin: NewShard(), cached: newCachedCopies(t, rt), now: base, handed: map[machine.SpecKey]map[model.Transition]bool{}}
	w.ref = newReference(func(format string, args ...any) { rt.Fatalf("entry %d: %s", w.index, fmt.Sprintf(format, args...)) })
	for n, namespace := range []string{"a", "b"} {
		for i, name := range []string{"order", "loop"} {
			key := machine.SpecKey{Namespace: namespace, Name: name, Version: uint64(i + 1)}
			def := machinetest.Order()
			def.Name, def.HistoryLimit = name, uint32(3+i*70)
			withDeadlines(def, 2*n+i)
			mode := []typesv1.ModelMode{learning, sealed, absent}[rapid.IntRange(0, 5).Draw(rt, "mode")%3]
			w.specs = append(w.specs, key)
			w.entry(installCommand(key, machinetest.Inline(t, &statev1.SpecificationContent{Specification: def}), mode, 1))
			w.ref.install(key, def, mode)
		}
	}
	return w
}

// entry applies commands to both copies and makes all checks.
func (w *world) entry(cmds ...*statev1.Command) []machine.Result {
	w.index++
	data := machinetest.Encode(w.t, w.now, cmds...)
	results, err := w.s.Apply(w.index, data)
	again, errAgain := w.twin.Apply(w.index, data)
	if err != nil || errAgain != nil {
		w.Fatalf("entry %d: %v, %v", w.index, err, errAgain)
	}
	w.cached.apply(w.index, data, results, machinetest.Hash(w.t, w.s))
	w.ref.begin(w.index, w.now)
	for i, res := range results {
		if got := describe(again[i]); got != describe(res) {
			w.Fatalf("entry %d, command %d: the copies answer %s and %s", w.index, i, describe(res), got)
		}
		w.ref.check(cmds[i], res)
	}
	if rapid.IntRange(0, 7).Draw(w.T, "restore") == 0 {
		w.restore()
	}
	if machinetest.Hash(w.t, w.s) != machinetest.Hash(w.t, w.twin) {
		w.Fatalf("entry %d: the copies are in different states", w.index)
	}
	return results
}

// restore replaces the state of the twin by its own snapshot, in the same machine or a new one.
func (w *world) restore() {
	data := machinetest.Dump(w.t, w.twin)
	if rapid.Bool().Draw(w.T, "anew") {
		w.twin = NewShard()
	}
	if err := w.twin.Restore(bytes.NewReader(data)); err != nil {
		w.Fatalf("entry %d: restore: %v", w.index, err)
	}
}

func (w *world) step() {
	delta := rapid.SampledFrom([]time.Duration{0, 0, time.Second, time.Minute, -time.Hour, 13 * time.Hour, 25 * time.Hour, -30 * time.Hour}).Draw(w.T, "time")
	w.now = w.now.Add(delta)
	switch rapid.IntRange(0, 11).Draw(w.T, "what") {
	case 0:
		w.extend()
	case 1:
		w.changeMode()
	case 2, 3:
		w.judge()
	case 4:
		w.acknowledge()
	case 5, 6:
		w.deadlines()
	default:
		var cmds []*statev1.Command
		for range rapid.IntRange(1, 6).Draw(w.T, "commands") {
			cmds = append(cmds, w.request())
		}
		w.sent = append(w.sent, cmds...)
		w.entry(cmds...)
	}
	w.compare()
}

// request returns a client's command, or an earlier one again, sometimes with another body.
func (w *world) request() *statev1.Command {
	if n := len(w.sent); n > 0 && rapid.IntRange(0, 3).Draw(w.T, "again") == 0 {
		cmd := proto.CloneOf(w.sent[rapid.IntRange(max(0, n-40), n-1).Draw(w.T, "which")])
		if rapid.IntRange(0, 5).Draw(w.T, "changed") == 0 {
			switch kind := cmd.GetKind().(type) {
			case *statev1.Command_InitInstance:
				kind.InitInstance.InitialState = "changed"
			case *statev1.Command_Step:
				kind.Step.Action = "changed"
			case *statev1.Command_DeleteInstance:
				kind.DeleteInstance.Incarnation++
			}
		}
		return cmd
	}
	key := machine.Key{Namespace: rapid.SampledFrom([]string{"a", "b"}).Draw(w.T, "namespace"), ID: rapid.SampledFrom([]string{"1", "2"}).Draw(w.T, "id")}
	var incarnation, seq uint64
	if id := w.ref.idents[key]; id != nil && id.live != nil && rapid.Bool().Draw(w.T, "conditions") {
		if seq = uint64(max(0, len(id.live.steps)+rapid.IntRange(-4, 2).Draw(w.T, "seq"))); rapid.Bool().Draw(w.T, "incarnation") {
			incarnation = id.incarnation - uint64(rapid.IntRange(0, 5).Draw(w.T, "older")/5)
		}
	}
	switch kind := rapid.IntRange(0, 9).Draw(w.T, "kind"); {
	case kind < 2:
		spec := rapid.SampledFrom(w.specs).Draw(w.T, "spec")
		return initCommand(key, &statev1.InitInstance{
			Spec: spec.Name, SpecVersion: spec.Version, RequestId: w.requestID(), InitialState: rapid.SampledFrom([]string{"", "", "q"}).Draw(w.T, "initial"),
			Meta:  map[string]string{"k": "v", "l": ""},
			Specs: []string{spec.Name}, // the reference knows no clash of ids
		})
	case kind == 2:
		return deleteCommand(key, &statev1.DeleteInstance{RequestId: w.requestID(), Incarnation: incarnation})
	default:
		action, to := rapid.SampledFrom([]string{"x", "y"}).Draw(w.T, "action"), rapid.SampledFrom([]string{"p", "q", "new"}).Draw(w.T, "to")
		return stepCommand(key, action, to, &statev1.Step{RequestId: w.requestID(), ExpectedSeq: seq, Incarnation: incarnation, EventTime: int64(seq) + int64(min(seq, 1))<<62})
	}
}

// requestID returns a new id: with the time of a clock that is wrong by hours, or without a time.
func (w *world) requestID() string {
	w.ids++
	switch rapid.IntRange(0, 5).Draw(w.T, "request id") {
	case 0:
		return ""
	case 1:
		return machinetest.Numbered("plain-", w.ids)
	case 2:
		return machinetest.RequestID(w.now.Add(time.Duration(rapid.IntRange(-30, 20).Draw(w.T, "hours"))*time.Hour), w.ids)
	}
	return machinetest.RequestID(w.now, w.ids)
}

// extend extends the model as the catalog does, with the items that the shard handed over and with an import.
func (w *world) extend() {
	key := rapid.SampledFrom(w.specs).Draw(w.T, "spec")
	sp := w.ref.specs[key]
	version := sp.version + 1
	list := []model.Transition{
		model.Init(rapid.SampledFrom([]string{"new", "q"}).Draw(w.T, "initial")),
		{From: rapid.SampledFrom([]string{"new", "p", "q"}).Draw(w.T, "from"), Action: "x", To: "p"},
	}
	if rapid.Bool().Draw(w.T, "learned too") {
		list = append(list, sortedTransitions(sp.learned)...)
	}
	c := &statev1.ModelContent{FromVersion: sp.version, Version: version}
	if c.Complete = rapid.IntRange(0, 3).Draw(w.T, "complete") == 0; c.Complete {
		// Some transitions are removed, the others stay.
		c.FromVersion = 0
		for _, t := range sortedTransitions(sp.model) {
			if rapid.Bool().Draw(w.T, "stays") {
				list = append(list, t)
			}
		}
		list = model.Union(list)
	}
	for _, t := range list {
		c.Transitions = append(c.Transitions, &statev1.VersionedTransition{Transition: machine.TransitionProto(t), Version: version})
	}
	cmd := extendCommand(key, machinetest.Inline(w.t, c))
	var waits []model.Transition // to be handed over
	for _, item := range w.s.Outbox(1 << 20) {
		if item.GetDeviation() == nil && machine.SpecKeyOf(item.GetSpec()) == key {
			waits = append(waits, machine.TransitionOf(item.GetTransition()))
		}
	}
	w.entry(cmd, cmd) // twice is once
	w.ref.extend(key, version, list, c.Complete)
	if c.Complete {
		// A transition that was handed over and is not in the model must be learned again.
		maps.DeleteFunc(sp.learned, func(t model.Transition, _ bool) bool { return !slices.Contains(waits, t) })
	}
}

func sortedTransitions[V any](set map[model.Transition]V) []model.Transition {
	return slices.SortedFunc(maps.Keys(set), model.Compare)
}

func (w *world) changeMode() {
	key := rapid.SampledFrom(w.specs).Draw(w.T, "spec")
	sp := w.ref.specs[key]
	mode := rapid.SampledFrom([]typesv1.ModelMode{learning, sealing, sealed}).Draw(w.T, "mode")
	revision := sp.revision + uint64(rapid.IntRange(0, 2).Draw(w.T, "revision"))
	w.entry(modeCommand(key, mode, revision, sp.version+uint64(rapid.IntRange(0, 4).Draw(w.T, "needs")/4)))
}

// judge records verdicts on waiting steps in a random order, twice, and also by wrong versions.
func (w *world) judge() {
	refs := w.ref.awaitingRefs()
	if len(refs) == 0 {
		return
	}
	var cmds []*statev1.Command
	for range rapid.IntRange(1, 6).Draw(w.T, "verdicts") {
		st := w.ref.awaiting[rapid.SampledFrom(refs).Draw(w.T, "step")]
		verdict := rapid.SampledFrom([]typesv1.Verdict{ok, still, still, not}).Draw(w.T, "verdict")
		with := rapid.SampledFrom([]typesv1.Verdict{0, still, not}).Draw(w.T, "with pending")
		cmds = append(cmds, verdictCommand(st.ref, &typesv1.Judgement{
			Verdict: verdict, WithPending: with, SpecVersion: st.spec.Version, ModelVersion: st.version,
			PendingVersion: st.before + uint64(rapid.IntRange(0, 6).Draw(w.T, "wrong")/6),
		}))
	}
	w.entry(cmds...)
}

func (w *world) acknowledge() {
	items := w.s.Outbox(100)
	if len(items) == 0 {
		return
	}
	last := rapid.IntRange(0, len(items)-1).Draw(w.T, "through")
	w.acked = items[last].GetId()
	note(w.handed, items[:last+1])
	w.entry(ackCommand(w.acked))
}

// note adds the learned transitions of the items.
func note(set map[machine.SpecKey]map[model.Transition]bool, items []*statev1.OutboxItem) {
	for _, item := range items {
		if key := machine.SpecKeyOf(item.GetSpec()); item.GetDeviation() == nil {
			if set[key] == nil {
				set[key] = map[model.Transition]bool{}
			}
			set[key][machine.TransitionOf(item.GetTransition())] = true
		}
	}
}

// compare compares the state with the reference.
func (w *world) compare() {
	live, awaiting := 0, map[machine.StepRef]uint32{}
	for ref := range w.ref.awaiting {
		awaiting[machine.StepRef{Key: ref.Key, Incarnation: ref.Incarnation}]++
	}
	for key, id := range w.ref.idents {
		v, found := w.s.Instance(key)
		if found != (id.live != nil) {
			w.Fatalf("entry %d: %v live=%t", w.index, key, found)
		}
		if !found {
			continue
		}
		live++
		w.compareInstance(id.live, v, awaiting[machine.StepRef{Key: key, Incarnation: id.live.incarnation}])
	}
	if st := w.s.Stats(); st.Instances != live || st.Awaiting != len(w.ref.awaiting) {
		w.Fatalf("entry %d: %+v, want %d instances and %d awaiting", w.index, st, live, len(w.ref.awaiting))
	}
	w.compareDeadlines()
	unsent := map[machine.SpecKey]map[model.Transition]bool{}
	items := w.s.Outbox(1 << 20)
	note(unsent, items)
	if len(items) > 0 && items[0].GetId() <= w.acked {
		w.Fatalf("entry %d: item %d was acknowledged", w.index, items[0].GetId())
	}
	for _, st := range w.ref.awaiting {
		sp := w.ref.specs[st.spec]
		if e, have := w.s.Evidence(st.spec, st.version, st.before); st.settled && (!have || !slices.Equal(e.Model, sp.models[st.version]) || !slices.Equal(e.Pending, sp.pendings[st.before])) {
			w.Fatalf("entry %d: %v is judged by %v, want %v and %v", w.index, st.t, e, sp.models[st.version], sp.pendings[st.before])
		}
	}
	for key, sp := range w.ref.specs {
		st, _ := w.s.Spec(key)
		e, _ := w.s.Evidence(key, sp.version, sp.pendingVersions)
		if st.Mode != sp.mode || st.ModeRevision != sp.revision || st.ModelVersion != sp.version || st.Learned != len(sp.learned) ||
			!slices.Equal(e.Model, sortedTransitions(sp.model)) || !slices.Equal(e.Pending, sortedTransitions(sp.pending)) {
			w.Fatalf("entry %d: %+v with %v, want %+v", w.index, st, e, *sp)
		}
		for t := range sp.learned {
			if !unsent[key][t] && !w.handed[key][t] {
				w.Fatalf("entry %d: %v was learned and is not handed over", w.index, t)
			}
		}
		if w.s.Unsent(key) != (len(unsent[key]) > 0) {
			w.Fatalf("entry %d: unsent=%t of %v", w.index, w.s.Unsent(key), unsent[key])
		}
		if got := len(w.s.Deviations(key.Namespace, key.Name)); got != len(sp.deviations) {
			w.Fatalf("entry %d: %d deviations, want %v", w.index, got, sp.deviations)
		}
		for _, d := range w.s.Deviations(key.Namespace, key.Name) {
			if sp.deviations[d.Transition] != d.Count {
				w.Fatalf("entry %d: %v counted %d times, not %d", w.index, d.Transition, d.Count, sp.deviations[d.Transition])
			}
		}
	}
}

func (w *world) compareInstance(in *refInstance, v *InstanceView, awaiting uint32) {
	last := in.steps[len(in.steps)-1]
	kept := max(1, len(in.steps)+1-judge.HistoryLimit(w.ref.specs[in.spec].def))
	off := false
	for _, st := range in.steps {
		off = off || st.verdict == still || st.verdict == not
	}
	if v.Incarnation != in.incarnation || v.Spec != in.spec || v.Seq != uint64(len(in.steps)) || v.State != last.t.To || v.FirstKept != uint64(kept) ||
		v.OffModel != off || v.Awaiting != awaiting || v.UpdatedAt.UnixNano() != last.at || v.CreatedAt.UnixNano() != in.steps[0].at {
		w.Fatalf("entry %d: %+v is not %+v", w.index, *v, *in)
	}
	for i, st := range in.steps {
		got, found := v.Step(uint64(i + 1))
		if found != (i+1 >= kept) {
			w.Fatalf("entry %d: step %d kept=%t", w.index, i+1, found)
		}
		if found && (got.From != st.t.From || got.Action != st.t.Action || got.State != st.t.To || got.Verdict != st.verdict || got.Time.UnixNano() != st.at ||
			!got.EventTime.IsZero() && got.EventTime.UnixNano() != st.eventTime) {
			w.Fatalf("entry %d: step %d is %+v, not %+v", w.index, i+1, got, *st)
		}
	}
}

// reference computes the answers that a shard must give. It follows the documented rules and not the machine:
// it has plain maps and the whole history, and never forgets anything.
type reference struct {
	index    uint64
	now      int64
	specs    map[machine.SpecKey]*refSpec
	idents   map[machine.Key]*refIdent
	awaiting map[machine.StepRef]*refStep
	// timeouts and prunes count the reports.
	timeouts, prunes int
	fail             func(format string, args ...any)
}

type refSpec struct {
	def             *typesv1.Specification
	mode            typesv1.ModelMode
	revision        uint64
	model           map[model.Transition]uint64 // with the version that brought it
	version         uint64
	learned         map[model.Transition]bool
	pending         map[model.Transition]bool
	pendingVersions uint64
	deviations      map[model.Transition]uint64
	// models and pendings have the content of every version.
	models, pendings map[uint64][]model.Transition
}

// remember stores the content of the current versions.
func (sp *refSpec) remember() {
	sp.models[sp.version], sp.pendings[sp.pendingVersions] = sortedTransitions(sp.model), sortedTransitions(sp.pending)
}

type refIdent struct {
	requests    []*refRequest
	live        *refInstance
	incarnation uint64
	deletedAt   int64
	// mayBeGone is set once a tombstone was old enough to be forgotten. Then the shard may have forgotten all
	// earlier requests with it.
	mayBeGone int
}

type refInstance struct {
	incarnation uint64
	spec        machine.SpecKey
	steps       []*refStep
	initID      string
	initBody    string
}

type refStep struct {
	ref             machine.StepRef
	spec            machine.SpecKey
	t               model.Transition
	verdict         typesv1.Verdict
	at, eventTime   int64
	settled         bool
	timedOut        bool
	version, before uint64 // of the model, of the pending set
}

type refRequest struct {
	id, body string
	at       int64
	index    uint64
	step     *refStep
	deleted  *DeleteResult
}

func newReference(fail func(string, ...any)) *reference {
	return &reference{specs: map[machine.SpecKey]*refSpec{}, idents: map[machine.Key]*refIdent{}, awaiting: map[machine.StepRef]*refStep{}, fail: fail}
}

// begin starts the next entry.
func (r *reference) begin(index uint64, at time.Time) {
	r.index, r.now = index, max(r.now, at.UnixNano())
	for _, id := range r.idents {
		if id.live == nil && r.now-id.deletedAt >= int64(settings.DedupeWindow) {
			id.mayBeGone = len(id.requests)
		}
	}
}

// check compares the answer to a command with the expected one, and applies the effect of the command to the
// reference.
func (r *reference) check(cmd *statev1.Command, res machine.Result) {
	switch kind := cmd.GetKind().(type) {
	case *statev1.Command_InitInstance:
		r.checkInit(kind.InitInstance, res)
	case *statev1.Command_Step:
		r.checkStep(kind.Step, res)
	case *statev1.Command_DeleteInstance:
		r.checkDelete(kind.DeleteInstance, res)
	case *statev1.Command_RecordVerdict:
		r.checkVerdict(kind.RecordVerdict, res)
	case *statev1.Command_SetModelMode:
		r.checkMode(kind.SetModelMode, res)
	case *statev1.Command_FireTimeout:
		r.checkFire(kind.FireTimeout, res)
	case *statev1.Command_PruneInstance:
		r.checkPrune(kind.PruneInstance, res)
	}
}

func (r *reference) ident(key *statev1.Key) *refIdent {
	k := machine.KeyOf(key)
	if r.idents[k] == nil {
		r.idents[k] = &refIdent{}
	}
	return r.idents[k]
}

// handled checks the answer to a repeated request, or to one that may be refused for its age. It returns false
// for a request that must be treated as new.
func (r *reference) handled(id *refIdent, reqID, body string, res machine.Result) bool {
	if reqID == "" {
		return false
	}
	ms, timed := requests.TimeOf(reqID)
	evicted := false // whether one that is as new may have been forgotten
	for i, req := range id.requests {
		// Remembered are requests younger than a day, and the last 64 of an identifier whose tombstone cannot
		// have been forgotten.
		young := r.now-req.at < int64(settings.DedupeWindow)
		must := young || i >= len(id.requests)-settings.MinRemembered && i >= id.mayBeGone
		if !must {
			other, t := requests.TimeOf(req.id)
			evicted = evicted || t && other >= ms
		}
		if req.id != reqID || slices.ContainsFunc(id.requests[i+1:], func(later *refRequest) bool { return later.id == reqID }) {
			// Of two requests with one id, the first was forgotten before the second was applied.
			continue
		}
		reason := refusal.ReasonOf(machinetest.AsErr(res))
		switch {
		case !must && timed && reason == typesv1.Reason_REASON_OUTCOME_UNKNOWN:
			return true
		case !must && !timed && !isDuplicate(res) && reason != typesv1.Reason_REASON_REQUEST_ID_REUSED:
			continue // forgotten, and taken for a new one
		case req.body != body:
			r.expect(res, typesv1.Reason_REASON_REQUEST_ID_REUSED)
		default:
			r.sameAnswer(req, res)
		}
		return true
	}
	old := r.now/int64(time.Millisecond)-ms >= settings.DedupeWindow.Milliseconds()
	evicted = evicted || old && r.mayHaveDropped(id, ms)
	return timed && evicted && refusal.ReasonOf(machinetest.AsErr(res)) == typesv1.Reason_REASON_OUTCOME_UNKNOWN
}

// mayHaveDropped reports whether a tombstone may be gone that had an id up to a second before a time, or later. That of another
// identifier counts only if the id is too old to be listed.
func (r *reference) mayHaveDropped(own *refIdent, ms int64) bool {
	for _, id := range r.idents {
		for _, req := range id.requests[:id.mayBeGone] {
			other, timed := requests.TimeOf(req.id)
			counts := id == own || r.now/int64(time.Millisecond)-ms >= oldids.ListedFor.Milliseconds()
			if timed && counts && other+1000 >= ms {
				return true
			}
		}
	}
	return false
}

func isDuplicate(res machine.Result) bool {
	switch v := res.Value.(type) {
	case *StepResult:
		return v.Duplicate
	case *DeleteResult:
		return v.Duplicate
	}
	return false
}

func (r *reference) sameAnswer(req *refRequest, res machine.Result) {
	switch v := res.Value.(type) {
	case *DeleteResult:
		want := *req.deleted
		want.Duplicate = true
		if *v != want {
			r.fail("a repeated delete got %+v, first %+v", *v, *req.deleted)
		}
	case *StepResult:
		s := req.step
		if v.Ref != s.ref || v.From != s.t.From || v.Action != s.t.Action || v.Verdict != s.verdict || !v.Duplicate || v.Index != req.index {
			r.fail("a repeated request got %s, its step is %+v of index %d", describe(res), *s, req.index)
		}
		if v.State != s.t.To && (v.State != "" || s.ref.Seq != 1) {
			r.fail("a repeated request got %s, its step is %+v", describe(res), *s)
		}
	default:
		r.fail("a repeated request got %s", describe(res))
	}
}

func (r *reference) expect(res machine.Result, reason typesv1.Reason) {
	if refusal.ReasonOf(machinetest.AsErr(res)) != reason {
		r.fail("got %s, want %s", describe(res), reason)
	}
}

func (r *reference) checkInit(c *statev1.InitInstance, res machine.Result) {
	id, body := r.ident(c.GetKey()), fmt.Sprint("init ", c.GetSpec(), c.GetInitialState(), c.GetMeta())
	// The beginning of another specification clashes whatever its request id, unless it may be the retry of one for a deleted instance.
	mayBeRetry := slices.ContainsFunc(id.requests, func(req *refRequest) bool { return req.id == c.GetRequestId() && req.body == body })
	mayBeRetry = mayBeRetry || refusal.ReasonOf(machinetest.AsErr(res)) == typesv1.Reason_REASON_OUTCOME_UNKNOWN
	if id.live != nil && id.live.spec.Name != c.GetSpec() && !mayBeRetry {
		r.expect(res, typesv1.Reason_REASON_INSTANCE_IDENTIFIER_ALREADY_IN_USE)
		return
	}
	if in := id.live; in != nil && c.GetRequestId() != "" && in.initID == c.GetRequestId() {
		if in.initBody != body {
			r.expect(res, typesv1.Reason_REASON_REQUEST_ID_REUSED)
		} else if v, found := res.Value.(*StepResult); !found || !v.Duplicate || v.Ref != in.steps[0].ref {
			r.fail("the request that began the instance got %s", describe(res))
		}
		return
	}
	if r.handled(id, c.GetRequestId(), body, res) {
		return
	}
	key := machine.SpecKey{Namespace: c.GetKey().GetNamespace(), Name: c.GetSpec(), Version: c.GetSpecVersion()}
	sp := r.specs[key]
	switch {
	case id.live != nil:
		r.expect(res, typesv1.Reason_REASON_INSTANCE_IDENTIFIER_ALREADY_IN_USE)
		return
	case sp == nil || sp.def == nil:
		r.expect(res, typesv1.Reason_REASON_SPECIFICATION_NOT_INSTALLED)
		return
	case sp.mode == absent:
		r.expect(res, typesv1.Reason_REASON_IMPL_MODEL_NOT_FOUND)
		return
	}
	v, found := res.Value.(*StepResult)
	if !found || v.Ref.Incarnation < r.index || v.Ref.Incarnation <= id.incarnation {
		r.fail("a new instance got %s after incarnation %d", describe(res), id.incarnation)
		return
	}
	id.incarnation = v.Ref.Incarnation
	id.live = &refInstance{incarnation: v.Ref.Incarnation, spec: key, initID: c.GetRequestId(), initBody: body}
	to := cmp.Or(c.GetInitialState(), sp.def.GetInitialState())
	r.take(machine.KeyOf(c.GetKey()), id, model.Init(to), c.GetRequestId(), body, c.GetEventTime(), v)
}

func (r *reference) checkStep(c *statev1.Step, res machine.Result) {
	id, body := r.ident(c.GetKey()), fmt.Sprint("step ", c.GetAction(), "/", c.GetToState())
	if r.handled(id, c.GetRequestId(), body, res) {
		return
	}
	in := id.live
	if in == nil || c.GetIncarnation() != 0 && c.GetIncarnation() != in.incarnation {
		r.expect(res, typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND)
		return
	}
	v, isStep := res.Value.(*StepResult)
	next := uint64(len(in.steps) + 1)
	if want := c.GetExpectedSeq(); want != 0 && want != next {
		r.expect(res, typesv1.Reason_REASON_SEQUENCE_MISMATCH)
		return
	}
	if !isStep {
		r.fail("a new step got %s", describe(res))
		return
	}
	t := model.Transition{From: in.steps[len(in.steps)-1].t.To, Action: c.GetAction(), To: c.GetToState()}
	r.take(machine.KeyOf(c.GetKey()), id, t, c.GetRequestId(), body, c.GetEventTime(), v)
}

// take stores a step and checks its answer.
func (r *reference) take(key machine.Key, id *refIdent, t model.Transition, reqID, body string, eventTime int64, v *StepResult) {
	in := id.live
	sp := r.specs[in.spec]
	st := &refStep{ref: machine.StepRef{Key: key, Incarnation: in.incarnation, Seq: uint64(len(in.steps) + 1)}, spec: in.spec, t: t, verdict: ok, at: r.now, eventTime: eventTime}
	_, known := sp.model[t]
	switch {
	case known, sp.mode != sealed && sp.learned[t]:
	case sp.mode == learning:
		sp.learned[t] = true
	default:
		st.verdict = waiting
		st.settled, st.version, st.before = sp.mode == sealed, sp.version, sp.pendingVersions
		r.awaiting[st.ref] = st
	}
	in.steps = append(in.steps, st)
	if v.Ref != st.ref || v.From != t.From || v.Action != t.Action || v.State != t.To || v.Verdict != st.verdict || v.Duplicate || v.Index != r.index || v.Spec != in.spec {
		r.fail("a new step got %s, want %+v", describe(machine.Result{Value: v}), *st)
	}
	if reqID != "" {
		id.requests = append(id.requests, &refRequest{id: reqID, body: body, at: r.now, index: r.index, step: st})
	}
}

func (r *reference) checkDelete(c *statev1.DeleteInstance, res machine.Result) {
	id, body := r.ident(c.GetKey()), fmt.Sprint("delete ", c.GetIncarnation())
	if r.handled(id, c.GetRequestId(), body, res) {
		return
	}
	want := DeleteResult{Index: r.index}
	if id.live != nil && (c.GetIncarnation() == 0 || c.GetIncarnation() == id.live.incarnation) {
		want.Deleted, want.Incarnation = true, id.live.incarnation
		id.live = nil
	}
	if v, found := res.Value.(*DeleteResult); !found || *v != want {
		r.fail("a delete got %s, want %+v", describe(res), want)
	}
	if id.live == nil && (want.Deleted || c.GetRequestId() != "") {
		id.deletedAt = r.now
	}
	if c.GetRequestId() != "" {
		id.requests = append(id.requests, &refRequest{id: c.GetRequestId(), body: body, at: r.now, index: r.index, deleted: &want})
	}
}

func (r *reference) checkVerdict(c *statev1.RecordVerdict, res machine.Result) {
	st, judgement := r.awaiting[machine.StepRefOf(c.GetStep())], c.GetJudgement()
	fits := st != nil && st.settled && judgement.GetModelVersion() == st.version && judgement.GetPendingVersion() == st.before && judgement.GetSpecVersion() == st.spec.Version
	if v, found := res.Value.(*VerdictResult); !found || v.First != fits {
		r.fail("a verdict on %+v got %s", st, describe(res))
	}
	if !fits {
		return
	}
	delete(r.awaiting, st.ref)
	st.verdict = judgement.GetVerdict()
	if st.verdict == ok {
		return
	}
	sp := r.specs[st.spec]
	if _, accepted := sp.model[st.t]; accepted {
		return
	}
	sp.deviations[st.t]++
	if st.verdict == still && judgement.GetWithPending() != not && !sp.pending[st.t] {
		sp.pending[st.t] = true
		sp.pendingVersions++
		sp.remember()
	}
}

func (r *reference) checkMode(c *statev1.SetModelMode, res machine.Result) {
	sp := r.specs[machine.SpecKeyOf(c.GetSpec())]
	if c.GetModeRevision() <= sp.revision {
		if v, found := res.Value.(*ModeResult); !found || v.Changed {
			r.fail("an old mode got %s", describe(res))
		}
		return
	}
	if c.GetMode() == sealed && sp.version < c.GetModelVersion() {
		r.expect(res, typesv1.Reason_REASON_MODEL_MODE)
		return
	}
	sp.mode, sp.revision = c.GetMode(), c.GetModeRevision()
	var settled []machine.StepRef
	for _, ref := range r.awaitingRefs() {
		st := r.awaiting[ref]
		if st.settled || st.spec != machine.SpecKeyOf(c.GetSpec()) || sp.mode == sealing {
			continue
		}
		if _, known := sp.model[st.t]; !known && sp.mode == sealed {
			st.settled, st.version, st.before = true, sp.version, sp.pendingVersions
			continue
		} else if !known {
			sp.learned[st.t] = true
		}
		st.verdict = ok
		delete(r.awaiting, ref)
		settled = append(settled, ref)
	}
	if v, found := res.Value.(*ModeResult); !found || !v.Changed || !slices.Equal(v.Settled, settled) {
		r.fail("a change of mode got %s, want %v", describe(res), settled)
	}
}

func (r *reference) awaitingRefs() []machine.StepRef {
	var refs []machine.StepRef
	for ref := range r.awaiting {
		refs = append(refs, ref)
	}
	slices.SortFunc(refs, machine.StepRef.Compare)
	return refs
}

// install and extend are how the test itself changes models.
func (r *reference) install(key machine.SpecKey, def *typesv1.Specification, mode typesv1.ModelMode) {
	r.specs[key] = &refSpec{
		def: def, mode: mode, revision: 1, model: map[model.Transition]uint64{}, learned: map[model.Transition]bool{},
		pending: map[model.Transition]bool{}, deviations: map[model.Transition]uint64{},
		models: map[uint64][]model.Transition{}, pendings: map[uint64][]model.Transition{},
	}
	r.specs[key].remember()
}

// extend adds transitions. If they are complete, it removes all others.
func (r *reference) extend(key machine.SpecKey, version uint64, transitions []model.Transition, complete bool) {
	sp := r.specs[key]
	sp.version = version
	defer sp.remember()
	if complete {
		maps.DeleteFunc(sp.model, func(t model.Transition, _ uint64) bool { return !slices.Contains(transitions, t) })
	}
	if slices.ContainsFunc(transitions, func(t model.Transition) bool { return sp.pending[t] }) {
		sp.pendingVersions++
	}
	for _, t := range transitions {
		if _, known := sp.model[t]; !known {
			sp.model[t] = version
		}
		delete(sp.learned, t)
		delete(sp.pending, t)
		delete(sp.deviations, t)
	}
}
