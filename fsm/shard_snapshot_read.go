package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spexio/spex/fsm/reports"
	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/fsm/snapshot"
	"github.com/spexio/spex/fsm/versioned"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/storage/snaprecord"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/oldids"
	"github.com/spexio/spex/internal/verdict/rounds"
	"github.com/spexio/spex/internal/verdict/rows"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// restoreBytes is about how much memory for records a restore takes.
const restoreBytes = 8 << 20

// Restore replaces the state by that of a snapshot, and ends with a checkpoint. If Restore returns an error, it has not changed the
// state.
func (s *Shard) Restore(r io.Reader) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	old, cut := s.Store(), s.records.limits.segments
	var next *Shard
	_, err := old.Replace(func(store kv.Store) error {
		next = newShard(store, 0)
		next.records.limits.segments = cut
		next.inMemory, next.headIsStale = s.inMemory, true
		if err := (&shardLoader{shard: next}).read(r); err != nil {
			return err
		}
		_, err := next.Checkpoint()
		return err
	})
	if err != nil {
		return fmt.Errorf("restore shard: %w", err)
	}
	s.replaceState(next)
	_ = old.Close() // the new store is in its place, so at worst some files stay until the next start
	return nil
}

// replaceState takes over the state of another shard, which has just written a checkpoint.
func (s *Shard) replaceState(next *Shard) {
	s.machine.mu.Lock()
	defer s.machine.mu.Unlock()
	next.records.setLike(s.records)
	s.applying, s.headIsStale, s.unfinished = false, false, nil
	s.checkpointed.Store(next.Checkpointed())
	s.unwritten.Store(0)
	s.machine.index, s.machine.now, s.machine.ledTerm, s.machine.stage = next.machine.index, next.machine.now, next.machine.ledTerm, next.machine.stage
	s.records, s.judge.specs, s.dropped, s.judge.awaiting = next.records, next.judge.specs, next.dropped, next.judge.awaiting
	s.held, s.holdEnds, s.heldCount, s.heldBytes = next.held, next.holdEnds, next.heldCount, next.heldBytes
	s.heldByNamespace = next.heldByNamespace
	s.judge.catalogQueue, s.judge.nextQueueID, s.judge.reports, s.live = next.judge.catalogQueue, next.judge.nextQueueID, next.judge.reports, next.live
	s.judge.soonestDeadline, s.retention, s.judge.tallies, s.judge.ledger = 0, next.retention, next.judge.tallies, next.judge.ledger
	s.judge.impact.counts = next.judge.impact.counts
	s.restore, s.splitHistory, s.machine.level, s.lastLevel = next.restore, next.splitHistory, next.machine.level, next.machine.level
	s.machine.erased, s.erasedBeginnings, s.highWaterMarks.tree = next.machine.erased, next.erasedBeginnings, next.highWaterMarks.tree
}

// shardLoader builds a shard from records. History and window records belong to the instance record before
// them, model and deviation records to the specification record before them.
type shardLoader struct {
	shard  *Shard
	header bool
	// merge is set for records of a backup, which a shard with other records takes.
	merge bool
	spec  *specVersionState
	rec   *instanceRecord
	// packed is the last record if the shard has packed it. The next one takes over the memory of its lists.
	packed  *instanceRecord
	decoder snaprecord.Decoder
	// highest is the highest key so far, nil before the first.
	highest *Key
	// unwritable is an error of the store, which says nothing about the snapshot.
	unwritable error
}

// read restores a whole snapshot.
func (b *shardLoader) read(r io.Reader) error {
	err := snapshot.Read(r, b.decode)
	if err == nil {
		if err = b.finish(); err != nil {
			err = fmt.Errorf("%w: %w", ErrSnapshot, err)
		}
	}
	return cmp.Or(b.unwritable, err)
}

// decode restores an encoded record.
func (b *shardLoader) decode(raw []byte) error { return b.decoder.Decode(raw, b.apply) }

// flush stores the current record, which is complete now. It checks the conditions that Apply relies on: a
// replica must not begin with a state at which it would stop later.
func (b *shardLoader) flush() error {
	r := b.rec
	if r == nil {
		return nil
	}
	b.rec = nil
	switch in := r.live; {
	case in == nil:
	case b.undefined(in.spec):
		return fmt.Errorf("the instance %q has a specification that the snapshot does not have", r.key.ID)
	case in.history.first == 0 || in.history.len() == 0 && in.seq != 1 || in.history.first+uint64(in.history.len())-1 != in.seq:
		return fmt.Errorf("the history of the instance %q does not end at seq %d", r.key.ID, in.seq)
	case !in.hasValidRanks():
		return fmt.Errorf("the steps of the instance %q do not have one place each", r.key.ID)
	}
	if b.merge {
		if b.shard.checkOwned(r.key) != nil {
			return fmt.Errorf("the instance %q belongs to another shard since a split: run the restore again", r.key.ID)
		}
		b.store(r)
		return nil
	}
	if b.highest != nil && r.key.Compare(*b.highest) <= 0 {
		return fmt.Errorf("the instance %q is out of order", r.key.ID)
	}
	b.highest = &r.key
	b.shard.records.load(r, b.shard.judge.spec(r.spec), b.shard.machine.level)
	if b.shard.addUses(r.spec, 1); r.live != nil {
		b.shard.live++
		b.packed = r
	}
	if b.shard.records.changedSize > restoreBytes {
		b.unwritable = b.shard.records.flush()
	}
	return b.unwritable
}

