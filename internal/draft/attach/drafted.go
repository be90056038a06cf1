package attach

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/spexio/spex/internal/draft/amend"
	"github.com/spexio/spex/internal/draft/guess"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/sys/safefile"
	"github.com/spexio/spex/internal/verdict/lookup"
)

// drafted is all that runs of attach have proposed for the files. What it has and the files lack, somebody has changed or
// removed, so no later run brings it back. It is stored as JSON, so the names of the fields must stay, also in guess.Options.
type drafted struct {
	Options guess.Options
	// Mapping has the results of partsOf.
	Mapping []string
	Specs   map[string]*draftedSpec
}

type draftedSpec struct {
	// Steps has the results of stepName, and the actions that keep the state.
	Steps      []string
	Timeouts   map[string]string
	Conditions []draftedCondition
}

// readDrafted returns nil if there is no such file, as after a run of v0.6.0.
func (d *Dir) readDrafted() (all *drafted, err error) {
	text, err := os.ReadFile(d.drafted())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &all)
	}
	if err != nil {
		return nil, fmt.Errorf("%s cannot be read, so restore or delete it: %w", d.drafted(), err)
	}
	return all, nil
}

func (d *Dir) writeDrafted(all *drafted) error {
	text, err := json.MarshalIndent(all, "", " ")
	if err != nil {
		return err
	}
	return safefile.WriteFile(d.drafted(), append(text, '\n'), 0o644)
}

// draftedOf returns what a first run has proposed.
func draftedOf(r *Result) (*drafted, error) {
	m, err := amend.NewMapping(r.Mapping())
	if err != nil {
		return nil, err
	}
	all := &drafted{Mapping: partsOf(m), Specs: map[string]*draftedSpec{}}
	for _, s := range r.Specs {
		all.Specs[s.Guard.Name] = draftedSpecOf(s.Spec)
	}
	return all, nil
}

func draftedSpecOf(s *spec.Specification) *draftedSpec {
	d := &draftedSpec{Timeouts: map[string]string{}}
	table := lookup.New(s.Proto())
	for _, state := range s.States() {
		if beginning := (spec.Transition{Action: spec.Initialisation, To: state}); amend.Allows(table, beginning) {
			d.Steps = append(d.Steps, stepName(beginning))
		}
	}
	for _, t := range s.Moves() {
		d.Steps = append(d.Steps, stepName(t))
	}
	for _, stay := range s.Stays {
		d.Steps = append(d.Steps, stay.Actions...)
	}
	for state, limit := range s.Timeouts {
		d.Timeouts[state] = spec.FormatDuration(limit)
	}
	for _, c := range conditionsOf(s, s.Rules...) {
		d.Conditions = append(d.Conditions, c.draftedCondition)
	}
	return d
}

func (d *draftedSpec) has(c *condition) bool { return slices.ContainsFunc(d.Conditions, c.is) }

func stepName(t spec.Transition) string {
	if t.From == "" {
		return "a beginning in " + t.To
	}
	return "from " + t.From + " to " + t.To
}
