package backup

import (
	"errors"
	"io"

	"github.com/spexio/spex/internal/storage/snapshot"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// visitor takes the content of a snapshot. Each function may be nil.
type visitor struct {
	// one takes whole identifiers, and other every other record.
	one   func(*identifier) error
	other func(*statev1.Record) error
	// raw takes each encoded record, after other has. It must not keep it.
	raw func([]byte) error
}

// scan reads a snapshot. It keeps one identifier at a time in memory.
func scan(r io.Reader, v visitor) error {
	var open *identifier
	flush := func() error {
		done := open
		open = nil
		if done == nil || v.one == nil {
			return nil
		}
		return v.one(done)
	}
	visit := func(rec *statev1.Record) error {
		switch kind := rec.GetKind().(type) {
		case *statev1.Record_Instance:
			if err := flush(); err != nil {
				return err
			}
			open = &identifier{head: kind.Instance, records: []*statev1.Record{rec}}
			return nil
		case *statev1.Record_History, *statev1.Record_Window:
			if open == nil {
				return errors.New("a history comes before its instance")
			}
			open.records = append(open.records, rec)
			return nil
		}
		if err := flush(); err != nil || v.other == nil {
			return err
		}
		return v.other(rec)
	}
	err := snapshot.Read(r, func(raw []byte) (err error) {
		if v.one != nil || !ofIdentifier(raw) {
			err = snapshot.Decode(raw, visit)
		}
		if err != nil || v.raw == nil {
			return err
		}
		return v.raw(raw)
	})
	if err != nil {
		return err
	}
	return flush()
}

// ofIdentifier reports whether an encoded record belongs to an identifier. These are the fields 7, 8 and 9 of a record; see
// snapshot.proto.
func ofIdentifier(raw []byte) bool {
	return len(raw) > 0 && raw[0]&7 == 2 && raw[0]>>3 >= 7 && raw[0]>>3 <= 9
}

// tally is what a manifest says about the identifiers of a shard.
type tally struct {
	instances uint64
	digest    Digest
}

func (t *tally) add(i *identifier) error {
	d, err := i.digest()
	if err != nil {
		return err
	}
	if t.digest.Add(d); i.head.GetLive() {
		t.instances++
	}
	return nil
}