func (b *shardLoader) undefined(key SpecKey) bool {
	version := b.shard.judge.spec(key)
	return version == nil || version.definition == nil
}

// finish completes the shard after the last record.
func (b *shardLoader) finish() error {
	if err := b.flush(); err != nil {
		return err
	}
	if !b.header {
		return errors.New("no header")
	}
	err := forEach(b.shard.judge.awaiting, func(w *awaitingStep) error {
		if b.undefined(w.spec) {
			return fmt.Errorf("a step of %q awaits a verdict by a specification that the snapshot does not have", w.ref.ID)
		}
		return nil
	})
	if item, ok := b.shard.judge.catalogQueue.Max(); ok && item.GetId() >= b.shard.judge.nextQueueID {
		err = errors.Join(err, errors.New("an item of the outbox has an id that was not assigned yet"))
	}
	if b.shard.judge.reports.Ahead() {
		err = errors.Join(err, errors.New("a report has an id that was not assigned yet"))
	}
	return err
}

func (b *shardLoader) apply(r *statev1.Record) error {
	head, ok := r.GetKind().(*statev1.Record_ShardHeader)
	if ok == b.header {
		return errHeader
	}
	if ok {
		h := head.ShardHeader
		b.header, b.shard.machine.level = true, h.GetFeatureLevel()
		b.shard.machine.index, b.shard.machine.now, b.shard.machine.ledTerm, b.shard.judge.nextQueueID = h.GetAppliedIndex(), h.GetTimeUnixNano(), h.GetLedTerm(), h.GetNextOutbox()
		b.shard.judge.reports.SetNumbers(reports.Numbers{
			Next: h.GetNextReport(), Retention: h.GetReportRetention(), Lost: h.GetLostReports(), LostLife: h.GetLostLifeReports(),
			TimeoutsApart: h.GetTimeoutsApart(), LostTimeouts: h.GetLostTimeoutReports(), Skipped: h.GetSkippedReports(),
		})
		b.shard.retention = requestRetention{window: time.Duration(h.GetRequestWindowNanos()), tombstones: h.GetTombstones(), forgotten: h.GetForgottenThrough()}
		b.shard.retention.gone = oldids.DroppedWindows{Through: h.GetGoneThrough(), Listed: h.GetGone()}
		b.shard.restore.set(h.GetRestore(), h.GetRestoredAt())
		b.shard.restore.setRecovery(h.GetRecovery())
		b.shard.splitHistory = lineageOf(h)
		b.shard.machine.erased = ErasureMark{Number: h.GetErasure(), Index: h.GetErasureIndex()}
		return nil
	}
	switch kind := r.GetKind().(type) {
	case *statev1.Record_Stage:
		return b.shard.machine.stage.Restore(kind.Stage)
	case *statev1.Record_Spec:
		c := kind.Spec
		if err := checkReadable(c.GetSpecification()); err != nil {
			return err
		}
		if err := checkReadable(c.GetEndedRollout().GetBridge()); err != nil {
			return err
		}
		if c.GetDroppedAt() != 0 {
			b.spec = nil
			b.shard.dropped.Set(droppedVersion{key: SpecKeyOf(c.GetSpec()), at: c.GetDroppedAt(), mode: c.GetMode(), modeRevision: c.GetModeRevision()})
			return nil
		}
		b.spec = newSpecVersionState(SpecKeyOf(c.GetSpec()))
		b.spec.define(c.GetSpecification())
		if err := b.spec.installFrontiers(c.GetFrontierTable()); err != nil {
			return err
		}
		b.spec.mode, b.spec.modeRevision = c.GetMode(), c.GetModeRevision()
		b.spec.modelVersion, b.spec.pendingVersion = c.GetModelVersion(), c.GetPendingVersion()
		b.spec.overflow = c.GetOverflow()
		b.spec.predatesOrder = c.GetPredatesOrder()
		b.spec.setRollout(c.GetEndedRollout())
		b.spec.successor.record = c.GetHeir()
		copy(b.spec.ruleCounts, c.GetRuleCounts())
		if old := b.shard.judge.specs[b.spec.key]; old != nil {
			b.spec.uses = old.uses
		}
		b.shard.judge.specs[b.spec.key] = b.spec
	case *statev1.Record_Model:
		return b.restoreModel(kind.Model)
	case *statev1.Record_Deviation:
		if b.spec == nil {
			return fmt.Errorf("a deviation comes before its specification")
		}
		b.spec.deviations.Set(restoreDeviation(kind.Deviation))
	case *statev1.Record_Instance:
		if err := b.flush(); err != nil {
			return err
		}
		b.rec, b.packed = restoreInstance(kind.Instance, b.packed), nil
		if b.rec.live != nil {
			var err error
			b.rec.live.run, err = b.shard.judge.spec(b.rec.spec).restoreRunState(kind.Instance)
			return err
		}
	case *statev1.Record_History:
		return b.restoreHistory(kind.History)
	case *statev1.Record_Window:
		return b.restoreWindow(kind.Window)
	case *statev1.Record_Awaiting:
		w := kind.Awaiting
		t := transitionOf(w.GetTransition())
		if b.merge && b.undefined(SpecKeyOf(w.GetSpec())) {
			return fmt.Errorf("a step of %q awaits a verdict by a specification that the shard does not have", w.GetStep().GetKey().GetId())
		}
		b.shard.judge.awaiting.Set(&awaitingStep{ref: StepRefOf(w.GetStep()), spec: SpecKeyOf(w.GetSpec()), transition: &t, settled: w.GetSettled(), modelVersion: w.GetModelVersion(), pendingVersion: w.GetPendingVersion(), cause: w.GetCauseSeq(), missing: w.GetMissingCauses(), proof: w.GetRunViolation()})
	case *statev1.Record_Held:
		b.restoreHeld(kind.Held)
	case *statev1.Record_Tally:
		b.shard.judge.tallies.Restore(kind.Tally)
	case *statev1.Record_Impact:
		b.shard.judge.impact.counts.Set(kind.Impact)
	case *statev1.Record_Ledger:
		b.shard.judge.ledger.Set(ledger.EntryOf(kind.Ledger))
	case *statev1.Record_Outbox:
		if b.merge {
			b.shard.sendAgain(kind.Outbox)
			return nil
		}
		b.shard.judge.catalogQueue.Set(kind.Outbox)
	case *statev1.Record_ErasedRequests:
		b.shard.erasedBeginnings.add(kind.ErasedRequests)
	case *statev1.Record_Source:
		b.shard.highWaterMarks.restore(kind.Source, b.shard.machine.level)
	case *statev1.Record_Report:
		b.restoreReport(kind.Report)
	default:
		return fmt.Errorf("%T does not belong in the snapshot of a shard", kind)
	}
	return nil
}

