package requests

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"
)

// Body has hashes of the contents of a request. They distinguish a retry from another request with the same id.
type Body struct {
	Hash uint64
	// Timed is the hash of the request's contents including its event time. Windows stored this hash below feature.Causes, when a retry had
	// to repeat the event time too.
	Timed uint64
}

// Is reports whether a request with this body repeats an earlier one. stored is the hash that the window has kept of the earlier request.
func (b Body) Is(stored uint64) bool { return stored == b.Hash || stored == b.Timed }

// HashOf returns the hash of the fields of a request. It includes the lengths, so that bytes cannot move between
// neighbouring fields without changing the hash.
func HashOf(kind Kind, fields ...string) uint64 {
	d := xxhash.New()
	var n [8]byte
	n[0] = byte(kind)
	_, _ = d.Write(n[:1])
	for _, f := range fields {
		binary.BigEndian.PutUint64(n[:], uint64(len(f)))
		_, _ = d.Write(n[:])
		_, _ = d.WriteString(f)
	}
	return d.Sum64()
}
