package missingstep

// Why a step is missing. The values are stored, and users see them.
const (
	Refused = "refused"
	Dropped = "dropped"
	Skipped = "skipped"
	TooLate = "too_late"
	// TooEarly is for the record of a source that was read before its instance began, and could not be held until then.
	TooEarly = "too_early"
	Lost     = "lost"
	Cause    = "cause"
	Restore  = "restore"
	// IDClash is for a step that may belong to another instance with the same identifier, and for the refused beginning of that one.
	IDClash = "id_clash"
	// LostCommit is also the reason for undone steps, which the history has and their database has lost.
	LostCommit = "lost_commit"
	// ExportStart is for the steps that an instance may have had before its export began.
	ExportStart = "export_start"
	// EqualTimes is for the rows of an export that a learned model has judged in one of several possible orders.
	EqualTimes = "equal_times"
	// Merged is for a report that Spex has taken for that of a stored step, although it may tell of a second one.
	Merged = "merged"
)

// Why rules have not seen a step, although the instance has no entry for a missing step. The values are stored, and users see them.
const (
	Adoption  = "adoption"
	Gap       = "gap"
	Missed    = "missed"
	NoKey     = "no_key"
	NoAction  = "no_action"
	Repeated  = "maybe_repeated"
	Mock      = "mock"
	Migration = "migration"
	Rollout   = "rollout"
	Rows      = "rows"
	Unseen    = "unseen"
)

const (
	sendAgain = "send the missing step again"
	sendRows  = "send the instance's existing rows, as 'spex ingest --read-again' does for PostgreSQL"
)

// reasonTexts has two parts of sentences for each reason: what became of the step, and what the user can do about it.
var reasonTexts = map[string]struct{ why, cure string }{
	Refused:    {"was refused", sendAgain},
	Dropped:    {"was dropped by its client", sendAgain},
	Skipped:    {"was in a record that ingest has skipped", "correct the mapping or the record, and read the source again"},
	TooLate:    {"came too late to take its place", "send steps sooner, each with an event time. With a learned model, no late step can take its place"},
	TooEarly:   {"was read before its instance began", "keep each instance in one topic, and write 'begins: true' for retried records"},
	Lost:       {"was lost", sendAgain},
	Cause:      {"was named as a cause, and has not arrived", "send the missing step under the request id that was named"},
	Restore:    {"may have been lost in a restore", "compare the history with your own records"},
	LostCommit: {"was lost by its database, in a failover or a restore", "compare the instance with your database: see 'spex outbox lost'"},
	IDClash: {
		"may belong to an instance of another specification, which could not begin with the same id",
		"give the instances of each specification ids of their own, for example by a prefix",
	},
	ExportStart: {
		"may have happened before the export began",
		"give --adopt if instances began before the export, or --complete if it has the beginning of each",
	},
	EqualTimes: {"has the time of other rows, and may have happened in another order", "name a column that numbers the rows, with --sequence"},
	Merged: {
		"may have been taken for another one, which a service or its log has reported at nearly the same time",
		"report each action in one way, or give it the same service, replica and data in both",
	},
	Adoption: {
		"may have happened before the instance was adopted",
		"begin new instances instead of adopting them: in a mapping, set 'begins'. For an older instance, see docs/verdicts.md#adopted-instances",
	},
	Gap:       {"may have happened in a gap of its source", sendRows},
	Missed:    {"was left out between two records", "report each change of state"},
	NoKey:     {"had no key", "send the fields of 'per' and 'for_every' with each step that the rule counts"},
	NoAction:  {"named only its state, which does not tell its action", "send the action of each step"},
	Repeated:  {"was dropped as a possible duplicate", sendRows},
	Mock:      {"may have happened before the instance was mocked", "begin the instance, and send its steps"},
	Migration: {"was not in the history when the instance was migrated", sendRows},
	Rollout:   {"may not have been reported by the other code of a rollout", sendRows},
	Rows:      {"may be among existing rows that have not all arrived", "let ingest finish reading the rows"},
	Unseen:    {"is not in the history", sendRows},
}

// LegacyReason returns a reason as the API fields of v0.6.0 have it, where a skipped record is a dropped step.
func LegacyReason(reason string) string {
	if reason == Skipped {
		return Dropped
	}
	return reason
}

// IsReason reports whether a text is one of this package's reasons why a step is missing or unseen.
func IsReason(text string) bool { return reasonTexts[text].why != "" }

// Why says for a reason what became of the step, as the end of the sentence "a step ...".
func Why(reason string) string { return reasonTexts[knownReason(reason)].why }

// Cure says what the user can do about a step that is missing for a reason, as the end of a sentence.
func Cure(reason string) string { return reasonTexts[knownReason(reason)].cure }

// knownReason returns the reason itself if this package defines it, and otherwise Lost.
func knownReason(reason string) string {
	if !IsReason(reason) {
		return Lost
	}
	return reason
}
