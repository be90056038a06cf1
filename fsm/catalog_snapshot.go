package fsm

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spexio/spex/fsm/callers"
	"github.com/spexio/spex/fsm/reports"
	"github.com/spexio/spex/fsm/snapshot"
	"github.com/spexio/spex/fsm/versioned"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// Snapshot returns a view of the state at the applied index, which later entries do not change.
func (c *Catalog) Snapshot() Snapshot {
	c.mu.Lock()
	defer c.mu.Unlock()
	numbers := c.reports.Numbers()
	header := &statev1.CatalogHeader{
		AppliedIndex: c.applied, TimeUnixNano: c.now, LedTerm: c.ledTerm, ClusterId: c.clusterID, ClusterName: c.clusterName,
		Shards: c.shards, Replicas: c.replicas, FeatureLevel: c.featureLevel, Slots: c.slots, Settings: c.settings.Proto(),
		NextReport: numbers.Next, LostReports: numbers.Lost, SkippedReports: numbers.Skipped,
	}
	header.PlacementPaused, header.DeadAfterNanos = c.paused, int64(c.deadAfter)
	header.Restore, header.LastBackup = c.restore, c.backup
	header.Erasure, header.ErasureIndex = c.erased.Number, c.erased.Index
	header.WantedShards, header.Splits, header.Splitting = c.wanted, c.splits, c.splitting
	states, erasures := c.states, c.erasures
	stage, placements, nodes, specs := c.stage.Clone(), c.placements, c.nodes.Copy(), c.specs.Copy()
	log := c.reports.Clone()
	tokens, changes, notes, decided := c.holders.Tokens(), c.changes, c.notes, c.decisions.Copy()
	marks, memos := c.watermarks.Copy(), c.memos.Copy()
	var models []*catalogModel
	c.models.Scan(func(m *catalogModel) bool {
		pinned := *m
		pinned.content, pinned.deviations, pinned.reviews = m.content.Clone(), m.deviations.Copy(), m.reviews.Copy()
		if !m.joint.pending.IsZero() {
			pinned.joint.pending = m.joint.pending.Clone()
		}
		models = append(models, &pinned)
		return true
	})
	return snapshot.NewView(c.applied, func(emit func(*statev1.Record) error) error {
		if err := emit(&statev1.Record{Kind: &statev1.Record_CatalogHeader{CatalogHeader: header}}); err != nil {
			return err
		}
		if err := stage.Records(emit); err != nil {
			return err
		}
		if err := each(nodes, func(n *statev1.Node) error {
			return emit(&statev1.Record{Kind: &statev1.Record_Node{Node: n}})
		}); err != nil {
			return err
		}
		if err := stateRecords(states, emit); err != nil {
			return err
		}
		for _, p := range placements {
			if err := emit(&statev1.Record{Kind: &statev1.Record_Placement{Placement: p}}); err != nil {
				return err
			}
		}
		if err := each(specs, func(v *specVersion) error {
			return emit(&statev1.Record{Kind: &statev1.Record_SpecVersion{SpecVersion: &statev1.SpecVersionRecord{
				Spec: v.key.Proto(), Specification: v.definition, AppliedAt: v.appliedAt, Deleted: v.deleted, Introduced: v.introduced,
			}}})
		}); err != nil {
			return err
		}
		for _, m := range models {
			if err := m.records(emit); err != nil {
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
		if err := each(marks, func(w *statev1.Watermark) error {
			return emit(&statev1.Record{Kind: &statev1.Record_Watermark{Watermark: w}})
		}); err != nil {
			return err
		}
		if err := each(memos, func(m *statev1.SourceMemo) error {
			return emit(&statev1.Record{Kind: &statev1.Record_Memo{Memo: m}})
		}); err != nil {
			return err
		}
		if err := each(decided, func(d *statev1.Decision) error {
			return emit(&statev1.Record{Kind: &statev1.Record_Decision{Decision: d}})
		}); err != nil {
			return err
		}
		if err := notes.Records(emit); err != nil {
			return err
		}
		return changes.Each(func(c Change) error { return emit(&statev1.Record{Kind: &statev1.Record_Change{Change: c.Proto()}}) })
	})
}

func (m *catalogModel) records(emit func(*statev1.Record) error) error {
	if err := emit(&statev1.Record{Kind: &statev1.Record_CatalogModel{CatalogModel: &statev1.CatalogModelRecord{
		Spec: m.key.Proto(), Mode: m.mode, ModeRevision: m.revision, Version: m.version, SealDeadline: m.sealDeadline, Acknowledged: m.acknowledged,
		ShrunkVersion: m.shrunk, NextOrder: m.nextOrder,
		JointModelVersion: m.joint.modelVersion, JointThrough: m.joint.through, JointPendingVersion: m.joint.pendingVersion,
		Retiring: m.retiring, DroppedBy: m.droppedBy, Held: m.held,
	}}}); err != nil {
		return err
	}
	if err := transitionRecords(m.content, statev1.ModelRecord_SET_MODEL, emit); err != nil {
		return err
	}
	if !m.joint.pending.IsZero() {
		if err := transitionRecords(m.joint.pending, statev1.ModelRecord_SET_PENDING, emit); err != nil {
			return err
		}
	}
	if err := each(m.deviations, func(d *deviation) error { return emit(d.record()) }); err != nil {
		return err
	}
	return m.reviewRecords(emit)
}

// StateHash returns the SHA-256 of the state and the index that it belongs to.
func (c *Catalog) StateHash() (index uint64, sum [sha256.Size]byte, err error) {
	snap := c.Snapshot()
	defer snap.Release()
	return HashOf(snap)
}

// Restore replaces the state by that of a snapshot. If Restore returns an error, it has not changed the state.
func (c *Catalog) Restore(r io.Reader) error {
	next := &catalogRestore{Catalog: NewCatalog()}
	if err := snapshot.Read(r, func(raw []byte) error { return snapshot.Decode(raw, next.apply) }); err != nil {
		return fmt.Errorf("restore catalog: %w", err)
	}
	if err := next.finish(); err != nil {
		return fmt.Errorf("restore catalog: %w: %w", ErrSnapshot, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.applied, c.now, c.ledTerm, c.stage = next.applied, next.now, next.ledTerm, next.stage
	c.clusterID, c.clusterName = next.clusterID, next.clusterName
	c.shards, c.replicas, c.featureLevel = next.shards, next.replicas, next.featureLevel
	c.settings, c.reports = next.settings, next.reports
	c.slots, c.shardOf, c.nodes, c.placements = next.slots, next.shardOf, next.nodes, next.placements
	c.specs, c.models, c.decisions, c.watermarks, c.memos = next.specs, next.models, next.decisions, next.watermarks, next.memos
	c.holders, c.changes, c.holdersChanged = next.holders, next.changes, next.applied
	c.placing, c.recovery, c.notes = next.placing, next.recovery, next.notes
	c.erased, c.erasures, c.growth = next.erased, next.erasures, next.growth
	return nil
}

type catalogRestore struct {
	*Catalog
	header bool
	model  *catalogModel
}

// finish checks, after the last record, the conditions that Apply relies on.
func (b *catalogRestore) finish() error {
	switch {
	case !b.header:
		return errors.New("no header")
	case b.clusterID == "" && len(b.placements) != 0, b.clusterID != "" && !placementsComplete(b.placements, b.shards):
		return errors.New("the placements are not complete")
	case b.splitting != nil && !b.fits(b.splitting):
		return errors.New("the split that is under way does not fit the slots")
	case b.reports.Ahead():
		return errors.New("a report has an id that was not assigned yet")
	}
	b.models.Scan(func(m *catalogModel) bool {
		m.recount()
		return true
	})
	if b.specs.Len() != b.models.Len() {
		return fmt.Errorf("there are %d models for %d versions of specifications", b.models.Len(), b.specs.Len())
	}
	return each(b.specs, func(v *specVersion) error {
		if _, ok := b.models.Get(&catalogModel{key: v.key}); !ok {
			return fmt.Errorf("version %d of %q has no model", v.key.Version, v.key.Name)
		}
		return nil
	})
}

func (b *catalogRestore) apply(r *statev1.Record) error {
	head, ok := r.GetKind().(*statev1.Record_CatalogHeader)
	if ok == b.header {
		return errHeader
	}
	if ok {
		h := head.CatalogHeader
		b.header = true
		b.applied, b.now, b.ledTerm = h.GetAppliedIndex(), h.GetTimeUnixNano(), h.GetLedTerm()
		b.clusterID, b.clusterName = h.GetClusterId(), h.GetClusterName()
		b.shards, b.replicas, b.featureLevel = h.GetShards(), h.GetReplicas(), h.GetFeatureLevel()
		b.settings = SettingsOf(h.GetSettings())
		b.reports.SetNumbers(reports.Numbers{Next: max(h.GetNextReport(), 1), Retention: b.settings.ReportRetention, Lost: h.GetLostReports(), Skipped: h.GetSkippedReports()})
		b.erased = ErasureMark{Number: h.GetErasure(), Index: h.GetErasureIndex()}
		b.paused, b.deadAfter = h.GetPlacementPaused(), time.Duration(h.GetDeadAfterNanos())
		b.growth = growth{h.GetWantedShards(), h.GetSplits(), h.GetSplitting()}
		b.recovery = recovery{h.GetRestore(), h.GetLastBackup()}
		if b.clusterID != "" {
			var ok bool
			if b.shardOf, ok = spreadSlots(h.GetSlots(), b.shards); !ok {
				return fmt.Errorf("the slot table is not complete")
			}
			b.slots = h.GetSlots()
		}
		return nil
	}
	switch kind := r.GetKind().(type) {
	case *statev1.Record_Stage:
		return b.stage.Restore(kind.Stage)
	case *statev1.Record_Node:
		b.nodes.Set(kind.Node)
	case *statev1.Record_NodeState:
		b.placing.set(kind.NodeState.GetNode(), kind.NodeState.GetState())
	case *statev1.Record_Placement:
		b.placements = append(b.placements, kind.Placement)
	case *statev1.Record_SpecVersion:
		v := kind.SpecVersion
		if err := checkReadable(v.GetSpecification()); err != nil {
			return err
		}
		b.specs.Set(&specVersion{key: SpecKeyOf(v.GetSpec()), definition: v.GetSpecification(), appliedAt: v.GetAppliedAt(), deleted: v.GetDeleted(), introduced: v.GetIntroduced()})
	case *statev1.Record_CatalogModel:
		m := kind.CatalogModel
		b.model = newCatalogModel(SpecKeyOf(m.GetSpec()))
		b.model.mode, b.model.revision, b.model.version = m.GetMode(), m.GetModeRevision(), m.GetVersion()
		b.model.sealDeadline, b.model.acknowledged, b.model.shrunk = m.GetSealDeadline(), m.GetAcknowledged(), m.GetShrunkVersion()
		b.model.nextOrder = m.GetNextOrder()
		b.model.retiring, b.model.droppedBy, b.model.held = m.GetRetiring(), m.GetDroppedBy(), m.GetHeld()
		b.model.joint = jointState{modelVersion: m.GetJointModelVersion(), through: m.GetJointThrough(), pending: versioned.NewSet(), pendingVersion: m.GetJointPendingVersion()}
		b.models.Set(b.model)
	case *statev1.Record_Model:
		set, ok := b.set(kind.Model.GetSet())
		if !ok {
			return fmt.Errorf("a set of transitions comes before its model")
		}
		for _, v := range kind.Model.GetTransitions() {
			set.Add(transitionOf(v.GetTransition()), v.GetVersion())
		}
	case *statev1.Record_Deviation:
		if b.model == nil {
			return fmt.Errorf("a deviation comes before its model")
		}
		d := restoreDeviation(kind.Deviation)
		if d.order == 0 { // from a release that did not store the order
			b.model.addDeviation(d)
			return nil
		}
		b.model.deviations.Set(d)
		b.model.arrivals.Set(arrival{d.order, d.t})
	case *statev1.Record_Report:
		b.reports.Restore(kind.Report)
	case *statev1.Record_Token:
		b.holders.Set(kind.Token)
	case *statev1.Record_Change:
		b.changes.Add(callers.ChangeOf(kind.Change))
	case *statev1.Record_Note:
		if _, err := b.notes.Keep(kind.Note); err != nil {
			return err
		}
	case *statev1.Record_Watermark:
		b.watermarks.Set(kind.Watermark)
	case *statev1.Record_Memo:
		b.memos.Set(kind.Memo)
	case *statev1.Record_Decision:
		b.decisions.Set(kind.Decision)
	case *statev1.Record_Erasure:
		b.erasures = append(b.erasures, kind.Erasure)
	case *statev1.Record_Review, *statev1.Record_ModelEvent:
		return b.restoreReview(r)
	default:
		return fmt.Errorf("%T does not belong in the snapshot of a catalog", kind)
	}
	return nil
}

// set returns the set to which the transitions of a record belong.
func (b *catalogRestore) set(id statev1.ModelRecord_Set) (set versioned.Set, ok bool) {
	switch {
	case b.model == nil:
		return set, false
	case id == statev1.ModelRecord_SET_MODEL:
		return b.model.content, true
	case id == statev1.ModelRecord_SET_PENDING:
		return b.model.joint.pending, true
	}
	return set, false
}
