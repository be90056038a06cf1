package catalog

import (
	"slices"
	"time"

	"github.com/spexio/spex/fsm/callers"
	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/notes"
	"github.com/spexio/spex/fsm/reports"
	"github.com/spexio/spex/fsm/settings"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/sys/sorted"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/ring"
)

// Catalog is the state machine of group 0: cluster identity, nodes, placement,
// specifications and implementation models.
type Catalog struct {
	machine machine.EntryLoop

	clusterID, clusterName         string
	shards, replicas, featureLevel uint32
	settings                       settings.Settings
	reports                        reports.Log
	// slots has the ranges of slots with their shards. The ranges are in order and cover 0 to ring.Slots-1. The
	// slice is replaced, never changed.
	slots []*statev1.SlotRange
	// shardOf has the shard of each slot, for look-ups.
	shardOf []uint32
	nodes   sorted.Tree[*statev1.Node]
	// placements is indexed by shard id - 1. It is replaced, never changed.
	placements []*statev1.ShardPlacement
	specs      sorted.Tree[*specVersion]
	models     sorted.Tree[*versionModel]
	// holders has the tokens, by id. holdersChanged is the index of the last entry that changed one; it is
	// not part of the state.
	holders        callers.Holders
	holdersChanged uint64
	// changes has the records of who changed what, the oldest first.
	changes callers.Log
	notes   notes.Notes
	// decisions is empty before feature.Triage.
	decisions  triageDecisions
	watermarks watermarkTable
	memos      sourceMemos
	// erasures wait for shards, the oldest first. They are replaced, never changed.
	erasures []*statev1.PendingErasure
	placementState
	backupState
	splitState
}

// New returns the machine of a catalog before FormCluster.
func New() *Catalog {
	return &Catalog{
		nodes:   machine.NewTree(func(a, b *statev1.Node) bool { return a.GetId() < b.GetId() }),
		specs:   machine.NewTree(func(a, b *specVersion) bool { return a.key.Compare(b.key) < 0 }),
		models:  machine.NewTree(func(a, b *versionModel) bool { return a.key.Compare(b.key) < 0 }),
		holders: callers.NewHolders(),
		reports: reports.New(),

		decisions: newDecisions(), watermarks: newWatermarks(), memos: newSourceMemos(),
	}
}

// Apply applies the data of one log entry and returns a result for each of its commands. The value of a result
// is a *CatalogResult, or nil for Lead and StageChunk. See Shard.Apply for errors.
func (c *Catalog) Apply(index uint64, data []byte) ([]machine.Result, error) {
	return c.machine.ApplyEntry(index, data, catalogHandler{c})
}

// CatalogResult is the value of the results that Catalog.Apply returns.
type CatalogResult struct {
	Index uint64
	// Version depends on the command. It is the version of the specification for ApplySpecification,
	// IntroduceSpecification, DeleteSpecification and RetireSpecification, the version of the model for
	// ImportModel and for reviews, the mode revision for ChangeModelMode and FinishSeal, the version of the
	// pending deviations for JudgeDeviation, the feature level for RaiseFeatureLevel, and the number of an Erasure.
	// It is 0 for all other commands.
	Version uint64
	// Changed reports whether the command changed the state.
	Changed bool
	// Added counts the transitions that an import, an acceptance or IntroduceSpecification added to the model.
	// Removed counts those that an import or FinishSeal removed from it.
	Added, Removed int
	// Restored is set when IntroduceSpecification restored an earlier version with the same definition.
	Restored bool
	// Change is the record of the change, if the catalog keeps one.
	Change *callers.Change
}

func (c *Catalog) done(version uint64, changed bool) machine.Result {
	return machine.Result{Value: &CatalogResult{Index: c.machine.Index, Version: version, Changed: changed}}
}

// catalogHandler lets the entry loop apply commands to a catalog. It keeps the methods for that out of the catalog's API.
type catalogHandler struct{ catalog *Catalog }

func (catalogHandler) Supports(cmd *statev1.Command) bool {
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
		*statev1.Command_SetNodeState, *statev1.Command_ForgetNode, *statev1.Command_PlaceReplica, *statev1.Command_UnplaceReplica, *statev1.Command_SetPlacement:
		return true
	}
	return false
}

func (catalogHandler) Begin([]*statev1.Command) {}

func (h catalogHandler) Apply(cmd *statev1.Command) machine.Result {
	c := h.catalog
	res := c.applyCommand(cmd)
	c.recordChange(cmd, res)
	return res
}

func (catalogHandler) End() {}

