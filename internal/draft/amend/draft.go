package amend

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Draft is the document of a specification while it is changed step by step, for example by Allow and then SetTimeout. Spec is always the
// parsed form of Document, and a change that fails leaves the draft as it was. A Draft is not safe for concurrent use.
type Draft struct {
	Document []byte
	// Spec is what Document means.
	Spec *spec.Specification
	// Changes describes each change of a rule, a timeout or an initial state.
	Changes []string
	// Warnings has side effects that the user should know of.
	Warnings []string

	file string
	doc  *yamlDocument
}

// NewDraft makes a draft from the document data, which has the name file in errors. It fails if spec.Parse refuses the document.
func NewDraft(file string, data []byte) (*Draft, error) {
	d := &Draft{file: file}
	return d, d.read(data)
}

func (d *Draft) read(data []byte) error {
	s, err := spec.Parse(d.file, data)
	if err != nil {
		return err
	}
	doc, err := readDocument(data)
	if err != nil {
		return fmt.Errorf("%s: %w", d.file, err)
	}
	d.Document, d.Spec, d.doc = data, s, doc
	return nil
}

// change applies edits and adds description to d.Changes. It fails and leaves d as it was unless the edited document means exactly the
// specification want.
func (d *Draft) change(edits []textEdit, want *spec.Specification, description string) error {
	data, err := d.doc.edited(edits)
	if err != nil {
		return err
	}
	next := *d
	if err := next.read(data); err != nil {
		return invalidResult(err)
	}
	if !proto.Equal(next.Spec.Proto(), want.Proto()) {
		return errNotation
	}
	*d = next
	d.Changes = append(d.Changes, description)
	return nil
}

// invalidResult wraps the error from parsing an edited document. It drops the line number, which refers to a text that the user never sees.
func invalidResult(err error) error {
	if problem, ok := errors.AsType[*spec.ParseError](err); ok {
		err = errors.New(problem.Message)
	}
	return fmt.Errorf("the file would not be valid: %w; change it by hand", err)
}

// ruleNodes returns the YAML nodes of the list of rules, and of the rule with the index i.
func (d *Draft) ruleNodes(i int) (list, rule *yaml.Node, err error) {
	_, list = field(d.doc.root, "rules")
	if list == nil || list.Kind != yaml.SequenceNode {
		return nil, nil, errNotation
	}
	return list, list.Content[i], nil
}

// DropRule comments out the rule d.Spec.Rules[i], and writes comment above it.
func (d *Draft) DropRule(i int, comment string) error {
	list, rule, err := d.ruleNodes(i)
	if err != nil {
		return err
	}
	edits := d.doc.commentOut(list, rule, comment)
	if len(list.Content) == 1 && list.Style&yaml.FlowStyle == 0 { // a key without a list is not valid
		key, _ := field(d.doc.root, "rules")
		edits = append(edits, insert(d.doc.offset(key), "# "))
	}
	want := *d.Spec
	want.Rules = slices.Delete(slices.Clone(want.Rules), i, i+1)
	return d.change(edits, &want, fmt.Sprintf("rule %q is switched off", d.Spec.Rules[i].Name))
}

// NarrowRule replaces the requirement of d.Spec.Rules[i] with the expression kept. It names the expression dropped, the rest of the old
// requirement, in the comment above it.
func (d *Draft) NarrowRule(i int, kept, dropped, comment string) error {
	_, rule, err := d.ruleNodes(i)
	if err != nil {
		return err
	}
	edits, err := d.doc.setField(rule, "require", d.doc.scalar(kept), fmt.Sprintf("%s (switched off: %s)", comment, dropped))
	if err != nil {
		return err
	}
	want := *d.Spec
	want.Rules = slices.Clone(want.Rules)
	want.Rules[i].Require = kept
	return d.change(edits, &want, fmt.Sprintf("rule %q no longer requires %s; its other conditions stay", want.Rules[i].Name, dropped))
}

