package compare

import (
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/lts"
	"github.com/spexio/spex/internal/lts/explain"
	"github.com/spexio/spex/internal/lts/hml"
	"github.com/spexio/spex/internal/model"
)

// reportJSON is how two systems compare.
type reportJSON struct {
	Left        string             `json:"left"`                   // the first file; in `spex check`, the specification
	Right       string             `json:"right"`                  // the second file; in `spex check`, the model
	Equivalence string             `json:"equivalence"`            // such as `branching`
	Holds       *bool              `json:"holds"`                  // the result; null if it was not found within the limits
	Grade       *string            `json:"grade"`                  // null if only the result was requested
	Summary     string             `json:"summary"`                // one human-readable sentence
	Strongest   *string            `json:"strongest"`              // the strongest equivalence that holds
	Ladder      []rungJSON         `json:"ladder"`                 // each equivalence, strongest first; empty if only the result was requested
	Extra       *traceJSON         `json:"extra_trace"`            // a shortest trace that only the right system has
	Missing     *traceJSON         `json:"missing_trace"`          // a shortest trace that only the left system has
	Formula     *formulaJSON       `json:"formula"`                // true of the left system, and false of the right one
	Coverage    *view.CoverageJSON `json:"coverage"`               // what the right system shows of the left one
	LeftOut     *string            `json:"left_out"`               // why parts are missing: limits, or the size of the systems
	NotCompared []string           `json:"not_compared,omitempty"` // in `spex diff` of two specifications: the rules, timeouts and settings that differ, with `-` for the left file and `+` for the right; absent if none do

	// missing is the sentence about Missing, for people.
	missing string
}

// rungJSON is the result for one equivalence. LeftInRight and RightInLeft are its two directions. null
// means that the answer was not found within the limits, or that the equivalence has no directions.
type rungJSON struct {
	Equivalence string `json:"equivalence"`   // its name
	Holds       *bool  `json:"holds"`         // null if unknown
	LeftInRight *bool  `json:"left_in_right"` // for simulations and traces: the right system can do all that the left one can
	RightInLeft *bool  `json:"right_in_left"` // the reverse
}

// traceJSON is a run of one system that the other cannot follow to its end.
type traceJSON struct {
	Actions []string      `json:"actions"` // visible actions; the other system has all but the last
	Start   string        `json:"start"`   // the first state of a run with this trace
	Run     []runStepJSON `json:"run"`     // the steps of that run
	Instead []string      `json:"instead"` // what the other system can do instead of the last action
}

type runStepJSON struct {
	Action   string `json:"action"`
	Internal bool   `json:"internal"` // the action is the internal one
	State    string `json:"state"`    // the state after the step
}

// formulaJSON is a formula that is true of the left system and false of the right one.
type formulaJSON struct {
	Depth    int          `json:"depth"`    // nested observations; no formula has fewer
	Words    []string     `json:"words"`    // its meaning, human-readable
	HML      string       `json:"hml"`      // in Hennessy-Milner logic
	MCF      string       `json:"mcf"`      // for the mCRL2 toolset
	Document hml.Document `json:"document"` // as a graph
}

// answerJSON is true, false or null.
func answerJSON(a lts.Answer) *bool {
	yes := a == lts.Yes
	if a == lts.Unknown {
		return nil
	}
	return &yes
}

// reportDocument turns a report into its JSON form.
func reportDocument(left, right string, r *explain.Report, o explain.Options) *reportJSON {
	out := &reportJSON{
		Left: left, Right: right, Equivalence: r.Equivalence.String(), Holds: answerJSON(r.Holds), Grade: cli.Optional(r.Grade),
		Summary: r.Summary, Ladder: []rungJSON{}, Extra: traceDocument(r.Extra), Missing: traceDocument(r.Missing), LeftOut: cli.Optional(r.LeftOut),
	}
	if r.Missing != nil {
		out.missing = r.Missing.Forbidden(o.Left, o.Right)
	}
	if r.AnyHolds {
		out.Strongest = cli.Optional(r.Strongest.String())
	}
	for _, rung := range r.Ladder {
		out.Ladder = append(out.Ladder, rungJSON{
			Equivalence: rung.Equivalence.String(), Holds: answerJSON(rung.Holds),
			LeftInRight: answerJSON(rung.LeftInRight), RightInLeft: answerJSON(rung.RightInLeft),
		})
	}
	if f := r.Formula; f != nil {
		out.Formula = &formulaJSON{Depth: f.Depth(), Words: f.Words, HML: f.Text(f.Names), MCF: f.MCF(f.Names), Document: f.Document(f.Names)}
	}
	if c := r.Coverage; c != nil {
		out.Coverage = &view.CoverageJSON{Shown: c.Shown, Total: c.Total, Missing: []view.TransitionJSON{}}
		for _, t := range c.Missing {
			out.Coverage.Missing = append(out.Coverage.Missing, view.TransitionJSON(t))
		}
	}
	return out
}

func traceDocument(t *explain.Trace) *traceJSON {
	if t == nil {
		return nil
	}
	out := &traceJSON{Actions: t.Actions, Start: t.Start, Run: []runStepJSON{}, Instead: append([]string{}, t.Instead...)}
	for _, s := range t.Run {
		out.Run = append(out.Run, runStepJSON{Action: s.Action, Internal: s.Internal, State: s.State})
	}
	return out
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

	// compared is what happened.Read has returned.
	compared []model.Transition
}