func (c *Catalog) applyCommand(cmd *statev1.Command) machine.Result {
	if res, done := c.recoveryCommand(cmd); done {
		return res
	}
	switch kind := cmd.GetKind().(type) {
	case *statev1.Command_FormCluster:
		return c.applyForm(kind.FormCluster)
	case *statev1.Command_RegisterNode:
		return c.applyRegister(kind.RegisterNode)
	case *statev1.Command_MarkShardFormed:
		return c.applyFormed(kind.MarkShardFormed)
	case *statev1.Command_ApplySpecification:
		return c.applySpecification(kind.ApplySpecification)
	case *statev1.Command_DeleteSpecification:
		return c.applyDeleteSpecification(kind.DeleteSpecification)
	case *statev1.Command_ImportModel:
		return c.applyImport(kind.ImportModel, cmd.GetPrincipal())
	case *statev1.Command_ChangeModelMode:
		return c.applyChangeMode(kind.ChangeModelMode, cmd.GetPrincipal())
	case *statev1.Command_ReportShard:
		return c.applyReport(kind.ReportShard)
	case *statev1.Command_JudgeDeviation:
		return c.applyJudge(kind.JudgeDeviation)
	case *statev1.Command_AcceptDeviations:
		return c.applyAccept(kind.AcceptDeviations, cmd.GetPrincipal())
	case *statev1.Command_RejectDeviations:
		return c.applyReject(kind.RejectDeviations, cmd.GetPrincipal())
	case *statev1.Command_WithdrawAcceptances:
		return c.applyWithdraw(kind.WithdrawAcceptances, cmd.GetPrincipal())
	case *statev1.Command_ChangeSettings:
		return c.applySettings(kind.ChangeSettings)
	case *statev1.Command_RetireSpecification:
		return c.applyRetire(kind.RetireSpecification)
	case *statev1.Command_RaiseFeatureLevel:
		return c.applyRaise(kind.RaiseFeatureLevel)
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
		return c.applyMark(kind.MarkDeviations, cmd.GetPrincipal())
	case *statev1.Command_SetWatermarks:
		return c.applyWatermarks(kind.SetWatermarks)
	case *statev1.Command_SetMemo:
		return c.applyMemo(kind.SetMemo)
	case *statev1.Command_BeginMigration:
		return c.done(kind.BeginMigration.GetVersion(), true)
	}
	if res, ok := c.placementCommand(cmd); ok {
		return res
	}
	panic("supports accepts a command that Catalog.apply does not handle")
}

// Applied returns the log index of the last applied entry.
func (c *Catalog) Applied() uint64 { return c.machine.Applied() }

// Time returns the time of the last applied entry. Apply uses no other clock.
func (c *Catalog) Time() time.Time { return c.machine.Time() }

// LedTerm returns the newest term whose leader has applied its Lead command.
func (c *Catalog) LedTerm() uint64 { return c.machine.LedTerm() }

// Cluster has the identity and the settings of the cluster.
type Cluster struct {
	ID, Name                       string
	Shards, Replicas, FeatureLevel uint32
	// In Settings, 0 stands for the default value.
	Settings settings.Settings
}

// Cluster returns the cluster's identity; its ID is empty before FormCluster.
func (c *Catalog) Cluster() Cluster {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return Cluster{ID: c.clusterID, Name: c.clusterName, Shards: c.shards, Replicas: c.replicas, FeatureLevel: c.featureLevel, Settings: c.settings}
}

// applyForm stores the identity, the settings, the nodes and the placement of a new cluster. Once the catalog
// has a cluster, applyForm refuses any other one.
func (c *Catalog) applyForm(f *statev1.FormCluster) machine.Result {
	switch c.clusterID {
	case "":
	case f.GetClusterId():
		return c.done(0, false)
	default:
		return machine.Refuse(typesv1.Reason_REASON_WRONG_CLUSTER, "this catalog already belongs to the cluster %s", c.clusterID)
	}
	if err := settings.Of(f.GetSettings()).Check(); err != nil {
		return machine.Result{Err: err}
	}
	shardOf, ok := spreadSlots(f.GetSlots(), f.GetShards())
	if !ok || f.GetClusterId() == "" || !placementsComplete(f.GetPlacements(), f.GetShards()) {
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "the new cluster has no id, or its slots or placements are not complete")
	}
	deadAfter := time.Duration(f.GetDeadAfterNanos())
	if err := CheckPlacing(&deadAfter, nil); err != nil {
		return machine.Result{Err: err}
	}
	if slices.ContainsFunc(f.GetNodes(), func(n *statev1.Node) bool { return n.GetId() == "" }) {
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "one of the nodes has no id")
	}
	c.clusterID, c.clusterName = f.GetClusterId(), f.GetClusterName()
	c.shards, c.replicas, c.featureLevel = f.GetShards(), f.GetReplicas(), f.GetFeatureLevel()
	c.settings = settings.Of(f.GetSettings())
	numbers := c.reports.Numbers()
	numbers.Retention = c.settings.ReportRetention
	c.reports.SetNumbers(numbers)
	c.slots, c.shardOf, c.placements = f.GetSlots(), shardOf, f.GetPlacements()
	c.deadAfter = deadAfter
	for _, n := range f.GetNodes() {
		c.nodes.Set(n)
	}
	return c.done(0, true)
}

