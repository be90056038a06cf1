package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/spexio/spex/internal/node/shardparts"
	"github.com/spexio/spex/internal/storage/snapshot"
	"github.com/spexio/spex/internal/testkit/filled"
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

// Up to v0.8.0, servers put an empty ModelRecord in front of the later kinds of records, and backups have it.
func TestARecordIsReadBehindItsCarrier(t *testing.T) {
	carrier := []byte{5<<3 | byte(protowire.BytesType), 0}
	kinds := (&statev1.Record{}).ProtoReflect().Descriptor().Fields()
	for i := range kinds.Len() {
		want := &statev1.Record{}
		filled.Field(want, kinds.Get(i), "")
		raw, err := snapshot.AppendRecord(slices.Clone(carrier), want)
		if err != nil {
			t.Fatal(err)
		}
		err = snapshot.Decode(raw, func(got *statev1.Record) error {
			if !proto.Equal(got, want) {
				t.Errorf("%s: got %v, want %v", kinds.Get(i).Name(), got, want)
			}
			return nil
		})
		if err != nil {
			t.Errorf("%s: %v", kinds.Get(i).Name(), err)
		}
	}
}

// releasedDigest computes the digest of a state with one identifier as the command of a release does. It must not follow
// changes of identifier.digest. deadlineFields are the fields of a RuleDeadline that the release knows, or nil for all.
func releasedDigest(t *testing.T, deadlineFields []protoreflect.FieldNumber, state []byte) (d Digest) {
	t.Helper()
	sum := sha256.New()
	err := snapshot.Read(bytes.NewReader(state), func(raw []byte) error {
		var r statev1.Record
		if err := proto.Unmarshal(raw, &r); err != nil {
			return err
		}
		for k, e := range r.GetWindow().GetEntries() {
			r.GetWindow().Entries[k] = &statev1.SeenRecord{
				RequestId: e.RequestId, Hash: e.Hash, At: e.At, Kind: e.Kind, Incarnation: e.Incarnation, Seq: e.Seq, FromState: e.FromState, Verdict: e.Verdict,
			}
		}
		if deadlineFields != nil {
			for _, deadline := range r.GetInstance().GetRules().GetDeadlines() {
				keepKnown(t, deadline, deadlineFields)
			}
		}
		encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(&r)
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
	for release, deadlineFields := range map[string][]protoreflect.FieldNumber{"v0.8.0": nil, "5a22e39": {1, 2, 3, 4, 5, 6, 7, 8, 520, 521}} {
		m := &Manifest{Instances: 1, Digest: releasedDigest(t, deadlineFields, state)}
		if !seen.fits(m) {
			t.Errorf("verify would refuse the backups that %s has taken", release)
		}
		m.Digest[0]++
		if seen.fits(m) {
			t.Error("verify would accept a wrong digest")
		}
	}
}

// keepKnown turns the fields of m that are not among known into unknown fields.
func keepKnown(t *testing.T, m proto.Message, known []protoreflect.FieldNumber) {
	t.Helper()
	own, later := m.ProtoReflect(), m.ProtoReflect().New()
	own.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		if !slices.Contains(known, field.Number()) {
			later.Set(field, v)
			own.Clear(field)
		}
		return true
	})
	unknown, err := proto.MarshalOptions{Deterministic: true}.Marshal(later.Interface())
	if err != nil {
		t.Fatal(err)
	}
	own.SetUnknown(unknown)
}
