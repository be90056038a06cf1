package catalog

import (
	"bytes"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/settings"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// lastBackupAndRestore is the part of the catalog that records the last backup of the cluster, and the newest restore of a backup into it.
type lastBackupAndRestore struct {
	// restore describes the newest restore of a backup into this cluster, and backup the last backup that was taken of it. Both are
	// replaced, never changed, and nil if there was none.
	restore *statev1.Restore
	backup  *statev1.Backup
}

// loadingBackup reports whether a restore has begun and not ended, so that the cluster has only a part of a backup.
func (b *lastBackupAndRestore) loadingBackup() bool {
	return b.restore.GetPhase() == statev1.RestorePhase_RESTORE_PHASE_LOADING
}

// Restored returns the newest restore of a backup into the cluster, which may still be under way. It returns nil if there was none.
func (c *Catalog) Restored() *statev1.Restore {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.restore
}

// CheckLoaded returns an error while a restore is under way, since the cluster then has only a part of the backup.
func (c *Catalog) CheckLoaded() error {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	if c.loadingBackup() {
		return machine.ErrLoading()
	}
	return nil
}

// Blank reports whether the cluster has no data of its own yet: it has never had a specification and no restore into it has completed, or
// it is still loading a backup. Once Blank is false it stays so until another restore begins, since the catalog remembers even a deleted
// specification.
func (c *Catalog) Blank() bool {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	neverUsed := c.specs.Len() == 0 && c.decisions.Len() == 0
	return c.loadingBackup() || neverUsed && c.restore.GetPhase() != statev1.RestorePhase_RESTORE_PHASE_COMPLETE
}

// LastBackup describes the last backup that was taken of the cluster. It returns nil if there was none.
func (c *Catalog) LastBackup() *statev1.Backup {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.backup
}

// applyRecoveryCommand applies the commands that record a backup, restore one, or recover the catalog after the loss of its quorum. While a
// backup is being loaded, it also refuses the commands that change what a backup contains. If the result done is false, the command was
// neither applied nor refused: the caller must ignore res and apply the command itself.
func (c *Catalog) applyRecoveryCommand(cmd *statev1.Command) (res machine.Result, done bool) {
	switch kind := cmd.GetKind().(type) {
	case *statev1.Command_BeginRestore:
		return c.applyBeginRestore(kind.BeginRestore), true
	case *statev1.Command_EndRestore:
		return c.applyEndRestore(kind.EndRestore), true
	case *statev1.Command_RestoreRecords:
		return c.applyRestoreRecords(kind.RestoreRecords), true
	case *statev1.Command_Recover:
		if c.machine.Level < feature.Recovery {
			return machine.RefuseEarlyRecovery(), true
		}
		c.reports.SkipLost(c.machine.Now)
		return c.success(0, true), true
	case *statev1.Command_RecordBackup:
		changed := kind.RecordBackup.GetTimeUnixNano() > c.backup.GetTimeUnixNano()
		if changed {
			c.backup = kind.RecordBackup
		}
		return c.success(0, changed), true
	case *statev1.Command_FormCluster, *statev1.Command_RegisterNode, *statev1.Command_MarkShardFormed, *statev1.Command_RaiseFeatureLevel,
		*statev1.Command_PutToken, *statev1.Command_RevokeToken, *statev1.Command_SetNodeState, *statev1.Command_ForgetNode,
		*statev1.Command_PlaceReplica, *statev1.Command_UnplaceReplica, *statev1.Command_SetPlacement, *statev1.Command_KeepNote:
		return machine.Result{}, false
	}
	return machine.Result{Err: machine.ErrLoading()}, c.loadingBackup()
}

// applyBeginRestore begins the restore of a backup: it empties the catalog of specifications and all that belongs to them, and takes the
// backup's settings. If the same backup is being loaded already, that restore continues. If another backup is, the part that was loaded is
// discarded. It refuses a cluster that has specifications of its own, or that is splitting its shards.
func (c *Catalog) applyBeginRestore(next *statev1.Restore) machine.Result {
	switch v := c.specBlockingRestore(); {
	case c.loadingBackup() && bytes.Equal(next.GetBackup(), c.restore.GetBackup()):
		return c.success(c.restore.GetRevision(), false)
	case c.splitting != nil || c.wantedShards > c.shards:
		return machine.Refuse(typesv1.Reason_REASON_UNAVAILABLE,
			"the cluster is splitting its shards: try again when `spex cluster shards --wait` has finished")
	case !c.loadingBackup() && v != nil:
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT,
			"the cluster is not fresh: it has the specification %q in the namespace %q. Restore into a new cluster, whose servers begin with empty data directories and --await-restore",
			v.key.Name, v.key.Namespace)
	}
	if err := settings.Of(next.GetSettings()).Check(); err != nil {
		return machine.Result{Err: err}
	}
	c.specs.Clear()
	c.models.Clear()
	c.decisions.Clear()
	c.watermarks.Clear()
	c.memos.Clear()
	c.settings = settings.Of(next.GetSettings())
	c.reports.Retain(c.settings.ReportRetention)
	c.machine.Now = max(c.machine.Now, min(next.GetTimeUnixNano(), machine.MaxTime))
	c.setRestore(next, statev1.RestorePhase_RESTORE_PHASE_LOADING)
	return c.success(c.restore.GetRevision(), true)
}

