package shardparts

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/spexio/spex/internal/storage/snapshot"
)

// The backup commands of all releases store the bytes of a state as they come, but give up at a kind of record that they do not know.
// A server cannot tell which release asks. So it puts a carrier, a record of a kind that all of them know, in front of each later kind.
//
// The kinds of a Record are a oneof, of which protobuf keeps the last that it knows. So a program that knows the later kind decodes
// the record as if it had no carrier, and an earlier program sees only the carrier, which it does not look into.

// carrier is a Record with an empty ModelRecord. That names no set, so a machine that does not know the later kind refuses the
// state, and never loads a part of it.
var carrier = []byte{5<<3 | byte(protowire.BytesType), 0}

// firstKinds has the fields of a Record that the first release with backups knows. It never changes.
var firstKinds = []protowire.Number{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 70, 71, 130, 140, 180, 200, 201, 220}

// carried returns an encoded record in a form that the backup command of every release stores.
func carried(raw []byte) []byte {
	kind, _, _ := protowire.ConsumeTag(raw)
	if slices.Contains(firstKinds, kind) {
		return raw
	}
	return slices.Concat(carrier, raw)
}

// Send sends the state of one shard, or of the catalog, in a form that the backup command of every release stores whole. send may
// keep the pieces.
func Send(shard uint32, read Read, send func([]byte) error) error {
	out := snapshot.NewWriter(pieces(send))
	if _, err := read.copy(shard, out); err != nil {
		return err
	}
	return out.Close()
}
