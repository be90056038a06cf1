package backup

import (
	"bytes"
	"crypto/sha256"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// forCatalog returns the records of a version for the catalog.
func (v *version) forCatalog() []*statev1.Record {
	list := []*statev1.Record{{Kind: &statev1.Record_SpecVersion{SpecVersion: v.spec}}, {Kind: &statev1.Record_CatalogModel{CatalogModel: v.model}}}
	list = append(list, modelRecords(statev1.ModelRecord_SET_MODEL, v.transitions)...)
	list = append(list, modelRecords(statev1.ModelRecord_SET_PENDING, v.pending)...)
	return append(list, v.catalog...)
}

// forShard returns the records of a version for a shard, with the deviations for which mine returns true.
func (v *version) forShard(mine func(*statev1.Key) bool) []*statev1.Record {
	spec := &statev1.SpecRecord{
		Spec: v.key.Proto(), Specification: v.spec.GetSpecification(), Mode: v.model.GetMode(), ModeRevision: v.model.GetModeRevision(),
		ModelVersion: v.model.GetVersion(), FrontierTable: v.shard.GetFrontierTable(), PredatesOrder: v.predatesOrder,
		EndedRollout: v.rollout, Heir: v.heir,
	}
	if mine(&statev1.Key{Namespace: v.key.Namespace, Id: v.key.Name}) { // one shard gets it, whichever
		spec.Overflow, spec.RuleCounts = v.overflow, v.ruleCounts
	}
	// The deviations that are harmless together are those that the catalog judged, or else those of one shard.
	pending := v.pending
	if len(pending) == 0 {
		pending = v.onPending
	}
	list := []*statev1.Record{{Kind: &statev1.Record_Spec{Spec: spec}}}
	list = append(list, modelRecords(statev1.ModelRecord_SET_MODEL, v.transitions)...)
	if v.shard.GetModelVersion() == spec.ModelVersion { // else the shard gets them from the catalog
		list = append(list, modelRecords(statev1.ModelRecord_SET_ACCEPTED, v.accepted)...)
	}
	list = append(list, modelRecords(statev1.ModelRecord_SET_CLEARED, v.cleared)...)
	if len(pending) > 0 {
		spec.PendingVersion = 1
		first := make([]*statev1.VersionedTransition, len(pending))
		for i, t := range pending {
			first[i] = &statev1.VersionedTransition{Transition: t.GetTransition(), Version: 1}
		}
		list = append(list, modelRecords(statev1.ModelRecord_SET_PENDING, first)...)
	}
	var own []*statev1.DeviationRecord
	for _, d := range v.deviations {
		if mine(d.GetFirst().GetKey()) {
			own = append(own, d)
		}
	}
	slices.SortFunc(own, func(a, b *statev1.DeviationRecord) int {
		return model.Compare(transition(a.GetTransition()), transition(b.GetTransition()))
	})
	for _, d := range own {
		list = append(list, &statev1.Record{Kind: &statev1.Record_Deviation{Deviation: d}})
	}
	return list
}

// modelRecords divides transitions into records of the size that snapshots have.
func modelRecords(set statev1.ModelRecord_Set, all []*statev1.VersionedTransition) (list []*statev1.Record) {
	for run := range slices.Chunk(all, 128) {
		list = append(list, &statev1.Record{Kind: &statev1.Record_Model{Model: &statev1.ModelRecord{Set: set, Transitions: run}}})
	}
	return list
}

// erasedRecords returns the records for the hashes of erased requests, in the order of their times.
func erasedRecords(erased map[uint64]int64) (list []*statev1.Record) {
	byTime := map[int64][]uint64{}
	for hash, at := range erased {
		byTime[at] = append(byTime[at], hash)
	}
	for _, at := range slices.Sorted(maps.Keys(byTime)) {
		slices.Sort(byTime[at])
		for hashes := range slices.Chunk(byTime[at], 1024) {
			list = append(list, &statev1.Record{Kind: &statev1.Record_ErasedRequests{ErasedRequests: &statev1.ErasedRequests{Time: at, Hashes: hashes}}})
		}
	}
	return list
}

// fit removes where in the specification an instance may be, if the shard of the backup numbered these places in another way
// than the shards of the new cluster will.
func (v *version) fit(i *identifier, table [sha256.Size]byte) {
	if len(i.head.GetFrontier()) == 0 || v != nil && bytes.Equal(v.table[:], table[:]) {
		return
	}
	plain := proto.CloneOf(i.head)
	plain.Frontier, plain.FrontierAnywhere, plain.FrontierFrom, plain.RunViolations = nil, false, 0, nil
	i.head = plain
	i.records[0] = &statev1.Record{Kind: &statev1.Record_Instance{Instance: plain}}
}

// loads returns the records of a version of a specification, or of a shard, in messages that fit into an upload.
func loads(key machine.SpecKey, records []*statev1.Record) (list []*statev1.RestoredRecords) {
	size := 0
	for _, r := range records {
		if n := proto.Size(r) + 8; len(list) == 0 || size+n > machine.MaxUploadBytes-1<<10 {
			list, size = append(list, &statev1.RestoredRecords{}), 0
			if len(list) > 1 {
				list[len(list)-1].Spec = key.Proto()
			}
		}
		size += proto.Size(r) + 8
		last := list[len(list)-1]
		last.Records = append(last.Records, r)
	}
	return list
}
