package fsm

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spexio/spex/fsm/internal/positions"
	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/fsm/internal/requests"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/storage/snapshot"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/oldids"
	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/verdict/reports"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Snapshot returns a view of the state at the applied index, which later entries do not change. The time that it
// takes depends on the number of specifications and on the cache, not on the number of instances. The view holds files of the
// store until it is released.
func (s *Shard) Snapshot() machine.Snapshot {
	s.machine.Mu.Lock()
	defer s.machine.Mu.Unlock()
	var records *recordstore.PinnedRecords
	err := s.checkConsistent()
	if err == nil {
		records, err = s.records.Pin()
	}
	if err != nil {
		return snapshot.NewView(s.machine.Index, func(func(*statev1.Record) error) error { return err })
	}
	return pinnedSnapshot{s.snapshotView(records), records, s.pastSplits.dividing != nil}
}

// StateHash returns the SHA-256 of the state and the index that it belongs to. It reads the whole state without
// blocking Apply.
func (s *Shard) StateHash() (index uint64, sum [sha256.Size]byte, err error) {
	snap := s.Snapshot()
	defer snap.Release()
	return machine.HashOf(snap)
}

// pinnedSnapshot is the Snapshot of a shard: a copy of its state in memory, and a view that pins its records in the store.
type pinnedSnapshot struct {
	*snapshot.View
	records *recordstore.PinnedRecords
	// undivided is set if the snapshot was taken in the middle of a split: its log entry was applied, but the shard had yet to give up the
	// other half of its slots (Shard.Divide).
	undivided bool
}

// Release frees the copy of the state, and lets the store delete the files that the snapshot has pinned.
func (p pinnedSnapshot) Release() {
	p.View.Release()
	p.records.Release()
}

// Undivided reports whether a shard's snapshot was taken in the middle of a split: its log entry was applied, but the shard had yet to give
// up the other half of its slots (Shard.Divide). Other replicas may have done so at the same index, so the hashes cannot be compared.
func Undivided(view machine.Snapshot) bool {
	p, ok := view.(pinnedSnapshot)
	return ok && p.undivided
}

