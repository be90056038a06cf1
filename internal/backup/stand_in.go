package backup

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/node/shardparts"
	"github.com/spexio/spex/internal/verdict/ledger"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Outdated is an instance that a restore takes from an older backup, and that may lack steps.
type Outdated struct {
	Namespace string `json:"namespace"`
	Spec      string `json:"spec"`
	ID        string `json:"id"`
	// Seq is the last step that it has, and State its state.
	Seq   uint64 `json:"seq"`
	State string `json:"state"`
}

// standIn is what a restore takes for a shard that a partial backup lacks: the same slots from an older backup, or nothing.
type standIn struct {
	Missing
	// store is nil if the shard begins empty.
	store    Store
	backup   stored
	founding shardparts.Founding
	// file has the slots. It has others too if its shard was split later.
	file File
	// addTo counts the instances, and passes each to tell unless that is nil.
	instances uint64
	tell      func(Outdated) error
}

// findStandIns returns a stand-in for each shard that a backup lacks.
func findStandIns(ctx context.Context, m *Manifest, opts RestoreOptions) (list []*standIn, err error) {
	var older []stored
	if len(m.Missing) > 0 && opts.MissingFrom != nil {
		older, err = backupsBefore(ctx, opts.MissingFrom, m)
		if err != nil {
			return nil, err
		}
	}
	for _, lacks := range m.Missing {
		in, err := newestWith(ctx, opts.MissingFrom, older, lacks)
		switch {
		case err != nil:
			return nil, err
		case in.store != nil || opts.MissingEmpty:
			in.tell = opts.Outdated
			list = append(list, in)
		case opts.MissingFrom == nil:
			return nil, fmt.Errorf("it lacks shard %d. Name older backups with --missing-from, or let the shard begin empty with --missing-empty", lacks.Shard)
		default:
			return nil, fmt.Errorf("no older backup of its cluster in %s has shard %d. Name another place, or add --missing-empty", opts.MissingFrom.String(""), lacks.Shard)
		}
	}
	return list, nil
}

// backupsBefore lists the earlier backups of a cluster, and those that may be one but cannot be read. The newest comes first.
func backupsBefore(ctx context.Context, s Store, m *Manifest) ([]stored, error) {
	names, err := Names(ctx, s)
	if err != nil {
		return nil, err
	}
	if len(names) == 0 { // the store is the folder of a backup
		names = []string{""}
	}
	slices.Reverse(names)
	all, err := readManifests(ctx, s, names)
	return slices.DeleteFunc(all, func(b stored) bool {
		if b.err != nil {
			return b.folder >= m.Name
		}
		return b.ClusterID != m.ClusterID || b.Name >= m.Name
	}), err
}

// newestWith returns the stand-in from the first backup that has the slots of a shard, or an empty one.
func newestWith(ctx context.Context, s Store, backups []stored, lacks Missing) (*standIn, error) {
	wanted := lacks.Slots.span()
	for _, b := range backups {
		if b.err != nil {
			return nil, fmt.Errorf("%w. Name the folder of another backup with --missing-from", b.err)
		}
		slots, err := b.newCover(ctx, s, b.folder)
		if err != nil {
			return nil, err
		}
		for _, f := range b.Files {
			has := slots.founding[f.Shard]
			if f.Slots != nil {
				has = f.Slots.span()
			}
			if has.Overlap(wanted) == wanted {
				return &standIn{Missing: lacks, store: s, backup: b, founding: slots.founding, file: f}, nil
			}
		}
	}
	return &standIn{Missing: lacks}, nil
}

// hashOf tells one choice of stand-ins from another, so that a restore with another choice begins anew. It is nil without any.
func hashOf(standIns []*standIn) []byte {
	if len(standIns) == 0 {
		return nil
	}
	h := sha256.New()
	for _, in := range standIns {
		_, _ = h.Write(in.backup.sum[:])
	}
	return h.Sum(nil)
}

// lostSlots returns the slots of the shards that a backup lacks.
func lostSlots(standIns []*standIn) (list []*statev1.SlotRange) {
	for _, in := range standIns {
		slots := in.Slots.span()
		list = append(list, &statev1.SlotRange{First: slots.First, Last: slots.End - 1, Shard: in.Shard})
	}
	return list
}

