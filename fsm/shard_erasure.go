package fsm

import (
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/fsm/stage"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/impact"
	"github.com/spexio/spex/internal/verdict/ledger"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// applyErase removes instances and every mention of them. A repetition spares the instances that have begun since.
// A step of an erased instance that still awaits its verdict is never judged.
func (s *Shard) applyErase(c *statev1.Erasure) Result {
	s.machine.LastErasure.Index = s.machine.Index // a repetition names the instances too
	if c.GetNumber() <= s.machine.LastErasure.Number {
		return Result{}
	}
	s.machine.LastErasure.Number = c.GetNumber()
	e, begins := machine.NewEraser(c), &statev1.ErasedRequests{Time: s.machine.Now}
	var groups []uint64
	for _, in := range c.GetInstances() {
		key := Key{Namespace: e.Namespace, ID: in.GetId()}
		rec := s.loadRecord(key)
		if rec != nil && !e.Covers(StepRef{Key: key, Incarnation: rec.Incarnation}) {
			continue
		}
		s.rememberErasedIDs(key, rec)
		for _, st := range s.heldBy(key).all() {
			s.outcomes.countRemoved(st, ledger.Deleted)
		}
		if rec != nil {
			begins.Hashes = append(begins.Hashes, beginHashesOf(rec)...)
			if s.machine.Level >= feature.AllHoles {
				groups = append(groups, groupHash(key))
			}
			begins.Time = max(begins.Time, s.idFromBeforeReset(rec))
			s.eraseRecord(rec)
		} else if s.checkOwned(key) == nil {
			s.highWaterMarks.keepErased(key, nil, s.machine.Now, s.machine.Level)
		}
		s.setHeld(key, nil)
	}
	if len(groups) > 0 {
		begins.Hashes = slices.Concat(begins.Hashes, groups, []uint64{hasGroups})
	}
	s.erasedBeginnings.add(begins)
	for _, w := range s.judge.Awaiting.Items() {
		if e.Covers(w.Ref) {
			s.judge.Awaiting.Delete(w)
		}
	}
	for _, item := range s.judge.CatalogQueue.Items() {
		if e.Covers(StepRefOf(item.GetDeviation().GetFirst())) {
			item = proto.CloneOf(item)
			item.Deviation.First.Key.Id = machine.ErasedID
			s.judge.CatalogQueue.Set(item)
		}
	}
	for _, version := range s.sortedSpecs() {
		if version.Key.Namespace == e.Namespace {
			clear(version.Unshared)
			e.Deviations(version.Deviations)
		}
	}
	e.Reports(&s.judge.Reports)
	e.Reports(s.judge.Ledger)
	if e.Ended {
		s.eraseEnded(e.Namespace)
	}
	if e.Ended || s.machine.Level >= feature.EraseEnded {
		s.machine.Stage.Expire(s.restore.Ended + int64(stage.UploadExpiry) + 1) // the uploads of a restore have whole instances
	}
	return Result{}
}

// eraseRecord removes an instance or a tombstone, and leaves no tombstone.
func (s *Shard) eraseRecord(rec *judge.InstanceRecord) {
	if in := rec.Live; in != nil {
		s.judge.Report(&statev1.ReportRecord{Kind: typesv1.ReportKind_REPORT_KIND_DELETED, Spec: rec.Spec.Proto(), Step: in.Ref(rec.Key).Proto(), State: in.State})
		s.judge.CountInstanceEnd(rec, impact.Erased)
		s.live--
	}
	s.highWaterMarks.keep(rec.Key, groupOf(rec.Key), rec.Positions.All(), s.machine.Level)
	s.highWaterMarks.keepErased(rec.Key, rec, s.machine.Now, s.machine.Level)
	s.removeRecord(rec)
}

// extendErasureIfGone is for the commands that a leader makes about an instance, such as a verdict. One that was on its way
// during an erasure brings the identifier into the log again.
func (s *Shard) extendErasureIfGone(k *statev1.Key) {
	if s.machine.LastErasure.Number == 0 {
		return
	}
	if s.loadRecord(KeyOf(k)) == nil && s.heldBy(KeyOf(k)) == nil {
		s.machine.LastErasure.Index = s.machine.Index
	}
}

// eraseEnded removes the values that the ended instances of a namespace have left. Their identifiers stay.
func (s *Shard) eraseEnded(namespace string) {
	s.loseOrphans(namespace)
	var quoted []StepRef
	var keys []Key
	note := func(r *statev1.ReportRecord) error {
		if ref := ownerOf(r); ref.Namespace == namespace && machine.HasValues(r) {
			quoted, keys = append(quoted, ref), append(keys, ref.Key)
		}
		return nil
	}
	_ = s.judge.Reports.Each(note) // only note could fail
	for _, r := range s.judge.Ledger.Reports() {
		_ = note(r)
	}
	// A split leaves the reports with the parent, which cannot know whether the instances of the child exist. They count as ended.
	live := s.records.Incarnations(keys)
	ended := func(ref StepRef) bool { return ref.Incarnation == 0 || ref.Incarnation != live[ref.Key] }
	ids := map[string]bool{}
	for _, ref := range quoted {
		ids[ref.ID] = ids[ref.ID] || ended(ref)
	}
	named := func(id string) bool { return ids[id] }
	strip := func(r *statev1.ReportRecord) {
		if ref := ownerOf(r); ref.Namespace == namespace && ended(ref) {
			machine.EraseValues(r)
		}
	}
	s.judge.Reports.Rewrite(named, strip)
	s.judge.Ledger.Rewrite(named, strip)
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
		for _, st := range s.unhold(h.key, func(rec *judge.InstanceRecord, st heldStep) bool { return st.hasValues() && s.orphaned(rec, st) }) {
			s.lose(s.loadRecord(h.key), h.key, st, typesv1.LossReason_LOSS_REASON_INSTANCE_GONE)
			s.outcomes.countRemoved(st, ledger.LostStep)
		}
	}
}

