package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"io"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/node/shardparts"
	"github.com/spexio/spex/internal/storage/snapshot"
	"github.com/spexio/spex/internal/testkit/filled"
	"github.com/spexio/spex/internal/testkit/oldschema"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// asSent returns a state with some records, as a server sends it.
func asSent(t *testing.T, records ...*statev1.Record) []byte {
	t.Helper()
	var state, sent bytes.Buffer
	out := snapshot.NewWriter(&state)
	for _, r := range records {
		raw, err := snapshot.AppendRecord(nil, r)
		if err != nil {
			t.Fatal(err)
		}
		if err := out.Record(raw); err != nil {
			t.Fatal(err)
		}
	}
	if err := out.Close(); err != nil {
		t.Fatal(err)
	}
	read := func(_ uint32, send func([]byte) error) error { return send(state.Bytes()) }
	err := shardparts.Send(1, read, func(piece []byte) error {
		_, err := sent.Write(piece)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return sent.Bytes()
}

// The commands of all releases get past every kind of record, and this release finds the record unchanged in their files.
func TestReleasedCommandsStoreEveryKindOfRecord(t *testing.T) {
	releases := oldschema.Releases(t)
	kinds := (&statev1.Record{}).ProtoReflect().Descriptor().Fields()
	for i := range kinds.Len() {
		want := &statev1.Record{}
		filled.Field(want, kinds.Get(i), "")
		records := 0
		err := snapshot.Read(bytes.NewReader(asSent(t, want)), func(raw []byte) error {
			records++
			for _, release := range releases {
				if _, _, err := release.Recode(raw); err != nil {
					return err
				}
			}
			return snapshot.Decode(raw, func(got *statev1.Record) error {
				if !proto.Equal(got, want) {
					t.Errorf("%s: got %v, want %v", kinds.Get(i).Name(), got, want)
				}
				return nil
			})
		})
		if err != nil || records != 1 {
			t.Errorf("%s: %d records, %v", kinds.Get(i).Name(), records, err)
		}
	}
}

// A release sees only the carrier of a record that it does not know. Its machines must not load the state without that record.
func TestNoMachineLoadsACarrierAlone(t *testing.T) {
	var seen statev1.Record
	later := &statev1.Record{Kind: &statev1.Record_Memo{Memo: &statev1.SourceMemo{}}}
	err := snapshot.Read(bytes.NewReader(asSent(t, later)), func(raw []byte) error {
		return proto.Unmarshal(raw[:len(raw)-proto.Size(later)], &seen)
	})
	if err != nil || seen.GetKind() == nil {
		t.Fatalf("the carrier is %v: %v", &seen, err)
	}
	dir, m, _ := small(t)
	for shard, state := range statesOf(t, dir, m) {
		var records []*statev1.Record
		err := snapshot.Read(bytes.NewReader(state), func(raw []byte) error {
			records = append(records, &statev1.Record{})
			return proto.Unmarshal(raw, records[len(records)-1])
		})
		if err != nil {
			t.Fatal(err)
		}
		var machine interface{ Restore(io.Reader) error } = fsm.NewShard()
		if shard == 0 {
			machine = catalog.New()
		}
		if err := machine.Restore(bytes.NewReader(asSent(t, records...))); err != nil {
			t.Fatal(err)
		}
		if machine.Restore(bytes.NewReader(asSent(t, append(records, &seen)...))) == nil {
			t.Errorf("%s loads a carrier", groupName(shard))
		}
	}
}

// releasedDigest computes the digest of a state with one identifier as the command of a release does. It must not follow
// changes of identifier.digest.
func releasedDigest(t *testing.T, release oldschema.Release, state []byte) (d Digest) {
	t.Helper()
	sum := sha256.New()
	err := snapshot.Read(bytes.NewReader(state), func(raw []byte) error {
		kind, encoded, err := release.Recode(raw)
		if err != nil {
			return err
		}
		if kind == "window" {
			var r statev1.Record
			if err := proto.Unmarshal(raw, &r); err != nil {
				return err
			}
			for k, e := range r.GetWindow().GetEntries() {
				r.GetWindow().Entries[k] = &statev1.SeenRecord{
					RequestId: e.RequestId, Hash: e.Hash, At: e.At, Kind: e.Kind, Incarnation: e.Incarnation, Seq: e.Seq, FromState: e.FromState, Verdict: e.Verdict,
				}
			}
			encoded, err = proto.Marshal(&r)
		}
		sum.Write(binary.AppendUvarint(nil, uint64(len(encoded))))
		sum.Write(encoded)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for k := range d {
		d[k] = binary.BigEndian.Uint64(sum.Sum(nil)[8*k:])
	}
	return d
}

func TestTheDigestsOfReleasedCommandsAreVerified(t *testing.T) {
	state := asSent(t,
		&statev1.Record{Kind: &statev1.Record_Instance{Instance: filled.All(&statev1.InstanceRecord{})}},
		&statev1.Record{Kind: &statev1.Record_History{History: filled.All(&statev1.HistoryRecord{})}},
		&statev1.Record{Kind: &statev1.Record_Window{Window: filled.All(&statev1.WindowRecord{})}},
	)
	var seen anyTally
	if err := scan(bytes.NewReader(state), visitor{one: seen.add}); err != nil {
		t.Fatal(err)
	}
	for _, release := range oldschema.Releases(t) {
		m := &Manifest{Instances: 1, Digest: releasedDigest(t, release, state)}
		if !seen.fits(m) {
			t.Errorf("verify would refuse the backups that the release of level %d takes. In InstanceRecord, HistoryRecord and all that they "+
				"contain, give each new field a higher number than those in internal/testkit/oldschema/fields.txt", release.Level)
		}
		m.Digest[0]++
		if seen.fits(m) {
			t.Error("verify would accept a wrong digest")
		}
	}
}
