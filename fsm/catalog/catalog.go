package catalog

import (
	"slices"
	"time"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/notes"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/sys/sorted"
	"github.com/spexio/spex/internal/verdict/reports"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/ring"
)

// Catalog is the replicated state machine of Raft group 0. It has the cluster's identity and settings, the nodes, the placement of
// replicas, the specifications with their models, triage, tokens, and how far sources have read.
//
// Between log entries, two invariants hold:
//   - Once the command FormCluster is applied, each slot belongs to exactly one shard, and each shard has a placement with at least one
//     replica.
//   - Each version of a specification has exactly one model, under the same key. Only while a backup is loaded may a model be yet to come.
//
// For example, a new instance of the specification "order" needs three answers from the catalog: [Catalog.VersionForNew] says that it gets
// version 3, [Catalog.ShardOf] that the slot of its identifier belongs to shard 2, and [Catalog.Placement] which nodes have that shard.
//
// One goroutine calls Apply and Restore. The other exported methods take the lock, and any goroutine may call them. The unexported methods
// expect their caller to hold it.
type Catalog struct {
	// machine applies the catalog's Raft log entries. It has the lock that guards all fields of the catalog, and the index, time and
	// feature level of the log entry that is being applied.
	machine machine.EntryLoop

	clusterID, clusterName string
	// shards is the number of shards, and replicas how many nodes should hold each. featureLevel is the version of the machines' behaviour
	// that the cluster has switched to.
	shards, replicas, featureLevel uint32
	settings                       settings.Settings
	// reports is the catalog's own feed of events for users, like the one of each shard. It tells of deviations that are harmless alone,
	// but violate a specification together with others.
	reports reports.Log
	// slots says which shard owns each range of slots. The ranges are in order and cover all slots, 0 to ring.Slots-1. The slice is
	// replaced, never changed.
	slots []*statev1.SlotRange
	// shardOf has the id of the shard that owns each slot, indexed by slot, so that routing an identifier needs no search.
	shardOf []uint32
	nodes   sorted.Tree[*statev1.Node]
	// placements says which nodes hold each shard. It is indexed by shard id - 1, and is replaced, never changed.
	placements []*statev1.ShardPlacement
	// specs has all versions of all specifications, and models the model of each. Both are ordered by namespace, name and version.
	specs  sorted.Tree[*specVersion]
	models sorted.Tree[*specVersionModel]
	// holders has the tokens and certificates with which callers authenticate to the cluster, by id. holdersChanged is the index of the
	// last log entry that changed one of them, and tells caches when to read them again. That index is not part of the replicated state.
	holders        tokenHolders
	holdersChanged uint64
	// changes is the audit log: the records of who changed what, the oldest first.
	changes auditLog
	// notes has what the background tasks of the catalog's leader save, by name, so that the next leader can go on. The task that sends
	// notifications is one of them.
	notes notes.Notes
	// decisions has the triage of deviations (known or fixed, and the owner), and when each specification was deleted. It is empty below
	// the feature level feature.Triage.
	decisions  triageDecisions
	watermarks watermarkTable
	memos      sourceMemos
	// erasures has the erasures that some shard has yet to confirm, the oldest first. The slice and its messages are replaced, never
	// changed.
	erasures []*statev1.PendingErasure
	placementState
	lastBackupAndRestore
	shardSplitState
}

// New returns an empty catalog, which belongs to no cluster until it applies the command FormCluster.
func New() *Catalog {
	return &Catalog{
		nodes:   machine.NewTree(func(a, b *statev1.Node) bool { return a.GetId() < b.GetId() }),
		specs:   machine.NewTree(func(a, b *specVersion) bool { return a.key.Compare(b.key) < 0 }),
		models:  machine.NewTree(func(a, b *specVersionModel) bool { return a.key.Compare(b.key) < 0 }),
		holders: newTokenHolders(),
		reports: reports.New(),

		decisions: newDecisions(), watermarks: newWatermarks(), memos: newSourceMemos(),
	}
}

