package postgres

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"os"
)

// spoolMemory is how many bytes a spool keeps in memory.
const spoolMemory = 8 << 20

// A spool is a list of entries that overflows into a temporary file. The zero value is empty.
type spool struct {
	file *os.File
	// written is the size of the file, and tail what follows it.
	written int64
	tail    []byte
}

// add appends an entry, and returns its offset.
func (s *spool) add(entry []byte) (int64, error) {
	if len(s.tail) >= spoolMemory {
		if err := s.spill(); err != nil {
			return 0, fatal{fmt.Errorf("keep a large transaction or large rows in a temporary file: %w; set TMPDIR to a directory with free space", err)}
		}
	}
	offset := s.written + int64(len(s.tail))
	s.tail = append(binary.LittleEndian.AppendUint64(s.tail, uint64(len(entry))), entry...)
	return offset, nil
}

func (s *spool) spill() (err error) {
	if s.file == nil {
		if s.file, err = os.CreateTemp("", "spex-ingest-"); err != nil {
			return err
		}
		_ = os.Remove(s.file.Name()) // so that a kill leaves nothing; on Windows, reset does it
	}
	if _, err := s.file.Write(s.tail); err != nil {
		return err
	}
	s.written, s.tail = s.written+int64(len(s.tail)), s.tail[:0]
	return nil
}

// at returns the entry at an offset.
func (s *spool) at(offset int64) ([]byte, error) {
	if offset >= s.written {
		return readEntry(bytes.NewReader(s.tail[offset-s.written:]), nil)
	}
	return readEntry(io.NewSectionReader(s.file, offset, s.written-offset), nil)
}

// drain calls f with each entry in turn, which is valid until f returns. It empties the spool.
func (s *spool) drain(f func(offset int64, entry []byte) error) (err error) {
	defer s.reset()
	var r io.Reader = bytes.NewReader(s.tail)
	if s.file != nil {
		r = io.MultiReader(bufio.NewReaderSize(io.NewSectionReader(s.file, 0, s.written), 64<<10), r)
	}
	var entry []byte
	for offset := int64(0); offset < s.written+int64(len(s.tail)); offset += 8 + int64(len(entry)) {
		if entry, err = readEntry(r, entry); err != nil {
			return err
		}
		if err := f(offset, entry); err != nil {
			return err
		}
	}
	return nil
}

func (s *spool) reset() {
	if s.file != nil {
		_ = s.file.Close() // nothing in it is needed any longer
		_ = os.Remove(s.file.Name())
	}
	s.file, s.written, s.tail = nil, 0, s.tail[:0]
}

// readEntry reads the next entry, into buffer if it fits.
func readEntry(r io.Reader, buffer []byte) ([]byte, error) {
	buffer = append(buffer[:0], make([]byte, 8)...)
	_, err := io.ReadFull(r, buffer)
	if err == nil {
		buffer = append(buffer[:0], make([]byte, binary.LittleEndian.Uint64(buffer))...)
		_, err = io.ReadFull(r, buffer)
	}
	if err != nil {
		return nil, fmt.Errorf("read a temporary file: %w", err)
	}
	return buffer, nil
}
