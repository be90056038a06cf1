package mapping

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/spexio/spex/internal/ingest/expr"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/text/jsonrecords"
	"github.com/spexio/spex/internal/verdict/lookup"
)

// maxNamedValues bounds the unknown values of a field that a run remembers and names.
const maxNamedValues = 12

var (
	// statusField finds the names of fields whose values a program chooses, and not a person.
	statusField = regexp.MustCompile(`(?i)(status|state|stage|phase|type|kind)(_?(id|code|name))?$|^(event|action|level|result|outcome)(_?name)?$`)
	// plainWord finds the values of such a field that a detail may quote.
	plainWord = regexp.MustCompile(`^([A-Za-z][A-Za-z_.-]{0,47}|\d{1,3})$`)
)

// A vocabulary has the values that a mapping knows for a field by which the condition of a step chooses records. If the application
// renames a value, or the mapping misspells it, the condition is just false, and only the other value in the records shows that.
type vocabulary struct {
	*expr.Term
	known map[string]bool
	// takers has the other steps that take any value of the field.
	takers []*Step
	// isStatus is set for a statusField, and isMessage if the field has sentences, of which no mapping can list all.
	isStatus, isMessage bool
	// joined is set if a key leads to the field.
	joined bool
}

// ignored is the value of the key ignore.
type ignored struct {
	any    bool
	values []string
}

func (p parser) ignore(n *yaml.Node) (*ignored, error) {
	if target(n).Value == "any" {
		return &ignored{any: true}, nil
	}
	values, err := p.list("ignore", n, "write ignore: [pending, failed], or ignore: any")
	return &ignored{values: values}, err
}

// list reads texts. Without an error, it does not return nil.
func (p parser) list(what string, n *yaml.Node, hint string) ([]string, error) {
	if target(n).Kind != yaml.SequenceNode {
		return nil, p.fail(n, what+" must be a list", hint)
	}
	texts := []string{}
	for _, element := range target(n).Content {
		if target(element).Kind != yaml.ScalarNode {
			return nil, p.fail(element, "an element of "+what+" must be one value", hint)
		}
		texts = append(texts, target(element).Value)
	}
	return texts, nil
}

// choices returns the terms that choose records by a value of the application. t may be nil.
func choices(t *expr.Term) (found []*expr.Term) {
	if t == nil {
		return nil
	}
	for _, part := range slices.Concat(t.All, t.Any) {
		found = append(found, choices(part)...)
	}
	if t.Subject != nil && isChoice(t) {
		found = append(found, t)
	}
	return found
}

func isChoice(t *expr.Term) bool {
	if len(t.Subject.Paths()) == 0 || slices.Equal(t.Values, []string{""}) {
		return false
	}
	path := t.Subject.Paths()[0]
	switch path[0] {
	case "op":
		return len(t.Values[0]) > 1 // not that of a change of a row
	case "source", "_kafka":
		return !inEnvelope(path)
	}
	return !inEnvelope(path) && (!t.Numbers || isStatus(t.Subject))
}

// inEnvelope reports whether a source has put a field around what the application says.
func inEnvelope(path []string) bool {
	switch path[0] {
	case "before", "__op", "__table", "__deleted":
		return true
	case "source":
		return len(path) > 1
	case "_kafka":
		return !slices.Contains(path, "headers")
	}
	return false
}

func isStatus(x *expr.Expr) bool {
	return !slices.ContainsFunc(x.Paths(), func(path []string) bool { return !statusField.MatchString(path[len(path)-1]) })
}

// readsFieldOf reports whether two expressions have a field in common. x may be nil.
func (x *expression) readsFieldOf(other *expr.Expr) bool {
	return x != nil && shareField(x.Expr, other)
}

func shareField(a, b *expr.Expr) bool {
	return slices.ContainsFunc(a.Paths(), func(path []string) bool {
		return slices.ContainsFunc(b.Paths(), func(other []string) bool { return slices.Equal(path, other) })
	})
}

// findVocabularies gives the steps their vocabularies.
func (m *Mapping) findVocabularies() {
	for _, s := range m.Steps {
		if s.when != nil {
			s.terms = s.when.Terms()
		}
	}
	for _, s := range m.Steps {
		for _, t := range choices(s.terms) {
			if v := m.vocabularyOf(s, t); v != nil {
				s.vocabularies = append(s.vocabularies, v)
			}
		}
	}
}

