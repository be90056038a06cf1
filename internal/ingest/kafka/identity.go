package kafka

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"
)

// logPositions has the fields of source that locate a change in the log of its database: for
// PostgreSQL, for MySQL and MariaDB, and for SQL Server.
var logPositions = [][]string{{"lsn"}, {"file", "pos", "row"}, {"change_lsn", "event_serial_no"}}

// id identifies a change, which a connector writes again after a crash or a failover. A position in the
// log alone does not: the rows of one statement may share it. It is empty for other databases.
func (c *change) id(tr *trail) string {
	of := func(fields ...string) string {
		parts := []string{c.origin.Get("name").Raw, c.origin.Get("table").Raw, c.op, string(c.Key), c.after.Raw}
		for _, field := range fields {
			parts = append(parts, c.origin.Get(field).Raw)
		}
		sum := sha256.Sum256([]byte(strings.Join(parts, "\n")))
		return hex.EncodeToString(sum[:16])
	}
	for _, fields := range logPositions {
		switch {
		case !c.has(fields[0]) || c.flat && slices.ContainsFunc(fields, func(field string) bool { return !c.has(field) }):
		// File and position differ on each server. But releases up to 5a22e39 have identified changes by them, which may come again.
		case fields[0] == "file" && c.origin.Get("gtid").Str != "" && (c.flat || c.origin.Get("ts_ms").Int() >= tr.Upgraded):
			id := of("db", "gtid")
			return id + "." + strconv.Itoa(tr.transaction.number(c, id))
		default:
			return of(fields...)
		}
	}
	// The changes in a transaction of MongoDB share their time, and nothing tells equal ones apart.
	hasOwnPlace := c.has("ord") && !c.has("txnNumber")
	if c.ofMongoDB() && !c.flat && hasOwnPlace {
		return of("db", "collection", "ts_ms", "ord")
	}
	return ""
}

// maxChanges limits the changes that are remembered of a transaction.
const maxChanges = 100_000

// A transaction has the changes of one GTID as one server has logged them, since it may give a row the same values twice.
type transaction struct {
	gtid, file string
	// places has where in the file the changes with an id are, and rows the hash of the last values by that of the key.
	places map[string][][2]int64
	rows   map[uint32]uint32
}

// number returns how many equal changes are before this one in its transaction.
func (t *transaction) number(c *change, id string) int {
	gtid, file := c.origin.Get("gtid").Str, c.origin.Get("file").Str
	place, key := [2]int64{c.origin.Get("pos").Int(), c.origin.Get("row").Int()}, hashOf(c.Key)
	n := slices.Index(t.places[id], place)
	last, changed := t.rows[key]
	// The files of two servers may have one name. But a repetition does not go on from the row's last values.
	again := n < 0 && changed && c.Key != nil && c.before.IsObject() && hashOf([]byte(c.before.Raw)) != last
	if again || gtid != t.gtid || file != t.file || len(t.places) >= maxChanges {
		*t, n = transaction{strings.Clone(gtid), strings.Clone(file), map[string][][2]int64{}, map[uint32]uint32{}}, -1
	}
	if n < 0 {
		n, t.places[id] = len(t.places[id]), append(t.places[id], place)
	}
	t.rows[key] = hashOf([]byte(c.after.Raw))
	return n
}
