package fsm

import (
	"github.com/spexio/spex/internal/sys/sorted"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// droppedVersion is the note that a shard has dropped a version. It keeps a leader with an old catalog from installing the version again.
type droppedVersion struct {
	key SpecKey
	// at is when the shard dropped the version. It is never 0.
	at int64
	// mode and modeRevision are as in specVersionState.
	mode         typesv1.ModelMode
	modeRevision uint64
}

func (d droppedVersion) status() SpecStatus {
	return SpecStatus{Key: d.key, Mode: d.mode, ModeRevision: d.modeRevision, Dropped: true}
}

func (d droppedVersion) record() *statev1.Record {
	rec := &statev1.SpecRecord{Spec: d.key.Proto(), Mode: d.mode, ModeRevision: d.modeRevision, DroppedAt: d.at}
	return &statev1.Record{Kind: &statev1.Record_Spec{Spec: rec}}
}

// droppedVersions has the notes of a shard, in the order of their keys. Every shard has a note for each version that the cluster has
// retired within the request window, so a note must be small.
type droppedVersions struct {
	sorted.Tree[droppedVersion]
}

func newDroppedVersions() droppedVersions {
	return droppedVersions{newTree(func(a, b droppedVersion) bool { return a.key.Compare(b.key) < 0 })}
}

func (all droppedVersions) of(key SpecKey) (droppedVersion, bool) {
	return all.Get(droppedVersion{key: key})
}

// refusal returns an error if the version was dropped.
func (all droppedVersions) refusal(key SpecKey) *Error {
	if _, dropped := all.of(key); !dropped {
		return nil
	}
	return Errorf(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND, "version %d of the specification %q is retired: use a newer one", key.Version, key.Name)
}

// expire removes the notes of the versions that were dropped at a time or before.
func (all droppedVersions) expire(through int64) {
	var old []droppedVersion
	for d := range all.Scan {
		if d.at <= through {
			old = append(old, d)
		}
	}
	for _, d := range old {
		all.Delete(d)
	}
}

// specRecords writes the versions of a shard and the notes of those that it has dropped, together in the order of their keys.
func specRecords(specs []*specVersionState, dropped []droppedVersion, emit func(*statev1.Record) error) error {
	for len(specs)+len(dropped) > 0 {
		var err error
		if len(dropped) == 0 || len(specs) > 0 && specs[0].key.Compare(dropped[0].key) < 0 {
			err = writeSpecRecords(specs[0], emit)
			specs = specs[1:]
		} else {
			err = emit(dropped[0].record())
			dropped = dropped[1:]
		}
		if err != nil {
			return err
		}
	}
	return nil
}