// Apply applies the data of one log entry and returns a result for each of its commands. The value of a result is a *CatalogResult. It is
// nil for a refused command, and for the commands Lead (a leader's term begins) and StageChunk (a part of a large upload). An error means
// that this build cannot apply the entry, and that the replica must stop before it diverges.
func (c *Catalog) Apply(index uint64, data []byte) ([]machine.Result, error) {
	return c.machine.ApplyEntry(index, data, catalogCommandHandler{c})
}

// Result describes the effect of a command that the catalog has accepted. Catalog.Apply returns one for each such command.
type Result struct {
	// Index is the index of the log entry that carried the command.
	Index uint64
	// Version is a number whose meaning depends on the command:
	//   - the version of the specification for ApplySpecification, IntroduceSpecification, DeleteSpecification, RetireSpecification and
	//     BeginMigration,
	//   - the version of the model for ImportModel and for reviews,
	//   - the mode revision for ChangeModelMode and FinishSeal,
	//   - the version of the pending deviations for JudgeDeviation,
	//   - the feature level for RaiseFeatureLevel, and the number of the erasure for Erase,
	//   - the revision of the restore for BeginRestore and EndRestore, and of the stored memo for SetMemo.
	// It is 0 for all other commands.
	Version uint64
	// Changed reports whether the command changed the catalog's state. It is false for most repeated commands.
	Changed bool
	// Added counts the transitions that the command added to a model: by importing them, by accepting deviations, or by introducing a
	// version of a specification. Removed counts the transitions that an import or the end of a seal took out of the model.
	Added, Removed int
	// Restored is set if the command introduced a definition that an earlier version of the specification has. New instances then get that
	// version again, and no new one is made.
	Restored bool
	// Change is the record that the command added to the audit log, or nil if it added none.
	Change *Change
}

// success returns the result of an accepted command. changed says whether the command changed the catalog. version is the number that the
// command answers with, such as the version of a specification, or 0 if it has none.
func (c *Catalog) success(version uint64, changed bool) machine.Result {
	return machine.Result{Value: &Result{Index: c.machine.Index, Version: version, Changed: changed}}
}

// catalogCommandHandler is the adapter through which machine.EntryLoop applies commands to a catalog. It keeps the methods that the loop
// needs out of the catalog's exported API.
type catalogCommandHandler struct{ catalog *Catalog }

// Supports reports whether a command is of a kind that the catalog applies, and so may be in its log. The switch that dispatches commands
// (Catalog.applyCommand) must handle each of these kinds.
func (catalogCommandHandler) Supports(cmd *statev1.Command) bool {
	switch cmd.GetKind().(type) {
	case *statev1.Command_FormCluster, *statev1.Command_RegisterNode, *statev1.Command_MarkShardFormed,
		*statev1.Command_ApplySpecification, *statev1.Command_DeleteSpecification, *statev1.Command_ImportModel,
		*statev1.Command_ChangeModelMode, *statev1.Command_ReportShard, *statev1.Command_JudgeDeviation,
		*statev1.Command_AcceptDeviations, *statev1.Command_RejectDeviations, *statev1.Command_WithdrawAcceptances,
		*statev1.Command_ChangeSettings, *statev1.Command_RetireSpecification,
		*statev1.Command_RaiseFeatureLevel, *statev1.Command_IntroduceSpecification, *statev1.Command_FinishSeal,
		*statev1.Command_PutToken, *statev1.Command_RevokeToken, *statev1.Command_KeepNote, *statev1.Command_Erase, *statev1.Command_BeginMigration,
		*statev1.Command_BeginRestore, *statev1.Command_EndRestore, *statev1.Command_RestoreRecords, *statev1.Command_RecordBackup,
		*statev1.Command_SetShards, *statev1.Command_BeginSplit, *statev1.Command_FinishSplit, *statev1.Command_MarkDeviations, *statev1.Command_SetWatermarks,
		*statev1.Command_SetMemo, *statev1.Command_Recover,
		*statev1.Command_SetNodeState, *statev1.Command_ForgetNode,
		*statev1.Command_PlaceReplica, *statev1.Command_UnplaceReplica, *statev1.Command_SetPlacement:
		return true
	}
	return false
}

// Begin is called before the commands of a log entry are applied. The catalog has nothing to prepare.
func (catalogCommandHandler) Begin([]*statev1.Command) {}

