package amend

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/spec"
)

// AddRule adds a rule after the others.
func (d *Draft) AddRule(r spec.Rule, comment string) error {
	want := *d.Spec
	want.Rules = []spec.Rule{r}
	text, err := want.YAML()
	if err != nil {
		return err
	}
	alone, err := readDocument(text)
	if err != nil {
		return err
	}
	b := alone.blockOf(alone.at(Path{"rules", "0"}))
	lines := []string{"# " + oneLine(comment)}
	for i := b.first; i <= b.last; i++ {
		lines = append(lines, strings.TrimPrefix(alone.line(i), b.indent))
	}
	edits, err := d.doc.appendLines("rules", lines)
	if err != nil {
		return err
	}
	want.Rules = append(slices.Clip(d.Spec.Rules), r)
	return d.change(edits, &want, fmt.Sprintf("rule %q is new", r.Name))
}

// AllowAnywhere allows some actions in every state, as steps that keep the state: {action: [...], in: any}.
func (d *Draft) AllowAnywhere(actions []string, comment string) error {
	edits, err := d.doc.appendLines("transitions", []string{"# " + oneLine(comment), "- {action: " + d.doc.list(actions) + ", in: any}"})
	if err != nil {
		return err
	}
	return d.write(nil, edits...)
}
