package main

import (
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/cmd/spex/look"
)

// stepResultJSON is the answer of instance init, instance transition and instance adopt.
type stepResultJSON struct {
	Namespace   string `json:"namespace"`
	ID          string `json:"id"` // the identifier of the instance
	Incarnation uint64 `json:"incarnation"`
	Seq         uint64 `json:"seq"`
	FromState   string `json:"from_state"`
	Action      string `json:"action"`
	State       string `json:"state"`  // the state after the step
	Effect      string `json:"effect"` // an [effect](#values-that-many-commands-use)
	Kind        string `json:"kind"`   // a [kind of step](#values-that-many-commands-use)
	view.OutcomeJSON
	Verdict   string              `json:"verdict"`
	Judgement *view.JudgementJSON `json:"judgement"`
	Rejected  bool                `json:"rejected"` // the error policy rejects the step; it is stored, and the exit status is 1
	Duplicate bool                `json:"duplicate"`
	OffModel  bool                `json:"off_model"`
	// RunViolation is null unless the steps of the instance prove a violation of the specification. The
	// proof does not depend on the model.
	RunViolation *view.RunViolationJSON `json:"run_violation"`
	Spec         string                 `json:"spec"`
	SpecVersion  uint64                 `json:"spec_version"`
	ModelVersion uint64                 `json:"model_version"`
	Shard        uint32                 `json:"shard"`
	Index        uint64                 `json:"index"` // the position of the step in the log of the shard
	// Allowed is set for a step that the specification allows and the model had not seen.
	Allowed bool          `json:"allowed"`
	Held    *heldStepJSON `json:"held"` // null unless the step waits for others, and has no `seq` yet

	BrokenRules    []string               `json:"broken_rules"`    // the rules that the step broke
	UncheckedRules []string               `json:"unchecked_rules"` // those that could not be checked
	Findings       []view.RuleFindingJSON `json:"findings"`        // the details of both
}

// heldStepJSON is a step that is stored and waits for the steps that it follows from.
type heldStepJSON struct {
	RequestID string        `json:"request_id"` // the request id of the step
	Action    string        `json:"action"`
	State     string        `json:"state"`     // the state after it; empty if the specification determines it
	WaitsFor  []string      `json:"waits_for"` // the missing request ids that it follows from
	Time      view.JSONTime `json:"time"`      // since when it waits
	EventTime view.JSONTime `json:"event_time"`
	Until     view.JSONTime `json:"until"` // when it is applied without them

	Data map[string]string `json:"data"` // the data of the step
}

// instanceJSON is one instance, as in instance list.
type instanceJSON struct {
	Namespace   string            `json:"namespace"`
	ID          string            `json:"id"` // the identifier of the instance
	Incarnation uint64            `json:"incarnation"`
	Spec        string            `json:"spec"`
	SpecVersion uint64            `json:"spec_version"`
	State       string            `json:"state"`       // its present state
	Conformance string            `json:"conformance"` // the worst of its steps, in the order `ok`, `new`, `pending`, `unclear`, `forbidden`
	Seq         uint64            `json:"seq"`         // the sequence number of its last step
	Meta        map[string]string `json:"meta"`        // the metadata that it began with
	Adopted     bool              `json:"adopted"`     // it was first seen in the middle of its life
	CreatedAt   view.JSONTime     `json:"created_at"`  // the time of its first step
	UpdatedAt   view.JSONTime     `json:"updated_at"`  // the time of its last step
	OffModel    bool              `json:"off_model"`
	// RunViolation is null unless the steps of the instance prove a violation of the specification. The
	// proof does not depend on the model.
	RunViolation *view.RunViolationJSON `json:"run_violation"`
	Awaiting     uint32                 `json:"awaiting"`
	Deadline     view.JSONTime          `json:"deadline"`   // when the next step is due; null if the instance may stay in its state
	TimedOut     bool                   `json:"timed_out"`  // the deadline has passed, and was reported
	PruneAt      view.JSONTime          `json:"prune_at"`   // when it will be removed; null if not in its present state
	Held         uint32                 `json:"held"`       // steps that wait for others
	HeldSince    view.JSONTime          `json:"held_since"` // since when the first of them waits
	WaitsFor     []string               `json:"waits_for"`  // the request ids that they miss
	Lost         uint32                 `json:"lost"`       // held steps that could not be applied, up to 100
	Shard        uint32                 `json:"shard"`

	BrokenRules    []string          `json:"broken_rules"`    // the rules that its steps broke
	OverdueRules   []string          `json:"overdue_rules"`   // those whose deadline it missed
	UncheckedRules []string          `json:"unchecked_rules"` // those that could not be checked
	Expected       []expectationJSON `json:"expected"`        // the deadlines of rules whose step has not come, up to 16, the earliest first
}

