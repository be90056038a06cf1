package snapshot

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/spexio/spex/internal/testkit/filled"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// Replicas of different releases compare the hashes of their snapshots.
func TestRecordsHaveTheBytesOfPackageProto(t *testing.T) {
	for _, field := range []protoreflect.FieldNumber{fieldInstance, fieldHistory, fieldWindow, fieldReport} {
		r := &statev1.Record{}
		f := r.ProtoReflect().Descriptor().Fields().ByNumber(field)
		filled.Field(r, f, "")
		refuseMaps(t, f)
		want, _ := proto.MarshalOptions{Deterministic: true}.Marshal(r)
		if got, err := AppendRecord(nil, r); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: got %x, %v; want %x", f.Name(), got, err, want)
		}
		var d RecordDecoder
		if err := d.decode(want); err != nil || !proto.Equal(&d.record, r) {
			t.Errorf("%s: decoded %v, %v; want %v", f.Name(), &d.record, err, r)
		}
		if d.decode(want[:len(want)-1]) == nil {
			t.Errorf("%s: a record that is cut off was decoded", f.Name())
		}
	}
}

func TestARecordInheritsNothingFromTheLast(t *testing.T) {
	var d RecordDecoder
	for _, r := range []*statev1.Record{
		{Kind: &statev1.Record_Instance{Instance: filled.All(&statev1.InstanceRecord{})}},
		{Kind: &statev1.Record_History{History: filled.All(&statev1.HistoryRecord{})}},
		{Kind: &statev1.Record_Window{Window: filled.All(&statev1.WindowRecord{})}},
		{Kind: &statev1.Record_Instance{Instance: &statev1.InstanceRecord{}}},
		{Kind: &statev1.Record_History{History: &statev1.HistoryRecord{Steps: []*statev1.StepRecord{{}}}}},
		{Kind: &statev1.Record_Window{Window: &statev1.WindowRecord{Entries: []*statev1.SeenRecord{{}}}}},
	} {
		raw, _ := proto.Marshal(r)
		if err := d.decode(raw); err != nil || !proto.Equal(&d.record, r) {
			t.Errorf("decoded %v, %v; want %v", &d.record, err, r)
		}
	}
}

func refuseMaps(t *testing.T, f protoreflect.FieldDescriptor) {
	if f.IsMap() {
		t.Errorf("%s is a map, which is written in any order: use a sorted list", f.FullName())
	} else if m := f.Message(); m != nil {
		for i := range m.Fields().Len() {
			refuseMaps(t, m.Fields().Get(i))
		}
	}
}