// SetWhen sets the condition (when) of d.Spec.Rules[i], so that the rule no longer applies in some case. exception describes that case in
// words, for the rule's description and for d.Changes.
func (d *Draft) SetWhen(i int, when, exception, comment string) error {
	r := d.Spec.Rules[i]
	r.When = when
	change := fmt.Sprintf("rule %q does not apply if %s, and stays for all others", r.Name, exception)
	return d.loosen(i, r, ruleLoosening{key: "when", value: when, sentence: "Not if " + exception + ".", change: change}, comment)
}

// ExcuseConditions replaces the requirement of d.Spec.Rules[i] with require, in which some conditions need not hold in some case. excused
// has these conditions, and exception describes that case in words, for the rule's description and for d.Changes.
func (d *Draft) ExcuseConditions(i int, require, excused, exception, comment string) error {
	r := d.Spec.Rules[i]
	r.Require = require
	sentence := fmt.Sprintf("With an exception if %s.", exception)
	change := fmt.Sprintf("rule %q no longer checks %s if %s; all else stays", r.Name, excused, exception)
	return d.loosen(i, r, ruleLoosening{key: "require", value: require, sentence: sentence, change: change}, comment)
}

// ruleLoosening is a change that makes a rule more lenient: a new value for one of its keys, a sentence to append to its description, and
// an entry for Draft.Changes.
type ruleLoosening struct{ key, value, sentence, change string }

// loosen applies l to the rule with the index i. r is the rule that must result, still with its old description. A rule without a
// description gets none.
func (d *Draft) loosen(i int, r spec.Rule, l ruleLoosening, comment string) error {
	_, rule, err := d.ruleNodes(i)
	if err != nil {
		return err
	}
	edits, err := d.doc.setField(rule, l.key, d.doc.scalar(l.value), comment)
	if err != nil {
		return err
	}
	described := strings.TrimSpace(r.Description + " " + l.sentence)
	if more, err := d.doc.setField(rule, "description", d.doc.scalar(described), ""); err == nil && r.Description != "" {
		r.Description = described
		edits = append(edits, more...)
	}
	want := *d.Spec
	want.Rules = slices.Clone(want.Rules)
	want.Rules[i] = r
	return d.change(edits, &want, l.change)
}

// RenameAction changes the action of the transition t, which must have a list element of its own in the file. It fails if a rule refers to
// the old action, or if the new action is in use.
func (d *Draft) RenameAction(t spec.Transition, action string) error {
	isAbout := func(r spec.Rule) bool { return slices.Contains(r.Actions, t.Action) || dependsOnAction(r, t.Action) }
	if slices.ContainsFunc(d.Spec.Rules, isAbout) || slices.Contains(d.Spec.Actions(), action) {
		return fmt.Errorf("the action of %s cannot become %q, since one of the two is in use", t, action)
	}
	node := d.actionNode(t)
	i := slices.Index(d.Spec.Transitions, t)
	if node == nil || i < 0 {
		return errNotation
	}
	end, err := d.doc.endOfValue(node)
	if err != nil {
		return err
	}
	want := *d.Spec
	want.Transitions = slices.Clone(want.Transitions)
	want.Transitions[i].Action = action
	d.Changes = slices.Clip(d.Changes) // the draft may be one of several copies
	description := fmt.Sprintf("rules know the change from %s to %s as %q", t.From, t.To, action)
	return d.change([]textEdit{{d.doc.offset(node), end, d.doc.scalar(action)}}, &want, description)
}

// actionNode returns the YAML node of the action in the list element that has exactly the transition t, or nil.
func (d *Draft) actionNode(t spec.Transition) *yaml.Node {
	_, list := field(d.doc.root, "transitions")
	if list == nil {
		return nil
	}
	for _, element := range list.Content {
		values := element.Content
		if element.Kind == yaml.MappingNode {
			_, from := field(element, "from")
			_, action := field(element, "action")
			_, to := field(element, "to")
			values = []*yaml.Node{from, action, to}
		}
		has := func(n *yaml.Node, text string) bool { return n != nil && n.Value == text }
		if slices.EqualFunc(values, []string{t.From, t.Action, t.To}, has) {
			return values[1]
		}
	}
	return nil
}