// snapshotView copies the state that the shard has in memory, and returns a view that writes this copy and the records of the identifiers
// in the format of a snapshot. The parameter records is nil for a checkpoint, which stores those separately. The caller holds the lock for
// writing.
func (s *Shard) snapshotView(records *recordstore.PinnedRecords) *snapshot.View {
	numbers := s.judge.Reports.Numbers()
	header := &statev1.ShardHeader{
		AppliedIndex: s.machine.Index, TimeUnixNano: s.machine.Now, LedTerm: s.machine.NewestLedTerm, NextOutbox: s.judge.NextQueueID,
		NextReport: numbers.Next, ReportRetention: numbers.Retention, LostReports: numbers.Lost, LostLifeReports: numbers.LostLife,
		TimeoutsApart: numbers.TimeoutsApart, LostTimeoutReports: numbers.LostTimeouts,
	}
	header.RequestWindowNanos, header.Tombstones, header.ForgottenThrough = int64(s.retention.window), s.retention.tombstones, s.retention.forgottenThrough
	header.GoneThrough, header.Gone = s.retention.droppedWindows.Through, s.retention.droppedWindows.Listed
	header.Restore, header.RestoredAt = s.restore.State, s.restore.followedAt
	header.Recovery, header.SkippedReports = s.restore.recovery, numbers.Skipped
	header.Erasure, header.ErasureIndex = s.machine.LastErasure.Number, s.machine.LastErasure.Index
	header.Origin, header.Splits, header.Dividing = s.pastSplits.origin, s.pastSplits.splits, s.pastSplits.dividing
	if s.machine.Level >= feature.Lookup {
		header.FeatureLevel = s.machine.Level
	}
	stage, erased := s.machine.Stage.Clone(), s.erasedInitRequests.batches
	specs, dropped := s.sortedSpecs(), s.dropped.Copy()
	for i, version := range specs {
		specs[i] = version.Clone()
	}
	counts, marks, entries := s.judge.Tallies.Clone(), s.highWaterMarks.tree.Copy(), s.judge.Ledger.Pinned()
	awaiting, held, catalogQueue, log := s.judge.Awaiting.Copy(), s.held.Copy(), s.judge.CatalogQueue.Copy(), s.judge.Reports.Clone()
	impacts := s.judge.Impact.Counts.Pinned()
	restored, strays := s.restore.reports, s.strayLosses.records()
	return snapshot.NewView(s.machine.Index, func(emit func(*statev1.Record) error) error {
		if err := emit(&statev1.Record{Kind: &statev1.Record_ShardHeader{ShardHeader: header}}); err != nil {
			return err
		}
		if err := stage.Records(emit); err != nil {
			return err
		}
		if err := writeAllSpecRecords(specs, dropped.Items(), emit); err != nil {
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
		if err := records.Each(func(r *judge.InstanceRecord) error { return writeInstanceRecords(r, emit) }); err != nil {
			return err
		}
		if err := machine.ForEach(awaiting, func(w *judge.AwaitingStep) error { return emit(w.Record()) }); err != nil {
			return err
		}
		if err := machine.ForEach(held, func(h *heldSteps) error { return emit(h.snapshotRecord()) }); err != nil {
			return err
		}
		if err := machine.ForEach(catalogQueue, func(o *statev1.OutboxItem) error {
			return emit(&statev1.Record{Kind: &statev1.Record_Outbox{Outbox: o}})
		}); err != nil {
			return err
		}
		for _, batch := range erased {
			if err := emit(&statev1.Record{Kind: &statev1.Record_ErasedRequests{ErasedRequests: batch}}); err != nil {
				return err
			}
		}
		if err := machine.ForEach(marks, func(m *highWaterMark) error { return emit(m.record()) }); err != nil {
			return err
		}
		for _, r := range strays {
			if err := emit(r); err != nil {
				return err
			}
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

// writeAllSpecRecords emits the snapshot records of a shard's versions of specifications, and one for each version that it has dropped.
// Both lists are sorted by key, and are merged in that order.
func writeAllSpecRecords(specs []*judge.SpecVersionState, dropped []droppedVersion, emit func(*statev1.Record) error) error {
	for len(specs)+len(dropped) > 0 {
		var err error
		if len(dropped) == 0 || len(specs) > 0 && specs[0].Key.Compare(dropped[0].key) < 0 {
			err = writeSpecRecords(specs[0], emit)
			specs = specs[1:]
		} else {
			err = emit(dropped[0].snapshotRecord())
			dropped = dropped[1:]
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// writeSpecRecords emits the snapshot records of one version: its definition, the sets of transitions of its model, and its deviations.
func writeSpecRecords(version *judge.SpecVersionState, emit func(*statev1.Record) error) error {
	rec := &statev1.SpecRecord{
		Spec:           version.Key.Proto(),
		Specification:  version.Definition,
		Mode:           version.Mode,
		ModeRevision:   version.ModeRevision,
		ModelVersion:   version.ModelVersion,
		PendingVersion: version.PendingVersion,
		FrontierTable:  version.FrontierTable,
		Overflow:       version.Overflow,
		RuleCounts:     version.RuleCounts,
	}
	rec.PredatesOrder = version.PredatesOrder
	rec.EndedRollout = version.Rollout.Stored()
	rec.Heir = version.Successor.Record
	if err := emit(&statev1.Record{Kind: &statev1.Record_Spec{Spec: rec}}); err != nil {
		return err
	}
	for _, set := range []struct {
		id  statev1.ModelRecord_Set
		set machine.VersionedSet
	}{
		{statev1.ModelRecord_SET_MODEL, version.Model},
		{statev1.ModelRecord_SET_LEARNED, version.Learned},
		{statev1.ModelRecord_SET_PENDING, version.Pending},
		{statev1.ModelRecord_SET_ACCEPTED, version.Accepted},
		{statev1.ModelRecord_SET_CLEARED, version.Cleared},
	} {
		if err := machine.WriteTransitionRecords(set.set, set.id, emit); err != nil {
			return err
		}
	}
	return machine.ForEach(version.Deviations, func(d *machine.DeviationStats) error { return emit(d.Record()) })
}

// writeInstanceRecords emits the snapshot records of one identifier: its instance or tombstone, its history, and its request window.
func writeInstanceRecords(r *judge.InstanceRecord, emit func(*statev1.Record) error) error {
	rec := &statev1.InstanceRecord{
		Key:            r.Key.Proto(),
		Incarnation:    r.Incarnation,
		Spec:           r.Spec.Proto(),
		DeletedAt:      r.DeletedAt,
		EvictedThrough: r.Window.EvictedThrough,
		Lost:           r.Lost,
		Earlier:        r.EarlierVersions,
		Positions:      r.Positions.Records(),
		State:          r.PrunedIn,
		DeletedIn:      r.DeletedIn,
	}
	rec.Missing = *r.MissingSteps()
	for _, a := range r.Window.Ahead() {
		rec.AheadTimes, rec.AheadHashes = append(rec.AheadTimes, a.Time), append(rec.AheadHashes, a.Hash)
	}
	if in := r.Live; in != nil {
		rec.Live, rec.Meta, rec.Seq, rec.State = true, metaEntries(in.Meta), in.Seq, in.State
		rec.CreatedAt, rec.OffModel, rec.Awaiting = in.CreatedAt, in.OffModel, in.Awaiting
		rec.InitRequestId, rec.InitHash, rec.FirstKept = in.InitRequest, in.InitHash, in.History.First
		rec.TimedOutSeq, rec.Conformance, rec.Rules, rec.Adopted = in.TimedOut, in.Worst, in.Rules, in.Adopted
		rec.Rows, rec.Order = in.Rows.Record, in.StepReorderingState.Record()
		rec.Rounds = []byte(in.Rounds)
		rec.Involved = in.Deviations
		in.Run.AddToRecord(rec)
	}
	if err := emit(&statev1.Record{Kind: &statev1.Record_Instance{Instance: rec}}); err != nil {
		return err
	}
	if r.Live != nil {
		if err := writeHistoryRecords(r.Live.History, emit); err != nil {
			return err
		}
	}
	for i := 0; i < r.Window.Len(); {
		part := &statev1.WindowRecord{}
		for ; i < r.Window.Len() && len(part.Entries) < machine.ItemsPerRecord; i++ {
			e := r.Window.At(i)
			part.Entries = append(part.Entries, &statev1.SeenRecord{
				RequestId: e.ID, Hash: e.Hash, At: e.At, Kind: uint32(e.Kind), Incarnation: e.Incarnation, Seq: e.Seq,
				FromState: e.From, Verdict: e.Verdict, Index: e.Index, Broken: e.Broken,
				Effect: typesv1.Effect(e.Effect), AfterForbidden: e.AfterForbidden,
			})
		}
		if err := emit(&statev1.Record{Kind: &statev1.Record_Window{Window: part}}); err != nil {
			return err
		}
	}
	return nil
}

// writeHistoryRecords emits the steps of a history as snapshot records, with up to machine.ItemsPerRecord steps in each.
func writeHistoryRecords(h judge.StepHistory, emit func(*statev1.Record) error) error {
	end := h.First + uint64(h.Len())
	for seq := h.First; seq < end; {
		part := &statev1.HistoryRecord{}
		for ; seq < end && len(part.Steps) < machine.ItemsPerRecord; seq++ {
			part.Steps = append(part.Steps, h.At(seq).Record())
		}
		if err := emit(&statev1.Record{Kind: &statev1.Record_History{History: part}}); err != nil {
			return err
		}
	}
	return nil
}

// metaEntries converts the metadata of an instance to the list of keys and values that a snapshot has.
func metaEntries(meta rules.Data) (entries []*statev1.MetaEntry) {
	for key, value := range meta.All() {
		entries = append(entries, &statev1.MetaEntry{Key: key, Value: value})
	}
	return entries
}

// maxLoaderBytes bounds the memory for loading a shard's snapshot: once the loaded instances take about this much, they are written to the
// store.
const maxLoaderBytes = 8 << 20

// Restore replaces the state by that of a snapshot, in a new store, and ends with a checkpoint. If Restore returns an error, it has not
// changed the state.
func (s *Shard) Restore(r io.Reader) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	old, segmentLimits := s.Store(), s.records.Limits.Segments
	var next *Shard
	_, err := old.Replace(func(store kv.Store) error {
		next = newShard(store, 0)
		next.records.Limits.Segments = segmentLimits
		next.inMemory, next.headIsStale = s.inMemory, true
		if err := (&snapshotLoader{shard: next}).read(r); err != nil {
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

// replaceState moves the state and the store of the shard next, into which a snapshot was loaded, into s, which keeps its own settings.
// next has just written a checkpoint, and must not be used afterwards. replaceState takes the lock.
func (s *Shard) replaceState(next *Shard) {
	s.machine.Mu.Lock()
	defer s.machine.Mu.Unlock()
	next.records.TakeSettingsFrom(s.records)
	s.applying, s.headIsStale, s.unfinished = false, false, nil
	s.checkpointed.Store(next.Checkpointed())
	s.unwritten.Store(0)
	s.machine.Index, s.machine.Now, s.machine.NewestLedTerm, s.machine.Stage =
		next.machine.Index, next.machine.Now, next.machine.NewestLedTerm, next.machine.Stage
	s.records, s.judge.Specs, s.dropped, s.judge.Awaiting = next.records, next.judge.Specs, next.dropped, next.judge.Awaiting
	s.held, s.holdEnds, s.heldCount, s.heldBytes = next.held, next.holdEnds, next.heldCount, next.heldBytes
	s.heldByNamespace, s.strayLosses = next.heldByNamespace, next.strayLosses
	s.judge.CatalogQueue, s.judge.NextQueueID, s.judge.Reports, s.liveCount =
		next.judge.CatalogQueue, next.judge.NextQueueID, next.judge.Reports, next.liveCount
	s.judge.SoonestDeadline, s.retention, s.judge.Tallies, s.judge.Ledger = 0, next.retention, next.judge.Tallies, next.judge.Ledger
	s.judge.Impact.Counts = next.judge.Impact.Counts
	s.restore, s.pastSplits, s.machine.Level, s.lastLevel = next.restore, next.pastSplits, next.machine.Level, next.machine.Level
	s.machine.LastErasure, s.erasedInitRequests, s.highWaterMarks.tree = next.machine.LastErasure, next.erasedInitRequests, next.highWaterMarks.tree
}

// snapshotLoader fills a shard from a stream of snapshot records (statev1.Record): those of a snapshot, of a checkpoint's head (the state
// without instances), or of a backup. It refuses a stream whose state is inconsistent, so that applying a later log entry would fail.
//
// The order of the stream carries meaning. Model and deviation records belong to the specification record before them, and history and
// window records to the instance record before them. Except in a backup, the header comes first, and instances are sorted by key:
//
//	header, spec "order" v1, model, deviation, instance "o-1", history, window, instance "o-2", history, window, held steps, reports
//
// So "o-1" is complete, and is checked and stored, only when "o-2" begins.
type snapshotLoader struct {
	shard *Shard
	// hasHeader is set once the header, the first record of a snapshot, was read. It is set from the start for a backup's records, which
	// come without one.
	hasHeader bool
	// fromBackup is set if the stream comes from a backup, and is merged into a shard that may have instances already.
	fromBackup bool
	// version is the version of a specification, and rec the record of an identifier, that the stream has named last. The models and
	// deviations that follow belong to the first, and the histories and request windows to the second. Each may be nil.
	version *judge.SpecVersionState
	rec     *judge.InstanceRecord
	// spare is the record of the previously loaded instance, which is no longer needed since the store has a packed copy, or nil. The next
	// instance reuses the memory of its history and request window.
	spare   *judge.InstanceRecord
	decoder snapshot.RecordDecoder
	// lastKey is the identifier that was stored last, or nil before the first. It serves to check that the stream is sorted by identifier.
	lastKey *machine.Key
	// storeErr is the error of a failed write to the store, which does not mean that the snapshot is damaged.
	storeErr error
}

// read loads a whole snapshot into the shard.
func (l *snapshotLoader) read(r io.Reader) error {
	err := snapshot.Read(r, l.decode)
	if err == nil {
		if err = l.finish(); err != nil {
			err = fmt.Errorf("%w: %w", snapshot.ErrDamaged, err)
		}
	}
	return cmp.Or(l.storeErr, err)
}

// decode decodes one snapshot record, and loads it into the shard.
func (l *snapshotLoader) decode(raw []byte) error { return l.decoder.Decode(raw, l.apply) }

// apply loads one snapshot record into the shard. The header must come first, and only once.
func (l *snapshotLoader) apply(r *statev1.Record) error {
	head, ok := r.GetKind().(*statev1.Record_ShardHeader)
	if ok == l.hasHeader {
		return machine.ErrHeader
	}
	if ok {
		h := head.ShardHeader
		l.hasHeader, l.shard.machine.Level = true, h.GetFeatureLevel()
		l.shard.machine.Index, l.shard.machine.Now, l.shard.machine.NewestLedTerm, l.shard.judge.NextQueueID =
			h.GetAppliedIndex(), h.GetTimeUnixNano(), h.GetLedTerm(), h.GetNextOutbox()
		l.shard.judge.Reports.SetNumbers(reports.Numbers{
			Next: h.GetNextReport(), Retention: h.GetReportRetention(), Lost: h.GetLostReports(), LostLife: h.GetLostLifeReports(),
			TimeoutsApart: h.GetTimeoutsApart(), LostTimeouts: h.GetLostTimeoutReports(), Skipped: h.GetSkippedReports(),
		})
		l.shard.retention = requestIDRetention{
			window:           time.Duration(h.GetRequestWindowNanos()),
			tombstones:       h.GetTombstones(),
			forgottenThrough: h.GetForgottenThrough(),
		}
		l.shard.retention.droppedWindows = oldids.DroppedWindows{Through: h.GetGoneThrough(), Listed: h.GetGone()}
		l.shard.restore.set(h.GetRestore(), h.GetRestoredAt())
		l.shard.restore.setRecovery(h.GetRecovery())
		l.shard.pastSplits = splitHistoryOf(h)
		l.shard.machine.LastErasure = machine.ErasureMark{Number: h.GetErasure(), Index: h.GetErasureIndex()}
		return nil
	}
	switch kind := r.GetKind().(type) {
	case *statev1.Record_Stage:
		return l.shard.machine.Stage.Restore(kind.Stage)
	case *statev1.Record_Spec:
		c := kind.Spec
		if err := machine.CheckReadable(c.GetSpecification()); err != nil {
			return err
		}
		if err := machine.CheckReadable(c.GetEndedRollout().GetBridge()); err != nil {
			return err
		}
		if c.GetDroppedAt() != 0 {
			l.version = nil
			l.shard.dropped.Set(droppedVersion{key: machine.SpecKeyOf(c.GetSpec()), at: c.GetDroppedAt(), mode: c.GetMode(), modeRevision: c.GetModeRevision()})
			return nil
		}
		l.version = judge.NewSpecVersionState(machine.SpecKeyOf(c.GetSpec()))
		l.version.Define(c.GetSpecification())
		if err := l.version.InstallFrontiers(c.GetFrontierTable()); err != nil {
			return err
		}
		l.version.Mode, l.version.ModeRevision = c.GetMode(), c.GetModeRevision()
		l.version.ModelVersion, l.version.PendingVersion = c.GetModelVersion(), c.GetPendingVersion()
		l.version.Overflow = c.GetOverflow()
		l.version.PredatesOrder = c.GetPredatesOrder()
		l.version.SetRollout(c.GetEndedRollout())
		l.version.Successor.Record = c.GetHeir()
		copy(l.version.RuleCounts, c.GetRuleCounts())
		if old := l.shard.judge.Specs[l.version.Key]; old != nil {
			l.version.Uses = old.Uses
		}
		l.shard.judge.Specs[l.version.Key] = l.version
	case *statev1.Record_Model:
		return l.restoreModel(kind.Model)
	case *statev1.Record_Deviation:
		if l.version == nil {
			return fmt.Errorf("a deviation comes before its specification")
		}
		l.version.Deviations.Set(machine.RestoreDeviation(kind.Deviation))
	case *statev1.Record_Instance:
		if err := l.finishRecord(); err != nil {
			return err
		}
		l.rec, l.spare = restoreInstance(kind.Instance, l.spare), nil
		if l.rec.Live != nil {
			var err error
			l.rec.Live.Run, err = l.shard.judge.Spec(l.rec.Spec).RestoreRunState(kind.Instance)
			return err
		}
	case *statev1.Record_History:
		return l.restoreHistory(kind.History)
	case *statev1.Record_Window:
		return l.restoreWindow(kind.Window)
	case *statev1.Record_Awaiting:
		w := kind.Awaiting
		t := machine.TransitionOf(w.GetTransition())
		if l.fromBackup && l.lacksDefinition(machine.SpecKeyOf(w.GetSpec())) {
			return fmt.Errorf("a step of %q awaits a verdict by a specification that the shard does not have", w.GetStep().GetKey().GetId())
		}
		l.shard.judge.Awaiting.Set(&judge.AwaitingStep{
			Ref:             machine.StepRefOf(w.GetStep()),
			Spec:            machine.SpecKeyOf(w.GetSpec()),
			Transition:      &t,
			VersionsDecided: w.GetSettled(),
			ModelVersion:    w.GetModelVersion(),
			PendingVersion:  w.GetPendingVersion(),
			Cause:           w.GetCauseSeq(),
			MissingCauses:   w.GetMissingCauses(),
			Proof:           w.GetRunViolation(),
		})
	case *statev1.Record_Held:
		l.restoreHeld(kind.Held)
	case *statev1.Record_Tally:
		l.shard.judge.Tallies.Restore(kind.Tally)
	case *statev1.Record_Impact:
		l.shard.judge.Impact.Counts.Set(kind.Impact)
	case *statev1.Record_Ledger:
		l.shard.judge.Ledger.Set(ledger.EntryOf(kind.Ledger))
	case *statev1.Record_Outbox:
		if l.fromBackup {
			l.shard.requeueForCatalog(kind.Outbox)
			return nil
		}
		l.shard.judge.CatalogQueue.Set(kind.Outbox)
	case *statev1.Record_ErasedRequests:
		l.shard.erasedInitRequests.add(kind.ErasedRequests)
	case *statev1.Record_Source:
		l.shard.highWaterMarks.restore(kind.Source, l.shard.machine.Level)
	case *statev1.Record_StrayLosses:
		l.shard.strayLosses.add(kind.StrayLosses, l.shard.machine.Now)
	case *statev1.Record_Report:
		l.restoreReport(kind.Report)
	default:
		return fmt.Errorf("%T does not belong in the snapshot of a shard", kind)
	}
	return nil
}

// finishRecord stores the record of the identifier that the stream has named last, if any, once its history and request window are
// complete. It checks the conditions that Apply relies on: a replica must not begin with a state at which it would stop later.
func (l *snapshotLoader) finishRecord() error {
	r := l.rec
	if r == nil {
		return nil
	}
	l.rec = nil
	switch in := r.Live; {
	case in == nil:
	case l.lacksDefinition(in.Spec):
		return fmt.Errorf("the instance %q has a specification that the snapshot does not have", r.Key.ID)
	case in.History.First == 0 || in.History.Len() == 0 && in.Seq != 1 || in.History.First+uint64(in.History.Len())-1 != in.Seq:
		return fmt.Errorf("the history of the instance %q does not end at seq %d", r.Key.ID, in.Seq)
	case !in.HasValidRanks():
		return fmt.Errorf("the steps of the instance %q do not have one place each", r.Key.ID)
	}
	if l.fromBackup {
		if l.shard.checkOwned(r.Key) != nil {
			return fmt.Errorf("the instance %q belongs to another shard since a split: run the restore again", r.Key.ID)
		}
		l.storeFromBackup(r)
		return nil
	}
	if l.lastKey != nil && r.Key.Compare(*l.lastKey) <= 0 {
		return fmt.Errorf("the instance %q is out of order", r.Key.ID)
	}
	l.lastKey = &r.Key
	l.shard.records.PutFromSnapshot(r, l.shard.judge.Spec(r.Spec), l.shard.machine.Level)
	if l.shard.addVersionUses(r.Spec, 1); r.Live != nil {
		l.shard.liveCount++
		l.spare = r
	}
	if l.shard.records.ChangedSize > maxLoaderBytes {
		l.storeErr = l.shard.records.Flush()
	}
	return l.storeErr
}

// storeFromBackup puts a complete record of a backup into the shard, in place of any with the same key. If the backup may lack steps of the
// instance, it records these as missing.
func (l *snapshotLoader) storeFromBackup(r *judge.InstanceRecord) {
	if old := l.shard.loadRecord(r.Key); old != nil && old.Live != nil {
		l.shard.liveCount--
	}
	if l.shard.restore.mayLackStepsOf(r.Key) {
		l.shard.missingSteps().recordRestored(r)
	}
	if l.shard.storeRecord(r); r.Live != nil {
		l.shard.liveCount++
	}
}

// finish stores the last identifier's record at the end of a snapshot, and checks that the parts of the state fit together.
func (l *snapshotLoader) finish() error {
	if err := l.finishRecord(); err != nil {
		return err
	}
	if !l.hasHeader {
		return errors.New("no header")
	}
	err := machine.ForEach(l.shard.judge.Awaiting, func(w *judge.AwaitingStep) error {
		if l.lacksDefinition(w.Spec) {
			return fmt.Errorf("a step of %q awaits a verdict by a specification that the snapshot does not have", w.Ref.ID)
		}
		return nil
	})
	if item, ok := l.shard.judge.CatalogQueue.Max(); ok && item.GetId() >= l.shard.judge.NextQueueID {
		err = errors.Join(err, errors.New("an item of the outbox has an id that was not assigned yet"))
	}
	if l.shard.judge.Reports.Ahead() {
		err = errors.Join(err, errors.New("a report has an id that was not assigned yet"))
	}
	return err
}

// lacksDefinition reports whether the shard that is being loaded lacks a version of a specification, or has it without its transitions and
// rules.
func (l *snapshotLoader) lacksDefinition(key machine.SpecKey) bool {
	version := l.shard.judge.Spec(key)
	return version == nil || version.Definition == nil
}

// restoreModel adds the transitions of a snapshot record to the version of a specification that the stream has named last. The record says
// to which set they belong: the model, or the learned, pending, accepted or cleared transitions.
func (l *snapshotLoader) restoreModel(m *statev1.ModelRecord) error {
	if l.version == nil {
		return fmt.Errorf("the transitions of a model come before its specification")
	}
	sets := map[statev1.ModelRecord_Set]machine.VersionedSet{
		statev1.ModelRecord_SET_MODEL: l.version.Model, statev1.ModelRecord_SET_LEARNED: l.version.Learned, statev1.ModelRecord_SET_PENDING: l.version.Pending,
		statev1.ModelRecord_SET_ACCEPTED: l.version.Accepted, statev1.ModelRecord_SET_CLEARED: l.version.Cleared,
	}
	l.version.Cache = &judge.ModelQueryCache{}
	set, ok := sets[m.GetSet()]
	if !ok {
		return fmt.Errorf("this build does not know the set of transitions %d: %w", m.GetSet(), feature.ErrNewer)
	}
	for _, v := range m.GetTransitions() {
		if v.GetRemovedVersion() != 0 {
			set.RestoreRetired(machine.TransitionOf(v.GetTransition()), v.GetVersion(), v.GetRemovedVersion())
			continue
		}
		set.Add(machine.TransitionOf(v.GetTransition()), v.GetVersion())
	}
	return nil
}

// restoreInstance builds the record of an identifier from its snapshot record, still without steps, request ids and run state. The
// parameter spare is nil, or a record that is no longer needed: the memory of its history and request window is reused and overwritten.
func restoreInstance(r *statev1.InstanceRecord, spare *judge.InstanceRecord) *judge.InstanceRecord {
	rec := &judge.InstanceRecord{
		Key:         machine.KeyOf(r.GetKey()),
		Incarnation: r.GetIncarnation(),
		Spec:        machine.SpecKeyOf(r.GetSpec()),
		DeletedAt:   r.GetDeletedAt(),
		Lost:        r.GetLost(),
		Positions:   positions.RestoreAll(r.GetPositions()),
	}
	if !r.GetLive() {
		rec.PrunedIn, rec.DeletedIn = r.GetState(), r.GetDeletedIn()
	}
	steps := judge.StepHistory{First: r.GetFirstKept()}
	if spare != nil {
		rec.Window, steps.Steps = spare.Window.Recycled(), spare.Live.History.Steps.Recycled()
	}
	rec.Window.EvictedThrough = r.GetEvictedThrough()
	if n := min(len(r.GetAheadTimes()), len(r.GetAheadHashes())); n > 0 {
		ahead := make([]requests.Ahead, n)
		for i := range ahead {
			ahead[i] = requests.Ahead{Time: r.GetAheadTimes()[i], Hash: r.GetAheadHashes()[i]}
		}
		rec.Window.SetAhead(ahead)
	}
	if r.GetLive() {
		rec.Live = &judge.Instance{
			ID: rec.Key.ID, Incarnation: r.GetIncarnation(), Spec: rec.Spec, Meta: metaOfEntries(r.GetMeta()), CreatedAt: r.GetCreatedAt(),
			Seq: r.GetSeq(), State: r.GetState(), History: steps, OffModel: r.GetOffModel(), Awaiting: r.GetAwaiting(),
			InitRequest: r.GetInitRequestId(), InitHash: r.GetInitHash(), TimedOut: r.GetTimedOutSeq(),
			Worst: r.GetConformance(), Rules: r.GetRules(), Adopted: r.GetAdopted(),
			Rows: judge.RowKeys{Record: r.GetRows()}, StepReorderingState: recordstore.RestoreOrderState(r.GetOrder()),
			Deviations: r.GetInvolved(), Rounds: missingstep.RoundLog(r.GetRounds()),
		}
	}
	rec.SetEarlierVersions(r.GetEarlier())
	*rec.MissingSteps() = r.GetMissing()
	return rec
}

// metaOfEntries converts the keys and values of a snapshot record to the metadata of an instance.
func metaOfEntries(entries []*statev1.MetaEntry) rules.Data {
	var meta []byte
	for _, m := range entries {
		meta = rules.AppendField(meta, m.GetKey(), m.GetValue())
	}
	return rules.Data(meta)
}

// restoreHistory appends the steps of a snapshot record to the history of the instance that the stream has named last.
func (l *snapshotLoader) restoreHistory(h *statev1.HistoryRecord) error {
	if l.rec == nil || l.rec.Live == nil {
		return fmt.Errorf("a history comes before its instance")
	}
	in := l.rec.Live
	version := l.shard.judge.Spec(in.Spec)
	in.History.Steps.Grow(len(h.GetSteps()))
	for _, st := range h.GetSteps() {
		next := restoreStep(st, version.InternTransition(machine.TransitionOf(st.GetTransition())))
		if seq := next.Origin.GetSeq(); next.Origin != nil && seq >= in.History.First && !in.History.Has(seq) && !next.HasFlag(judge.Movable) {
			return fmt.Errorf("a step of the instance %q has the origin %d, which is no earlier step", l.rec.Key.ID, seq)
		}
		in.History.Append(next, in.History.Len()+1)
	}
	return nil
}

// restoreStep converts a step from its form in a snapshot. t is its transition, which equal steps may share.
func restoreStep(r *statev1.StepRecord, t *model.Transition) judge.Step {
	return judge.Step{
		T: t, Time: r.GetTime(), StepPayload: judge.StepPayload{EventTime: r.GetEventTime(), Data: rules.Data(r.GetData()), Stamp: provenance.Stamp(r.GetStamp())},
		Verdict: r.GetVerdict(), Judgement: r.GetJudgement(), Origin: r.GetOrigin(), TimedOut: r.GetTimedOut(),
		Findings: judge.FindingsOf(r.GetFindings()), Kind: judge.StepKind(r.GetKind()),
		OrderEvidence: judge.OrderEvidence{
			Extra:    r.GetRare(),
			Source:   r.GetSource(),
			Database: uint16(r.GetDatabase()),
			Flags:    judge.OrderEvidenceFlags(r.GetEvidence()),
		},
		RankOffset: int16(r.GetShift()),
	}
}

// restoreWindow appends the request ids of a snapshot record to the request window of the identifier that the stream has named last.
func (l *snapshotLoader) restoreWindow(w *statev1.WindowRecord) error {
	if l.rec == nil {
		return fmt.Errorf("a request window comes before its identifier")
	}
	l.rec.Window.Grow(len(w.GetEntries()))
	for _, e := range w.GetEntries() {
		index := e.GetIndex()
		// In a backup, the index of the log entry that applied a request refers to the log of the old cluster, and means nothing here.
		if l.fromBackup {
			index = l.shard.machine.Index
		}
		l.rec.Window.Push(requests.Request{
			ID: e.GetRequestId(), Hash: e.GetHash(), At: e.GetAt(), Kind: requests.Kind(e.GetKind()), Incarnation: e.GetIncarnation(), Seq: e.GetSeq(),
			From: e.GetFromState(), Verdict: e.GetVerdict(), Index: index, Broken: e.GetBroken(),
			Effect: judge.ObservationEffect(e.GetEffect()), AfterForbidden: e.GetAfterForbidden(),
		})
	}
	return nil
}

// restoreHeld sets the held steps of one identifier from a snapshot record.
func (l *snapshotLoader) restoreHeld(rec *statev1.HeldRecord) {
	steps := make([]heldStep, len(rec.GetSteps()))
	for i, st := range rec.GetSteps() {
		steps[i] = heldStep{cmd: st.GetStep(), arrived: st.GetTime(), until: st.GetUntil(), principal: st.GetPrincipal()}
	}
	l.shard.setHeld(machine.KeyOf(rec.GetKey()), steps)
}

// restoreReport loads one report of the shard's feed. A report from a backup loses its id, and stays out of the feed until the restore is
// complete.
func (l *snapshotLoader) restoreReport(r *statev1.ReportRecord) {
	if l.fromBackup {
		r.Id = 0
	}
	if l.shard.restore.loading && r.GetId() == 0 {
		l.shard.restore.reports = append(l.shard.restore.reports, r)
		return
	}
	l.shard.judge.Reports.Restore(r)
}