// Apply applies one command to the catalog. If the command came from a user and changed something, Apply adds it to the audit log.
func (h catalogCommandHandler) Apply(cmd *statev1.Command) machine.Result {
	c := h.catalog
	res := c.applyCommand(cmd)
	c.recordChange(cmd, res)
	return res
}

// End is called after the commands of a log entry are applied. The catalog has nothing to finish.
func (catalogCommandHandler) End() {}

// applyCommand passes a command to the method that applies its kind. It panics for a kind that does not belong in the catalog's log; a log
// entry with such a command is refused earlier (catalogCommandHandler.Supports).
func (c *Catalog) applyCommand(cmd *statev1.Command) machine.Result {
	if res, done := c.applyRecoveryCommand(cmd); done {
		return res
	}
	switch kind := cmd.GetKind().(type) {
	case *statev1.Command_FormCluster:
		return c.applyForm(kind.FormCluster)
	case *statev1.Command_RegisterNode:
		return c.applyRegisterNode(kind.RegisterNode)
	case *statev1.Command_MarkShardFormed:
		return c.applyShardFormed(kind.MarkShardFormed)
	case *statev1.Command_ApplySpecification:
		return c.applySpecification(kind.ApplySpecification)
	case *statev1.Command_DeleteSpecification:
		return c.applyDeleteSpecification(kind.DeleteSpecification)
	case *statev1.Command_ImportModel:
		return c.applyImportModel(kind.ImportModel, cmd.GetPrincipal())
	case *statev1.Command_ChangeModelMode:
		return c.applyChangeMode(kind.ChangeModelMode, cmd.GetPrincipal())
	case *statev1.Command_ReportShard:
		return c.applyShardReport(kind.ReportShard)
	case *statev1.Command_JudgeDeviation:
		return c.applyJointJudgement(kind.JudgeDeviation)
	case *statev1.Command_AcceptDeviations:
		return c.applyAccept(kind.AcceptDeviations, cmd.GetPrincipal())
	case *statev1.Command_RejectDeviations:
		return c.applyReject(kind.RejectDeviations, cmd.GetPrincipal())
	case *statev1.Command_WithdrawAcceptances:
		return c.applyWithdrawAcceptances(kind.WithdrawAcceptances, cmd.GetPrincipal())
	case *statev1.Command_ChangeSettings:
		return c.applySettings(kind.ChangeSettings)
	case *statev1.Command_RetireSpecification:
		return c.applyRetire(kind.RetireSpecification)
	case *statev1.Command_RaiseFeatureLevel:
		return c.applyRaiseFeatureLevel(kind.RaiseFeatureLevel)
	case *statev1.Command_IntroduceSpecification:
		return c.applyIntroduce(kind.IntroduceSpecification, cmd.GetPrincipal())
	case *statev1.Command_FinishSeal:
		return c.applyFinishSeal(kind.FinishSeal, cmd.GetPrincipal())
	case *statev1.Command_PutToken:
		return c.applyPutToken(kind.PutToken, cmd.GetPrincipal())
	case *statev1.Command_RevokeToken:
		return c.applyRevokeToken(kind.RevokeToken)
	case *statev1.Command_KeepNote:
		return c.applyKeepNote(kind.KeepNote)
	case *statev1.Command_Erase:
		return c.applyErase(kind.Erase)
	case *statev1.Command_SetShards:
		return c.applySetShards(kind.SetShards)
	case *statev1.Command_BeginSplit:
		return c.applyBeginSplit(kind.BeginSplit)
	case *statev1.Command_FinishSplit:
		return c.applyFinishSplit(kind.FinishSplit)
	case *statev1.Command_MarkDeviations:
		return c.applyMarkDeviations(kind.MarkDeviations, cmd.GetPrincipal())
	case *statev1.Command_SetWatermarks:
		return c.applyWatermarks(kind.SetWatermarks)
	case *statev1.Command_SetMemo:
		return c.applyMemo(kind.SetMemo)
	case *statev1.Command_BeginMigration:
		return c.success(kind.BeginMigration.GetVersion(), true)
	}
	if res, ok := c.applyPlacementCommand(cmd); ok {
		return res
	}
	panic("Supports accepts a command that Catalog.applyCommand does not handle")
}

