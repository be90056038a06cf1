package spec

import (
	"cmp"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// specRulesJSON has the data, the rules and the timeouts of a specification.
type specRulesJSON struct {
	Data     []dataFieldJSON    `json:"data,omitempty"`     // the declared fields, sorted; absent without any
	Rules    []specRuleJSON     `json:"rules,omitempty"`    // in the order of their declaration; absent without any
	Timeouts []stateTimeoutJSON `json:"timeouts,omitempty"` // sorted by state; absent without any
}

// dataFieldJSON is a field that rules can read.
type dataFieldJSON struct {
	Name string `json:"name"` // the name of the field
	Type string `json:"type"` // `text`, `number`, `time`, `duration` or `bool`
}

// specRuleJSON is a rule as it was written.
type specRuleJSON struct {
	Name        string   `json:"name"`                  // the name of the rule
	Description string   `json:"description,omitempty"` // absent without one
	Actions     []string `json:"actions"`               // the steps that it checks, or that open its deadline
	Per         []string `json:"per,omitempty"`         // the fields of its key; absent without any
	ForEvery    []string `json:"for_every,omitempty"`   // the fields for whose every value it is checked; absent without any
	When        string   `json:"when,omitempty"`        // which of these steps it applies to; absent for all
	Require     string   `json:"require,omitempty"`     // the condition; absent for a deadline
	Expect      []string `json:"expect,omitempty"`      // the actions that close the deadline; absent for a condition
	Within      string   `json:"within,omitempty"`      // a duration or an expression; absent for a condition
}

// stateTimeoutJSON is how long an instance may stay in a state.
type stateTimeoutJSON struct {
	State   string  `json:"state"`   // the state
	Timeout *string `json:"timeout"` // a duration; null means never
}

func specRulesToJSON(m *typesv1.Specification) specRulesJSON {
	return specRulesJSON{
		Data: cli.MapSlice(m.GetData(), func(f *typesv1.DataField) dataFieldJSON {
			return dataFieldJSON{Name: f.Name, Type: view.EnumName(f.Type.String(), "DATA_TYPE_")}
		}),
		Rules: cli.MapSlice(m.GetRules(), func(r *typesv1.Rule) specRuleJSON {
			return specRuleJSON{
				Name: r.Name, Description: r.Description, Actions: r.Actions, Per: r.Per, ForEvery: r.ForEvery,
				When: r.When, Require: r.Require, Expect: r.Expect, Within: r.Within,
			}
		}),
		Timeouts: cli.MapSlice(m.GetTimeouts(), func(t *typesv1.StateTimeout) stateTimeoutJSON {
			return stateTimeoutJSON{State: t.State, Timeout: durationJSON(t.Timeout.AsDuration())}
		}),
	}
}

// specAppliedJSON is one element of the answer of spec apply.
type specAppliedJSON struct {
	File            string                `json:"file"`
	Name            string                `json:"name"`       // the name of the specification
	Version         uint64                `json:"version"`    // the version that new instances get, from 1
	Changed         bool                  `json:"changed"`    // this call created that version, or restored it
	ModelMode       string                `json:"model_mode"` // the mode of its model
	CatalogIndex    uint64                `json:"catalog_index"`
	FirstModel      string                `json:"first_model"`      // `specification` or `learned`
	Restored        bool                  `json:"restored"`         // an earlier, identical version is in use again, with its model
	PreviousVersion uint64                `json:"previous_version"` // the version that new instances got before, or 0
	Added           []view.TransitionJSON `json:"added"`            // transitions that the previous version lacked, up to 100; the loops of lines with `in` are only counted
	Removed         []view.TransitionJSON `json:"removed"`          // transitions that only it had, up to 100
	AddedCount      uint32                `json:"added_count"`      // the number of all added ones
	RemovedCount    uint32                `json:"removed_count"`    // the number of all removed ones
	TakenOver       uint32                `json:"taken_over"`       // transitions that the model adopted from that of the previous version

	AcceptancesKept         []view.TransitionJSON `json:"acceptances_kept"`          // accepted transitions of the previous version that stay accepted, up to 100
	AcceptancesDropped      []view.TransitionJSON `json:"acceptances_dropped"`       // those that are neither accepted nor specified now, up to 100
	AcceptancesKeptCount    uint32                `json:"acceptances_kept_count"`    // the number of all kept ones
	AcceptancesDroppedCount uint32                `json:"acceptances_dropped_count"` // the number of all dropped ones

	Warnings []string `json:"warnings,omitempty"` // the warnings of `spec lint`, human-readable; absent without any
	Changes  []string `json:"changes,omitempty"`  // the rules, fields, timeouts and lines with `in` that differ from the previous version, human-readable; absent without any

	RolloutOpen bool     `json:"rollout_open,omitempty"` // a rollout is open: the version allows both ways; absent otherwise
	Notes       []string `json:"notes,omitempty"`        // how the rollout ends, and what was left undone, human-readable; absent without any

	Moved          uint64 `json:"moved,omitempty"`           // the instances that moved to the version; absent without any
	Unchecked      uint64 `json:"unchecked,omitempty"`       // the moved instances with a rule that could not be rebuilt; absent without any
	Overdue        uint64 `json:"overdue,omitempty"`         // the moved instances that are past a new deadline; absent without any
	Expired        uint64 `json:"expired,omitempty"`         // the moved instances that are pruned now; absent without any
	OtherRetention uint64 `json:"other_retention,omitempty"` // the instances that keep a version which prunes in another way; absent without any
	CouldAccuse    uint64 `json:"could_accuse,omitempty"`    // the running instances that keep a version which could accuse them of what this one allows; absent without any
}

// specJSON is a specification, as in spec get.
type specJSON struct {
	Name              string                `json:"name"`                       // the name of the specification
	Version           uint64                `json:"version"`                    // 0 if it was not applied
	InitialState      string                `json:"initial_state"`              // where instances begin; empty only without transitions
	States            []string              `json:"states"`                     // in the order of their declaration
	TerminalStates    []string              `json:"terminal_states"`            // those without outgoing transitions, other than those of lines with `in`
	Transitions       []view.TransitionJSON `json:"transitions"`                // in the order of their declaration
	TransitionTimeout *string               `json:"transition_timeout"`         // a duration; null means never
	TimeoutInTerminal bool                  `json:"timeout_in_terminal_states"` // instances time out in terminal states too
	PruneTimeout      *string               `json:"prune_timeout"`              // a duration; null means never
	PrunableStates    prunableJSON          `json:"prunable_states"`            // where instances are pruned
	OnMissingModel    string                `json:"on_missing_model"`           // `learn` or `reject`
	OnError           errorPolicyJSON       `json:"on_error"`                   // the error policy
	HistoryLimit      uint32                `json:"history_limit"`              // steps that are kept for each instance
	Model             string                `json:"model"`                      // what the model begins with: `specification` or `learned`
	CauseTimeout      *string               `json:"cause_timeout,omitempty"`    // a duration; absent for the default
	ClockTolerance    string                `json:"clock_tolerance,omitempty"`  // a duration, or `any`; absent for the default
	EventTimes        string                `json:"event_times,omitempty"`      // `exact`; absent for the default
	Parts             []partJSON            `json:"parts,omitempty"`            // only for a specification in parts
	Description       string                `json:"description,omitempty"`      // absent without one
	Stays             []stayJSON            `json:"stays,omitempty"`            // the lines with `in`, whose loops are among the transitions; absent without any
	specRulesJSON
}

// partJSON is one of the parts of a specification, which run concurrently.
type partJSON struct {
	Name         string                `json:"name"`            // the name of the part
	InitialState string                `json:"initial_state"`   // where it begins
	Transitions  []view.TransitionJSON `json:"transitions"`     // its transitions
	Stays        []stayJSON            `json:"stays,omitempty"` // its lines with `in`; absent without any
}

// stayJSON has actions that keep the state.
type stayJSON struct {
	Actions []string `json:"actions"` // at least one
	States  []string `json:"states"`  // empty for any
}

func stayToJSON(s *typesv1.Stay) stayJSON {
	return stayJSON{Actions: s.GetActions(), States: append([]string{}, s.GetStates()...)}
}

// prunableJSON selects the states in which instances may be pruned: states is
// filled for the kind "list" only.
type prunableJSON struct {
	Kind   string   `json:"kind"`   // `none`, `all`, `terminal` or `list`
	States []string `json:"states"` // the states of a list
}

// errorPolicyJSON has for each reason whether Spex accepts or rejects the step of a caller.
type errorPolicyJSON struct {
	DeviationStillEquivalent string `json:"deviation_still_equivalent"` // `accept` or `reject`
	DeviationNotEquivalent   string `json:"deviation_not_equivalent"`   // `accept` or `reject`
	TransitionTimeout        string `json:"transition_timeout"`         // `accept` or `reject`
	CoverageGap              string `json:"coverage_gap"`               // `accept` or `reject`
	Rule                     string `json:"rule"`                       // `accept` or `reject`
}

// specInfoJSON is one element of the answer of spec list.
type specInfoJSON struct {
	Name        string          `json:"name"`        // the name of the specification
	Version     uint64          `json:"version"`     // its version
	States      uint32          `json:"states"`      // the number of states
	Transitions uint32          `json:"transitions"` // the number of transitions
	AppliedAt   view.JSONTime   `json:"applied_at"`  // the time of the newest version
	Model       *view.ModelJSON `json:"model"`       // its model
	FirstModel  string          `json:"first_model"` // `specification` or `learned`
}

// specDeletedJSON is the answer of spec delete.
type specDeletedJSON struct {
	Name         string `json:"name"`    // the name of the specification
	Deleted      bool   `json:"deleted"` // always true: the command fails if there is no such specification
	CatalogIndex uint64 `json:"catalog_index"`
}

// lintJSON is one element of the answer of spec lint: one file.
type lintJSON struct {
	File     string        `json:"file"`
	Name     string        `json:"name"`     // the name of the specification; empty unless valid
	Valid    bool          `json:"valid"`    // the file is a specification; if not, the exit status is 1
	Findings []findingJSON `json:"findings"` // what is wrong or suspicious
}

// findingJSON is one finding of lint. Line and column are 0 for a finding about the whole file.
type findingJSON struct {
	Severity string `json:"severity"` // `error`, `warning` or `note`
	Code     string `json:"code"`     // a stable code, such as `UNREACHABLE_STATE`
	Line     int    `json:"line"`     // 0 for the whole file
	Column   int    `json:"column"`   // 0 for the whole file
	Message  string `json:"message"`  // human-readable
	Hint     string `json:"hint"`     // what to do; may be empty
}

// SpecInfoToJSON converts an element of a list of specifications, which may be nil.
func SpecInfoToJSON(s *spexv1.SpecificationInfo) specInfoJSON {
	out := specInfoJSON{
		Name:        s.GetName(),
		Version:     s.GetVersion(),
		States:      s.GetStates(),
		Transitions: s.GetTransitions(),
		AppliedAt:   view.TimeJSON(s.GetAppliedAt()),
		FirstModel:  view.EnumName(s.GetFirstModel().String(), "FIRST_MODEL_"),
	}
	if s.GetModel() != nil {
		m := view.ModelToJSON(s.GetModel())
		out.Model = &m
	}
	return out
}

// durationJSON returns a duration in the syntax of specifications, or nil for 0, which means never.
func durationJSON(d time.Duration) *string {
	if d == 0 {
		return nil
	}
	s := d.String()
	return &s
}

func specToJSON(s *spec.Specification, version uint64) specJSON {
	m := s.Proto()
	policy := m.GetErrorPolicy()
	action := func(a typesv1.ErrorAction) string { return view.EnumName(a.String(), "ERROR_ACTION_") }
	return specJSON{
		Name:              s.Name,
		Version:           version,
		InitialState:      s.InitialState,
		States:            append([]string{}, s.States()...),
		TerminalStates:    append([]string{}, s.Terminal()...),
		Transitions:       cli.MapSlice(m.GetTransitions(), view.TransitionToJSON),
		TransitionTimeout: durationJSON(s.TransitionTimeout),
		TimeoutInTerminal: s.TimeoutInTerminalStates,
		PruneTimeout:      durationJSON(s.PruneTimeout),
		PrunableStates: prunableJSON{
			Kind:   view.EnumName(m.GetPrunableStates().GetKind().String(), "KIND_"),
			States: append([]string{}, s.Prunable.States...),
		},
		OnMissingModel: view.EnumName(m.GetOnMissingModel().String(), "ON_MISSING_MODEL_"),
		OnError: errorPolicyJSON{
			DeviationStillEquivalent: action(policy.GetDeviationStillEquivalent()),
			DeviationNotEquivalent:   action(policy.GetDeviationNotEquivalent()),
			TransitionTimeout:        action(policy.GetTransitionTimeout()),
			CoverageGap:              action(s.Policy.CoverageGap),
			Rule:                     action(cmp.Or(s.RulePolicy, typesv1.ErrorAction_ERROR_ACTION_REJECT)),
		},
		Description:    s.Description,
		Stays:          cli.MapSlice(m.GetStays(), stayToJSON),
		specRulesJSON:  specRulesToJSON(m),
		HistoryLimit:   s.HistoryLimit,
		Model:          view.EnumName(s.FirstModel.String(), "FIRST_MODEL_"),
		CauseTimeout:   durationJSON(m.GetCauseTimeout().AsDuration()),
		ClockTolerance: s.ClockToleranceText(),
		EventTimes:     s.EventTimesText(),
		Parts: cli.MapSlice(m.GetParts(), func(p *typesv1.SpecificationPart) partJSON {
			return partJSON{Name: p.GetName(), InitialState: p.GetInitialState(), Transitions: cli.MapSlice(p.GetTransitions(), view.TransitionToJSON),
				Stays: cli.MapSlice(p.GetStays(), stayToJSON)}
		}),
	}
}