// vocabularyOf returns nil if the mapping ignores all other values.
func (m *Mapping) vocabularyOf(s *Step, t *expr.Term) *vocabulary {
	v := &vocabulary{Term: t, known: map[string]bool{}, isStatus: isStatus(t.Subject)}
	v.isMessage = !v.isStatus && s.ignore == nil && strings.Contains(strings.Join(t.Values, ""), " ")
	v.joined = slices.ContainsFunc(t.Subject.Paths(), func(path []string) bool { return len(path) > 1 && m.keyOf(s.Table, path[1]) != nil })
	for _, o := range m.Steps {
		if !o.mayRead(s.Table) || t.Subject.ReadsItem() && !o.hasListOf(s) {
			continue
		}
		var values []string
		for _, other := range choices(o.terms) {
			if shareField(other.Subject, t.Subject) {
				values = append(values, other.Values...)
			}
		}
		reads := o.when.readsFieldOf(t.Subject) || o.state.readsFieldOf(t.Subject) || o.action.readsFieldOf(t.Subject)
		switch {
		case len(values) == 0 && reads && s.ignore == nil:
			v.takers = append(v.takers, o)
		case len(values) == 0 || o.ignore == nil:
		case o.ignore.any:
			return nil
		default:
			values = append(values, o.ignore.values...)
		}
		if o.when != nil {
			for _, c := range o.when.ComparisonsWith(t.Subject) {
				values = append(values, c.Text)
			}
		}
		for _, value := range values {
			v.known[value] = true
		}
	}
	return v
}

// IgnoredKeys returns Doubt.Key for each value that the mapping ignores on purpose.
func (m *Mapping) IgnoredKeys() (keys []uint64) {
	for _, s := range m.Steps {
		values := m.overrides.Ignore
		if s.ignore != nil {
			values = slices.Concat(s.ignore.values, values)
		}
		for _, value := range values {
			keys = append(keys, KeyOf("ignore", s.Table, value))
		}
	}
	return keys
}

// unknownInRecord returns a doubt if an unknown value keeps the present record from being a step.
func (p *Mapper) unknownInRecord(r *source.Record, find Lookup) *Doubt {
	for _, s := range p.m.Steps {
		mayBeStep := r.Kind == source.Change || r.Kind != source.Delete && s.state != nil
		if len(s.vocabularies) == 0 || !mayBeStep || !p.reaches(s) {
			continue
		}
		if d := p.unknownFor(s, find); d != nil {
			return d
		}
	}
	return nil
}

// UnknownInRow returns a doubt if an unknown value keeps an existing row from making a fact true.
func (p *Mapper) UnknownInRow(f *Fact, row jsonrecords.Value, find Lookup) *Doubt {
	if len(f.vocabularies) == 0 {
		return nil
	}
	p.record, p.err = expr.Record{JSON: `{"op":"r","after":` + row + f.sourceField()}, nil
	return p.unknownFor(f.Step, find)
}

func (p *Mapper) unknownFor(s *Step, find Lookup) (d *Doubt) {
	if !slices.ContainsFunc(s.vocabularies, func(v *vocabulary) bool { return v.joined || v.Subject.ReadsItem() || p.isUnknown(s, v) }) {
		return nil
	}
	look := func() {
		if meets(s.when.Expr, p.record) {
			return
		}
		if could, by := p.couldHold(s, s.terms); could && by != nil {
			d = p.doubtOf(s, by)
		}
	}
	p.eachJoined(s, find, look)
	if s.each != nil && d == nil {
		elements, _ := p.elementsOf(s) // a bad list is an error where the step is mapped
		p.eachElement(elements[:min(len(elements), MaxElements)], look)
	}
	p.err = nil // keys that lead to too many rows are an error where the step is mapped
	return d
}

// meets evaluates a condition on a copy of a record, so that it causes no warning.
func meets(condition *expr.Expr, r expr.Record) bool {
	holds, err := condition.Holds(&r)
	return holds && err == nil
}