func (b *shardLoader) restoreModel(m *statev1.ModelRecord) error {
	if b.spec == nil {
		return fmt.Errorf("the transitions of a model come before its specification")
	}
	sets := map[statev1.ModelRecord_Set]versioned.Set{
		statev1.ModelRecord_SET_MODEL: b.spec.model, statev1.ModelRecord_SET_LEARNED: b.spec.learned, statev1.ModelRecord_SET_PENDING: b.spec.pending,
		statev1.ModelRecord_SET_ACCEPTED: b.spec.accepted,
	}
	b.spec.cache = &modelCache{}
	set, ok := sets[m.GetSet()]
	if !ok {
		return fmt.Errorf("this build does not know the set of transitions %d: %w", m.GetSet(), feature.ErrNewer)
	}
	for _, v := range m.GetTransitions() {
		if v.GetRemovedVersion() != 0 {
			set.RestoreRetired(transitionOf(v.GetTransition()), v.GetVersion(), v.GetRemovedVersion())
			continue
		}
		set.Add(transitionOf(v.GetTransition()), v.GetVersion())
	}
	return nil
}

func restoreDeviation(d *statev1.DeviationRecord) *deviationCount {
	return &deviationCount{
		t: transitionOf(d.GetTransition()), verdict: d.GetVerdict(), reason: d.GetReason(), explanation: d.GetExplanation(), grade: d.GetGrade(), count: d.GetCount(),
		first: StepRefOf(d.GetFirst()), firstAt: d.GetFirstTime(), last: StepRefOf(d.GetLast()), lastAt: d.GetLastTime(),
		order: d.GetOrder(), joint: d.GetJoint(), run: d.GetRunViolation(), firstEvent: d.GetFirstEventTime(), lastEvent: d.GetLastEventTime(),
		consequences: d.GetConsequences().GetCount(), examples: d.GetConsequences().GetExamples(), storedAt: d.GetLastStoredTime(),
		consequenceHappened: d.GetConsequenceHappened(),
		histogram:           ledger.CourseOf(d.GetCourse()), withdrawn: d.GetWithdrawn(), withdrawnConsequences: d.GetWithdrawnConsequences(), earlier: restoreExamples(d.GetEarlier()),
	}
}

