package ledger

import (
	"strings"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Outcome is what became of a record or a request. It is unchecked unless it is Judged or ignored on purpose. The values are stored.
type Outcome int32

// These outcomes are unchecked. Four have the number of the effect in their response.
const (
	// Unaccounted is the outcome of whatever no code has given another one.
	Unaccounted   Outcome = 0
	NeverBegun            = Outcome(typesv1.Effect_EFFECT_SKIPPED)
	OutOfOrder            = Outcome(typesv1.Effect_EFFECT_OUT_OF_ORDER)
	MaybeErased           = Outcome(typesv1.Effect_EFFECT_MAYBE_ERASED)
	MaybeRepeated         = Outcome(typesv1.Effect_EFFECT_MAYBE_REPEATED)
)

// These outcomes are unchecked too.
const (
	// OrderUnknown counts instances, so no account has it.
	OrderUnknown Outcome = 200 + iota
	// TooLate is for the step of a program that cannot take its place. Unlike a source, a program cannot be read again.
	TooLate
	// DataDiffers is for a step that another reporter has told of with other values.
	DataDiffers
	// Held is for a step that still waits for its causes. It is not stored. LostStep is for a held step that could not be applied.
	Held
	LostStep
	// NoEarlierState is for a change that only adopts its instance, since nothing tells the state before it.
	NoEarlierState
	// Gap counts how often a source has lost an unknown number of records, so no account has it.
	Gap
	// Dropped is for a step that a client has given up without sending it.
	Dropped
	// ShardLost counts the restores that lacked the newest data of a shard, so no account has it.
	ShardLost
	// LacksStep counts the instances with a finding that a missing step could explain, so no account has it.
	LacksStep
	// BeginningLost is for a held step whose instance is unknown, since its beginning is missing.
	BeginningLost
	// CauseLost counts the steps that were named as causes and have not arrived, so no account has it.
	CauseLost
	// LostCommit counts for a source how often an instance has lost steps in a failover or a restore, so no account has it.
	LostCommit
)

// A source counts these unchecked outcomes by itself; see spexv1.RecordCount.
const (
	BadRecord Outcome = 300 + iota
	RefusedRecord
	Incomplete
	Edited
	UnknownValue
	// RivalColumn counts the cases of a log whose result another column would change, so no account has it.
	RivalColumn
)

// Judged, and the outcomes that are ignored on purpose.
const (
	Judged Outcome = -1 - iota
	Repeated
	Unchanged
	SkipUnknown
	Deleted
	AlreadyBegun
	Unmatched
)

// firstRefusal is the outcome of a refusal without a reason.
const firstRefusal Outcome = 1000

var outcomeNames = map[Outcome]string{
	Unaccounted: "unaccounted", NeverBegun: "never_begun", OutOfOrder: "out_of_order", MaybeErased: "maybe_erased", MaybeRepeated: "maybe_repeated",
	OrderUnknown: "order_unknown", TooLate: "too_late", DataDiffers: "data_differs", Held: "held", LostStep: "lost", NoEarlierState: "no_earlier_state", Gap: "gap",
	BadRecord: "bad_record", RefusedRecord: "refused_record", Incomplete: "incomplete", Edited: "edited", UnknownValue: "unknown_value",
	Judged: "judged", Repeated: "repeated", Unchanged: "unchanged", SkipUnknown: "skip_unknown", Deleted: "deleted", AlreadyBegun: "already_begun",
	Unmatched: "unmatched", Dropped: "dropped", RivalColumn: "rival_column", ShardLost: "shard_lost", LacksStep: "lacks_step", BeginningLost: "beginning_lost",
	CauseLost: "cause_lost", LostCommit: "lost_commit",
}

// Refused returns the outcome of a request that was refused for a reason.
func Refused(why typesv1.Reason) Outcome { return firstRefusal + Outcome(why) }

// IsRefusal reports whether Refused has made the outcome.
func (o Outcome) IsRefusal() bool { return o >= firstRefusal }

// IsUnchecked reports whether the outcome is neither Judged nor ignored on purpose.
func (o Outcome) IsUnchecked() bool { return o >= Unaccounted }

// String returns the reason that accounts show.
func (o Outcome) String() string {
	if o.IsRefusal() {
		return strings.ToLower(strings.TrimPrefix(typesv1.Reason(o-firstRefusal).String(), "REASON_"))
	}
	return outcomeNames[o]
}

// OfRecords returns the outcome for the reason that a source gives.
func OfRecords(reason string) Outcome {
	for _, o := range []Outcome{Unmatched, BadRecord, RefusedRecord, Incomplete, Edited, UnknownValue, RivalColumn} {
		if o.String() == reason {
			return o
		}
	}
	return Unaccounted
}

const (
	sourcePrefix = "source "
	// others stands for the reporters that have no room.
	others = "others"
)

// Source returns the reporter for the name of a source, or for the name of one of its streams.
func Source(name string) string {
	name, _, _ = strings.Cut(name, "/")
	return sourcePrefix + name
}

// SourceOf returns the name of a reporter that is a source, and otherwise "".
func SourceOf(reporter string) string {
	if name, is := strings.CutPrefix(reporter, sourcePrefix); is {
		return name
	}
	return ""
}

// Service returns the reporter for a caller. The principal of a token or a certificate has the form KIND:NAME.
func Service(principal string) string {
	if _, name, known := strings.Cut(principal, ":"); known {
		return "service " + name
	}
	return "services"
}
