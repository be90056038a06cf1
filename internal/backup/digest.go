package backup

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math/bits"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/storage/snapshot"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// Digest is the sum of the hashes of things, in any order.
type Digest [4]uint64

// MarshalText returns the digest in hexadecimal digits.
func (d Digest) MarshalText() ([]byte, error) {
	var raw [32]byte
	for i, word := range d {
		binary.BigEndian.PutUint64(raw[8*i:], word)
	}
	return []byte(hex.EncodeToString(raw[:])), nil
}

// UnmarshalText is the inverse of MarshalText.
func (d *Digest) UnmarshalText(text []byte) error {
	raw, err := hex.DecodeString(string(text))
	if err != nil || len(raw) != 32 {
		return fmt.Errorf("%q is no digest", text)
	}
	for i := range d {
		d[i] = binary.BigEndian.Uint64(raw[8*i:])
	}
	return nil
}

// String returns the digest in hexadecimal digits.
func (d Digest) String() string {
	text, _ := d.MarshalText()
	return string(text)
}

// Add adds another digest.
func (d *Digest) Add(o Digest) {
	var carry uint64
	for i := len(d) - 1; i >= 0; i-- {
		d[i], carry = bits.Add64(d[i], o[i], carry)
	}
}

// identifier is an instance, or the tombstone of one, with its history and its requests.
type identifier struct {
	head    *statev1.InstanceRecord
	records []*statev1.Record // the first one has head
}

// digest hashes an identifier without what is different in every cluster: the places of its requests in the log.
func (i *identifier) digest() (Digest, error) {
	h := sha256.New()
	var buf []byte
	for _, rec := range i.records {
		if w := rec.GetWindow(); w != nil {
			plain := &statev1.WindowRecord{Entries: make([]*statev1.SeenRecord, len(w.GetEntries()))}
			for k, e := range w.GetEntries() {
				plain.Entries[k] = &statev1.SeenRecord{
					RequestId: e.GetRequestId(), Hash: e.GetHash(), At: e.GetAt(), Kind: e.GetKind(), Incarnation: e.GetIncarnation(),
					Seq: e.GetSeq(), FromState: e.GetFromState(), Verdict: e.GetVerdict(),
				}
			}
			rec = &statev1.Record{Kind: &statev1.Record_Window{Window: plain}}
		}
		var err error
		if buf, err = snapshot.AppendRecord(buf[:0], rec); err != nil {
			return Digest{}, err
		}
		_, _ = h.Write(binary.AppendUvarint(nil, uint64(len(buf))))
		_, _ = h.Write(buf)
	}
	sum := h.Sum(nil)
	var d Digest
	for k := range d {
		d[k] = binary.BigEndian.Uint64(sum[8*k:])
	}
	return d, nil
}

// shorten drops the oldest steps of a history that is larger than a cluster takes at once. Only a specification with a
// history_limit far above the default leads to such a history.
func (i *identifier) shorten(limit int) {
	size := 0
	for _, r := range i.records {
		size += proto.Size(r) + 8
	}
	for size > limit && len(i.records) > 2 && i.records[1].GetHistory() != nil && i.records[2].GetHistory() != nil {
		first := i.records[1]
		size -= proto.Size(first) + 8
		i.head = proto.CloneOf(i.head)
		i.head.FirstKept += uint64(len(first.GetHistory().GetSteps()))
		i.records = slices.Delete(slices.Clone(i.records), 1, 2)
		i.records[0] = &statev1.Record{Kind: &statev1.Record_Instance{Instance: i.head}}
	}
}
