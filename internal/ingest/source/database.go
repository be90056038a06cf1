package source

import "github.com/cespare/xxhash/v2"

// DatabaseOf returns the checksum for Record.Database, which is not 0. server identifies the server that has the database with this
// name. Spex stores the result, so it must not change between releases.
func DatabaseOf(server, name string) uint32 {
	return max(1, uint32(31*xxhash.Sum64String(server)+xxhash.Sum64String(name)))
}
