package kafka

import (
	"time"

	"github.com/spexio/spex/internal/ingest/source"
)

// incrementalPause is how long after a row of an incremental snapshot the next one belongs to another. Nothing else marks their ends.
const incrementalPause = 10 * time.Minute

// A snapshot is what is known of one that the connector takes of a table.
type snapshot struct {
	// Later is set if Spex has had records of the table before it.
	Later bool `json:"later,omitempty"`
	// At is the hash of its place in the database's log. If the rows do not tell that, First is the hash of the first key.
	At    uint32 `json:"at,omitempty"`
	First uint32 `json:"first,omitempty"`
	// Open is set until the last row of a snapshot that is not incremental.
	Open bool `json:"open,omitempty"`
	// Incremental is the minute, since 1970, of the last row of an incremental snapshot.
	Incremental int64 `json:"incremental,omitempty"`
}

// snapshotPlaces has the fields of source that are the same in all rows of a snapshot, unless it is incremental.
var snapshotPlaces = []string{"lsn", "file", "pos", "commit_lsn"}

// snapshotRow notes a row of a snapshot, and returns its kind. hasPast is set if the table has had records. A connector takes another
// snapshot when it has lost its place, when the first was interrupted, and when it is asked to. Only the first is known to hide no change.
func (t *table) snapshotRow(c *change, hasPast bool, tr *trail) source.Kind {
	s, mark := &t.Snapshot, c.origin.Get("snapshot").String()
	var row snapshot
	var continues bool
	if mark == "incremental" {
		row.Incremental = max(c.Timestamp.Unix()/60, 1)
		continues = s.Incremental != 0 && row.Incremental-s.Incremental <= int64(incrementalPause/time.Minute)
	} else {
		var place []byte
		for _, field := range snapshotPlaces {
			place = append(place, c.origin.Get(field).String()...)
		}
		if mark != "" && len(place) > 0 { // without a mark it may be incremental, with rows at many places
			row.At = hashOf(place)
		} else if c.Key != nil {
			row.First = hashOf(c.Key)
		}
		row.Open = mark != "last"
		continues = s.Open && mark != "first" && row.At == s.At && (row.First == 0 || row.First != s.First)
	}
	if continues {
		s.Open, s.Incremental = row.Open, row.Incremental
	} else {
		if *s, s.Later = row, hasPast; hasPast {
			tr.gap("Debezium has taken another snapshot of "+c.tableName()+": changes before it may be lost, and instances move to the states of their rows", c.place()...)
		}
	}
	if s.Later || s.Incremental != 0 { // the latter may be a second one that has followed at once
		return source.Resync
	}
	return source.Snapshot
}

// changed notes a record that is no row of a snapshot. An incremental one goes on between such records.
func (t *table) changed() {
	if t.Snapshot.Incremental == 0 {
		t.Snapshot = snapshot{}
	}
}
