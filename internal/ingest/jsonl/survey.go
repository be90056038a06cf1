package jsonl

import (
	"bufio"
	"encoding/binary"
	"io"
	"iter"
	"os"
	"path/filepath"

	"github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/internal/ingest/source"
)

// A beginning stands for the first lines of a file.
type beginning struct {
	Lines uint64 `json:"lines"`
	Sum   uint64 `json:"sum"`
}

// with returns the beginning that has one more line.
func (b beginning) with(line uint32) beginning {
	var both [8 + sumBytes]byte
	binary.LittleEndian.PutUint64(both[:], b.Sum)
	binary.LittleEndian.PutUint32(both[8:], line)
	return beginning{b.Lines + 1, xxhash.Sum64(both[:])}
}

// beginningOf returns the beginning that has up to n of the lines.
func beginningOf(lines iter.Seq[string], n uint64) (b beginning) {
	for line := range lines {
		b = b.with(sumOf(line))
		if b.Lines >= n {
			break
		}
	}
	return b
}

// A survey compares a file with the checksums, and changes none.
type survey struct {
	// known has the lines that were read before, in whatever file. end is the position of the last of them.
	known beginning
	end   lastPosition
	// branch has the lines up to the first in the stream of end.
	branch beginning
	// own is known with the next line of the file, and other with that of the stream. Each is zero if there is no such line.
	own, other beginning
	// streams has the streams that the file leads to.
	streams map[string]bool
}

// differs reports whether the file and an earlier input go on with different lines.
func (s survey) differs() bool { return s.own.Lines > 0 && s.other.Lines > 0 }

// shorter reports whether the file ends where an earlier input went on.
func (s survey) shorter() bool { return s.own.Lines == 0 && s.other.Lines > 0 }

func (d *identities) survey(lines iter.Seq[string]) survey {
	s := survey{streams: map[string]bool{}}
	var sums sumsReader
	defer sums.close()
	var at source.Position
	for line := range lines {
		sum := sumOf(line)
		longer := s.known.with(sum)
		next, has := sums.next()
		continues := has && (next == sum || next == 0)
		if !continues && (has || at.Stream == "") {
			at = d.branch(at, line)
			s.streams[at.Stream] = true
			sums.open(filepath.Join(d.dir, at.Stream+sumsSuffix))
			_, continues = sums.next()
		}
		if !continues {
			s.own = longer
			if has {
				s.other = s.known.with(next)
			}
			return s
		}
		if at.Offset == 0 {
			s.branch = longer
		}
		s.known, s.end = longer, lastPosition{at.Stream, at.Offset}
		at.Offset++
	}
	if next, has := sums.next(); has {
		s.other = s.known.with(next)
	}
	return s
}

// sumsReader reads the checksums of one stream after another. A file that cannot be read has none.
type sumsReader struct {
	file *os.File
	in   bufio.Reader
	sum  [sumBytes]byte
}

func (r *sumsReader) open(path string) {
	r.close()
	r.file, _ = os.Open(path)
	r.in.Reset(r.file)
}

func (r *sumsReader) next() (sum uint32, has bool) {
	if r.file == nil {
		return 0, false
	}
	_, err := io.ReadFull(&r.in, r.sum[:])
	return binary.LittleEndian.Uint32(r.sum[:]), err == nil
}

func (r *sumsReader) close() {
	if r.file != nil {
		_ = r.file.Close() // it was only read
	}
}
