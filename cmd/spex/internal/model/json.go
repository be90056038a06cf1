package model

import (
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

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

// deviationJSON is one element of the answer of deviations.
type deviationJSON struct {
	ID             string                `json:"id"`                   // stays the same in every version, namespace and cluster; empty for a rule that is only unchecked
	Kind           string                `json:"kind"`                 // `step`, `rule_broken`, `rule_overdue`, `timeout`, `lost`, `unlisted`, or `rule_unchecked`, which is no deviation
	Title          string                `json:"title"`                // what deviates, in a few words
	RuleTitle      string                `json:"rule_title,omitempty"` // the first sentence of the description of its rule, if there is one
	State          string                `json:"state"`                // `open`, `known`, `fixed` or `back`
	Fails          bool                  `json:"fails"`                // it fails --fail-on-deviation
	Triage         *triageJSON           `json:"triage"`               // null without a decision
	Since          view.JSONTime         `json:"since"`                // when the cluster received the first one, also for a rule
	Course         []int64               `json:"course"`               // how often it happened in up to 24 equal periods of the time that was asked for, or of the last day; empty if never
	Where          string                `json:"where"`                // an expression that selects its instances, and for a step more
	Occurrences    []occurrenceJSON      `json:"occurrences"`          // the newest, if an id was given
	Spec           string                `json:"spec"`
	SpecVersion    uint64                `json:"spec_version"`
	Transition     view.TransitionJSON   `json:"transition"`  // the step that deviated
	Conformance    string                `json:"conformance"` // the worst of its steps and their consequences: `new`, `unclear` or `forbidden`
	Verdict        string                `json:"verdict"`     // its worst verdict
	Reason         string                `json:"reason"`      // the reason of that verdict, as a stable code
	Explanation    string                `json:"explanation"`
	Grade          *string               `json:"grade"`
	Count          uint64                `json:"count"`            // how often instances took it
	FirstInstance  string                `json:"first_instance"`   // the first instance that took it, by event time; empty for a rule
	FirstTime      view.JSONTime         `json:"first_time"`       // when the cluster received that step
	LastInstance   string                `json:"last_instance"`    // the last instance that took it, by event time
	LastTime       view.JSONTime         `json:"last_time"`        // when the cluster received that step
	FirstEventTime view.JSONTime         `json:"first_event_time"` // when the first step happened, according to its sender; for a timeout, its deadline
	LastEventTime  view.JSONTime         `json:"last_event_time"`  // the same for the last step
	LastStoredTime view.JSONTime         `json:"last_stored_time"`
	Consequences   view.ConsequencesJSON `json:"consequences"`
	Joint          *view.JointJSON       `json:"joint"`     // null until it is judged with the deviations of all shards
	Rejection      *rejectionJSON        `json:"rejection"` // null unless a review has rejected it
	// Allowed is set for a step that the specification allows and the model had not seen.
	Allowed      bool                   `json:"allowed"`
	RunViolation *view.RunViolationJSON `json:"run_violation"` // null unless only a run proved it forbidden
	Rule         *ruleCountsJSON        `json:"rule"`          // null unless the element is about a rule

	Diagnosis *diagnosisJSON `json:"diagnosis,omitempty"` // if an id was given

	Advice string `json:"advice,omitempty"` // if the newest version allows it: what to do, human-readable

}

func deviationToJSON(d *spexv1.DeviationInfo) deviationJSON {
	return deviationJSON{
		ID: d.GetId(), Kind: d.GetKind(), Title: d.GetTitle(), RuleTitle: d.GetRuleTitle(), State: d.GetState(), Fails: d.GetFails(), Triage: triageToJSON(d.GetTriage()),
		Since: view.TimeJSON(d.GetFirstTime()), Course: append([]int64{}, d.GetCourse()...), Where: d.GetWhere(),
		Occurrences: cli.MapSlice(d.GetOccurrences(), func(o *spexv1.Occurrence) occurrenceJSON {
			return occurrenceJSON{o.GetInstance(), o.GetSeq(), view.TimeJSON(o.GetTime()), view.TimeJSON(o.GetEventTime())}
		}),

		Spec:           d.GetSpec(),
		SpecVersion:    d.GetSpecVersion(),
		Transition:     view.TransitionToJSON(d.GetTransition()),
		Verdict:        view.VerdictName(d.GetVerdict()),
		Reason:         d.GetReason(),
		Explanation:    d.GetExplanation(),
		Grade:          cli.Optional(d.GetGrade()),
		Count:          d.GetCount(),
		FirstInstance:  d.GetFirstInstance(),
		FirstTime:      view.TimeJSON(d.GetFirstTime()),
		LastInstance:   d.GetLastInstance(),
		LastTime:       view.TimeJSON(d.GetLastTime()),
		FirstEventTime: view.TimeJSON(d.GetFirstEventTime()),
		LastEventTime:  view.TimeJSON(d.GetLastEventTime()),
		Joint:          view.JointToJSON(d.GetJoint()),
		Rejection:      rejectionToJSON(d.GetRejection()),
		RunViolation:   view.RunViolationToJSON(d.GetRunViolation()),
		Allowed:        d.GetAllowed(),
		Conformance:    d.GetConformance(),
		LastStoredTime: view.TimeJSON(d.GetLastStoredTime()),
		Consequences:   view.Consequences(d),
	}
}
