package catalog

import (
	"bytes"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/settings"
	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// backupState is what the catalog knows of backups.
type backupState struct {
	// restore is the newest restore into this cluster, and backup the last backup of it. Both are replaced, never
	// changed, and nil if there was none.
	restore *statev1.Restore
	backup  *statev1.Backup
}

func (r *backupState) loading() bool {
	return r.restore.GetPhase() == statev1.RestorePhase_RESTORE_PHASE_LOADING
}

// Restored returns the newest restore into the cluster, nil if there was none.
func (c *Catalog) Restored() *statev1.Restore {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.restore
}

// CheckLoaded returns an error while the cluster has only a part of a backup.
func (c *Catalog) CheckLoaded() error {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	if c.loading() {
		return machine.ErrLoading()
	}
	return nil
}

// Blank reports whether the cluster has never had a specification of its own, and no restore into it has completed. Once
// it is false it stays so, until another restore begins: a deleted specification leaves a note.
func (c *Catalog) Blank() bool {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	neverUsed := c.specs.Len() == 0 && c.decisions.Len() == 0
	return c.loading() || neverUsed && c.restore.GetPhase() != statev1.RestorePhase_RESTORE_PHASE_COMPLETE
}

// LastBackup returns the last backup of the cluster, nil if there was none.
func (c *Catalog) LastBackup() *statev1.Backup {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.backup
}

// recoveryCommand applies the commands of backups, restores and recoveries. While a restore loads, it refuses the commands that
// change what a backup has.
func (c *Catalog) recoveryCommand(cmd *statev1.Command) (res machine.Result, done bool) {
	switch kind := cmd.GetKind().(type) {
	case *statev1.Command_BeginRestore:
		return c.applyBeginRestore(kind.BeginRestore), true
	case *statev1.Command_EndRestore:
		return c.applyEndRestore(kind.EndRestore), true
	case *statev1.Command_RestoreRecords:
		return c.applyRecords(kind.RestoreRecords), true
	case *statev1.Command_Recover:
		if c.machine.Level < feature.Recovery {
			return machine.RefuseEarlyRecovery(), true
		}
		c.reports.SkipLost(c.machine.Now)
		return c.done(0, true), true
	case *statev1.Command_RecordBackup:
		changed := kind.RecordBackup.GetTimeUnixNano() > c.backup.GetTimeUnixNano()
		if changed {
			c.backup = kind.RecordBackup
		}
		return c.done(0, changed), true
	case *statev1.Command_FormCluster, *statev1.Command_RegisterNode, *statev1.Command_MarkShardFormed, *statev1.Command_RaiseFeatureLevel,
		*statev1.Command_PutToken, *statev1.Command_RevokeToken, *statev1.Command_SetNodeState, *statev1.Command_ForgetNode,
		*statev1.Command_PlaceReplica, *statev1.Command_UnplaceReplica, *statev1.Command_SetPlacement, *statev1.Command_KeepNote:
		return machine.Result{}, false
	}
	return machine.Result{Err: machine.ErrLoading()}, c.loading()
}

// applyBeginRestore begins a restore. A repetition continues the restore of the same backup, and drops what another one
// has left.
func (c *Catalog) applyBeginRestore(next *statev1.Restore) machine.Result {
	switch v := c.inUse(); {
	case c.loading() && bytes.Equal(next.GetBackup(), c.restore.GetBackup()):
		return c.done(c.restore.GetRevision(), false)
	case c.splitting != nil || c.wanted > c.shards:
		return machine.Refuse(typesv1.Reason_REASON_UNAVAILABLE, "the cluster is splitting its shards: try again when `spex cluster shards --wait` has finished")
	case !c.loading() && v != nil:
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT,
			"the cluster is not fresh: it has the specification %q in the namespace %q. Restore into a new cluster, whose servers begin with empty data directories and --await-restore", v.key.Name, v.key.Namespace)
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
	return c.done(c.restore.GetRevision(), true)
}

// inUse returns a specification that a restore must not replace, or nil.
func (c *Catalog) inUse() (found *specVersion) {
	c.specs.Scan(func(v *specVersion) bool {
		if !v.deleted || c.machine.Level < feature.RestoreOverDeleted {
			found = v
		}
		return found == nil
	})
	return found
}

// applyRecords puts records of a backup into the catalog; see Shard.applyRecords.
func (c *Catalog) applyRecords(r *statev1.RestoreRecords) machine.Result {
	if !c.loading() || r.GetRevision() != c.restore.GetRevision() {
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "the catalog does not take the records of restore %d", r.GetRevision())
	}
	content := &statev1.RestoredRecords{}
	if err := c.machine.Stage.Load(r.GetPayload(), content); err != nil {
		return machine.Result{Err: err}
	}
	b := &catalogLoader{catalog: c, header: true}
	b.model, _ = c.models.Get(&versionModel{key: machine.SpecKeyOf(content.GetSpec())})
	for _, rec := range content.GetRecords() {
		if err := b.apply(rec); err != nil {
			return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "a record of the backup does not fit: %v", err)
		}
		if _, ok := rec.GetKind().(*statev1.Record_Token); ok {
			c.holdersChanged = c.machine.Index
		}
	}
	if b.model != nil {
		b.model.recount()
	}
	return c.done(0, true)
}

func (c *Catalog) applyEndRestore(e *statev1.EndRestore) machine.Result {
	if !c.loading() || e.GetRevision() != c.restore.GetRevision() {
		return c.done(c.restore.GetRevision(), false)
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
	return c.done(c.restore.GetRevision(), true)
}

func (c *Catalog) setRestore(to *statev1.Restore, phase statev1.RestorePhase) {
	next := proto.CloneOf(to)
	next.Revision, next.Phase = c.restore.GetRevision()+1, phase
	c.restore = next
}
