package mapping

import (
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/ingest/expr"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/jsonrecords"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A step with the key each stands for one step for each element of a list.

const (
	// MaxElements bounds the list of each.
	MaxElements = 250
	// maxMarkedElements bounds the elements of a longer list whose instances are marked.
	maxMarkedElements = 10_000
)

// ErrLongList is why a record is bad whose steps do not fit into its positions.
var ErrLongList = fmt.Errorf("a list may have %d elements, and a record with a list may make %d steps", MaxElements, MaxListedSteps)

// hasKey reports whether a node is a map with a key.
func hasKey(n *yaml.Node, key string) bool {
	content := target(n).Content
	for i := 0; i+1 < len(content); i += 2 {
		if content[i].Value == key {
			return true
		}
	}
	return false
}

// checkEach refuses a step with each that needs to know an element again when its row changes.
func (p parser) checkEach(m *Mapping, s *Step, n *yaml.Node) error {
	if s.each == nil {
		return nil
	}
	if len(s.Hops) > 0 {
		return p.fail(n, "a step with each cannot follow the key "+s.Hops[0].Name, "both would repeat the step: read only the row that has the list")
	}
	ofRows := []string{"once", "opening", "parent", "since", "on_delete", "forget_in"}
	if m.Source.Abilities().OfRows {
		ofRows = append(ofRows, "state")
	}
	for _, key := range ofRows {
		if hasKey(n, key) {
			problem := fmt.Sprintf("a step with each cannot have %s here: that key is about a whole row, and an element has no row of its own", key)
			return p.fail(n, problem, "give "+key+" to a second step, without each")
		}
	}
	return nil
}

// idPaths returns the fields of the record from which a step takes its id.
func (s *Step) idPaths() [][]string {
	if !s.id.ReadsItem() {
		return s.id.Paths()
	}
	return slices.DeleteFunc(slices.Concat(s.id.Paths(), s.each.Paths()), expr.InItem)
}

// hasListOf reports whether item means the same in a step as in another, which has each.
func (s *Step) hasListOf(other *Step) bool {
	return s.each != nil && s.each.String() == other.each.String()
}

// repeatsFor reports whether a step reads the list of a record. The list of an existing or deleted row is nothing that has happened.
func (s *Step) repeatsFor(r *source.Record) bool { return s.each != nil && r.Kind == source.Change }

// eachCase calls f for each element of the list of a step, or else as eachJoined does.
func (p *Mapper) eachCase(s *Step, r *source.Record, find Lookup, f func()) {
	if !s.repeatsFor(r) || !p.mayMatch(s) {
		p.eachJoined(s, find, f)
		return
	}
	elements, err := p.elementsOf(s)
	p.check(s.each, err)
	if s.when != nil && !s.when.ReadsItem() { // it has matched, also if no element follows
		p.matched[s.number] = true
	}
	p.eachElement(elements, f)
}

// mayMatch reports whether the condition of a step with each may hold for some element. Other records need no list.
func (p *Mapper) mayMatch(s *Step) bool {
	p.record.NoNullText = true
	switch {
	case s.when == nil:
		return true
	case s.when.ReadsItem():
		return p.mayHold(s.terms)
	}
	return p.mayHold(&expr.Term{Condition: s.when.Expr})
}

func (p *Mapper) mayHold(t *expr.Term) bool {
	switch {
	case len(t.All) > 0:
		return !slices.ContainsFunc(t.All, func(part *expr.Term) bool { return !p.mayHold(part) })
	case len(t.Any) > 0:
		return slices.ContainsFunc(t.Any, p.mayHold)
	case t.Condition == nil || t.Condition.ReadsItem():
		return true
	}
	record := p.record // a copy causes no warning
	holds, err := t.Condition.Holds(&record)
	return holds || err != nil && !expr.IsMissing(err)
}

// elementsOf returns the list of a step. With ErrLongList, it returns the first elements.
func (p *Mapper) elementsOf(s *Step) ([]jsonrecords.Value, error) {
	p.record.NoNullText = true
	elements, err := s.each.Elements(&p.record, maxMarkedElements)
	if len(elements) > MaxElements {
		return elements, ErrLongList
	}
	return elements, err
}

// eachElement calls f with item set to each element, until the record has failed.
func (p *Mapper) eachElement(elements []jsonrecords.Value, f func()) {
	for i := 0; i < len(elements) && p.err == nil; i++ {
		p.element = i
		p.record.SetItem(elements[i])
		f()
		if p.err != nil {
			p.err = fmt.Errorf("element %d of the list: %w", i+1, p.err)
		}
	}
	p.element = 0
	p.record.SetItem("")
}

// noteLostElements is noteLostStep for a whole list.
func (p *Mapper) noteLostElements(i int, s *Step, r *source.Record, c change, failed bool) {
	elements, err := p.elementsOf(s)
	switch {
	case err == nil:
		p.eachElement(elements, func() {
			p.noteLostStep(i, s, r, c, failed)
			p.err = nil
		})
	case failed && p.mayMatch(s), len(elements) > 0 && p.unknownFor(s, nil) != nil:
		p.noteLostList(i, s, r, elements)
	}
}

// noteLostList marks each instance of a list that is unreadable or too long, once for all its steps.
func (p *Mapper) noteLostList(i int, s *Step, r *source.Record, elements []jsonrecords.Value) {
	common := &spexv1.TransitionRequest{Spec: s.Spec, Adopt: s.begins != nil || p.m.Unknown == Adopt}
	common.SkipUnknown = !common.Adopt && p.m.Unknown == Skip
	p.dateMark(common, s, r)
	p.identifyMark(common, i, s, r)
	p.err = nil
	note := func() {
		mark := proto.CloneOf(common)
		mark.Id = p.readable(s.id, spec.CheckIdentifier, nil)
		if mark.Id != "" {
			p.lost = append(p.lost, lostStep{mark: mark, entry: i})
			p.parts.note(mark, p.parts.of[common])
		}
	}
	if s.id.ReadsItem() {
		p.eachElement(elements, note)
	} else {
		note()
	}
	p.parts.uncounted = true
}