// Declare adds a field with a type to the data of the specification, so that rules can read it. The field must not be declared yet.
func (d *Draft) Declare(name string, as typesv1.DataType) error {
	typeName := d.doc.scalar(strings.ToLower(strings.TrimPrefix(as.String(), "DATA_TYPE_")))
	owner, key, value := d.doc.root, "data", "{"+d.doc.scalar(name)+": "+typeName+"}"
	if _, data := field(owner, "data"); data != nil {
		owner, key, value = data, name, typeName
	}
	edits, err := d.doc.setField(owner, key, value, "")
	if err != nil {
		return err
	}
	want := *d.Spec
	want.Data = map[string]typesv1.DataType{name: as}
	maps.Copy(want.Data, d.Spec.Data)
	return d.change(edits, &want, fmt.Sprintf("rules may read the field %q", name))
}

// SetWithin sets the time limit (within) of the rule d.Spec.Rules[i], and names the old limit in the comment above it.
func (d *Draft) SetWithin(i int, limit time.Duration, comment string) error {
	_, rule, err := d.ruleNodes(i)
	if err != nil {
		return err
	}
	old := d.Spec.Rules[i]
	text := spec.FormatDuration(limit)
	edits, err := d.doc.setField(rule, "within", d.doc.scalar(text), fmt.Sprintf("%s (the limit was %s)", comment, old.Within))
	if err != nil {
		return err
	}
	want := *d.Spec
	want.Rules = slices.Clone(want.Rules)
	want.Rules[i].Within = text
	return d.change(edits, &want, fmt.Sprintf("rule %q allows %s instead of %s", old.Name, text, old.Within))
}

// Timeout returns the time limit in a state, or 0. renewed is set if a loop restarts the time, as a heartbeat does.
func (d *Draft) Timeout(state string) (limit time.Duration, renewed bool) {
	if own, has := d.Spec.Timeouts[state]; has {
		return own, false
	}
	loops := func(t spec.Transition) bool { return t.From == state && t.To == state }
	return d.Spec.TransitionTimeout, slices.ContainsFunc(d.Spec.Moves(), loops)
}

// SetTimeout sets the time limit in a state; 0 means none. Other states keep their limits, with one exception: if a loop restarts the time
// in this state, SetTimeout changes transition_timeout, since only that setting can restart.
func (d *Draft) SetTimeout(state string, limit time.Duration, comment string) error {
	old, renewed := d.Timeout(state)
	text := "none"
	if limit > 0 {
		text = spec.FormatDuration(limit)
	}
	want := *d.Spec
	subject := "transition_timeout"
	owner := d.doc.root
	name, value := subject, d.doc.scalar(text)
	if renewed && limit > 0 {
		want.TransitionTimeout = limit
	} else {
		subject = fmt.Sprintf("the timeout in %q", state)
		want.Timeouts = map[string]time.Duration{}
		maps.Copy(want.Timeouts, d.Spec.Timeouts)
		want.Timeouts[state] = limit
		if _, timeouts := field(owner, "timeouts"); timeouts != nil {
			owner, name = timeouts, state
		} else {
			name, value = "timeouts", "{"+d.doc.scalar(state)+": "+value+"}"
		}
	}
	edits, err := d.doc.setField(owner, name, value, fmt.Sprintf("%s (%s was %s)", comment, subject, spec.FormatDuration(old)))
	if err != nil {
		return err
	}
	return d.change(edits, &want, fmt.Sprintf("%s is %s instead of %s", subject, text, spec.FormatDuration(old)))
}

// LimitFor suggests a time limit, given the longest wait that was correct: twice that wait, rounded up to whole days, hours, minutes or
// seconds.
func LimitFor(wait time.Duration) time.Duration {
	const day = 24 * time.Hour
	wait = min(wait, 100*365*day) // twice as much fits a duration
	unit := time.Second
	for _, larger := range []time.Duration{time.Minute, time.Hour, day} {
		if wait >= larger {
			unit = larger
		}
	}
	return (2*wait + unit - 1).Truncate(unit)
}
