package kafka

import (
	"encoding/json"
	"hash/crc32"
	"slices"
	"time"
)

const (
	// maxMemoryBytes limits a memory in a commit, whose note may have 4,096 bytes with the defaults of a broker.
	maxMemoryBytes = 3000
	// maxTables limits the tables that a partition remembers.
	maxTables = 1000
)

// A memory is what the records of a partition have shown up to an offset. It is committed with that offset, so a record means the
// same to whichever copy reads it. A copy of a memory is not changed by changes of the original.
type memory struct {
	// Tables has those of which there were records.
	Tables []table `json:"tables,omitempty"`
	// Past is set if Spex may also have had records of other tables.
	Past bool `json:"past,omitempty"`
	// Deleted is the hash of the key of the last record, if that was a delete.
	Deleted uint32 `json:"deleted,omitempty"`
	// Compacted is an offset before which records may have taken the place of ones that were never read.
	Compacted int64 `json:"compacted,omitempty"`
	// Upgraded is when the partition was taken over from a release up to 5a22e39, in Unix milliseconds.
	Upgraded int64 `json:"upgraded,omitempty"`
	// MarkerDue is set if the last record was of a transaction, so that the marker of its end has yet to be read.
	MarkerDue bool `json:"marker_due,omitempty"`
	// Reused has the offsets that the last truncation of the log has freed for other records.
	Reused reuse `json:"reused,omitzero"`
	// Pulse is how far the connector had come that writes the partition.
	Pulse pulse `json:"pulse,omitzero"`
}

// A table is what a partition remembers of one.
type table struct {
	// Source is a JSON object with the fields of Debezium's source that name the table.
	Source string `json:"source"`
	// Logs is what the last update has shown of the old row.
	Logs logged `json:"logs,omitempty"`
	// Columns has those of the mapping that records have had, each followed by a line break.
	Columns string `json:"columns,omitempty"`
	// Snapshot is the last one, or zero if a change has ended it.
	Snapshot snapshot `json:"snapshot,omitzero"`
}

// recall reads the memory in a commit of Spex. Earlier releases have written none.
func recall(text string, now time.Time) (m memory) {
	if json.Unmarshal([]byte(text), &m) != nil {
		return memory{Past: true, Upgraded: now.UnixMilli()}
	}
	return m
}

// String returns the memory for a commit, in one line. It leaves out the tables for which there is no room.
func (m memory) String() string {
	for {
		text, _ := json.Marshal(m) // it has only texts and numbers
		if len(text) <= maxMemoryBytes {
			return string(text)
		}
		m.Tables, m.Past = m.Tables[:len(m.Tables)*3/4], true
	}
}

// table returns a table, and whether it is remembered.
func (m *memory) table(source string) (table, bool) {
	for _, t := range m.Tables {
		if t.Source == source {
			return t, true
		}
	}
	return table{Source: source}, false
}

func (m *memory) keep(t table) {
	switch i := slices.IndexFunc(m.Tables, func(other table) bool { return other.Source == t.Source }); {
	case i < 0 && len(m.Tables) >= maxTables:
		m.Tables = append(slices.Clone(m.Tables[1:]), t)
	case i < 0:
		m.Tables = append(slices.Clip(m.Tables), t)
	case m.Tables[i] != t:
		m.Tables = slices.Clone(m.Tables)
		m.Tables[i] = t
	}
}

// hashOf is the same in every run, and never 0.
func hashOf(b []byte) uint32 { return max(crc32.ChecksumIEEE(b), 1) }

// A trail is what an opener knows of the records before the present one in its partition.
type trail struct {
	memory
	transaction transaction
	// afterGap is set if earlier records with the key of the present one may have been removed unread.
	afterGap bool
	// gap logs and counts one.
	gap func(cause string, attributes ...any)
}
