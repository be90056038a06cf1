package fsm

import (
	"slices"

	"github.com/spexio/spex/internal/verdict/ledger"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Reports and held steps outlive their instance, and have values of its metadata and data. Once the instance is gone, nothing tells
// whether an expression would have selected it. So an erasure by an expression removes the values of all instances that have ended.
// A prune or a deletion does not: it stays cheap, and findings keep their values for as long as nobody erases.
// To keep the metadata for a later match would defeat pruning.

// lookupsAtOnce bounds the records that are in memory together while an erasure asks which instances exist.
const lookupsAtOnce = 256

// eraseEnded removes the values that the ended instances of a namespace have left. Their identifiers stay.
func (s *Shard) eraseEnded(namespace string) {
	s.loseOrphans(namespace)
	var quoted []StepRef
	var keys []Key
	note := func(r *statev1.ReportRecord) error {
		if ref := ownerOf(r); ref.Namespace == namespace && hasValues(r) {
			quoted, keys = append(quoted, ref), append(keys, ref.Key)
		}
		return nil
	}
	_ = s.judge.reports.Each(note) // only note could fail
	for _, r := range s.judge.ledger.Reports() {
		_ = note(r)
	}
	// A split leaves the reports with the parent, which cannot know whether the instances of the child exist. They count as ended.
	live := s.records.incarnations(keys)
	ended := func(ref StepRef) bool { return ref.Incarnation == 0 || ref.Incarnation != live[ref.Key] }
	ids := map[string]bool{}
	for _, ref := range quoted {
		ids[ref.ID] = ids[ref.ID] || ended(ref)
	}
	named := func(id string) bool { return ids[id] }
	strip := func(r *statev1.ReportRecord) {
		if ref := ownerOf(r); ref.Namespace == namespace && ended(ref) {
			eraseValues(r)
		}
	}
	s.judge.reports.Rewrite(named, strip)
	s.judge.ledger.Rewrite(named, strip)
}

// ownerOf returns the instance whose values a report quotes. The incarnation is 0 for a lost step whose instance was gone: its report
// names the instance that had the identifier by then.
func ownerOf(r *statev1.ReportRecord) StepRef {
	ref := StepRefOf(r.GetStep())
	if r.GetLost().GetReason() == typesv1.LossReason_LOSS_REASON_INSTANCE_GONE {
		ref.Incarnation = 0
	}
	return ref
}

// loseOrphans ends the holds of the steps with values whose instance has ended. It reports them as lost, as the end of their holds would.
func (s *Shard) loseOrphans(namespace string) {
	for _, h := range s.held.Items() {
		if h.key.Namespace != namespace || !slices.ContainsFunc(h.steps, heldStep.hasValues) {
			continue
		}
		for _, st := range s.unhold(h.key, func(rec *instanceRecord, st heldStep) bool { return st.hasValues() && s.orphaned(rec, st) }) {
			s.lose(s.loadRecord(h.key), h.key, st, typesv1.LossReason_LOSS_REASON_INSTANCE_GONE)
			s.outcomes.countRemoved(st, ledger.LostStep)
		}
	}
}

func (st heldStep) hasValues() bool {
	hasOwn := st.cmd.GetData() != "" || st.cmd.GetStamp() != ""
	return hasOwn || len(st.cmd.GetObservation().GetMeta()) > 0 || aboutRows(st.cmd.GetObservation())
}

// orphaned reports whether a held step was sent to an instance that has ended. One that waits for its instance to begin was not,
// unless an instance has had the identifier: the step may have come late for that one.
func (s *Shard) orphaned(rec *instanceRecord, st heldStep) bool {
	incarnation := st.cmd.GetIncarnation()
	switch {
	case rec.instance() != nil:
		return incarnation != 0 && incarnation != rec.incarnation || s.findCauses(rec, st.cmd).gone != ""
	case incarnation != 0, rec != nil && rec.incarnation != 0:
		return true
	}
	return s.tooOld(tombstoneExpiry{at: st.at}) || st.at <= s.retention.forgotten // the tombstone that would tell may be gone
}

// incarnations returns the incarnation of each of the identifiers that has an instance. It is for Apply alone, leaves the cache as it
// is, and reorders keys.
func (rc *recordCache) incarnations(keys []Key) map[Key]uint64 {
	live := map[Key]uint64{}
	note := func(key Key, packed string) {
		incarnation, err := peekIncarnation(packed)
		rc.must(err)
		live[key] = incarnation
	}
	keys = slices.DeleteFunc(keys, func(key Key) bool {
		c := rc.cache[key]
		if c != nil && c.open == nil {
			note(key, c.packed)
		} else if c != nil && c.open.live != nil {
			live[key] = c.open.incarnation
		}
		return c != nil
	})
	slices.SortFunc(keys, Key.Compare)
	for part := range slices.Chunk(slices.Compact(keys), lookupsAtOnce) {
		found, errs := make([]uint64, len(part)), make([]error, len(part))
		rc.must(rc.visit(rc.store, part, func(i int, value []byte) {
			found[i], errs[i] = peekIncarnation(storedRecordOf(value).packed)
		}))
		for i, key := range part {
			rc.must(errs[i])
			live[key] = found[i]
		}
	}
	return live
}