// Applied returns the index of the last log entry that the catalog has applied.
func (c *Catalog) Applied() uint64 { return c.machine.Applied() }

// Time returns the catalog's clock: the time of the last log entry that it has applied. Applying an entry uses no other clock.
func (c *Catalog) Time() time.Time { return c.machine.Time() }

// Cluster has the identity and the settings of the cluster.
type Cluster struct {
	ID, Name string
	// Shards is the number of shards, and Replicas how many nodes should hold each. FeatureLevel is the version of the machines' behaviour
	// that the cluster has switched to.
	Shards, Replicas, FeatureLevel uint32
	// Settings has the cluster-wide settings, such as how long request ids are remembered. A field that is 0 stands for its default.
	Settings settings.Settings
}

// Cluster returns the identity and the settings of the cluster. Its ID is empty until the command FormCluster is applied.
func (c *Catalog) Cluster() Cluster {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return Cluster{ID: c.clusterID, Name: c.clusterName, Shards: c.shards, Replicas: c.replicas, FeatureLevel: c.featureLevel, Settings: c.settings}
}

// applyForm applies the command that founds a cluster: it stores the cluster's identity, settings and nodes, and the placement of its
// replicas. Once the catalog belongs to a cluster, a repetition changes nothing, and a command with another cluster id is refused.
func (c *Catalog) applyForm(cmd *statev1.FormCluster) machine.Result {
	switch c.clusterID {
	case "":
	case cmd.GetClusterId():
		return c.success(0, false)
	default:
		return machine.Refuse(typesv1.Reason_REASON_WRONG_CLUSTER, "this catalog already belongs to the cluster %s", c.clusterID)
	}
	if err := settings.Of(cmd.GetSettings()).Check(); err != nil {
		return machine.Result{Err: err}
	}
	shardOf, ok := expandSlotRanges(cmd.GetSlots(), cmd.GetShards())
	if !ok || cmd.GetClusterId() == "" || !placementsComplete(cmd.GetPlacements(), cmd.GetShards()) {
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "the new cluster has no id, or its slots or placements are not complete")
	}
	deadAfter := time.Duration(cmd.GetDeadAfterNanos())
	if err := CheckPlacing(&deadAfter, nil); err != nil {
		return machine.Result{Err: err}
	}
	if slices.ContainsFunc(cmd.GetNodes(), func(n *statev1.Node) bool { return n.GetId() == "" }) {
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "one of the nodes has no id")
	}
	c.clusterID, c.clusterName = cmd.GetClusterId(), cmd.GetClusterName()
	c.shards, c.replicas, c.featureLevel = cmd.GetShards(), cmd.GetReplicas(), cmd.GetFeatureLevel()
	c.settings = settings.Of(cmd.GetSettings())
	numbers := c.reports.Numbers()
	numbers.Retention = c.settings.ReportRetention
	c.reports.SetNumbers(numbers)
	c.slots, c.shardOf, c.placements = cmd.GetSlots(), shardOf, cmd.GetPlacements()
	c.deadAfter = deadAfter
	for _, n := range cmd.GetNodes() {
		c.nodes.Set(n)
	}
	return c.success(0, true)
}

// placementsComplete reports whether placements says for each of the shards 1 to shards, in that order, which nodes hold it, and names at
// least one node for each.
func placementsComplete(placements []*statev1.ShardPlacement, shards uint32) bool {
	for i, p := range placements {
		if p.GetShard() != uint32(i+1) || len(p.GetReplicas()) == 0 {
			return false
		}
	}
	return len(placements) == int(shards)
}

// expandSlotRanges turns ranges of slots into a table with the shard of each slot. It reports false unless the ranges cover every slot
// once, in order, with shards from 1 to shards.
func expandSlotRanges(ranges []*statev1.SlotRange, shards uint32) ([]uint32, bool) {
	shardOf := make([]uint32, 0, ring.Slots)
	for _, r := range ranges {
		if int(r.GetFirst()) != len(shardOf) || r.GetLast() < r.GetFirst() || r.GetLast() >= ring.Slots || r.GetShard() == 0 || r.GetShard() > shards {
			return nil, false
		}
		for range r.GetLast() - r.GetFirst() + 1 {
			shardOf = append(shardOf, r.GetShard())
		}
	}
	return shardOf, len(shardOf) == ring.Slots
}

