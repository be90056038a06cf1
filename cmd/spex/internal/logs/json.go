package logs

import (
	"github.com/spexio/spex/cmd/spex/internal/view"
)

// ReplayJSON is the summary of replay. Events is the sum of OK, the two kinds of deviations, Pending
// and Errors.
type ReplayJSON struct {
	Cases                    int64   `json:"cases"`                      // cases in the log
	Events                   int64   `json:"events"`                     // the sum of the next five; initialisations are not events
	OK                       int64   `json:"ok"`                         // stored events with this verdict, also from earlier runs
	DeviationStillEquivalent int64   `json:"deviation_still_equivalent"` // likewise
	DeviationNotEquivalent   int64   `json:"deviation_not_equivalent"`   // likewise
	Pending                  int64   `json:"pending"`                    // stored events without a verdict at the end
	Errors                   int64   `json:"errors"`                     // refused events, and those after them in their cases
	Retries                  int64   `json:"retries"`                    // requests, and steps of a batch, that were sent again
	Seconds                  float64 `json:"seconds"`
	EventsPerSecond          float64 `json:"events_per_second"` // of stored events

	Conformance ConformanceCountsJSON `json:"conformance"` // the stored events by conformance
	Timeouts    int64                 `json:"timeouts"`    // how often a case waited longer than `timeouts` or `transition_timeout` allow, by the times of the log
	Rules       []replayRuleJSON      `json:"rules"`       // the rules of the specification

	RepeatedStates int64 `json:"repeated_states"` // with states alone, rows that repeat the state of their case; they are not events

	Specs []view.StandingJSON `json:"specs"` // how the specification stands now

	Notes []string `json:"notes,omitempty"` // what the reader guessed or skipped
}

// ConformanceCountsJSON counts steps by conformance.
type ConformanceCountsJSON struct {
	OK        int64 `json:"ok"`        // allowed, or accepted
	Unchecked int64 `json:"unchecked"` // a possible deviation, or not fully checked
	New       int64 `json:"new"`       // allowed, and not in the sealed model
	Unclear   int64 `json:"unclear"`   // the model is not enough to tell
	Forbidden int64 `json:"forbidden"` // not allowed, also if a model has learned them
	Pending   int64 `json:"pending"`   // not judged at the end, or so long ago that the verdict is not kept
}

// LogInfoJSON describes an event log.
type LogInfoJSON struct {
	File         string            `json:"file"`
	Cases        int               `json:"cases"`         // the number of cases
	Events       int               `json:"events"`        // the number of events
	First        view.JSONTime     `json:"first_event"`   // null if the log has no times
	Last         view.JSONTime     `json:"last_event"`    // null if the log has no times
	Columns      logColumnsJSON    `json:"columns"`       // the columns that are read; empty where the log has none
	OtherColumns []string          `json:"other_columns"` // the columns of a table that are not read
	TimeForm     string            `json:"time_form"`     // how the times of a table are written
	Activities   []logActivityJSON `json:"activities"`    // the most frequent first
	VariantCount int               `json:"variant_count"` // how many different sequences of activities the cases have
	Variants     []logVariantJSON  `json:"variants"`      // the ten most frequent
	Lines        logLinesJSON      `json:"lines"`         // what became of each line
	Notes        []string          `json:"notes"`         // what was guessed or skipped
}

// logLinesJSON accounts for the lines of a log: read is the sum of used and all that were passed over.
type logLinesJSON struct {
	Unit   string          `json:"unit"`        // what is counted: line (CSV), row (workbook), record (JSON) or event (XES)
	Read   int             `json:"read"`        // how many were read
	Used   int             `json:"used"`        // those that are events or beginnings of the selected cases
	Passed []LogPassedJSON `json:"passed_over"` // the others, by reason
}

// LogPassedJSON counts the lines of a log that were passed over for one reason.
type LogPassedJSON struct {
	Reason string `json:"reason"`     // header, empty, continuation, remark, no_case, no_activity, bad, misplaced, duplicate, where, lifecycle or not_selected
	Count  int    `json:"count"`      // how many
	Line   int    `json:"first_line"` // the line of the first one; 0 if it is not known
}

// logColumnsJSON has the columns from which a log is read; empty if there is none.
type logColumnsJSON struct {
	Case      string `json:"case"`       // the column of cases
	Activity  string `json:"activity"`   // the column of activities
	Timestamp string `json:"timestamp"`  // the column of times
	State     string `json:"state"`      // the column of states
	FromState string `json:"from_state"` // the column of the states before the events
	Sequence  string `json:"sequence"`   // the column that gives the order
}

type logActivityJSON struct {
	Activity string `json:"activity"` // its name
	Events   int    `json:"events"`   // the number of its events
}

// logVariantJSON is a sequence of activities that cases have in common. Sequence has the first 50 of them.
type logVariantJSON struct {
	Cases      int      `json:"cases"`    // cases with this sequence
	Events     int      `json:"events"`   // events of each
	Activities []string `json:"sequence"` // the first 50 activities
}