// scan passes on the records that belong to the missing shard. In a split, what was counted stays with the shard that keeps the first
// slot. So the partial backup has those counts already, unless it lacks that very shard.
func (in *standIn) scan(ctx context.Context, progress Progress, v visitor) error {
	if in.store == nil {
		return nil
	}
	slots, hasCounts := in.Slots.span(), false
	owns := func(key *statev1.Key) bool { return slots.Owns(machine.KeyOf(key)) }
	one := func(i *identifier) error {
		if !owns(i.head.GetKey()) {
			return nil
		}
		return v.one(i)
	}
	other := func(rec *statev1.Record) error {
		belongs := true
		switch kind := rec.GetKind().(type) {
		case *statev1.Record_ShardHeader:
			hasCounts = in.founding.SlotsOf(in.file.Shard, kind.ShardHeader).First == slots.First
		case *statev1.Record_Spec:
			if !hasCounts {
				kind.Spec.Overflow, kind.Spec.RuleCounts = nil, nil
			}
		case *statev1.Record_Model: // a part of the version before it
		case *statev1.Record_Awaiting:
			belongs = owns(kind.Awaiting.GetStep().GetKey())
		case *statev1.Record_Held:
			belongs = owns(kind.Held.GetKey())
		default:
			belongs = hasCounts
		}
		if !belongs {
			return nil
		}
		return v.other(rec)
	}
	return openFile(ctx, in.store, in.backup.folder, in.file, progress, func(r io.Reader) error {
		return (&cover{founding: in.founding}).scanFile(r, in.file, visitor{one: one, other: other})
	})
}

// addTo adds the stand-in to the content of the partial backup, which has its catalog already.
func (in *standIn) addTo(ctx context.Context, c *content, progress Progress) error {
	reader := &shardReader{content: c, shard: in.Shard}
	var then *statev1.SpecRecord
	err := in.scan(ctx, progress, visitor{one: in.count, other: func(rec *statev1.Record) error {
		if rec.GetSpec() != nil {
			then = rec.GetSpec()
		}
		if d := rec.GetDeviation(); d != nil && reader.current.acceptedSince(then, d) {
			return nil
		}
		return reader.read(rec)
	}})
	c.bytes += in.file.Bytes
	return err
}

func (in *standIn) count(i *identifier) error {
	if !i.head.GetLive() {
		return nil
	}
	in.instances++
	if in.tell == nil {
		return nil
	}
	key := i.head.GetKey()
	return in.tell(Outdated{Namespace: key.GetNamespace(), Spec: i.head.GetSpec().GetName(), ID: key.GetId(), Seq: i.head.GetSeq(), State: i.head.GetState()})
}

// acceptedSince reports whether a shard would have removed a deviation on its way from an earlier model to that of the catalog.
func (v *version) acceptedSince(then *statev1.SpecRecord, d *statev1.DeviationRecord) bool {
	if v == nil || v.model.GetMode() != typesv1.ModelMode_MODEL_MODE_SEALED {
		return false
	}
	if v.model.GetVersion() == then.GetModelVersion() && v.model.GetModeRevision() == then.GetModeRevision() {
		return false
	}
	same := func(t *statev1.VersionedTransition) bool {
		return t.GetRemovedVersion() == 0 && transition(t.GetTransition()) == transition(d.GetTransition())
	}
	return slices.ContainsFunc(v.accepted, same) || d.GetReason() != model.ReasonRunViolation && slices.ContainsFunc(v.transitions, same)
}

// loss says in a sentence what the shard has lost.
func (in *standIn) loss() string {
	if in.store == nil {
		return fmt.Sprintf("Shard %d of the old cluster has lost all its instances.", in.Shard)
	}
	return fmt.Sprintf("Shard %d of the old cluster has lost its steps since %s.", in.Shard, in.backup.BeganAt.Format(time.RFC3339))
}

// warning is for the person who restores.
func (in *standIn) warning() string {
	if in.store == nil {
		return in.loss()
	}
	return fmt.Sprintf("%s Its %d instances come from %s: repeat the erasures, deletions and migrations since then.",
		in.loss(), in.instances, in.store.String(in.backup.folder))
}

// namedLosses bounds the shards that the list of deviations names.
const namedLosses = 5

// noteLoss has each specification list the loss as not checked. Nothing tells which of them had steps on the lost shards.
func (c *content) noteLoss(standIns []*standIn) {
	var sentences []string
	for _, in := range standIns[:min(len(standIns), namedLosses)] {
		sentences = append(sentences, in.loss())
	}
	if len(standIns) > namedLosses {
		sentences = append(sentences, fmt.Sprintf("In all, %d shards were lost.", len(standIns)))
	}
	keys := map[ledger.Key]bool{}
	for key, v := range c.versions {
		if !v.spec.GetDeleted() {
			keys[ledger.OutcomeKey(key.Namespace, key.Name, "", ledger.ShardLost)] = true
		}
	}
	for key := range keys {
		c.ledger.CountOne(key, c.restore.GetTimeUnixNano(), nil)
		c.ledger.Describe(key, strings.Join(sentences, " "))
	}
}
