package catalog

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/storage/snapshot"
	"github.com/spexio/spex/internal/verdict/reports"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// Snapshot returns a view of the catalog's state after the last applied log entry, for a Raft snapshot. Later log entries do not change it.
func (c *Catalog) Snapshot() machine.Snapshot {
	c.machine.Mu.Lock()
	defer c.machine.Mu.Unlock()
	numbers := c.reports.Numbers()
	header := &statev1.CatalogHeader{
		AppliedIndex: c.machine.Index, TimeUnixNano: c.machine.Now, LedTerm: c.machine.NewestLedTerm, ClusterId: c.clusterID, ClusterName: c.clusterName,
		Shards: c.shards, Replicas: c.replicas, FeatureLevel: c.featureLevel, Slots: c.slots, Settings: c.settings.Proto(),
		NextReport: numbers.Next, LostReports: numbers.Lost, SkippedReports: numbers.Skipped,
	}
	header.PlacementPaused, header.DeadAfterNanos = c.placementPaused, int64(c.deadAfter)
	header.Restore, header.LastBackup = c.restore, c.backup
	header.Erasure, header.ErasureIndex = c.machine.LastErasure.Number, c.machine.LastErasure.Index
	header.WantedShards, header.Splits, header.Splitting = c.wantedShards, c.splits, c.splitting
	states, erasures := c.nodeStates, c.erasures
	stage, placements, nodes, specs := c.machine.Stage.Clone(), c.placements, c.nodes.Copy(), c.specs.Copy()
	log := c.reports.Clone()
	tokens, changes, notes, decided := c.holders.Tokens(), c.changes, c.notes, c.decisions.Copy()
	watermarks, memos := c.watermarks.Copy(), c.memos.Copy()
	var models []*specVersionModel
	c.models.Scan(func(m *specVersionModel) bool {
		pinned := *m
		pinned.content, pinned.deviations, pinned.reviews = m.content.Clone(), m.deviations.Copy(), m.reviews.Copy()
		if !m.joint.pending.IsZero() {
			pinned.joint.pending = m.joint.pending.Clone()
		}
		models = append(models, &pinned)
		return true
	})
	return snapshot.NewView(c.machine.Index, func(emit func(*statev1.Record) error) error {
		if err := emit(&statev1.Record{Kind: &statev1.Record_CatalogHeader{CatalogHeader: header}}); err != nil {
			return err
		}
		if err := stage.Records(emit); err != nil {
			return err
		}
		if err := machine.ForEach(nodes, func(n *statev1.Node) error {
			return emit(&statev1.Record{Kind: &statev1.Record_Node{Node: n}})
		}); err != nil {
			return err
		}
		if err := emitNodeStates(states, emit); err != nil {
			return err
		}
		for _, p := range placements {
			if err := emit(&statev1.Record{Kind: &statev1.Record_Placement{Placement: p}}); err != nil {
				return err
			}
		}
		if err := machine.ForEach(specs, func(v *specVersion) error {
			return emit(&statev1.Record{Kind: &statev1.Record_SpecVersion{SpecVersion: &statev1.SpecVersionRecord{
				Spec: v.key.Proto(), Specification: v.definition, AppliedAt: v.appliedAt, Deleted: v.deleted, Introduced: v.introducedIndex,
			}}})
		}); err != nil {
			return err
		}
		for _, m := range models {
			if err := m.emitRecords(emit); err != nil {
				return err
			}
		}
		if err := log.Each(func(r *statev1.ReportRecord) error {
			return emit(&statev1.Record{Kind: &statev1.Record_Report{Report: r}})
		}); err != nil {
			return err
		}
		for _, t := range tokens {
			if err := emit(&statev1.Record{Kind: &statev1.Record_Token{Token: t}}); err != nil {
				return err
			}
		}
		for _, p := range erasures {
			if err := emit(&statev1.Record{Kind: &statev1.Record_Erasure{Erasure: p}}); err != nil {
				return err
			}
		}
		if err := machine.ForEach(watermarks, func(w *statev1.Watermark) error {
			return emit(&statev1.Record{Kind: &statev1.Record_Watermark{Watermark: w}})
		}); err != nil {
			return err
		}
		if err := machine.ForEach(memos, func(m *statev1.SourceMemo) error {
			return emit(&statev1.Record{Kind: &statev1.Record_Memo{Memo: m}})
		}); err != nil {
			return err
		}
		if err := machine.ForEach(decided, func(d *statev1.Decision) error {
			return emit(&statev1.Record{Kind: &statev1.Record_Decision{Decision: d}})
		}); err != nil {
			return err
		}
		if err := notes.Records(emit); err != nil {
			return err
		}
		return changes.Each(func(c Change) error {
			return emit(&statev1.Record{Kind: &statev1.Record_Change{Change: c.Proto()}})
		})
	})
}

