// Package slot hashes instances into slots. Clients use it to find the shard of an instance.
package slot

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"
)

// Count is the number of slots. It never changes, because the slot of an instance determines the
// shard that has its history.
const Count = 16384

// Of returns the slot of an instance, 0..Count-1: the low 14 bits of the xxHash64 (seed 0) of the
// uvarint of the length of the namespace, the bytes of the namespace and the bytes of the id. The
// length keeps ("a", "bc") and ("ab", "c") apart. Different instances may have the same slot.
func Of(namespace, id string) uint16 {
	var buf [128]byte
	key := binary.AppendUvarint(buf[:0], uint64(len(namespace)))
	key = append(key, namespace...)
	key = append(key, id...)
	return uint16(xxhash.Sum64(key) % Count)
}