// specBlockingRestore returns a version of a specification that the cluster already has, and that restoring a backup would overwrite, or
// nil if there is none. From the feature level feature.RestoreOverDeleted on, deleted versions do not count.
func (c *Catalog) specBlockingRestore() (found *specVersion) {
	c.specs.Scan(func(v *specVersion) bool {
		if !v.deleted || c.machine.Level < feature.RestoreOverDeleted {
			found = v
		}
		return found == nil
	})
	return found
}

// applyRestoreRecords loads one batch of a backup's contents, such as specifications, models and tokens, into the catalog. They have the
// same format as in a Raft snapshot. It refuses a batch that does not belong to the restore that is under way.
func (c *Catalog) applyRestoreRecords(r *statev1.RestoreRecords) machine.Result {
	if !c.loadingBackup() || r.GetRevision() != c.restore.GetRevision() {
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "the catalog does not take the records of restore %d", r.GetRevision())
	}
	content := &statev1.RestoredRecords{}
	if err := c.machine.Stage.Load(r.GetPayload(), content); err != nil {
		return machine.Result{Err: err}
	}
	loader := &snapshotLoader{catalog: c, hasHeader: true}
	loader.model, _ = c.models.Get(&specVersionModel{key: machine.SpecKeyOf(content.GetSpec())})
	for _, rec := range content.GetRecords() {
		if err := loader.loadRecord(rec); err != nil {
			return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "a record of the backup does not fit: %v", err)
		}
		if _, ok := rec.GetKind().(*statev1.Record_Token); ok {
			c.holdersChanged = c.machine.Index
		}
	}
	if loader.model != nil {
		loader.model.recount()
	}
	return c.success(0, true)
}

// applyEndRestore completes the restore of a backup that is under way, or cancels it and discards the specifications that it has loaded,
// with all that belongs to them. It ignores a command that was meant for another restore, which it tells by the revision number.
func (c *Catalog) applyEndRestore(e *statev1.EndRestore) machine.Result {
	if !c.loadingBackup() || e.GetRevision() != c.restore.GetRevision() {
		return c.success(c.restore.GetRevision(), false)
	}
	phase := statev1.RestorePhase_RESTORE_PHASE_COMPLETE
	if e.GetCancel() {
		phase = statev1.RestorePhase_RESTORE_PHASE_CANCELLED
		c.specs.Clear()
		c.models.Clear()
		c.decisions.Clear()
		c.watermarks.Clear()
		c.memos.Clear()
	}
	if c.machine.Level >= feature.Triage {
		c.recordOldDeletions()
	}
	c.setRestore(c.restore, phase)
	return c.success(c.restore.GetRevision(), true)
}

// setRestore records that the restore of a backup has entered a phase: loading, complete or cancelled. It stores a copy of the parameter
// to, which describes the restore, with that phase and the next revision number. Shards follow the catalog by that number.
func (c *Catalog) setRestore(to *statev1.Restore, phase statev1.RestorePhase) {
	next := proto.CloneOf(to)
	next.Revision, next.Phase = c.restore.GetRevision()+1, phase
	c.restore = next
}
