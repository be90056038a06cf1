package fsm

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/verdict/timeline"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// backupRestoreState is a shard's replicated state about the newest restore of a backup, and about the newest recovery from a lost quorum
// since then.
//
// A restore puts the records of a backup into the machines of a fresh cluster, through their logs. The catalog says when it begins and
// ends, and the leader of each shard proposes the same to its shard. In between, the shard takes records and refuses all else, and no
// deadline passes. So no step is judged against a part of a backup. A shard's log then has, for example:
//
//	FollowRestore, revision 1: the shard is emptied, and loading is set
//	RestoreRecords, many times: the orders of the backup arrive
//	FollowRestore, revision 2: loading is cleared, and deadlines count from now; a cancelled restore empties the shard again
type backupRestoreState struct {
	judge.LastRestore
	// loading is set while the shard takes the records of a backup: from the beginning of a restore until it is complete or cancelled.
	loading bool
	// followedAt is when the shard last learned from the catalog that a restore has begun, completed or been cancelled, in Unix
	// nanoseconds. It is 0 if there was no restore.
	followedAt int64
	// recovery is the progress of the shard's newest recovery from a lost quorum, or nil if there was none since the last restore. It is
	// replaced, never changed.
	recovery *statev1.Recovery
	// reports has the reports of a backup while it loads, without ids. They enter the shard's feed only when the restore is complete, so
	// that nobody hears of a restore that is cancelled. Snapshots of the shard share them.
	reports []*statev1.ReportRecord
}

// set records that a restore has entered a new phase (loading, complete or cancelled), which the parameter state describes. The parameter
// ended is when the shard applied that change.
func (r *backupRestoreState) set(state *statev1.Restore, ended int64) {
	r.State, r.loading, r.Ended = state, state.GetPhase() == statev1.RestorePhase_RESTORE_PHASE_LOADING, ended
	r.followedAt = ended
}

// setRecovery records the progress of a recovery from a lost quorum, which may be nil. It also updates the time from which deadlines count
// anew (Ended): the end of the last restore or that of the recovery, whichever is later.
func (r *backupRestoreState) setRecovery(recovery *statev1.Recovery) {
	r.recovery = recovery
	r.Ended = max(r.followedAt, recovery.GetEnded())
}

// recovering reports whether a recovery from a lost quorum has begun, and has not yet recorded for all instances that they may lack steps.
func (r *backupRestoreState) recovering() bool { return r.recovery.GetMarkedThrough() != nil }

// inProgress reports whether a restore or a recovery is under way. The shard then refuses steps, and lets no deadline pass.
func (r *backupRestoreState) inProgress() bool { return r.loading || r.recovering() }

// refusal returns the error with which the shard refuses commands while a restore or a recovery is under way.
func (r *backupRestoreState) refusal() *refusal.Error {
	if r.loading {
		return machine.ErrLoading()
	}
	return errRecovering()
}

// mayLackStepsOf reports whether the restored backup may lack steps of an identifier, because the cluster from which the backup was taken
// may have stored more of them afterwards.
func (r *backupRestoreState) mayLackStepsOf(key machine.Key) bool {
	only := r.State.GetLostSlots()
	has := func(lost *statev1.SlotRange) bool {
		return machine.Slots{First: lost.GetFirst(), End: lost.GetLast() + 1}.Owns(key)
	}
	return r.State.GetStepsLost() && (len(only) == 0 || slices.ContainsFunc(only, has))
}

// mayLackInstance reports whether the shard assumes, at a time, that a recent restore or recovery may have lost the beginning of an
// unknown instance.
func (r *backupRestoreState) mayLackInstance(key machine.Key, at int64) bool {
	lossy := r.State.GetPhase() == statev1.RestorePhase_RESTORE_PHASE_COMPLETE && r.mayLackStepsOf(key)
	byRestore := lossy && r.followedAt <= at && at < r.followedAt+unknownAfterRestore
	return byRestore || r.recovery != nil && at < r.recovery.GetEnded()+unknownAfterRestore
}

// Restored returns the newest restore of a backup that the shard has taken part in, with its phase, or nil if there was none.
func (s *Shard) Restored() *statev1.Restore {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	return s.restore.State
}

// CheckLoaded returns an error while the shard has only a part of a backup, or has not finished a recovery from the loss of its quorum.
func (s *Shard) CheckLoaded() error {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	if s.restore.inProgress() {
		return s.restore.refusal()
	}
	return nil
}

