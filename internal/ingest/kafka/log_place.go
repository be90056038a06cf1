package kafka

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/spexio/spex/internal/ingest/source"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// commit returns the Database and the LogPlace of the record of a change. PostgreSQL's ts_us is the time of the commit, which orders the
// transactions as it does for the source postgres, so such a change needs no place.
func (c *change) commit() (database uint32, place *typesv1.LogPlace) {
	switch ofPostgres := c.origin.Get("connector").Str == "postgresql" || c.has("lsn"); {
	case ofPostgres && c.origin.Get("ts_us").Int() > 0:
		database = c.database(true)
		if database != 0 {
			return database, nil
		}
	case ofPostgres:
		database, place = c.database(true), c.placeInWAL()
	case c.origin.Get("gtid").Str != "":
		database, place = c.database(false), c.placeOfGTID()
	case c.has("file") && c.has("pos"):
		database, place = c.database(false), c.placeInBinlog()
	case c.has("commit_lsn"):
		database, place = c.database(true), c.placeInSQLServer()
	case c.has("ord"): // MongoDB counts the transactions of a second
		database, place = c.database(false), logPlace("oplog", c.origin.Get("ts_ms").Uint(), c.origin.Get("ord").Uint())
	}
	if database == 0 || place == nil || c.time().IsZero() {
		return 0, &typesv1.LogPlace{}
	}
	return database, place
}

func (c *change) has(field string) bool { return c.origin.Get(field).Type != gjson.Null }

// logPlace returns a place in the log with the given name.
func logPlace(log string, major, minor uint64) *typesv1.LogPlace {
	return &typesv1.LogPlace{Log: hashOf([]byte(log)), Major: major, Minor: minor}
}

// database identifies the server of a change, or with perDatabase its database on that server. A flattened row that does not name these
// has them in its topic, unless that was renamed: PREFIX.SCHEMA.TABLE. The result is 0 if nothing tells.
func (c *change) database(perDatabase bool) uint32 {
	server, name := c.origin.Get("name").Str, c.origin.Get("db").Str
	switch {
	case server != "" && !perDatabase:
		return source.DatabaseOf(server, "")
	case server != "" && name != "":
		return source.DatabaseOf(server, name)
	}
	rest, endsWithTable := strings.CutSuffix(c.Topic, "."+cmp.Or(c.origin.Get("table").Str, c.origin.Get("collection").Str))
	if prefix, _, hasSchema := strings.CutLast(rest, "."); endsWithTable && hasSchema {
		return source.DatabaseOf(prefix, "")
	}
	return 0
}

// placeInWAL reads PostgreSQL's sequence, which begins with the position of the commit before the change. The connector can miss a commit
// when it starts again, so the time tells such transactions apart. The lsn of a change is no use: transactions write theirs in turns.
func (c *change) placeInWAL() *typesv1.LogPlace {
	sequence := c.origin.Get("sequence").String()
	lastCommit := gjson.Get(sequence, "0").Uint()
	if lastCommit == 0 {
		return nil
	}
	return logPlace("wal", lastCommit, c.origin.Get("ts_ms").Uint())
}

// placeOfGTID reads the number of a transaction, which is the same in the binary log of each replica. MariaDB writes DOMAIN-SERVER-NUMBER,
// and a domain goes on counting after a failover. MySQL writes UUID:NUMBER, and each server counts by itself, even in a group.
func (c *change) placeOfGTID() *typesv1.LogPlace {
	gtid := c.origin.Get("gtid").Str
	if uuid, digits, ofMySQL := strings.CutLast(gtid, ":"); ofMySQL {
		number, err := strconv.ParseUint(digits, 10, 64)
		if err != nil {
			return nil
		}
		return logPlace(uuid+" "+c.origin.Get("server_id").String(), number, 0)
	}
	var domain, server, number uint64
	if _, err := fmt.Sscanf(gtid, "%d-%d-%d", &domain, &server, &number); err != nil {
		return nil
	}
	return logPlace(fmt.Sprint("domain ", domain), number, server)
}

// placeInBinlog reads a position in a file such as binlog.000012. The id of the transaction, if the connector provides it, has where that
// begins: file=binlog.000012,pos=157. Without it, only the rows of one event are known to belong together.
func (c *change) placeInBinlog() *typesv1.LogPlace {
	base, digits, _ := strings.CutLast(c.origin.Get("file").Str, ".")
	number, err := strconv.ParseUint(digits, 10, 64)
	if err != nil {
		return nil
	}
	_, begins, _ := strings.CutLast(c.transaction, ",pos=")
	position, err := strconv.ParseUint(begins, 10, 64)
	if err != nil {
		position = c.origin.Get("pos").Uint()
	}
	return logPlace(base+" "+c.origin.Get("server_id").String(), number, position)
}

// placeInSQLServer reads the position of a commit, such as 00000027:00000758:0005.
func (c *change) placeInSQLServer() *typesv1.LogPlace {
	var file, block, slot uint64
	if _, err := fmt.Sscanf(c.origin.Get("commit_lsn").Str, "%x:%x:%x", &file, &block, &slot); err != nil {
		return nil
	}
	return logPlace("lsn", file, block<<16|slot)
}
