package possible

import (
	"cmp"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
)

const sendVersions = "Send the version of the database row with each step, so that Spex knows their order."

// NumberRows is the remedy if the order of rows in an export is unknown.
const NumberRows = "Export a column that numbers the rows, and name it with --sequence."

// orderWords has two sentences for each reason why the order of steps is unknown: the explanation, and the one thing that would decide it.
var orderWords = map[string]struct{ why, remedy string }{
	CloseSteps: {
		"The steps would be correct in another order, and they are too close together to tell which came first: nothing shows that one thread took both.",
		sendVersions,
	},
	SameVersion: {
		"The steps would be correct in another order, and they have the same row version.",
		"Send the row version that the update returns, and not one that you compute from an earlier read.",
	},
	TwoReporters: {
		"The steps would be correct in another order, and they came by different ways, so Spex cannot tell which came first.",
		"Let both steps come from one outbox or one database, or let one step name the other as its cause.",
	},
	Clocks: {
		"The steps would be correct in another order, and a wrong clock could explain their times.",
		"Synchronise the clocks, and lower clock_tolerance to the difference that remains.",
	},
	SourceClock: {
		"The steps are correct in the order in which they arrived, and the times of their source may be wrong by up to its clock_skew.",
		"Set clock_skew in the mapping to how far its times can really be wrong; the default is 5 minutes.",
	},
	NoLogPlace: {
		"The steps would be correct in another order, and Debezium's records do not place both in one log of their database.",
		"For flattened rows, add name, db, source.ts_ms and these to add.fields: gtid, file, pos and server_id for MySQL and MariaDB, " +
			"source.ts_us and lsn for PostgreSQL, commit_lsn for SQL Server, ord for MongoDB; " +
			"after a failover, or with another connector, compare the instance with your own records.",
	},
	EqualTimes: {
		"The steps would be correct in another order, and their times in the export are equal, close or coarse.",
		NumberRows,
	},
	NoTime: {
		"The step may have been in time: its record has no time and may have waited in its source, or an export has only dates or minutes.",
		"Give each step an exact time, and read the source again.",
	},
	SearchLimit: {
		"The steps may be correct in another order, but there were too many orders to try.",
		"Send the version of the database row with each step, or give --sequence for an export.",
	},
}

const compareRecords = "Compare the instance with your own records, and mark this known if it is correct."

// missingRemedies has the remedy for the reasons for which missingstep.Cure is not the first thing to do, or is more than one sentence.
var missingRemedies = map[string]string{
	missingstep.TooLate:   "Send steps sooner, and give each an event time.",
	missingstep.Restore:   "Send the steps since the backup again, from your own records and with their original times.",
	missingstep.Adoption:  "Compare the instance with your own records, or, if it is new, report its beginning ('begins' in a mapping).",
	missingstep.Rollout:   "Compare the instance with your own records, and end the rollout once only one release is running.",
	missingstep.Gap:       compareRecords,
	missingstep.Mock:      compareRecords,
	missingstep.Migration: compareRecords,
	missingstep.Unseen:    compareRecords,
	missingstep.Repeated:  "Set REPLICA IDENTITY FULL on the table, and run 'spex ingest --read-again'.",
}

// InWords returns a copy of a possible deviation of a specification, with the fields for people that are not stored: its id, title,
// explanation and remedy. d must not have the legacy form of Unnamed.
func InWords(spec string, d *Deviation) *Deviation {
	d = proto.CloneOf(WithoutFindings(d))
	key := KeyOf("", spec, d)
	d.Id, d.Title = key.ID(), title(d, key)
	if words, ofOrder := orderWords[d.Reason]; ofOrder {
		d.Why, d.Remedy = words.why, words.remedy
		if d.Reason == Clocks && (d.Kind == ledger.Overdue || d.Kind == ledger.Timeout) {
			d.Why = "The step may have been in time, because a wrong clock could explain the delay."
		}
		return d
	}
	d.Why = fmt.Sprintf("A step that could explain it %s.", missingstep.Why(d.Reason))
	cure := missingstep.Cure(d.Reason)
	d.Remedy = cmp.Or(missingRemedies[d.Reason], strings.ToUpper(cure[:1])+cure[1:]+".")
	return d
}

// Sentence says what may deviate, and why that is not proved. d must be a result of InWords.
func Sentence(d *Deviation) string {
	return fmt.Sprintf("Possible deviation: %s. %s", d.GetTitle(), d.GetWhy())
}

// title describes the fault of a possible deviation in a few words. key is its ledger key.
func title(d *Deviation, key ledger.Key) string {
	switch d.Kind {
	case ledger.Step:
		return key.Transition.String()
	case ledger.Broken:
		return fmt.Sprintf("rule %q is broken", d.Rule)
	case ledger.Overdue:
		return fmt.Sprintf("rule %q is overdue", d.Rule)
	case ledger.Timeout:
		return fmt.Sprintf("timeout in state %q", key.Transition.From)
	}
	return "further faults, for whose names there is no room"
}
