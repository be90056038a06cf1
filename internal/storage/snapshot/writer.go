package snapshot

import (
	"bufio"
	"encoding/binary"
	"io"

	"github.com/cespare/xxhash/v2"
)

// Writer frames encoded records as a snapshot. It is not safe for concurrent use.
type Writer struct {
	out     *bufio.Writer
	sum     *xxhash.Digest
	records uint64
	length  [binary.MaxVarintLen64]byte
}

// NewWriter begins a snapshot, which is complete after Close.
func NewWriter(w io.Writer) *Writer {
	out := bufio.NewWriterSize(w, 64<<10)
	_, _ = out.WriteString(Magic) // it only goes into the buffer
	return &Writer{out: out, sum: xxhash.New()}
}

// Record adds an encoded record, and does not keep it.
func (w *Writer) Record(raw []byte) error {
	w.records++
	for _, part := range [...][]byte{binary.AppendUvarint(w.length[:0], uint64(len(raw))), raw} {
		_, _ = w.sum.Write(part)
		if _, err := w.out.Write(part); err != nil {
			return err
		}
	}
	return nil
}

// Close ends the snapshot. It does not close the writer below.
func (w *Writer) Close() error {
	trailer := binary.BigEndian.AppendUint64([]byte{0}, w.records)
	if _, err := w.out.Write(binary.BigEndian.AppendUint64(trailer, w.sum.Sum64())); err != nil {
		return err
	}
	return w.out.Flush()
}
