package source

import (
	"errors"

	"github.com/cespare/xxhash/v2"
)

// ErrReadOnly is the outage of a source whose server takes no writes. Such a server may answer for ever, and never get another change.
var ErrReadOnly = errors.New("the database server is read-only, and Spex needs the primary: it connects again until it finds that. " +
	"If no switchover is under way, let the connection string lead to the primary, and not to a proxy that sends reads to a replica")

// TakesWrites says whether a database server takes the writes of an application.
type TakesWrites string

// The values of TakesWrites, as the SQL of each database gives them.
const (
	WritesYes   TakesWrites = "yes"
	WritesMaybe TakesWrites = "maybe"
	WritesNo    TakesWrites = "no"
)

// DatabaseOf returns the checksum for Record.Database, which is not 0. server identifies the server that has the database with this
// name. Spex stores the result, so it must not change between releases.
func DatabaseOf(server, name string) uint32 {
	return max(1, uint32(31*xxhash.Sum64String(server)+xxhash.Sum64String(name)))
}