// stepJSON is one entry of a history.
type stepJSON struct {
	Seq       uint64        `json:"seq"`
	FromState string        `json:"from_state"`
	Action    string        `json:"action"`
	State     string        `json:"state"` // the state after the step
	Kind      string        `json:"kind"`  // a [kind of step](#values-that-many-commands-use)
	Time      view.JSONTime `json:"time"`  // when the step was stored
	EventTime view.JSONTime `json:"event_time"`
	view.OutcomeJSON
	TimedOut     bool                   `json:"timed_out"` // the next step did not come in time
	Verdict      string                 `json:"verdict"`
	Judgement    *view.JudgementJSON    `json:"judgement"`
	RunViolation *view.RunViolationJSON `json:"run_violation"` // only for the step that proves the violation
	// Allowed is set for a step that the specification allows and the model had not seen.
	Allowed bool `json:"allowed"`

	Data     map[string]string      `json:"data"`     // the data of the step
	Findings []view.RuleFindingJSON `json:"findings"` // what rules found at the step, and the deadlines that it opened and that passed
}

// readJSON states how fresh an answer is.
type readJSON struct {
	Consistency string  `json:"consistency"` // `linearizable` or `stale`
	Shard       uint32  `json:"shard"`
	Index       uint64  `json:"index"`       // the log index that the replica had applied
	AgeSeconds  float64 `json:"age_seconds"` // the greatest possible age; 0 for a linearizable read
	NodeID      string  `json:"node_id"`     // the node of the replica
}

// instanceHistoryJSON is the answer of instance get: the instance and its
// kept steps, oldest first, or with --history a page of them, newest first.
type instanceHistoryJSON struct {
	instanceJSON
	FirstKeptSeq uint64         `json:"first_kept_seq"` // the oldest step that is kept
	History      []stepJSON     `json:"history"`        // the kept steps, oldest first; with `--history N` the last N, newest first
	HeldSteps    []heldStepJSON `json:"held_steps"`     // in the order of their arrival; empty with `--page`
	LostSteps    []lostStepJSON `json:"lost_steps"`     // held steps that could not be applied, oldest first; empty with `--page`
	Positions    []positionJSON `json:"positions"`      // the last position of each source
	NextPage     string         `json:"next_page"`      // with `--history`, the `--page` for older steps; empty if there are none
	Read         readJSON       `json:"read"`           // how fresh the response is
}

// deletedJSON is the answer of instance delete.
type deletedJSON struct {
	Namespace   string `json:"namespace"`
	ID          string `json:"id"`          // the identifier of the instance
	Deleted     bool   `json:"deleted"`     // false if there was no such instance, which is no failure
	Incarnation uint64 `json:"incarnation"` // the incarnation that was deleted, or 0
	Duplicate   bool   `json:"duplicate"`
}

// deletedMatchingJSON is the answer of instance delete --where.
type deletedMatchingJSON struct {
	Namespace   string `json:"namespace"`
	DryRun      bool   `json:"dry_run"`     // nothing was deleted, because `--yes` was missing
	Matched     uint64 `json:"matched"`     // instances that matched
	Deleted     uint64 `json:"deleted"`     // those that were deleted
	MovedOn     uint64 `json:"moved_on"`    // those that took a step or disappeared before
	Examined    uint64 `json:"examined"`    // instances that were examined
	Unevaluated uint64 `json:"unevaluated"` // those for which the expression has no value; they are not deleted
}

// modelContentJSON is the answer of model get.
type modelContentJSON struct {
	view.ModelJSON
	Relation []activityJSON     `json:"relation"` // the transitions of the model, sorted
	Coverage *view.CoverageJSON `json:"coverage"` // what was seen of the specification; null from a server that does not count
	Warnings []string           `json:"warnings"`
}

// modelSealedJSON is the result of model seal.
type modelSealedJSON struct {
	view.ModelJSON
	Warnings []string `json:"warnings"`
}

// activityJSON is a transition of a model, and how often it happened.
type activityJSON struct {
	view.TransitionJSON
	Count     uint64          `json:"count"` // how often it happened, in all versions of the specification
	FirstTime view.JSONTime   `json:"first_time"`
	LastTime  view.JSONTime   `json:"last_time"`
	Minutes   []frequencyJSON `json:"minutes"` // the minutes of the last day in which it happened
	Hours     []frequencyJSON `json:"hours"`   // the hours of the last 30 days in which it happened
}