// applyFollowRestore applies the command FollowRestore, which begins, completes or cancels a restore on the shard. The catalog numbers
// these changes (their revision), and the shard ignores one that is not newer than the last. The value of the result is a *ModeResult,
// which lists the waiting steps that have got their verdicts as the restore completed.
func (s *Shard) applyFollowRestore(next *statev1.Restore) machine.Result {
	res := &ModeResult{}
	loading := next.GetPhase() == statev1.RestorePhase_RESTORE_PHASE_LOADING
	switch {
	case next.GetRevision() <= s.restore.State.GetRevision():
		return machine.Result{Value: res}
	case loading && s.liveCount > 0 && !s.restore.loading:
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT,
			"the shard has %d instances: a backup can be restored only into a fresh cluster", s.liveCount)
	case loading:
		s.clearForRestore()
		set := settings.Of(next.GetSettings())
		s.machine.Now = max(s.machine.Now, min(next.GetTimeUnixNano(), machine.MaxTime))
		s.retention = requestIDRetention{window: set.RequestWindow, tombstones: set.Tombstones, forgottenThrough: next.GetForgottenThrough()}
		// A backup from before feature.ResetTime may not say which requests were forgotten, so all that had expired by then count as such.
		if s.machine.Level >= feature.ResetTime && next.GetSetBackFrom() == 0 {
			s.retention.forgetOutside(min(next.GetTimeUnixNano(), machine.MaxTime))
		}
		s.judge.Reports.Retain(set.ReportRetention)
	case s.restore.loading && next.GetPhase() == statev1.RestorePhase_RESTORE_PHASE_CANCELLED:
		s.clearForRestore()
	}
	completes := s.restore.loading && !loading
	s.restore.set(next, s.machine.Now)
	if completes && s.machine.Level >= feature.OldRequests {
		s.assumeForgotten(min(next.GetTimeUnixNano(), machine.MaxTime))
	}
	if completes {
		s.resumeAfterRestore(res)
		reports := s.restore.reports
		s.publishRestoredReports()
		s.missingSteps().doubtUnsettled(reports, next.GetBackupBeganAt()-int64(timeline.UsualDelay))
		s.judge.ArrivalDelays.ObserveRestore(next.GetTimeUnixNano(), s.machine.Now)
	}
	s.judge.SoonestDeadline = 0
	res.Changed = true
	return machine.Result{Value: res}
}

// clearForRestore empties a shard that has served nobody yet, when a restore begins or is cancelled. It keeps the shard's index, time and
// term in the Raft log, its reports, and the chunks of large payloads that are being uploaded through the log. The next checkpoint deletes
// the old records from the store.
func (s *Shard) clearForRestore() {
	applied, now, term, uploads, log := s.machine.Index, s.machine.Now, s.machine.NewestLedTerm, s.machine.Stage, s.judge.Reports
	s.reset()
	old := s.records
	s.records = recordstore.NewRecordCache(old.Store, 0, nil)
	s.records.TakeSettingsFrom(old)
	s.records.Obsolete = true
	s.machine.Index, s.machine.Now, s.machine.NewestLedTerm, s.machine.Stage, s.judge.Reports = applied, now, term, uploads, log
}

// resumeAfterRestore lets the waiting steps of a restored backup go on. Held steps wait for their full time again. A step that awaited a
// verdict is judged by the model that the shard has now: at once if the model allows it, in which case it is added to res.Settled, and else
// later by the shard's leader.
func (s *Shard) resumeAfterRestore(res *ModeResult) {
	s.restartHolds()
	for _, w := range s.judge.Awaiting.Items() {
		version := s.judge.Spec(w.Spec)
		if w.VersionsDecided || !s.allowAfterSeal(version, w) {
			s.pinVerdictVersions(version, w)
			continue
		}
		res.Settled = append(res.Settled, w.Ref)
	}
}

// restartHolds lets every held step wait for its full time again, from now on, since no cause could arrive during a restore or a recovery.
func (s *Shard) restartHolds() {
	for _, h := range s.held.Items() {
		steps := make([]heldStep, len(h.steps))
		for i, st := range h.steps {
			// After an earlier restore, the time from a step's arrival to the end of its hold includes that outage. So a long wait is cut
			// down to the timeout of the specification. A short one is not worth reading the instance's record.
			wait := max(st.until-st.arrived, 0)
			if s.machine.Level >= feature.HeldAnew && wait > int64(spec.DefaultCauseTimeout) {
				wait = min(wait, int64(s.causeTimeout(s.loadRecord(h.key))))
			}
			steps[i] = heldStep{cmd: st.cmd, arrived: st.arrived, until: s.machine.Now + wait, principal: st.principal}
		}
		s.setHeld(h.key, steps)
	}
}

// publishRestoredReports adds the reports of a restored backup to the shard's feed, in the order of their times. It counts no findings,
// since the backup has brought its own counters. A report that a repeated restore has sent again is added once.
func (s *Shard) publishRestoredReports() {
	byTime := func(a, b *statev1.ReportRecord) int { return cmp.Compare(a.GetTime(), b.GetTime()) }
	added := map[string]bool{}
	for _, r := range slices.SortedStableFunc(slices.Values(s.restore.reports), byTime) {
		raw, _ := proto.MarshalOptions{Deterministic: true}.Marshal(r) // never fails
		if !added[string(raw)] {
			added[string(raw)] = true
			s.judge.Reports.Add(proto.CloneOf(r), r.GetTime())
		}
	}
	s.restore.reports = nil
}