// applyRaiseFeatureLevel raises the feature level of the cluster, so that the leaders of all Raft groups may write entries of that level.
// It refuses a level that some node does not know, and never lowers the level.
func (c *Catalog) applyRaiseFeatureLevel(r *statev1.RaiseFeatureLevel) machine.Result {
	if r.GetLevel() <= c.featureLevel {
		return c.success(uint64(c.featureLevel), false)
	}
	for _, n := range c.nodes.Items() {
		if n.GetFeatureLevel() < r.GetLevel() {
			return machine.Refuse(typesv1.Reason_REASON_FEATURE_LEVEL,
				"the release of the node %s knows feature level %d, but not %d: upgrade the node first",
				n.GetName(), n.GetFeatureLevel(), r.GetLevel())
		}
	}
	if c.featureLevel = r.GetLevel(); c.featureLevel >= feature.Triage {
		c.recordOldDeletions()
	}
	return c.success(uint64(c.featureLevel), true)
}

// Settings returns the cluster's settings as they were set: a zero field stands for its default, which Settings.WithDefaults fills in.
func (c *Catalog) Settings() settings.Settings {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.settings
}

// applySettings changes the cluster settings for which the command has a value, and keeps the others. If the new settings would be invalid,
// it refuses the command and changes none.
func (c *Catalog) applySettings(cmd *statev1.ChangeSettings) machine.Result {
	next := c.settings
	for _, f := range []struct {
		to   *uint64
		from *uint64
	}{{&next.ReportRetention, cmd.ReportRetention}, {&next.Tombstones, cmd.Tombstones}, {&next.SpecVersions, cmd.SpecVersions}} {
		if f.from != nil {
			*f.to = *f.from
		}
	}
	if cmd.RequestWindowNanos != nil {
		next.RequestWindow = time.Duration(cmd.GetRequestWindowNanos())
	}
	if cmd.TraceUrl != nil {
		next.TraceURL = cmd.GetTraceUrl()
	}
	if cmd.SettleTimeNanos != nil {
		next.SettleTime = time.Duration(cmd.GetSettleTimeNanos())
	}
	if cmd.AutoSplit != nil {
		next.AutoSplit = cmd.GetAutoSplit()
	}
	if err := next.Check(); err != nil {
		return machine.Result{Err: err}
	}
	changed := next != c.settings
	c.settings = next
	c.reports.Retain(next.ReportRetention)
	return c.success(0, changed)
}

// Note returns the state that a background task of the catalog's leader has saved under a name, or nil if there is none. The caller must
// not change it.
func (c *Catalog) Note(name string) []byte {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.notes.Get(name)
}

// applyKeepNote stores the state of a task of the catalog's leader under its name, or removes it if the note has no value. It refuses the
// note if an erasure has finished since the task began, because the note may name an erased instance.
func (c *Catalog) applyKeepNote(n *statev1.Note) machine.Result {
	if c.checkOvertakenByErasure(n.GetErasure()) {
		return machine.Refuse(typesv1.Reason_REASON_UNAVAILABLE, "the note %q is from before an erasure: read it again", n.GetName())
	}
	changed, err := c.notes.Keep(n)
	if err != nil {
		return machine.Result{Err: err}
	}
	return c.success(0, changed)
}

// Reports lists up to limit reports from the catalog's feed that match the filter and have an id above the parameter after. These reports
// tell of deviations that violate a specification only together. A page may be short although more reports follow; its field More says so.
func (c *Catalog) Reports(after uint64, filter reports.Filter, limit int) reports.Page {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.reports.Page(after, filter, limit)
}

// LastReport returns the id of the newest report in the catalog's feed of joint deviations, or 0 if there was none yet.
func (c *Catalog) LastReport() uint64 {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.reports.Last()
}