type frequencyJSON struct {
	Time  view.JSONTime `json:"time"`  // when the period began
	Count uint64        `json:"count"` // how often it happened then
}

// modelExportJSON is one element of the answer of model export.
type modelExportJSON struct {
	Spec        string `json:"spec"`
	File        string `json:"file"`
	Transitions int    `json:"transitions"` // the number of transitions
	Learning    bool   `json:"learning"`    // the file says that the model is learning
	Mode        string `json:"mode"`        // the mode of the model in the cluster
}

// modelImportJSON is one element of the answer of model import.
type modelImportJSON struct {
	File      string                `json:"file"`
	Spec      string                `json:"spec"`
	Added     uint32                `json:"added"`     // transitions that the model did not have
	Removed   uint32                `json:"removed"`   // transitions that `--replace` removed
	Sealed    bool                  `json:"sealed"`    // this call sealed the model
	Model     view.ModelJSON        `json:"model"`     // the model afterwards
	Forbidden []view.TransitionJSON `json:"forbidden"` // what `--force` accepted although the specification forbids it, up to 100
	Grade     *modelGradeJSON       `json:"grade"`     // null unless the model is known not to be equivalent
	Warnings  []string              `json:"warnings"`  // those of `model seal`, if this call sealed the model
}

// checkJSON is the answer of check.
type checkJSON struct {
	Models            []checkedModelJSON `json:"models"`              // sorted by file
	SpecsWithoutModel []string           `json:"specs_without_model"` // specifications without a model; empty if one file was named
	Equivalent        int                `json:"equivalent"`          // the number of equivalent models
	NotEquivalent     int                `json:"not_equivalent"`      // the number of those that are not
	Failed            int                `json:"failed"`              // the number of those that could not be checked
	Learning          int                `json:"learning"`            // learning models, which the other counts include
	Specifications    int                `json:"specifications"`      // specifications that were read
}

// checkedModelJSON is the result of check for one model. Equivalent is null when the model could not
// be checked; Error then has the reason.
type checkedModelJSON struct {
	File        string      `json:"file"`
	Spec        string      `json:"spec"`
	Equivalent  *bool       `json:"equivalent"` // null if the model could not be checked
	Reason      string      `json:"reason"`     // why it is not equivalent, as a stable code
	Explanation string      `json:"explanation"`
	Learning    bool        `json:"learning"`    // the file says that the model is learning: it would judge nothing in production
	Transitions int         `json:"transitions"` // the number of transitions
	Error       string      `json:"error"`       // why it could not be checked, or empty
	Report      *reportJSON `json:"report"`      // specification (left) against model; null after an error, or unless it has one initialisation
}

// deviationJSON is one element of the answer of deviations.
type deviationJSON struct {
	Spec           string                `json:"spec"`
	SpecVersion    uint64                `json:"spec_version"`
	Transition     view.TransitionJSON   `json:"transition"`  // the step that deviated
	Conformance    string                `json:"conformance"` // the worst of its steps and their consequences: `new`, `unclear` or `forbidden`
	Verdict        string                `json:"verdict"`     // its worst verdict
	Reason         string                `json:"reason"`      // the reason of that verdict, as a stable code
	Explanation    string                `json:"explanation"`
	Grade          *string               `json:"grade"`
	Count          uint64                `json:"count"`            // how often instances took it
	FirstInstance  string                `json:"first_instance"`   // the first instance that took it, by event time
	FirstTime      view.JSONTime         `json:"first_time"`       // when the cluster received that step
	LastInstance   string                `json:"last_instance"`    // the last instance that took it, by event time
	LastTime       view.JSONTime         `json:"last_time"`        // when the cluster received that step
	FirstEventTime view.JSONTime         `json:"first_event_time"` // when the first step happened, according to its sender
	LastEventTime  view.JSONTime         `json:"last_event_time"`  // the same for the last step
	LastStoredTime view.JSONTime         `json:"last_stored_time"`
	Consequences   look.ConsequencesJSON `json:"consequences"`
	Joint          *view.JointJSON       `json:"joint"`     // null until it is judged with the deviations of all shards
	Rejection      *rejectionJSON        `json:"rejection"` // null unless a review has rejected it
	// Allowed is set for a step that the specification allows and the model had not seen.
	Allowed      bool                   `json:"allowed"`
	RunViolation *view.RunViolationJSON `json:"run_violation"` // null unless only a run proved it forbidden
	Rule         *ruleCountsJSON        `json:"rule"`          // null unless the element is about a rule
}
