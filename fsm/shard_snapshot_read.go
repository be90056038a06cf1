package fsm

import (
	"cmp"
	"crypto/sha256"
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
	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/verdict/rounds"
	"github.com/spexio/spex/internal/verdict/rows"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// specRecords writes the versions of a shard and the notes of those that it has dropped, together in the order of their keys.
func specRecords(specs []*specVersionState, dropped []droppedVersion, emit func(*statev1.Record) error) error {
	for len(specs)+len(dropped) > 0 {
		var err error
		if len(dropped) == 0 || len(specs) > 0 && specs[0].key.Compare(dropped[0].key) < 0 {
			err = writeSpecRecords(specs[0], emit)
			specs = specs[1:]
		} else {
			err = emit(dropped[0].record())
			dropped = dropped[1:]
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Snapshot returns a view of the state at the applied index, which later entries do not change. The time that it
// takes depends on the number of specifications and on the cache, not on the number of instances. The view holds files of the
// store until it is released.
func (s *Shard) Snapshot() Snapshot {
	s.machine.mu.Lock()
	defer s.machine.mu.Unlock()
	var records *recordsView
	err := s.checkConsistent()
	if err == nil {
		records, err = s.records.pin()
	}
	if err != nil {
		return snapshot.NewView(s.machine.index, func(func(*statev1.Record) error) error { return err })
	}
	return pinnedSnapshot{s.view(records), records, s.splitHistory.dividing != nil}
}

// pinnedSnapshot is a snapshot whose records are in a view of the store.
type pinnedSnapshot struct {
	*snapshot.View
	records   *recordsView
	undivided bool
}

// Undivided reports whether a view was taken between the entry of a split and Divide. Other replicas may have the divided
// state at the same index.
func Undivided(view Snapshot) bool {
	p, ok := view.(pinnedSnapshot)
	return ok && p.undivided
}

// Release implements Snapshot.
func (p pinnedSnapshot) Release() {
	p.View.Release()
	p.records.release()
}

// view returns the state in memory together with records, which may be nil. The caller holds the lock for writing.
func (s *Shard) view(records *recordsView) *snapshot.View {
	numbers := s.judge.reports.Numbers()
	header := &statev1.ShardHeader{
		AppliedIndex: s.machine.index, TimeUnixNano: s.machine.now, LedTerm: s.machine.ledTerm, NextOutbox: s.judge.nextQueueID,
		NextReport: numbers.Next, ReportRetention: numbers.Retention, LostReports: numbers.Lost, LostLifeReports: numbers.LostLife,
		TimeoutsApart: numbers.TimeoutsApart, LostTimeoutReports: numbers.LostTimeouts,
	}
	header.RequestWindowNanos, header.Tombstones, header.ForgottenThrough = int64(s.retention.window), s.retention.tombstones, s.retention.forgotten
	header.GoneThrough, header.Gone = s.retention.gone.Through, s.retention.gone.Listed
	header.Restore, header.RestoredAt = s.restore.state, s.restore.followed
	header.Recovery, header.SkippedReports = s.restore.recovery, numbers.Skipped
	header.Erasure, header.ErasureIndex = s.machine.erased.Number, s.machine.erased.Index
	header.Origin, header.Splits, header.Dividing = s.splitHistory.origin, s.splitHistory.splits, s.splitHistory.dividing
	if s.machine.level >= LevelLookup {
		header.FeatureLevel = s.machine.level
	}
	stage, erased := s.machine.stage.Clone(), s.erasedBeginnings.batches
	specs, dropped := s.sortedSpecs(), s.dropped.Copy()
	for i, version := range specs {
		specs[i] = version.clone()
	}
	counts, marks, entries := s.judge.tallies.Clone(), s.highWaterMarks.tree.Copy(), s.judge.ledger.Pinned()
	awaiting, held, outbox, log := s.judge.awaiting.Copy(), s.held.Copy(), s.judge.catalogQueue.Copy(), s.judge.reports.Clone()
	impacts := s.judge.impact.counts.Pinned()
	restored := s.restore.reports
	return snapshot.NewView(s.machine.index, func(emit func(*statev1.Record) error) error {
		if err := emit(&statev1.Record{Kind: &statev1.Record_ShardHeader{ShardHeader: header}}); err != nil {
			return err
		}
		if err := stage.Records(emit); err != nil {
			return err
		}
		if err := specRecords(specs, dropped.Items(), emit); err != nil {
			return err
		}
		if err := counts.Records(emit); err != nil {
			return err
		}
		for e := range entries {
			if err := emit(e.Record()); err != nil {
				return err
			}
		}
		for r := range impacts {
			if err := emit(&statev1.Record{Kind: &statev1.Record_Impact{Impact: r}}); err != nil {
				return err
			}
		}
		if err := records.each(func(r *instanceRecord) error { return writeInstanceRecords(r, emit) }); err != nil {
			return err
		}
		if err := forEach(awaiting, func(w *awaitingStep) error { return emit(w.record()) }); err != nil {
			return err
		}
		if err := forEach(held, func(h *heldSteps) error { return emit(h.record()) }); err != nil {
			return err
		}
		if err := forEach(outbox, func(o *statev1.OutboxItem) error {
			return emit(&statev1.Record{Kind: &statev1.Record_Outbox{Outbox: o}})
		}); err != nil {
			return err
		}
		for _, batch := range erased {
			if err := emit(&statev1.Record{Kind: &statev1.Record_ErasedRequests{ErasedRequests: batch}}); err != nil {
				return err
			}
		}
		if err := forEach(marks, func(m *highWaterMark) error { return emit(m.record()) }); err != nil {
			return err
		}
		for _, r := range restored {
			if err := emit(&statev1.Record{Kind: &statev1.Record_Report{Report: r}}); err != nil {
				return err
			}
		}
		report := &statev1.Record_Report{}
		record := &statev1.Record{Kind: report}
		return log.EachEncoded(func(r *statev1.ReportRecord) error {
			report.Report = r
			return emit(record)
		})
	})
}

// StateHash returns the SHA-256 of the state and the index that it belongs to. It reads the whole state without
// blocking Apply.
func (s *Shard) StateHash() (index uint64, sum [sha256.Size]byte, err error) {
	snap := s.Snapshot()
	defer snap.Release()
	return HashOf(snap)
}

func writeSpecRecords(version *specVersionState, emit func(*statev1.Record) error) error {
	rec := &statev1.SpecRecord{Spec: version.key.Proto(), Specification: version.definition, Mode: version.mode, ModeRevision: version.modeRevision, ModelVersion: version.modelVersion, PendingVersion: version.pendingVersion, FrontierTable: version.frontierTable, Overflow: version.overflow, RuleCounts: version.ruleCounts}
	rec.PredatesOrder = version.predatesOrder
	rec.EndedRollout = version.rollout.stored()
	rec.Heir = version.successor.record
	if err := emit(&statev1.Record{Kind: &statev1.Record_Spec{Spec: rec}}); err != nil {
		return err
	}
	for _, set := range []struct {
		id  statev1.ModelRecord_Set
		set versioned.Set
	}{{statev1.ModelRecord_SET_MODEL, version.model}, {statev1.ModelRecord_SET_LEARNED, version.learned}, {statev1.ModelRecord_SET_PENDING, version.pending}, {statev1.ModelRecord_SET_ACCEPTED, version.accepted}} {
		if err := transitionRecords(set.set, set.id, emit); err != nil {
			return err
		}
	}
	return forEach(version.deviations, func(d *deviationCount) error { return emit(d.record()) })
}

func writeInstanceRecords(r *instanceRecord, emit func(*statev1.Record) error) error {
	rec := &statev1.InstanceRecord{Key: r.key.Proto(), Incarnation: r.incarnation, Spec: r.spec.Proto(), DeletedAt: r.deletedAt, EvictedThrough: r.window.EvictedThrough, Lost: r.lost, Earlier: r.earlier, Positions: r.positions.records(), State: r.ended}
	rec.Missing = *r.missingSteps()
	for _, a := range r.window.Ahead() {
		rec.AheadTimes, rec.AheadHashes = append(rec.AheadTimes, a.Time), append(rec.AheadHashes, a.Hash)
	}
	if in := r.live; in != nil {
		rec.Live, rec.Meta, rec.Seq, rec.State = true, metaEntries(in.meta), in.seq, in.state
		rec.CreatedAt, rec.OffModel, rec.Awaiting = in.createdAt, in.offModel, in.awaiting
		rec.InitRequestId, rec.InitHash, rec.FirstKept = in.initRequest, in.initHash, in.history.first
		rec.TimedOutSeq, rec.Conformance, rec.Rules, rec.Adopted = in.timedOut, in.worst, in.rules, in.adopted
		rec.Rows, rec.Order = in.rows.Record, in.orderState.record()
		rec.Rounds = []byte(in.rounds)
		rec.Involved = in.deviations
		in.run.write(rec)
	}
	if err := emit(&statev1.Record{Kind: &statev1.Record_Instance{Instance: rec}}); err != nil {
		return err
	}
	if r.live != nil {
		if err := writeHistoryRecords(r.live.history, emit); err != nil {
			return err
		}
	}
	for i := 0; i < r.window.Len(); {
		run := &statev1.WindowRecord{}
		for ; i < r.window.Len() && len(run.Entries) < itemsPerRecord; i++ {
			e := r.window.At(i)
			run.Entries = append(run.Entries, &statev1.SeenRecord{
				RequestId: e.ID, Hash: e.Hash, At: e.At, Kind: uint32(e.Kind), Incarnation: e.Incarnation, Seq: e.Seq, FromState: e.From, Verdict: e.Verdict, Index: e.Index, Broken: e.Broken,
				Effect: typesv1.Effect(e.Effect), AfterForbidden: e.AfterForbidden,
			})
		}
		if err := emit(&statev1.Record{Kind: &statev1.Record_Window{Window: run}}); err != nil {
			return err
		}
	}
	return nil
}

func writeHistoryRecords(h stepHistory, emit func(*statev1.Record) error) error {
	end := h.first + uint64(h.len())
	for seq := h.first; seq < end; {
		run := &statev1.HistoryRecord{}
		for ; seq < end && len(run.Steps) < itemsPerRecord; seq++ {
			run.Steps = append(run.Steps, h.at(seq).record())
		}
		if err := emit(&statev1.Record{Kind: &statev1.Record_History{History: run}}); err != nil {
			return err
		}
	}
	return nil
}

// metaEntries returns metadata as a snapshot has it.
func metaEntries(meta rules.Data) (entries []*statev1.MetaEntry) {
	for key, value := range meta.All() {
		entries = append(entries, &statev1.MetaEntry{Key: key, Value: value})
	}
	return entries
}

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

func (b *shardLoader) restoreHeld(rec *statev1.HeldRecord) {
	steps := make([]heldStep, len(rec.GetSteps()))
	for i, st := range rec.GetSteps() {
		steps[i] = heldStep{cmd: st.GetStep(), at: st.GetTime(), until: st.GetUntil(), principal: st.GetPrincipal()}
	}
	b.shard.setHeld(KeyOf(rec.GetKey()), steps)
}

func restorePosition(r *statev1.PositionRecord) sourcePosition {
	p := positionOf(r.GetPosition(), r.GetSpec(), r.GetTime())
	p.eventTime, p.read = r.GetEventTime(), r.GetRead()
	return p
}

func restorePositions(list []*statev1.PositionRecord) (ps *sourcePositions) {
	for _, r := range list {
		ps = appendPosition(ps.all(), restorePosition(r))
	}
	return ps
}

// restoreReport takes a report of a snapshot or of a backup.
func (b *shardLoader) restoreReport(r *statev1.ReportRecord) {
	if b.merge {
		r.Id = 0
	}
	if b.shard.restore.loading && r.GetId() == 0 {
		b.shard.restore.reports = append(b.shard.restore.reports, r)
		return
	}
	b.shard.judge.reports.Restore(r)
}

// store puts a complete record into a shard that has others already.
func (b *shardLoader) store(r *instanceRecord) {
	if old := b.shard.loadRecord(r.key); old != nil && old.live != nil {
		b.shard.live--
	}
	if b.shard.restore.lostStepsOf(r.key) {
		b.shard.missingSteps().recordRestored(r)
	}
	if b.shard.storeRecord(r); r.live != nil {
		b.shard.live++
	}
}

func restoreStep(r *statev1.StepRecord, t *model.Transition) step {
	return step{
		t: t, time: r.GetTime(), stepInput: stepInput{eventTime: r.GetEventTime(), data: rules.Data(r.GetData()), stamp: provenance.Stamp(r.GetStamp())},
		verdict: r.GetVerdict(), judgement: r.GetJudgement(), origin: r.GetOrigin(), timedOut: r.GetTimedOut(), findings: findingsOf(r.GetFindings()), kind: stepKind(r.GetKind()),
		orderEvidence: orderEvidence{extra: r.GetRare(), source: r.GetSource(), database: uint16(r.GetDatabase()), flags: orderFlags(r.GetEvidence())}, rankOffset: int16(r.GetShift()),
	}
}
