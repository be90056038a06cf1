// Package snapshot frames the records of a machine's snapshot, and checks the frame when a
// snapshot is read.
//
// A snapshot has five parts: the magic; the records, each after its length as a varint; a length
// of zero; the number of records; and the XXH64 of everything between the magic and the zero. The
// last two parts have 8 bytes each, big endian.
package snapshot

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/cespare/xxhash/v2"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

const (
	// Magic is what every snapshot begins with.
	Magic = "spexfsm\x01"
	// maxRecordBytes bounds the memory that a reader allocates for a damaged length.
	maxRecordBytes = 64 << 20
)

// ErrDamaged is wrapped by every error about the content of a snapshot.
var ErrDamaged = errors.New("damaged or foreign snapshot")

// View is a pinned state that can write its records.
type View struct {
	index   uint64
	records func(emit func(*statev1.Record) error) error
}

// NewView returns a view of the state at an applied index. records must emit the same
// records in the same order each time that it is called.
func NewView(index uint64, records func(emit func(*statev1.Record) error) error) *View {
	return &View{index: index, records: records}
}

// Index returns the applied index of the view.
func (v *View) Index() uint64 { return v.index }

// Release releases the pinned state.
func (v *View) Release() { v.records = nil }

// WriteTo streams the view. It may be called any number of times before Release.
func (v *View) WriteTo(w io.Writer) (int64, error) {
	counted := &countingWriter{w: w}
	out := NewWriter(counted)
	var buf []byte
	err := v.records(func(r *statev1.Record) (err error) {
		if buf, err = AppendRecord(buf[:0], r); err != nil {
			return err
		}
		return out.Record(buf)
	})
	if err == nil {
		err = out.Close()
	}
	if err != nil {
		return counted.n, fmt.Errorf("write snapshot: %w", err)
	}
	return counted.n, nil
}

type countingWriter struct {
	w io.Writer
	n int64
}

func (c *countingWriter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	c.n += int64(n)
	return n, err
}

// Decode decodes a record and passes it to apply.
func Decode(raw []byte, apply func(*statev1.Record) error) error {
	return new(RecordDecoder).Decode(raw, apply)
}

// Read passes the encoded records of a snapshot to apply, which must not keep them. Then
// it checks that nothing is missing, changed, or left over.
func Read(r io.Reader, apply func(raw []byte) error) error {
	in := bufio.NewReaderSize(r, 64<<10)
	magic := make([]byte, len(Magic))
	if _, err := io.ReadFull(in, magic); err != nil {
		return fmt.Errorf("%w: its first bytes cannot be read: %w", ErrDamaged, err)
	}
	if string(magic) != Magic {
		return fmt.Errorf("%w: it begins with %q, but this build reads only snapshots that begin with %q", ErrDamaged, magic, Magic)
	}
	sum := xxhash.New()
	var records uint64
	var buf bytes.Buffer
	var length [binary.MaxVarintLen64]byte
	for {
		n, err := binary.ReadUvarint(in)
		if err != nil {
			return fmt.Errorf("%w: truncated after record %d: %w", ErrDamaged, records, err)
		}
		if n == 0 {
			break
		}
		if n > maxRecordBytes {
			return fmt.Errorf("%w: record %d claims to have %d bytes, which is above the limit", ErrDamaged, records, n)
		}
		raw, err := next(in, int(n), &buf)
		if err != nil {
			return fmt.Errorf("%w: truncated in record %d: %w", ErrDamaged, records, err)
		}
		_, _ = sum.Write(binary.AppendUvarint(length[:0], n))
		_, _ = sum.Write(raw)
		if err := apply(raw); err != nil {
			return fmt.Errorf("%w: record %d: %w", ErrDamaged, records, err)
		}
		records++
	}
	var trailer [16]byte
	if _, err := io.ReadFull(in, trailer[:]); err != nil {
		return fmt.Errorf("%w: truncated in the trailer: %w", ErrDamaged, err)
	}
	if n := binary.BigEndian.Uint64(trailer[:8]); n != records {
		return fmt.Errorf("%w: it has %d records instead of %d", ErrDamaged, records, n)
	}
	if want, got := binary.BigEndian.Uint64(trailer[8:]), sum.Sum64(); want != got {
		return fmt.Errorf("%w: checksum %016x instead of %016x", ErrDamaged, got, want)
	}
	if _, err := in.ReadByte(); !errors.Is(err, io.EOF) {
		return fmt.Errorf("%w: bytes after the trailer", ErrDamaged)
	}
	return nil
}

// next returns the next n bytes, which are valid until in is read again. It uses large for those that do not fit into the buffer of in.
func next(in *bufio.Reader, n int, large *bytes.Buffer) ([]byte, error) {
	if n <= in.Size() {
		raw, err := in.Peek(n)
		_, _ = in.Discard(len(raw))
		return raw, err
	}
	// The buffer grows with the bytes that are there, not with the length that the record claims.
	large.Reset()
	_, err := io.CopyN(large, in, int64(n))
	return large.Bytes(), err
}
