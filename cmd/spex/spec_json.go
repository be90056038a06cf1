package main

import (
	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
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
			return specRuleJSON{Name: r.Name, Description: r.Description, Actions: r.Actions, Per: r.Per, Require: r.Require, Expect: r.Expect, Within: r.Within}
		}),
		Timeouts: cli.MapSlice(m.GetTimeouts(), func(t *typesv1.StateTimeout) stateTimeoutJSON {
			return stateTimeoutJSON{State: t.State, Timeout: durationJSON(t.Timeout.AsDuration())}
		}),
	}
}