// placementsComplete reports whether the list has one placement for each shard, in the order of the shards, and
// each placement has a replica.
func placementsComplete(placements []*statev1.ShardPlacement, shards uint32) bool {
	for i, p := range placements {
		if p.GetShard() != uint32(i+1) || len(p.GetReplicas()) == 0 {
			return false
		}
	}
	return len(placements) == int(shards)
}

// spreadSlots returns the shard of each slot. It reports false unless the ranges cover every slot once, in
// order, with shards that exist.
func spreadSlots(ranges []*statev1.SlotRange, shards uint32) ([]uint32, bool) {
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

// applyRaise raises the feature level of the cluster, so that the leaders of all groups may write entries of
// that level.
func (c *Catalog) applyRaise(r *statev1.RaiseFeatureLevel) machine.Result {
	if r.GetLevel() <= c.featureLevel {
		return c.done(uint64(c.featureLevel), false)
	}
	for _, n := range c.nodes.Items() {
		if n.GetFeatureLevel() < r.GetLevel() {
			return machine.Refuse(typesv1.Reason_REASON_FEATURE_LEVEL, "the release of the node %s knows feature level %d, but not %d: upgrade the node first", n.GetName(), n.GetFeatureLevel(), r.GetLevel())
		}
	}
	if c.featureLevel = r.GetLevel(); c.featureLevel >= feature.Triage {
		c.recordOldDeletions()
	}
	return c.done(uint64(c.featureLevel), true)
}

// Settings returns the cluster's settings; see Settings.WithDefaults.
func (c *Catalog) Settings() settings.Settings {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.settings
}

// applySettings changes the settings that are present.
func (c *Catalog) applySettings(g *statev1.ChangeSettings) machine.Result {
	next := c.settings
	for _, f := range []struct {
		to   *uint64
		from *uint64
	}{{&next.ReportRetention, g.ReportRetention}, {&next.Tombstones, g.Tombstones}, {&next.SpecVersions, g.SpecVersions}} {
		if f.from != nil {
			*f.to = *f.from
		}
	}
	if g.RequestWindowNanos != nil {
		next.RequestWindow = time.Duration(g.GetRequestWindowNanos())
	}
	if g.TraceUrl != nil {
		next.TraceURL = g.GetTraceUrl()
	}
	if g.SettleTimeNanos != nil {
		next.SettleTime = time.Duration(g.GetSettleTimeNanos())
	}
	if g.AutoSplit != nil {
		next.AutoSplit = g.GetAutoSplit()
	}
	if err := next.Check(); err != nil {
		return machine.Result{Err: err}
	}
	changed := next != c.settings
	c.settings = next
	c.reports.Retain(next.ReportRetention)
	return c.done(0, changed)
}

// Note returns what a task of the catalog's leader has kept under a name, nil if there is nothing. The caller must not
// change it.
func (c *Catalog) Note(name string) []byte {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.notes.Get(name)
}

func (c *Catalog) applyKeepNote(n *statev1.Note) machine.Result {
	if c.overtaken(n.GetErasure()) {
		return machine.Refuse(typesv1.Reason_REASON_UNAVAILABLE, "the note %q is from before an erasure: read it again", n.GetName())
	}
	changed, err := c.notes.Keep(n)
	if err != nil {
		return machine.Result{Err: err}
	}
	return c.done(0, changed)
}

// Reports lists reports of the catalog; see Shard.Reports.
func (c *Catalog) Reports(after uint64, filter reports.Filter, limit int) reports.Page {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.reports.Page(after, filter, limit)
}

// LastReport returns the id of the newest report, 0 if there was none yet.
func (c *Catalog) LastReport() uint64 {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.reports.Last()
}
