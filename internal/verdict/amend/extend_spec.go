package amend

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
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

// Declare lets rules read a field that the specification does not declare yet.
func (d *Draft) Declare(name string, kind typesv1.DataType) error {
	word := strings.ToLower(strings.TrimPrefix(kind.String(), "DATA_TYPE_"))
	edits, err := d.doc.put(Path{"data", name}, d.doc.name(word))
	if err != nil {
		return err
	}
	want := *d.Spec
	want.Data = map[string]typesv1.DataType{name: kind}
	maps.Copy(want.Data, d.Spec.Data)
	return d.change(edits, &want, fmt.Sprintf("rules may read the field %q", name))
}

// AllowAnywhere adds actions that keep the state, in any state.
func (d *Draft) AllowAnywhere(actions []string, comment string) error {
	edits, err := d.doc.appendLines("transitions", []string{"# " + oneLine(comment), "- {action: " + d.doc.list(actions) + ", in: any}"})
	if err != nil {
		return err
	}
	return d.write(nil, edits...)
}
