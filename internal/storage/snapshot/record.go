package snapshot

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/wire/codec"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// This file encodes and decodes the records of snapshots.

// A snapshot has millions of records of three kinds, and every checkpoint thousands of reports. They have the faster codecs of
// vtprotobuf. These write maps in any order, so the four must have none. The constants are their fields in a Record.
const (
	fieldInstance = 7
	fieldHistory  = 8
	fieldWindow   = 9
	fieldReport   = 12
)

// AppendRecord appends the encoding of r, which is the same on every replica.
func AppendRecord(b []byte, r *statev1.Record) ([]byte, error) {
	switch kind := r.GetKind().(type) {
	case *statev1.Record_Instance:
		return codec.AppendField(b, fieldInstance, kind.Instance)
	case *statev1.Record_History:
		return codec.AppendField(b, fieldHistory, kind.History)
	case *statev1.Record_Window:
		return codec.AppendField(b, fieldWindow, kind.Window)
	case *statev1.Record_Report:
		return codec.AppendField(b, fieldReport, kind.Report)
	}
	return proto.MarshalOptions{Deterministic: true}.MarshalAppend(b, r)
}

// RecordDecoder decodes records one after another, with little garbage. The zero value is ready for use.
type RecordDecoder struct {
	record   statev1.Record
	instance statev1.Record_Instance
	history  statev1.Record_History
	window   statev1.Record_Window
}

// Decode decodes a record and passes it to apply. The next call overwrites an InstanceRecord, and the elements of a
// HistoryRecord or WindowRecord, but not the values that their fields had.
func (d *RecordDecoder) Decode(raw []byte, apply func(*statev1.Record) error) error {
	if err := d.decode(raw); err != nil {
		return err
	}
	if d.record.Kind == nil {
		return fmt.Errorf("this build does not know the kind of the record: %w", feature.ErrNewer)
	}
	return apply(&d.record)
}

func (d *RecordDecoder) decode(raw []byte) error {
	field, kind, n := protowire.ConsumeTag(raw)
	if body, size := protowire.ConsumeBytes(raw[max(n, 0):]); kind == protowire.BytesType && n+size == len(raw) {
		switch field {
		case fieldInstance:
			d.record.Kind = &d.instance
			return emptied(&d.instance.Instance, (*statev1.InstanceRecord).Reset).UnmarshalVT(body)
		case fieldHistory:
			d.record.Kind = &d.history
			return emptied(&d.history.History, (*statev1.HistoryRecord).ResetVT).UnmarshalVT(body)
		case fieldWindow:
			d.record.Kind = &d.window
			return emptied(&d.window.Window, (*statev1.WindowRecord).ResetVT).UnmarshalVT(body)
		}
	}
	return proto.Unmarshal(raw, &d.record)
}

// emptied resets the message *m and returns it. It makes one if there is none.
func emptied[M any](m **M, reset func(*M)) *M {
	if *m == nil {
		*m = new(M)
	}
	reset(*m)
	return *m
}