// couldHold reports whether a term would hold if unknown values stood for the wanted ones, and returns the vocabulary of such a value.
func (p *Mapper) couldHold(s *Step, t *expr.Term) (could bool, by *vocabulary) {
	for _, v := range s.vocabularies {
		if v.Term == t && p.isUnknown(s, v) {
			return true, v
		}
	}
	if t.Condition != nil {
		return meets(t.Condition, p.record), nil
	}
	could = len(t.Any) == 0
	for _, part := range slices.Concat(t.All, t.Any) {
		holds, v := p.couldHold(s, part)
		if !holds && len(t.All) > 0 {
			return false, nil
		}
		could = could || holds
		if by == nil {
			by = v
		}
	}
	return could, by
}

// isUnknown reports whether the present record has a value that the mapping does not know, or has it in an unknown field. An event
// that another step has chosen is known. A row is not: it may have been inserted with a renamed value.
func (p *Mapper) isUnknown(s *Step, v *vocabulary) bool {
	if !p.hasUnknownValue(s, v) {
		return false
	}
	isRow := opOf(p.record.JSON) != ""
	return isRow || !p.isChosen(s, v)
}

// hasUnknownValue is isUnknown without regard to the steps that read other fields.
func (p *Mapper) hasUnknownValue(s *Step, v *vocabulary) bool {
	if p.renamedTo(s, v) != "" {
		return true
	}
	if v.isMessage && p.matched[s.number] {
		return false
	}
	value, err := v.Subject.Text(&p.record)
	switch {
	case err != nil || v.known[value]:
		return false
	case v.isMessage:
		return slices.ContainsFunc(v.Values, func(wanted string) bool { return isSlip(wanted, value) })
	}
	return !slices.ContainsFunc(v.takers, func(taker *Step) bool { return p.takes(taker, v) })
}

// isSlip reports whether two texts differ only in capitals, in one letter, or in the order of two neighbours.
func isSlip(a, b string) bool {
	if strings.EqualFold(a, b) {
		return true
	}
	for a != "" && b != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for a != "" && b != "" && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	return max(len(a), len(b)) == 1 || len(a) == 2 && b == a[1:]+a[:1]
}

// takes reports whether a step has the value of the present record judged. That is not enough if the value is its state, and its
// specification has none of the states that the vocabulary is for: then these are misspelled, or were renamed.
func (p *Mapper) takes(taker *Step, v *vocabulary) bool {
	if taker.when != nil && !meets(taker.when.Expr, p.record) {
		return false
	}
	d := p.declared[taker.Spec]
	isState := taker.state != nil && taker.state.String() == v.Subject.String()
	if !isState || d == nil || !lookup.Judges(d.Specification) {
		return true
	}
	return slices.ContainsFunc(v.Values, func(value string) bool { return d.has("state", value) })
}

// doubtOf describes the unknown value of the present record, together with earlier ones.
func (p *Mapper) doubtOf(s *Step, v *vocabulary) *Doubt {
	d := &Doubt{Kind: UnknownValue, Spec: s.Spec}
	if id, err := s.id.Text(&p.record); err == nil {
		d.Instance = id
	}
	field := expr.NameOf(v.Subject.Paths()[0])
	if renamed := p.renamedTo(s, v); renamed != "" {
		d.Detail = describeRenamed(s, field, renamed)
		return d
	}
	value, _ := v.Subject.Text(&p.record) // isUnknown has read it
	quotable := v.isStatus && plainWord.MatchString(value)
	if quotable {
		d.Key = KeyOf("ignore", s.Table, value)
	}
	if quotable && len(p.unknown[v]) < maxNamedValues && !slices.Contains(p.unknown[v], value) {
		p.unknown[v] = append(p.unknown[v], strings.Clone(value))
	}
	d.Detail = fmt.Sprintf("%s has a value that no step knows. If it should count, correct %s (%s). Otherwise ", field, s.when.key, s.when.place)
	switch named := strings.Join(p.unknown[v], ", "); {
	case !slices.Contains(p.unknown[v], value):
		d.Detail += "list it under ignore in that step, or write 'ignore: any' there."
	case s.ignore == nil:
		d.Detail += "add 'ignore: [" + named + "]' to that step."
	default:
		d.Detail += "add " + named + " to ignore in that step."
	}
	return d
}
