package jsonl

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/internal/ingest/source"
)

const (
	// sumBytes is the size of the checksum of a record.
	sumBytes = 4
	// eagerRecords is how many checksums of a stream are written one by one. Inputs that begin alike
	// mostly differ soon, and another process may be reading the other one.
	eagerRecords = 64
	// sumsSuffix ends the name of the file with the checksums of a stream.
	sumsSuffix = ".sums"
	// MaxSumsBytes and MaxSumsFiles bound the checksums of a mapping. Those of the inputs that were read longest ago go first.
	MaxSumsBytes, MaxSumsFiles = 256 << 20, 10_000
)

// identities gives records their positions by the content. A record is the same as another if all records up to them are
// the same: names, inodes, line ends and bad lines do not matter, so a file may grow, be copied, or come through a pipe.
//
// A stream is named after its first record, and has a file with the checksum of each of its records. The first record that
// differs from that file begins a new stream, which is named after the old one, the place, and itself.
type identities struct {
	// dir has the files. Without one, an input is one stream.
	dir string
	log *slog.Logger
	// kind sets the names of its streams apart from those of other identities.
	kind string

	// next is the position of the next record if it continues the stream.
	next source.Position
	file *os.File
	// known has the checksums that the file has from next on, as far as they are read. fresh has those before next that it lacks.
	known, fresh []byte
	buffer       [16 << 10]byte
	pruned       time.Time
}

// last returns the position of the last record.
func (d *identities) last() lastPosition {
	if d.next.Stream == "" {
		return lastPosition{}
	}
	return lastPosition{d.next.Stream, d.next.Offset - 1}
}

// goOn makes the next record follow a position. The zero value begins an input.
func (d *identities) goOn(after lastPosition) {
	if after.Stream == "" {
		d.seek(source.Position{})
	} else {
		d.seek(source.Position{Stream: after.Stream, Offset: after.Number + 1})
	}
}

// identity returns the position of the next record. It calls branching before it turns to another stream, and fails only with that.
func (d *identities) identity(record string, branching func(stream string) error) (source.Position, error) {
	sum := sumOf(record)
	for d.next.Stream == "" || !d.continues(sum) {
		next := d.branch(d.next, record)
		if err := branching(next.Stream); err != nil {
			return source.Position{}, err
		}
		d.seek(next)
	}
	at := d.next
	if d.next.Offset++; at.Offset < eagerRecords {
		d.flush()
	}
	return at, nil
}

func sumOf(record string) uint32 { return uint32(xxhash.Sum64String(record)) }

// branch returns the start of the stream that a record begins if it differs from the one at a position.
func (d *identities) branch(at source.Position, record string) source.Position {
	name := sha256.Sum256(fmt.Appendf(nil, "%s%s %d %s", d.kind, at.Stream, at.Offset, record))
	return source.Position{Stream: hex.EncodeToString(name[:12])}
}

// continues reports whether the stream has this record next, or has ended and takes it.
func (d *identities) continues(sum uint32) bool {
	if d.file != nil && len(d.known) == 0 && len(d.fresh) == 0 {
		n, err := d.file.ReadAt(d.buffer[:], int64(d.next.Offset)*sumBytes)
		if d.known = d.buffer[:n-n%sumBytes]; err != io.EOF {
			d.check(err)
		}
	}
	if d.file == nil {
		return true
	}
	if len(d.known) == 0 {
		d.fresh = binary.LittleEndian.AppendUint32(d.fresh, sum)
		return true
	}
	known := binary.LittleEndian.Uint32(d.known)
	d.known = d.known[sumBytes:]
	return known == sum || known == 0 // a crash of the machine may leave holes
}

// seek makes next the position of the next record.
func (d *identities) seek(next source.Position) {
	d.close()
	if d.next = next; d.dir == "" || next.Stream == "" {
		return
	}
	path := filepath.Join(d.dir, next.Stream+sumsSuffix)
	_ = os.Chtimes(path, time.Time{}, time.Now()) // if it exists, it is in use again
	if time.Since(d.pruned) > time.Hour {
		d.pruned = time.Now()
		prune(d.dir, MaxSumsBytes, MaxSumsFiles)
	}
	var err error
	d.file, err = os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	d.check(err)
}

// flush writes the new checksums. Copies that read the same input write the same bytes.
func (d *identities) flush() {
	if d.file != nil && len(d.fresh) > 0 {
		_, err := d.file.WriteAt(d.fresh, int64(d.next.Offset)*sumBytes-int64(len(d.fresh)))
		d.check(err)
	}
	d.fresh = d.fresh[:0]
}

func (d *identities) close() {
	if d.flush(); d.file != nil {
		_ = d.file.Close()
	}
	d.file, d.known = nil, nil
}

// check goes on without the file of the stream after an error: a full disk must not stop the checking.
func (d *identities) check(err error) {
	if err != nil {
		d.log.Warn("the checksums of this input cannot be kept: another input that begins like it may be taken for it", "error", err)
		d.fresh = d.fresh[:0]
		d.close()
	}
}

// prune removes the files of checksums that were used longest ago, with their registers. It always keeps the newest.
func prune(dir string, bytes int64, files int) {
	entries, _ := os.ReadDir(dir)
	var infos []fs.FileInfo
	for _, e := range entries {
		if info, err := e.Info(); err == nil && filepath.Ext(e.Name()) == sumsSuffix {
			infos = append(infos, info)
		}
	}
	slices.SortFunc(infos, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	for i, info := range infos {
		if i > 0 && (bytes < 0 || i >= files) {
			_ = os.Remove(filepath.Join(dir, info.Name()))
			_ = os.Remove(filepath.Join(dir, strings.TrimSuffix(info.Name(), sumsSuffix)+registerSuffix))
		}
		bytes -= info.Size()
	}
}