// applyRestoreRecords applies the command RestoreRecords, which puts records of a backup into the shard. It replaces records that are there
// already, so the command can be repeated.
func (s *Shard) applyRestoreRecords(c *statev1.RestoreRecords) machine.Result {
	if c.GetRevision() > s.restore.State.GetRevision() {
		return machine.Refuse(typesv1.Reason_REASON_UNAVAILABLE, "the shard does not know of restore %d yet: try again", c.GetRevision())
	} else if !s.restore.loading || c.GetRevision() != s.restore.State.GetRevision() {
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "the shard does not take the records of restore %d", c.GetRevision())
	}
	content := &statev1.RestoredRecords{}
	if err := s.machine.Stage.Load(c.GetPayload(), content); err != nil {
		return machine.Result{Err: err}
	}
	loader := &snapshotLoader{shard: s, hasHeader: true, fromBackup: true, version: s.judge.Spec(machine.SpecKeyOf(content.GetSpec()))}
	for _, r := range content.GetRecords() {
		if err := loader.apply(r); err != nil {
			return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "a record of the backup does not fit: %v", err)
		}
	}
	if err := loader.finishRecord(); err != nil {
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "a record of the backup does not fit: %v", err)
	}
	return machine.Result{}
}

// requeueForCatalog queues a deviation or a learned transition for the catalog again, which a shard had yet to deliver when a backup was
// taken. The catalog ignores what it has already.
func (s *Shard) requeueForCatalog(item *statev1.OutboxItem) {
	version := s.judge.Spec(machine.SpecKeyOf(item.GetSpec()))
	t := machine.TransitionOf(item.GetTransition())
	if version == nil || version.Model.Has(t) || version.Learned.Has(t) {
		return
	}
	if item.GetDeviation() != nil {
		s.judge.QueueForCatalog(item)
	} else if version.Mode == typesv1.ModelMode_MODEL_MODE_LEARNING {
		s.judge.Learn(version.Key, t)
	}
}

// quorumLossRecovery applies the command Recover to a shard that was brought back from one replica after it had lost its quorum. Such a
// shard may lack the end of its log, so its state is like a backup that is in place already. The leader repeats the command, and each one
// records for some more instances that steps may be missing. Until the last one, the shard refuses all else, as during a restore.
type quorumLossRecovery struct {
	shard   *Shard
	judge   *judge.Judge
	entry   *machine.EntryInfo
	restore *backupRestoreState
}

// recoverer returns the handler of the command Recover, which goes through the shard's instances after a recovery from a lost quorum.
func (s *Shard) recoverer() quorumLossRecovery {
	return quorumLossRecovery{shard: s, judge: &s.judge, entry: &s.machine.EntryInfo, restore: &s.restore}
}

// applyRecover begins a recovery if the command has a new id, and otherwise continues it. For a recovery that has ended it does nothing.
func (r quorumLossRecovery) applyRecover(c *statev1.Recover) machine.Result {
	switch last := r.restore.recovery; {
	case r.entry.Level < feature.Recovery:
		return machine.RefuseEarlyRecovery()
	case r.restore.loading:
		return machine.Result{Err: machine.ErrLoading()}
	case last == nil || last.GetId() != c.GetId():
		r.judge.Reports.SkipLost(r.entry.Now)
		r.recoverAfter(c.GetId(), machine.Key{})
	case r.restore.recovering():
		r.recoverAfter(c.GetId(), machine.KeyOf(last.GetMarkedThrough()))
	}
	return machine.Result{}
}

// maxRecoverRecords and maxRecoverSteps keep each log entry of a recovery from a lost quorum short. One command Recover looks at the
// records of up to maxRecoverRecords identifiers, and ends early once their histories have maxRecoverSteps steps in all.
const maxRecoverRecords, maxRecoverSteps = 1024, 8192

// recoverAfter does the next part of the recovery with the given id: for a batch of running instances, whose keys follow the parameter
// after, it records that steps may be missing. If no identifier is left, it ends the recovery.
func (r quorumLossRecovery) recoverAfter(id int64, after machine.Key) {
	steps := 0
	for i, key := range r.shard.records.KeysAfter(after, maxRecoverRecords) {
		rec := r.shard.loadRecord(key)
		if in := rec.Instance(); in != nil {
			steps += in.History.Len()
		}
		recorded := r.shard.missingSteps().recordRestored(rec)
		if recorded {
			r.shard.storeRecord(rec)
		}
		if i+1 == maxRecoverRecords || steps >= maxRecoverSteps {
			r.restore.setRecovery(&statev1.Recovery{Id: id, MarkedThrough: key.Proto()})
			return
		}
	}
	r.restore.setRecovery(&statev1.Recovery{Id: id, Ended: r.entry.Now})
	r.shard.restartHolds()
	r.judge.ArrivalDelays.ObserveRestore(r.judge.ArrivalDelays.PausedAt, r.entry.Now)
	r.judge.SoonestDeadline = 0
}

// errRecovering returns the error with which a shard refuses commands during a recovery.
func errRecovering() *refusal.Error {
	return refusal.Errorf(typesv1.Reason_REASON_UNAVAILABLE, "the shard was recovered, and is marking its instances: try again")
}
