package fsm

import (
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/fsm/internal/requests"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/impact"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// applyErase removes the instances of an erasure, and every mention of them: their held steps, and their identifiers in reports, deviations
// and the queue of items for the catalog. It spares later incarnations than those that the command names, and a repeated command erases
// nothing. A step of an erased instance that still awaits its verdict is never judged.
func (s *Shard) applyErase(c *statev1.Erasure) machine.Result {
	s.machine.LastErasure.Index = s.machine.Index // even a repeated command names the erased identifiers, so it must be cut from the log
	if c.GetNumber() <= s.machine.LastErasure.Number {
		return machine.Result{}
	}
	s.machine.LastErasure.Number = c.GetNumber()
	eraser, batch := machine.NewEraser(c), &statev1.ErasedRequests{Time: s.machine.Now}
	var groups []uint64
	for _, in := range c.GetInstances() {
		key := machine.Key{Namespace: eraser.Namespace, ID: in.GetId()}
		rec := s.loadRecord(key)
		if rec != nil && !eraser.Covers(machine.StepRef{Key: key, Incarnation: rec.Incarnation}) {
			continue
		}
		s.rememberErasedIDs(key, rec)
		for _, st := range s.heldStepsOf(key).all() {
			s.outcomes.countRemoved(st, ledger.Deleted)
		}
		if rec != nil {
			batch.Hashes = append(batch.Hashes, beginHashesOf(rec)...)
			if s.machine.Level >= feature.AllHoles {
				groups = append(groups, groupHash(key))
			}
			batch.Time = max(batch.Time, s.newestIDBeforeReset(rec))
			s.eraseRecord(rec)
		} else if s.checkOwned(key) == nil {
			s.highWaterMarks.addErased(key, nil, s.machine.Now, s.machine.Level)
		}
		s.setHeld(key, nil)
	}
	if len(groups) > 0 {
		batch.Hashes = slices.Concat(batch.Hashes, groups, []uint64{groupsSentinel})
	}
	s.erasedInitRequests.add(batch)
	for _, w := range s.judge.Awaiting.Items() {
		if eraser.Covers(w.Ref) {
			s.judge.Awaiting.Delete(w)
		}
	}
	for _, item := range s.judge.CatalogQueue.Items() {
		if eraser.Covers(machine.StepRefOf(item.GetDeviation().GetFirst())) {
			item = proto.CloneOf(item)
			item.Deviation.First.Key.Id = machine.ErasedID
			s.judge.CatalogQueue.Set(item)
		}
	}
	for _, version := range s.sortedSpecs() {
		if version.Key.Namespace == eraser.Namespace {
			clear(version.Unshared)
			eraser.EraseInDeviations(version.Deviations)
		}
	}
	eraser.EraseInReports(&s.judge.Reports)
	eraser.EraseInReports(s.judge.Ledger)
	if eraser.Ended {
		s.eraseEnded(eraser.Namespace)
	}
	if eraser.Ended || s.machine.Level >= feature.EraseEnded {
		s.machine.Stage.Expire(s.restore.Ended + int64(machine.UploadExpiry) + 1) // the uploaded parts of a backup contain whole instances
	}
	return machine.Result{}
}

// eraseRecord removes an instance or a tombstone for an erasure, and leaves no tombstone. Its positions in its sources pass into the
// high-water marks, so that a source that is read again does not bring the instance back.
func (s *Shard) eraseRecord(rec *judge.InstanceRecord) {
	if in := rec.Live; in != nil {
		s.judge.Report(&statev1.ReportRecord{
			Kind:  typesv1.ReportKind_REPORT_KIND_DELETED,
			Spec:  rec.Spec.Proto(),
			Step:  in.Ref(rec.Key).Proto(),
			State: in.State,
		})
		s.judge.CountInstanceEnd(rec, impact.Erased)
		s.liveCount--
	}
	s.highWaterMarks.absorb(rec.Key, groupOf(rec.Key), rec.Positions.All(), s.machine.Level)
	s.highWaterMarks.addErased(rec.Key, rec, s.machine.Now, s.machine.Level)
	s.removeRecord(rec)
}

// extendErasureIfGone records the present log entry as the last that may name an erased identifier (ErasureMark.Index), so that it too is
// cut from the log. It does so if the shard has had an erasure, and knows nothing of the identifier k. It is for commands about an
// instance, such as a leader's verdict: one that was on its way during an erasure brings the identifier into the log again.
func (s *Shard) extendErasureIfGone(k *statev1.Key) {
	if s.machine.LastErasure.Number == 0 {
		return
	}
	if s.loadRecord(machine.KeyOf(k)) == nil && s.heldStepsOf(machine.KeyOf(k)) == nil {
		s.machine.LastErasure.Index = s.machine.Index
	}
}

// eraseEnded removes the values of data and metadata that the deleted and pruned instances of a namespace have left in reports and held
// steps. Their identifiers stay.
func (s *Shard) eraseEnded(namespace string) {
	s.loseOrphanedHeldSteps(namespace)
	var quoted []machine.StepRef
	var keys []machine.Key
	collect := func(r *statev1.ReportRecord) error {
		if ref := quotedInstanceOf(r); ref.Namespace == namespace && machine.HasValues(r) {
			quoted, keys = append(quoted, ref), append(keys, ref.Key)
		}
		return nil
	}
	_ = s.judge.Reports.Each(collect) // Each passes on only the errors of collect, which returns none
	for _, r := range s.judge.Ledger.Reports() {
		_ = collect(r)
	}
	// A split leaves the reports with the parent shard, which cannot know whether the instances of the child shard exist. Those instances
	// count as ended.
	live := s.records.Incarnations(keys)
	ended := func(ref machine.StepRef) bool { return ref.Incarnation == 0 || ref.Incarnation != live[ref.Key] }
	ids := map[string]bool{}
	for _, ref := range quoted {
		ids[ref.ID] = ids[ref.ID] || ended(ref)
	}
	named := func(id string) bool { return ids[id] }
	strip := func(r *statev1.ReportRecord) {
		if ref := quotedInstanceOf(r); ref.Namespace == namespace && ended(ref) {
			machine.EraseValues(r)
		}
	}
	s.judge.Reports.Rewrite(named, strip)
	s.judge.Ledger.Rewrite(named, strip)
}

// quotedInstanceOf returns the instance whose data or metadata a report quotes. The incarnation is 0, for unknown, if the report is of a
// held step that was lost because its instance was gone: such a report names the next instance of the identifier, if any.
func quotedInstanceOf(r *statev1.ReportRecord) machine.StepRef {
	ref := machine.StepRefOf(r.GetStep())
	if r.GetLost().GetReason() == typesv1.LossReason_LOSS_REASON_INSTANCE_GONE {
		ref.Incarnation = 0
	}
	return ref
}

// loseOrphanedHeldSteps removes, for an erasure, the held steps of a namespace that carry data or other values, and whose instance has
// ended. It reports them as lost, which they would have been at the end of their holds anyway.
func (s *Shard) loseOrphanedHeldSteps(namespace string) {
	for _, h := range s.held.Items() {
		if h.key.Namespace != namespace || !slices.ContainsFunc(h.steps, heldStep.hasValues) {
			continue
		}
		for _, st := range s.removeHeld(h.key, func(rec *judge.InstanceRecord, st heldStep) bool { return st.hasValues() && s.isOrphaned(rec, st) }) {
			s.reportLostStep(s.loadRecord(h.key), h.key, st, typesv1.LossReason_LOSS_REASON_INSTANCE_GONE)
			s.outcomes.countRemoved(st, s.outcomeOfLost(typesv1.LossReason_LOSS_REASON_INSTANCE_GONE))
		}
	}
}

// isOrphaned reports whether a held step may have been sent to an instance that has ended. A step that waits for its instance to begin
// counts only if an earlier instance may have had the identifier: the step may have come late for that instance. rec may be nil.
func (s *Shard) isOrphaned(rec *judge.InstanceRecord, st heldStep) bool {
	incarnation := st.cmd.GetIncarnation()
	switch {
	case rec.Instance() != nil:
		return incarnation != 0 && incarnation != rec.Incarnation || s.findCauses(rec, st.cmd).gone != ""
	case incarnation != 0, rec != nil && rec.Incarnation != 0:
		return true
	}
	// The tombstone of an earlier instance may have expired since the step arrived.
	return s.isOutsideWindow(recordstore.TombstoneExpiry{At: st.arrived}) || st.arrived <= s.retention.forgottenThrough
}

// erasedInitRequestIDs remembers hashes of the requests that began erased instances, for as long as the shard remembers any request id. An
// erasure leaves no tombstone, so a late retry would otherwise bring back an instance with its metadata.
type erasedInitRequestIDs struct {
	// batches has the hashed requests of each erasure, in the order in which they expire. Snapshots of the shard share the items, so they
	// never change.
	batches []*statev1.ErasedRequests
	// hashes counts how often each hash occurs among all remembered erasures, so that a request can be looked up at once.
	hashes map[uint64]int
}

// add remembers the hashes of the requests that began the instances of one erasure. It ignores a batch without hashes.
func (b *erasedInitRequestIDs) add(batch *statev1.ErasedRequests) {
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

// mayHaveErased reports whether one of the remembered erasures may have removed an identifier. An erasure keeps only the groups, of 4,096,
// into which its identifiers hash. One from before feature.AllHoles lacks even those, and so may have removed any identifier.
func (b *erasedInitRequestIDs) mayHaveErased(key machine.Key) bool {
	return b.hashes[groupsSentinel] < len(b.batches) || b.hashes[groupHash(key)] > 0
}

// refuseErased returns an error for the retry of a request that began an erased instance, and nil for any other request. The log entry of
// such a retry has the instance's metadata, so refuseErased adds it to the entries that the erasure must have cut from the log.
func (s *Shard) refuseErased(k *statev1.Key, requestID string) *refusal.Error {
	if len(s.erasedInitRequests.hashes) == 0 || s.erasedInitRequests.hashes[beginHash(machine.KeyOf(k), requestID)] == 0 {
		return nil
	}
	s.machine.LastErasure.Index = s.machine.Index
	err := refusal.Errorf(typesv1.Reason_REASON_OUTCOME_UNKNOWN,
		"this request began an instance that was erased since, and is not applied again: to begin a new instance, use a new request id")
	err.NotApplied = false
	return err
}

// expireErasedBeginnings forgets the requests that began erased instances, once their erasure is older than the time for which the shard
// remembers request ids.
func (s *Shard) expireErasedBeginnings() {
	for b := &s.erasedInitRequests; len(b.batches) > 0 &&
		s.isOutsideWindow(recordstore.TombstoneExpiry{At: b.batches[0].GetTime()}); b.batches = b.batches[1:] {
		if s.machine.Level >= feature.ResetTime {
			s.retention.forgottenThrough = max(s.retention.forgottenThrough, b.batches[0].GetTime())
		}
		for _, h := range b.batches[0].GetHashes() {
			if b.hashes[h]--; b.hashes[h] == 0 {
				delete(b.hashes, h)
			}
		}
	}
}

// beginHashesOf returns a hash of each remembered request that began, mocked or adopted an instance with the identifier of r. An erasure
// keeps these hashes, to refuse retries that would bring the instance back.
func beginHashesOf(r *judge.InstanceRecord) (hashes []uint64) {
	current := ""
	if r.Live != nil && r.Live.InitRequest != "" {
		current = r.Live.InitRequest
		hashes = append(hashes, beginHash(r.Key, current))
	}
	for i := range r.Window.Len() {
		if e := r.Window.At(i); (e.Kind == requests.Init || e.Kind == requests.Mock ||
			e.Effect == judge.EffectBegan || e.Effect == judge.EffectAdopted) && e.ID != current {
			hashes = append(hashes, beginHash(r.Key, e.ID))
		}
	}
	return hashes
}

// beginHash hashes the id of a request that began an instance, with its identifier. After an erasure, the hash alone recognises a retry.
func beginHash(key machine.Key, requestID string) uint64 {
	return requests.HashOf(requests.Init, key.Namespace, key.ID, requestID)
}

// groupsSentinel is a flag among the hashes that the shard keeps of an erasure. It says that they cover not only the requests that began
// the erased instances, but also the groups into which their identifiers hash (groupHash), as they do from feature.AllHoles on.
const groupsSentinel = 1

// groupHash returns a hash of an identifier's namespace and of its group, one of the 4,096 into which identifiers hash. It lets the shard
// tell which identifiers may have been erased, without revealing any.
func groupHash(key machine.Key) uint64 {
	return requests.HashOf(requests.Delete, key.Namespace, strconv.Itoa(int(groupOf(key))))
}