// orphaned reports whether a held step was sent to an instance that has ended. One that waits for its instance to begin was not,
// unless an instance has had the identifier: the step may have come late for that one.
func (s *Shard) orphaned(rec *judge.InstanceRecord, st heldStep) bool {
	incarnation := st.cmd.GetIncarnation()
	switch {
	case rec.Instance() != nil:
		return incarnation != 0 && incarnation != rec.Incarnation || s.findCauses(rec, st.cmd).gone != ""
	case incarnation != 0, rec != nil && rec.Incarnation != 0:
		return true
	}
	return s.tooOld(recordstore.TombstoneExpiry{At: st.at}) || st.at <= s.retention.forgotten // the tombstone that would tell may be gone
}

// erasedBeginnings remembers the requests that began erased instances, for one request window. Otherwise a late retry would
// bring back an instance with its metadata.
type erasedBeginnings struct {
	// batches expire in this order. Snapshots share them.
	batches []*statev1.ErasedRequests
	// hashes is computed from batches.
	hashes map[uint64]int
}

func (b *erasedBeginnings) add(batch *statev1.ErasedRequests) {
	if len(batch.GetHashes()) == 0 {
		return
	}
	if b.hashes == nil {
		b.hashes = map[uint64]int{}
	}
	b.batches = append(b.batches, batch)
	for _, h := range batch.GetHashes() {
		b.hashes[h]++
	}
}

// mayCover reports whether an identifier may have been erased within the request window.
func (b *erasedBeginnings) mayCover(key Key) bool {
	return b.hashes[hasGroups] < len(b.batches) || b.hashes[groupHash(key)] > 0
}

// refuseErased returns an error for the retry of a request that began an erased instance. Its log entry has the
// metadata, and so must be cut too.
func (s *Shard) refuseErased(k *statev1.Key, requestID string) *Error {
	if len(s.erasedBeginnings.hashes) == 0 || s.erasedBeginnings.hashes[beginHash(KeyOf(k), requestID)] == 0 {
		return nil
	}
	s.machine.LastErasure.Index = s.machine.Index
	err := Errorf(typesv1.Reason_REASON_OUTCOME_UNKNOWN, "this request began an instance that was erased since, and is not applied again: to begin a new instance, use a new request id")
	err.NotApplied = false
	return err
}

// expireErased forgets the requests of the erasures that are older than the request window.
func (s *Shard) expireErased() {
	for b := &s.erasedBeginnings; len(b.batches) > 0 && s.tooOld(recordstore.TombstoneExpiry{At: b.batches[0].GetTime()}); b.batches = b.batches[1:] {
		if s.machine.Level >= feature.ResetTime {
			s.retention.forgotten = max(s.retention.forgotten, b.batches[0].GetTime())
		}
		for _, h := range b.batches[0].GetHashes() {
			if b.hashes[h]--; b.hashes[h] == 0 {
				delete(b.hashes, h)
			}
		}
	}
}

// beginHashesOf returns the hashes of the remembered requests that began an instance with the identifier.
func beginHashesOf(r *judge.InstanceRecord) (hashes []uint64) {
	current := ""
	if r.Live != nil && r.Live.InitRequest != "" {
		current = r.Live.InitRequest
		hashes = append(hashes, beginHash(r.Key, current))
	}
	for i := range r.Window.Len() {
		if e := r.Window.At(i); (e.Kind == requests.Init || e.Kind == requests.Mock || e.Effect == judge.EffectBegan || e.Effect == judge.EffectAdopted) && e.ID != current {
			hashes = append(hashes, beginHash(r.Key, e.ID))
		}
	}
	return hashes
}

func beginHash(key Key, requestID string) uint64 {
	return requests.HashOf(requests.Init, key.Namespace, key.ID, requestID)
}

// From feature.AllHoles on, a batch also has the groupHash of each erased identifier, and the hash hasGroups.
const hasGroups = 1

func groupHash(key Key) uint64 {
	return requests.HashOf(requests.Delete, key.Namespace, strconv.Itoa(int(groupOf(key))))
}