// restoreInstance overwrites the lists of spare, unless that is nil.
func restoreInstance(r *statev1.InstanceRecord, spare *instanceRecord) *instanceRecord {
	rec := &instanceRecord{key: KeyOf(r.GetKey()), incarnation: r.GetIncarnation(), spec: SpecKeyOf(r.GetSpec()), deletedAt: r.GetDeletedAt(), lost: r.GetLost(), positions: restorePositions(r.GetPositions())}
	if !r.GetLive() {
		rec.ended = r.GetState()
	}
	steps := stepHistory{first: r.GetFirstKept()}
	if spare != nil {
		rec.window, steps.steps = spare.window.Recycled(), spare.live.history.steps.Recycled()
	}
	rec.window.EvictedThrough = r.GetEvictedThrough()
	if n := min(len(r.GetAheadTimes()), len(r.GetAheadHashes())); n > 0 {
		ahead := make([]requests.Ahead, n)
		for i := range ahead {
			ahead[i] = requests.Ahead{Time: r.GetAheadTimes()[i], Hash: r.GetAheadHashes()[i]}
		}
		rec.window.SetAhead(ahead)
	}
	if r.GetLive() {
		rec.live = &instance{
			id: rec.key.ID, incarnation: r.GetIncarnation(), spec: rec.spec, meta: metaOfEntries(r.GetMeta()), createdAt: r.GetCreatedAt(),
			seq: r.GetSeq(), state: r.GetState(), history: steps, offModel: r.GetOffModel(), awaiting: r.GetAwaiting(),
			initRequest: r.GetInitRequestId(), initHash: r.GetInitHash(), timedOut: r.GetTimedOutSeq(), worst: r.GetConformance(), rules: r.GetRules(), adopted: r.GetAdopted(),
			rows: rows.Keys{Record: r.GetRows()}, orderState: restoreOrderState(r.GetOrder()), deviations: r.GetInvolved(), rounds: rounds.Log(r.GetRounds()),
		}
	}
	rec.setEarlier(r.GetEarlier())
	*rec.missingSteps() = r.GetMissing()
	return rec
}

func (b *shardLoader) restoreHistory(h *statev1.HistoryRecord) error {
	if b.rec == nil || b.rec.live == nil {
		return fmt.Errorf("a history comes before its instance")
	}
	in := b.rec.live
	spec := b.shard.judge.spec(in.spec)
	in.history.steps.Grow(len(h.GetSteps()))
	for _, st := range h.GetSteps() {
		next := restoreStep(st, spec.internTransition(transitionOf(st.GetTransition())))
		if seq := next.origin.GetSeq(); next.origin != nil && seq >= in.history.first && !in.history.has(seq) && !next.hasFlag(movable) {
			return fmt.Errorf("a step of the instance %q has the origin %d, which is no earlier step", b.rec.key.ID, seq)
		}
		in.history.append(next, in.history.len()+1)
	}
	return nil
}

// internTransition returns a transition that shares its memory with the model if it can, as it did after Apply. p may be nil.
func (sv *specVersionState) internTransition(t model.Transition) *model.Transition {
	if sv != nil {
		if v, ok := sv.model.Get(t); ok {
			return &v.Transition
		} else if v, ok := sv.learned.Get(t); ok {
			return &v.Transition
		}
	}
	return new(t)
}

func (b *shardLoader) restoreWindow(w *statev1.WindowRecord) error {
	if b.rec == nil {
		return fmt.Errorf("a request window comes before its identifier")
	}
	b.rec.window.Grow(len(w.GetEntries()))
	for _, e := range w.GetEntries() {
		index := e.GetIndex()
		if b.merge { // the old one is of another log
			index = b.shard.machine.index
		}
		b.rec.window.Push(requests.Request{
			ID: e.GetRequestId(), Hash: e.GetHash(), At: e.GetAt(), Kind: requests.Kind(e.GetKind()), Incarnation: e.GetIncarnation(), Seq: e.GetSeq(),
			From: e.GetFromState(), Verdict: e.GetVerdict(), Index: index, Broken: e.GetBroken(), Effect: requestEffect(e.GetEffect()), AfterForbidden: e.GetAfterForbidden(),
		})
	}
	return nil
}

// metaOfEntries is the inverse of metaEntries.
func metaOfEntries(entries []*statev1.MetaEntry) rules.Data {
	var meta []byte
	for _, m := range entries {
		meta = rules.AppendField(meta, m.GetKey(), m.GetValue())
	}
	return rules.Data(meta)
}
