package amend

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Mapping is the document of a valid mapping of spex ingest. It is immutable: each change returns another one.
type Mapping struct {
	Document []byte `yaml:"-"`
	Steps    []MappingStep
	// Revision is the value of the key revision. Changes describes the changes that Count, Ignore and Revise have made so far.
	Revision string
	Changes  []string `yaml:"-"`

	doc *yamlDocument
}

// MappingStep is one entry under steps in a mapping, reduced to the keys that say which rows count. Its values are the expressions as they
// are written, not evaluated.
type MappingStep struct {
	Spec, Table, State, Once, Action, Undo string
	Data                                   map[string]string
	// Ignore is the value of the key ignore: a list of the values that are known and do not count, the word "any", or nil.
	Ignore any
}

// NewMapping parses the document of a mapping, which must be valid.
func NewMapping(data []byte) (*Mapping, error) {
	doc, err := readDocument(data)
	if err != nil {
		return nil, err
	}
	m := &Mapping{doc: doc}
	err = doc.root.Decode(m)
	m.Document = data
	return m, err
}

// ActionName returns the action of a step, or "" unless that is a fixed text.
func (s MappingStep) ActionName() string {
	name, _ := strconv.Unquote(s.Action)
	return name
}

var quotedText = regexp.MustCompile(`"(?:\\.|[^"\\])*"`)

// Counted finds in the condition s.Once a comparison of expression with texts, such as `row.status in ["paid", "sent"]`. It returns these
// texts and the whole comparison. Both are empty if there is none.
func (s MappingStep) Counted(expression string) (values []string, comparison string) {
	text := quotedText.String()
	pattern := fmt.Sprintf(`(?:^|&& )(%s (== %s|in \[%[2]s(?:, %[2]s)*\]))`, regexp.QuoteMeta(expression), text)
	found := regexp.MustCompile(pattern).FindStringSubmatch(s.Once)
	if found == nil {
		return nil, ""
	}
	for _, quoted := range quotedText.FindAllString(found[2], -1) {
		value, _ := strconv.Unquote(quoted) // a literal that Go cannot read matches no value
		values = append(values, value)
	}
	return values, found[1]
}

// Lacks reports whether the step does not know a value of an expression: s.Once compares the expression with texts, and the value is
// neither among these nor in s.Ignore.
func (s MappingStep) Lacks(expression, value string) bool {
	counted, _ := s.Counted(expression)
	return len(counted) > 0 && !slices.Contains(counted, value) && !slices.Contains(s.ignored(), value)
}

func (s MappingStep) ignored() (values []string) {
	list, _ := s.Ignore.([]any)
	for _, value := range list {
		values = append(values, fmt.Sprint(value))
	}
	return values
}

// Count returns the mapping in which m.Steps[i] also counts the rows where expression has the given value. It extends the comparison that
// Counted finds.
func (m *Mapping) Count(i int, expression, value, comment string) (*Mapping, error) {
	s := m.Steps[i]
	values, comparison := s.Counted(expression)
	var quoted []string
	for _, v := range append(values, value) {
		quoted = append(quoted, strconv.Quote(v))
	}
	once := strings.Replace(s.Once, comparison, expression+" in ["+strings.Join(quoted, ", ")+"]", 1)
	description := fmt.Sprintf("rows of %s in %q count like those in %s", s.Table, value, strings.Join(quoted[:len(values)], " or "))
	return m.set(m.stepNode(i), "once", m.doc.scalar(once), comment, description)
}

// Ignore returns the mapping with a value added to the list ignore of m.Steps[i]. A step without that list needs none, and stays as it is.
func (m *Mapping) Ignore(i int, value, comment string) (*Mapping, error) {
	s := m.Steps[i]
	if _, isList := s.Ignore.([]any); !isList {
		return m, nil
	}
	var names []string
	for _, v := range append(s.ignored(), value) {
		names = append(names, m.doc.scalar(v))
	}
	description := fmt.Sprintf("rows of %s with %q are known, and do not count for %s", s.Table, value, s.ActionName())
	return m.set(m.stepNode(i), "ignore", "["+strings.Join(names, ", ")+"]", comment, description)
}

// Revise returns the mapping with the next revision number, so that spex ingest takes the file by itself and reads the existing rows again.
func (m *Mapping) Revise() (*Mapping, error) {
	number, _ := strconv.Atoi(m.Revision) // any other text is followed by 1
	next := strconv.Itoa(number + 1)
	return m.set(m.doc.root, "revision", next, "", "revision "+next+": spex ingest takes this file by itself, and reads the existing rows again")
}

func (m *Mapping) stepNode(i int) *yaml.Node {
	_, steps := field(m.doc.root, "steps")
	if steps.Kind != yaml.SequenceNode {
		return steps // setField refuses an alias
	}
	return steps.Content[i]
}

func (m *Mapping) set(owner *yaml.Node, name, value, comment, description string) (*Mapping, error) {
	edits, err := m.doc.setField(owner, name, value, comment)
	if err != nil {
		return nil, err
	}
	data, err := m.doc.edited(edits)
	if err != nil {
		return nil, err
	}
	next, err := NewMapping(data)
	if err != nil || len(next.Steps) != len(m.Steps) {
		return nil, errors.Join(errNotation, err)
	}
	next.Changes = m.Changes
	if !slices.Contains(m.Changes, description) {
		next.Changes = append(slices.Clip(m.Changes), description)
	}
	return next, nil
}
