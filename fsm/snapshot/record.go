package snapshot

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/codec"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// A snapshot has millions of records of three kinds, which have the faster codecs of vtprotobuf. These write maps in any order,
// so the three must have none. The constants are their fields in a Record.
const (
	fieldInstance = 7
	fieldHistory  = 8
	fieldWindow   = 9
)

func appendRecord(b []byte, r *statev1.Record) ([]byte, error) {
	switch kind := r.GetKind().(type) {
	case *statev1.Record_Instance:
		return codec.AppendField(b, fieldInstance, kind.Instance)
	case *statev1.Record_History:
		return codec.AppendField(b, fieldHistory, kind.History)
	case *statev1.Record_Window:
		return codec.AppendField(b, fieldWindow, kind.Window)
	}
	return proto.MarshalOptions{Deterministic: true}.MarshalAppend(b, r)
}

func decodeRecord(raw []byte) (*statev1.Record, error) {
	field, kind, n := protowire.ConsumeTag(raw)
	if body, size := protowire.ConsumeBytes(raw[max(n, 0):]); kind == protowire.BytesType && n+size == len(raw) {
		switch field {
		case fieldInstance:
			m := &statev1.InstanceRecord{}
			return &statev1.Record{Kind: &statev1.Record_Instance{Instance: m}}, m.UnmarshalVT(body)
		case fieldHistory:
			m := &statev1.HistoryRecord{}
			return &statev1.Record{Kind: &statev1.Record_History{History: m}}, m.UnmarshalVT(body)
		case fieldWindow:
			m := &statev1.WindowRecord{}
			return &statev1.Record{Kind: &statev1.Record_Window{Window: m}}, m.UnmarshalVT(body)
		}
	}
	r := &statev1.Record{}
	return r, proto.Unmarshal(raw, r)
}