// emitNodeStates writes the states of nodes, such as draining, to a snapshot of the catalog. It passes one snapshot record for each node in
// states to the function emit, in the order of the node ids.
func emitNodeStates(states map[string]statev1.NodeState, emit func(*statev1.Record) error) error {
	ids := make([]string, 0, len(states))
	for id := range states {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	for _, id := range ids {
		if err := emit(&statev1.Record{Kind: &statev1.Record_NodeState{NodeState: &statev1.NodeStateRecord{Node: id, State: states[id]}}}); err != nil {
			return err
		}
	}
	return nil
}

// emitRecords writes the model to a snapshot of the catalog, by passing snapshot records to the function emit: first one with the model's
// key and mode, then its transitions, pending deviations, deviations, reviews and history. Only the first record names the model, so
// loading the snapshot relies on this order.
func (m *specVersionModel) emitRecords(emit func(*statev1.Record) error) error {
	if err := emit(&statev1.Record{Kind: &statev1.Record_CatalogModel{CatalogModel: &statev1.CatalogModelRecord{
		Spec: m.key.Proto(), Mode: m.mode, ModeRevision: m.modeRevision, Version: m.version, SealDeadline: m.sealDeadline, Acknowledged: m.acknowledged,
		ShrunkVersion: m.lastRemovalVersion, NextOrder: m.lastOrder,
		JointModelVersion: m.joint.modelVersion, JointThrough: m.joint.judgedThrough, JointPendingVersion: m.joint.pendingVersion,
		Retiring: m.retiring, DroppedBy: m.droppedByShards, Held: m.awaitsFinishSeal,
	}}}); err != nil {
		return err
	}
	if err := machine.WriteTransitionRecords(m.content, statev1.ModelRecord_SET_MODEL, emit); err != nil {
		return err
	}
	if !m.joint.pending.IsZero() {
		if err := machine.WriteTransitionRecords(m.joint.pending, statev1.ModelRecord_SET_PENDING, emit); err != nil {
			return err
		}
	}
	if err := machine.ForEach(m.deviations, func(d *machine.DeviationStats) error { return emit(d.Record()) }); err != nil {
		return err
	}
	return m.emitReviewRecords(emit)
}

// emitReviewRecords writes people's acceptances and rejections of the model's transitions to a snapshot of the catalog, and then the events
// of the model's history. It passes one snapshot record for each to the function emit.
func (m *specVersionModel) emitReviewRecords(emit func(*statev1.Record) error) error {
	if err := machine.ForEach(m.reviews, func(r *transitionReview) error {
		return emit(&statev1.Record{Kind: &statev1.Record_Review{Review: r.record()}})
	}); err != nil {
		return err
	}
	for _, e := range m.history {
		if err := emit(&statev1.Record{Kind: &statev1.Record_ModelEvent{ModelEvent: e}}); err != nil {
			return err
		}
	}
	return nil
}

// StateHash returns the SHA-256 of the catalog's state, and the log index of that state. Replicas that agree have the same hash at the same
// index.
func (c *Catalog) StateHash() (index uint64, sum [sha256.Size]byte, err error) {
	snap := c.Snapshot()
	defer snap.Release()
	return machine.HashOf(snap)
}

// Restore replaces the catalog's state by that of the Raft snapshot which it reads from r. If it returns an error, it has changed nothing.
func (c *Catalog) Restore(r io.Reader) error {
	next := &snapshotLoader{catalog: New()}
	if err := snapshot.Read(r, func(raw []byte) error { return snapshot.Decode(raw, next.loadRecord) }); err != nil {
		return fmt.Errorf("restore catalog: %w", err)
	}
	if err := next.finish(); err != nil {
		return fmt.Errorf("restore catalog: %w: %w", snapshot.ErrDamaged, err)
	}
	c.machine.Mu.Lock()
	defer c.machine.Mu.Unlock()
	c.machine.Index, c.machine.Now, c.machine.NewestLedTerm, c.machine.Stage =
		next.catalog.machine.Index, next.catalog.machine.Now, next.catalog.machine.NewestLedTerm, next.catalog.machine.Stage
	c.clusterID, c.clusterName = next.catalog.clusterID, next.catalog.clusterName
	c.shards, c.replicas, c.featureLevel = next.catalog.shards, next.catalog.replicas, next.catalog.featureLevel
	c.settings, c.reports = next.catalog.settings, next.catalog.reports
	c.slots, c.shardOf, c.nodes, c.placements = next.catalog.slots, next.catalog.shardOf, next.catalog.nodes, next.catalog.placements
	c.specs, c.models, c.decisions, c.watermarks, c.memos =
		next.catalog.specs, next.catalog.models, next.catalog.decisions, next.catalog.watermarks, next.catalog.memos
	c.holders, c.changes, c.holdersChanged = next.catalog.holders, next.catalog.changes, next.catalog.machine.Index
	c.placementState, c.lastBackupAndRestore, c.notes = next.catalog.placementState, next.catalog.lastBackupAndRestore, next.catalog.notes
	c.machine.LastErasure, c.erasures, c.shardSplitState = next.catalog.machine.LastErasure, next.catalog.erasures, next.catalog.shardSplitState
	return nil
}

// snapshotLoader fills a catalog from a Raft snapshot or from a backup. Both are streams of records, such as one for each node or token,
// which it takes one at a time.
type snapshotLoader struct {
	catalog *Catalog
	// hasHeader is set once the snapshot's header, which must be its first record, was read. The records of a backup come without a header,
	// so a loader for a backup begins with it set.
	hasHeader bool
	// model is the model that was read last, or nil. The transitions, deviations, reviews and events that follow belong to it.
	model *specVersionModel
}

// finish is called after the last record of a snapshot was loaded. It computes the derived counters of the models, and returns an error if
// the loaded catalog breaks an invariant, such as one placement for each shard and one model for each version of a specification.
func (l *snapshotLoader) finish() error {
	switch {
	case !l.hasHeader:
		return errors.New("no header")
	case l.catalog.clusterID == "" && len(l.catalog.placements) != 0, l.catalog.clusterID != "" && !placementsComplete(l.catalog.placements, l.catalog.shards):
		return errors.New("the placements are not complete")
	case l.catalog.splitting != nil && !l.catalog.isValidSplit(l.catalog.splitting):
		return errors.New("the split that is under way does not fit the slots")
	case l.catalog.reports.Ahead():
		return errors.New("a report has an id that was not assigned yet")
	}
	l.catalog.models.Scan(func(m *specVersionModel) bool {
		m.recount()
		return true
	})
	if l.catalog.specs.Len() != l.catalog.models.Len() {
		return fmt.Errorf("there are %d models for %d versions of specifications", l.catalog.models.Len(), l.catalog.specs.Len())
	}
	return machine.ForEach(l.catalog.specs, func(v *specVersion) error {
		if _, ok := l.catalog.models.Get(&specVersionModel{key: v.key}); !ok {
			return fmt.Errorf("version %d of %q has no model", v.key.Version, v.key.Name)
		}
		return nil
	})
}

// loadRecord adds the content of one record of a snapshot or backup to the catalog. A snapshot's header must be its first record, and a
// model must come before its transitions, deviations, reviews and events.
func (l *snapshotLoader) loadRecord(r *statev1.Record) error {
	head, ok := r.GetKind().(*statev1.Record_CatalogHeader)
	if ok == l.hasHeader {
		return machine.ErrHeader
	}
	if ok {
		h := head.CatalogHeader
		l.hasHeader = true
		l.catalog.machine.Index, l.catalog.machine.Now, l.catalog.machine.NewestLedTerm = h.GetAppliedIndex(), h.GetTimeUnixNano(), h.GetLedTerm()
		l.catalog.clusterID, l.catalog.clusterName = h.GetClusterId(), h.GetClusterName()
		l.catalog.shards, l.catalog.replicas, l.catalog.featureLevel = h.GetShards(), h.GetReplicas(), h.GetFeatureLevel()
		l.catalog.settings = settings.Of(h.GetSettings())
		l.catalog.reports.SetNumbers(reports.Numbers{
			Next:      max(h.GetNextReport(), 1),
			Retention: l.catalog.settings.ReportRetention,
			Lost:      h.GetLostReports(),
			Skipped:   h.GetSkippedReports(),
		})
		l.catalog.machine.LastErasure = machine.ErasureMark{Number: h.GetErasure(), Index: h.GetErasureIndex()}
		l.catalog.placementPaused, l.catalog.deadAfter = h.GetPlacementPaused(), time.Duration(h.GetDeadAfterNanos())
		l.catalog.shardSplitState = shardSplitState{h.GetWantedShards(), h.GetSplits(), h.GetSplitting()}
		l.catalog.lastBackupAndRestore = lastBackupAndRestore{h.GetRestore(), h.GetLastBackup()}
		if l.catalog.clusterID != "" {
			var ok bool
			if l.catalog.shardOf, ok = expandSlotRanges(h.GetSlots(), l.catalog.shards); !ok {
				return fmt.Errorf("the slot table is not complete")
			}
			l.catalog.slots = h.GetSlots()
		}
		return nil
	}
	switch kind := r.GetKind().(type) {
	case *statev1.Record_Stage:
		return l.catalog.machine.Stage.Restore(kind.Stage)
	case *statev1.Record_Node:
		l.catalog.nodes.Set(kind.Node)
	case *statev1.Record_NodeState:
		l.catalog.placementState.setNodeState(kind.NodeState.GetNode(), kind.NodeState.GetState())
	case *statev1.Record_Placement:
		l.catalog.placements = append(l.catalog.placements, kind.Placement)
	case *statev1.Record_SpecVersion:
		v := kind.SpecVersion
		if err := machine.CheckReadable(v.GetSpecification()); err != nil {
			return err
		}
		l.catalog.specs.Set(&specVersion{
			key:             machine.SpecKeyOf(v.GetSpec()),
			definition:      v.GetSpecification(),
			appliedAt:       v.GetAppliedAt(),
			deleted:         v.GetDeleted(),
			introducedIndex: v.GetIntroduced(),
		})
	case *statev1.Record_CatalogModel:
		m := kind.CatalogModel
		l.model = newVersionModel(machine.SpecKeyOf(m.GetSpec()))
		l.model.mode, l.model.modeRevision, l.model.version = m.GetMode(), m.GetModeRevision(), m.GetVersion()
		l.model.sealDeadline, l.model.acknowledged, l.model.lastRemovalVersion = m.GetSealDeadline(), m.GetAcknowledged(), m.GetShrunkVersion()
		l.model.lastOrder = m.GetNextOrder()
		l.model.retiring, l.model.droppedByShards, l.model.awaitsFinishSeal = m.GetRetiring(), m.GetDroppedBy(), m.GetHeld()
		l.model.joint = jointJudgementProgress{
			modelVersion:   m.GetJointModelVersion(),
			judgedThrough:  m.GetJointThrough(),
			pending:        machine.NewVersionedSet(),
			pendingVersion: m.GetJointPendingVersion(),
		}
		l.catalog.models.Set(l.model)
	case *statev1.Record_Model:
		set, ok := l.transitionSet(kind.Model.GetSet())
		if !ok {
			return fmt.Errorf("a set of transitions comes before its model")
		}
		for _, v := range kind.Model.GetTransitions() {
			set.Add(machine.TransitionOf(v.GetTransition()), v.GetVersion())
		}
	case *statev1.Record_Deviation:
		if l.model == nil {
			return fmt.Errorf("a deviation comes before its model")
		}
		d := machine.RestoreDeviation(kind.Deviation)
		if d.Order == 0 { // an older release did not store in which order the deviations arrived, so number them as they are read
			l.model.addDeviation(d)
			return nil
		}
		l.model.deviations.Set(d)
		l.model.arrivals.Set(deviationByArrival{d.Order, d.T})
	case *statev1.Record_Report:
		l.catalog.reports.Restore(kind.Report)
	case *statev1.Record_Token:
		l.catalog.holders.Set(kind.Token)
	case *statev1.Record_Change:
		l.catalog.changes.Add(changeOf(kind.Change))
	case *statev1.Record_Note:
		if _, err := l.catalog.notes.Keep(kind.Note); err != nil {
			return err
		}
	case *statev1.Record_Watermark:
		l.catalog.watermarks.Set(kind.Watermark)
	case *statev1.Record_Memo:
		l.catalog.memos.Set(kind.Memo)
	case *statev1.Record_Decision:
		l.catalog.decisions.Set(kind.Decision)
	case *statev1.Record_Erasure:
		l.catalog.erasures = append(l.catalog.erasures, kind.Erasure)
	case *statev1.Record_Review, *statev1.Record_ModelEvent:
		return l.loadReviewOrEvent(r)
	default:
		return fmt.Errorf("%T does not belong in the snapshot of a catalog", kind)
	}
	return nil
}

// transitionSet returns the set into which a snapshot record with transitions is loaded. Depending on id, that is the transitions or the
// pending deviations of the model that was read last. ok is false before the first model, and for any other id.
func (l *snapshotLoader) transitionSet(id statev1.ModelRecord_Set) (set machine.VersionedSet, ok bool) {
	switch {
	case l.model == nil:
		return set, false
	case id == statev1.ModelRecord_SET_MODEL:
		return l.model.content, true
	case id == statev1.ModelRecord_SET_PENDING:
		return l.model.joint.pending, true
	}
	return set, false
}

// loadReviewOrEvent loads a snapshot record that has either a person's review of a transition or an event of a model's history, into the
// model that was read last.
func (l *snapshotLoader) loadReviewOrEvent(r *statev1.Record) error {
	if l.model == nil {
		return errors.New("a review or an event comes before its model")
	}
	if e := r.GetModelEvent(); e != nil {
		l.model.history = append(l.model.history, e)
		return nil
	}
	v := r.GetReview()
	l.model.reviews.Set(&transitionReview{
		transition: machine.TransitionOf(v.GetTransition()), accepted: v.GetAccepted(), owner: v.GetOwner(), reason: v.GetReason(), principal: v.GetPrincipal(),
		reviewedAt: v.GetTime(), expiresAt: v.GetExpiresAt(),
	})
	return nil
}
