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

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// Draft is a document while it is amended. A change that fails leaves the draft as it was. A Draft is for one goroutine.
type Draft struct {
	Document []byte
	// Spec is what Document means.
	Spec *spec.Specification
	// Changes describes each change of a rule, a timeout or an initial state.
	Changes []string
	// Warnings has side effects that the user should know of.
	Warnings []string

	file string
	doc  *document
}

// NewDraft reads a document. The error is that of spec.Parse.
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

// change makes edits if the document then means the wanted specification.
func (d *Draft) change(edits []edit, want *spec.Specification, description string) error {
	data, err := d.doc.edited(edits)
	if err != nil {
		return err
	}
	next := *d
	if err := next.read(data); err != nil {
		return invalid(err)
	}
	if !proto.Equal(next.Spec.Proto(), want.Proto()) {
		return errNotation
	}
	*d = next
	d.Changes = append(d.Changes, description)
	return nil
}

// invalid words the error of a changed document. Its line numbers are of a text that the user never sees.
func invalid(err error) error {
	if problem, ok := errors.AsType[*spec.ParseError](err); ok {
		err = errors.New(problem.Message)
	}
	return fmt.Errorf("the file would not be valid: %w; change it by hand", err)
}

// ruleNodes returns the list of rules, and its element at a position.
func (d *Draft) ruleNodes(i int) (list, rule *yaml.Node, err error) {
	_, list = field(d.doc.root, "rules")
	if list == nil || list.Kind != yaml.SequenceNode {
		return nil, nil, errNotation
	}
	return list, list.Content[i], nil
}

// DropRule turns the rule at a position of Spec.Rules into a comment.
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

// NarrowRule leaves only the expression kept to the rule at a position of Spec.Rules. The expression dropped becomes a comment.
func (d *Draft) NarrowRule(i int, kept, dropped, comment string) error {
	_, rule, err := d.ruleNodes(i)
	if err != nil {
		return err
	}
	edits, err := d.doc.setField(rule, "require", d.doc.name(kept), fmt.Sprintf("%s (switched off: %s)", comment, dropped))
	if err != nil {
		return err
	}
	want := *d.Spec
	want.Rules = slices.Clone(want.Rules)
	want.Rules[i].Require = kept
	return d.change(edits, &want, fmt.Sprintf("rule %q no longer requires %s; its other conditions stay", want.Rules[i].Name, dropped))
}

// SetWhen gives the rule at a position of Spec.Rules another condition, which leaves out what an exception says in words.
func (d *Draft) SetWhen(i int, when, exception, comment string) error {
	r := d.Spec.Rules[i]
	r.When = when
	change := fmt.Sprintf("rule %q does not apply if %s, and stays for all others", r.Name, exception)
	return d.loosen(i, r, loosening{key: "when", value: when, sentence: "Not if " + exception + ".", change: change}, comment)
}

// ExcuseConditions gives the rule at a position of Spec.Rules another requirement. In that, the excused conditions need not hold in the
// case that an exception says in words.
func (d *Draft) ExcuseConditions(i int, require, excused, exception, comment string) error {
	r := d.Spec.Rules[i]
	r.Require = require
	sentence := fmt.Sprintf("With an exception if %s.", exception)
	change := fmt.Sprintf("rule %q no longer checks %s if %s; all else stays", r.Name, excused, exception)
	return d.loosen(i, r, loosening{key: "require", value: require, sentence: sentence, change: change}, comment)
}

// A loosening is a new value for one key of a rule, with a sentence for the description of the rule, and a line for Changes.
type loosening struct{ key, value, sentence, change string }

// loosen makes r of the rule at a position.
func (d *Draft) loosen(i int, r spec.Rule, l loosening, comment string) error {
	_, rule, err := d.ruleNodes(i)
	if err != nil {
		return err
	}
	edits, err := d.doc.setField(rule, l.key, d.doc.name(l.value), comment)
	if err != nil {
		return err
	}
	described := strings.TrimSpace(r.Description + " " + l.sentence)
	if more, err := d.doc.setField(rule, "description", d.doc.name(described), ""); err == nil && r.Description != "" {
		r.Description = described
		edits = append(edits, more...)
	}
	want := *d.Spec
	want.Rules = slices.Clone(want.Rules)
	want.Rules[i] = r
	return d.change(edits, &want, l.change)
}

// RenameAction gives a transition that stands by itself in the file a new action. It fails if a rule is about the old action.
func (d *Draft) RenameAction(t spec.Transition, action string) error {
	isAbout := func(r spec.Rule) bool { return slices.Contains(r.Actions, t.Action) || remembers(r, t.Action) }
	if slices.ContainsFunc(d.Spec.Rules, isAbout) || slices.Contains(d.Spec.Actions(), action) {
		return fmt.Errorf("the action of %s cannot become %q, since one of the two is in use", t, action)
	}
	node := d.actionNode(t)
	i := slices.Index(d.Spec.Transitions, t)
	if node == nil || i < 0 {
		return errNotation
	}
	end, err := d.doc.endOfScalar(node)
	if err != nil {
		return err
	}
	want := *d.Spec
	want.Transitions = slices.Clone(want.Transitions)
	want.Transitions[i].Action = action
	d.Changes = slices.Clip(d.Changes) // the draft may be one of several copies
	description := fmt.Sprintf("rules know the change from %s to %s as %q", t.From, t.To, action)
	return d.change([]edit{{d.doc.offset(node), end, d.doc.name(action)}}, &want, description)
}

// actionNode returns the action of the element that has just one transition, or nil.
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

// Declare lets rules read a field that the specification does not declare yet.
func (d *Draft) Declare(name string, as typesv1.DataType) error {
	typeName := d.doc.name(strings.ToLower(strings.TrimPrefix(as.String(), "DATA_TYPE_")))
	owner, key, value := d.doc.root, "data", "{"+d.doc.name(name)+": "+typeName+"}"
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

// SetWithin sets the time limit of the rule at a position of Spec.Rules.
func (d *Draft) SetWithin(i int, limit time.Duration, comment string) error {
	_, rule, err := d.ruleNodes(i)
	if err != nil {
		return err
	}
	old := d.Spec.Rules[i]
	text := spec.FormatDuration(limit)
	edits, err := d.doc.setField(rule, "within", d.doc.name(text), fmt.Sprintf("%s (the limit was %s)", comment, old.Within))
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

// SetTimeout sets the time limit in a state; 0 means none. Other states keep theirs, unless a loop restarts the time: only
// transition_timeout can say that.
func (d *Draft) SetTimeout(state string, limit time.Duration, comment string) error {
	old, renewed := d.Timeout(state)
	text := "none"
	if limit > 0 {
		text = spec.FormatDuration(limit)
	}
	want := *d.Spec
	subject := "transition_timeout"
	owner := d.doc.root
	name, value := subject, d.doc.name(text)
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
			name, value = "timeouts", "{"+d.doc.name(state)+": "+value+"}"
		}
	}
	edits, err := d.doc.setField(owner, name, value, fmt.Sprintf("%s (%s was %s)", comment, subject, spec.FormatDuration(old)))
	if err != nil {
		return err
	}
	return d.change(edits, &want, fmt.Sprintf("%s is %s instead of %s", subject, text, spec.FormatDuration(old)))
}

// LimitFor returns the time limit for the longest wait that was right: twice that, rounded up to whole days, hours, minutes or seconds.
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
