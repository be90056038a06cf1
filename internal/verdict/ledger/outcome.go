package ledger

import (
	"strings"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Outcome is what became of a record or a request. It is unchecked unless it is Judged or ignored on purpose. The values are stored.
type Outcome int32

// These outcomes are unchecked. All but Unaccounted have the number of the typesv1.Effect that the response to the step has.
const (
	// Unaccounted is the outcome of a record to which no code has given an outcome, which is a bug in Spex.
	Unaccounted   Outcome = 0
	NeverBegun            = Outcome(typesv1.Effect_EFFECT_SKIPPED)
	OutOfOrder            = Outcome(typesv1.Effect_EFFECT_OUT_OF_ORDER)
	MaybeErased           = Outcome(typesv1.Effect_EFFECT_MAYBE_ERASED)
	MaybeRepeated         = Outcome(typesv1.Effect_EFFECT_MAYBE_REPEATED)
)

// These outcomes are unchecked too. Some count other things than records and requests, and so are no part of a reporter's totals.
const (
	// OrderUnknown counts the instances with a fault that another order of their steps would explain. It is in no reporter's totals.
	OrderUnknown Outcome = 200 + iota
	// TooLate is for a program's step that arrived too late to be put at its rank. Unlike a source, a program cannot be read again.
	TooLate
	// DataDiffers is for a step that another reporter has reported with other values.
	DataDiffers
	// Held is for a step that still waits for its causes. This outcome is not stored. LostStep is for a held step that could not be
	// applied.
	Held
	LostStep
	// NoEarlierState is for a change that only adopts its instance, since nothing tells the state before it.
	NoEarlierState
	// Gap counts how often a source has lost an unknown number of records. It is in no reporter's totals.
	Gap
	// Dropped is for a step that a client has given up without sending it.
	Dropped
	// ShardLost counts the restores that lacked the newest data of a shard. It is in no reporter's totals.
	ShardLost
	// LacksStep counts the instances with a fault that a missing step could explain. It is in no reporter's totals.
	LacksStep
	// BeginningLost is for a held step whose instance is unknown, since its beginning is missing.
	BeginningLost
	// CauseLost counts the steps that were named as causes and have not arrived. It is in no reporter's totals.
	CauseLost
	// LostCommit counts for a source how often an instance has lost steps in a failover or a restore. It is in no reporter's totals.
	LostCommit
	// DeletedEarly is for the deletion or pruning of an instance that has an open deadline or timeout.
	DeletedEarly
	// SameState is for a record that names only the state that its instance has, and may stand for a step that rules check or count.
	SameState
	// Merged is for a step that was taken for one that another reporter has reported, although it may be a second one.
	Merged
)

// A source counts these unchecked outcomes by itself, and sends the counts as spexv1.RecordCount.
const (
	// BadRecord is for a record that ingest has skipped, and RefusedRecord for a record whose step Spex has refused.
	BadRecord Outcome = 300 + iota
	RefusedRecord
	// Incomplete is for a record that was read only in part.
	Incomplete
	// Edited is for a change to a row that was counted before.
	Edited
	// UnknownValue is for a record with a value that no step of its mapping knows.
	UnknownValue
	// RivalColumn counts the instances of a log whose result would change if Spex had guessed another column. It is in no reporter's
	// totals.
	RivalColumn
	// NoTime counts the records that have no time, although deadlines or timeouts need one. It is in no reporter's totals.
	NoTime
	// Emptied is for a record which says that a table was emptied, if ingest cannot end the instances of its rows.
	Emptied
)

// These outcomes are not unchecked: Judged, and the outcomes of what is ignored on purpose.
const (
	// Judged is for a step that was stored and checked.
	Judged Outcome = -1 - iota
	// Repeated is for a retry, or for a record that was read before.
	Repeated
	// Unchanged is for a record that makes no step, such as one that repeats the state of its instance.
	Unchanged
	// SkipUnknown is for a record that is skipped on purpose, since its instance is unknown.
	SkipUnknown
	// Deleted is for a record that deletes its instance, and for a held step of an instance that is erased.
	Deleted
	// AlreadyBegun is for the beginning of an instance that exists already.
	AlreadyBegun
	// Unmatched is for a record that no entry of its mapping matches.
	Unmatched
	// Adopted counts the instances that were adopted, from feature.ListedOnce on. It is dated by the last adoption by a state alone,
	// as in a snapshot. It is in no reporter's totals.
	Adopted
	// RestoredGone counts the instances that may lack steps because of a restore, and no longer exist, from feature.RestoredGone on. It is
	// dated by the restore. It is in no reporter's totals.
	RestoredGone
	// AdoptedUnasked counts those of Adopted that a mapping has adopted after their initial state, and only because that is the default.
	// It is in no reporter's totals.
	AdoptedUnasked
)

// firstRefusal is the outcome of a refusal without a reason. Refusals with a reason add the number of their typesv1.Reason.
const firstRefusal Outcome = 1000

var outcomeNames = map[Outcome]string{
	Unaccounted: "unaccounted", NeverBegun: "never_begun", OutOfOrder: "out_of_order", MaybeErased: "maybe_erased", MaybeRepeated: "maybe_repeated",
	OrderUnknown: "order_unknown", TooLate: "too_late", DataDiffers: "data_differs", Held: "held", LostStep: "lost", NoEarlierState: "no_earlier_state", Gap: "gap",
	BadRecord: "bad_record", RefusedRecord: "refused_record", Incomplete: "incomplete", Edited: "edited", UnknownValue: "unknown_value",
	Judged: "judged", Repeated: "repeated", Unchanged: "unchanged", SkipUnknown: "skip_unknown", Deleted: "deleted", AlreadyBegun: "already_begun",
	Unmatched: "unmatched", Dropped: "dropped", RivalColumn: "rival_column", ShardLost: "shard_lost", LacksStep: "lacks_step", BeginningLost: "beginning_lost",
	CauseLost: "cause_lost", LostCommit: "lost_commit", Adopted: "adopted", RestoredGone: "restored_gone",
	Merged: "merged", DeletedEarly: "deleted_early", SameState: "same_state", NoTime: "no_time", Emptied: "emptied", AdoptedUnasked: "adopted_unasked",
}

// Refused returns the outcome of a request that was refused for a reason.
func Refused(why typesv1.Reason) Outcome { return firstRefusal + Outcome(why) }

// IsRefusal reports whether the outcome says that Spex has refused a request.
func (o Outcome) IsRefusal() bool { return o >= firstRefusal }

// IsUnchecked reports whether the outcome is neither Judged nor ignored on purpose.
func (o Outcome) IsUnchecked() bool { return o >= Unaccounted }

// String returns the name under which users see the outcome, such as "too_late".
func (o Outcome) String() string {
	if o.IsRefusal() {
		return strings.ToLower(strings.TrimPrefix(typesv1.Reason(o-firstRefusal).String(), "REASON_"))
	}
	return outcomeNames[o]
}

// OfRecords returns the outcome for the reason that a source sends with a count of records. An unknown reason is Unaccounted.
func OfRecords(reason string) Outcome {
	for _, o := range []Outcome{Unmatched, BadRecord, RefusedRecord, Incomplete, Edited, UnknownValue, RivalColumn, NoTime, Emptied} {
		if o.String() == reason {
			return o
		}
	}
	return Unaccounted
}

const (
	sourcePrefix = "source "
	// otherReporters is the reporter under which further reporters are counted once the ledger has reached a limit.
	otherReporters = "others"
)

// Source returns the Key.Reporter for the name of a source, or for the name of one of its streams.
func Source(name string) string {
	name, _, _ = strings.Cut(name, "/")
	return sourcePrefix + name
}

// SourceOf returns the name of the source that a Key.Reporter stands for, or "" if the reporter is no source.
func SourceOf(reporter string) string {
	if name, is := strings.CutPrefix(reporter, sourcePrefix); is {
		return name
	}
	return ""
}

// Service returns the Key.Reporter for a caller of the API. The principal of a token or a certificate has the form KIND:NAME. All other
// callers share one reporter.
func Service(principal string) string {
	if _, name, known := strings.Cut(principal, ":"); known {
		return "service " + name
	}
	return "services"
}
