package snapshot

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/spexio/spex/internal/filled"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// Replicas of different releases compare the hashes of their snapshots.
func TestRecordsHaveTheBytesOfPackageProto(t *testing.T) {
	for _, field := range []protoreflect.FieldNumber{fieldInstance, fieldHistory, fieldWindow} {
		r := &statev1.Record{}
		f := r.ProtoReflect().Descriptor().Fields().ByNumber(field)
		filled.Field(r, f, "")
		refuseMaps(t, f)
		want, _ := proto.MarshalOptions{Deterministic: true}.Marshal(r)
		if got, err := appendRecord(nil, r); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: got %x, %v; want %x", f.Name(), got, err, want)
		}
		if got, err := decodeRecord(want); err != nil || !proto.Equal(got, r) {
			t.Errorf("%s: decoded %v, %v; want %v", f.Name(), got, err, r)
		}
		if _, err := decodeRecord(want[:len(want)-1]); err == nil {
			t.Errorf("%s: a record that is cut off was decoded", f.Name())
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
