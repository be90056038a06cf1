package mapping

import (
	"errors"
	"fmt"
	"hash/crc32"
	"regexp"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/spexio/spex/internal/ingest/expr"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/jsonrecords"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A Fact is a step that is about a row as it is, and not about a change of it. So it can be told from the existing rows too.
type Fact struct {
	*Step
	Kind FactKind
	// Action is empty for a Link, and OnDelete unless the deletion of a row is a step.
	Action, OnDelete string
	// Undoes is set if OnDelete also takes the step back when the row changes what it says.
	Undoes bool
	// Name stands for its table and action, and stays when the step is edited. Seed also stands for the rows that it holds for, and
	// for what it says. Spex keeps both, so a change of how they are made reads all rows again.
	Name, Seed uint32
	// text is what Seed is a hash of.
	text string
}

// FactKind is the key of a mapping that makes a Fact.
type FactKind uint8

const (
	// Once is a step when it becomes true.
	Once FactKind = iota
	// Opening stands for a step that an existing row has had.
	Opening
	// Link joins an instance and its parent.
	Link
)

// addFact takes the node that describes the fact.
func (m *Mapping) addFact(kind FactKind, s *Step, action string, n *yaml.Node) *Fact {
	alike := 0
	for _, o := range m.Facts {
		if o.Kind == kind && o.Spec == s.Spec && o.Table == s.Table && o.Action == action {
			alike++
		}
	}
	name := fmt.Sprintf("%d %q %q %q %d", kind, s.Spec, s.Table, action, alike)
	text := name + s.id.String() + canonical(n, remarkKeys...)
	s.EachPath(func(path []*Key) {
		k := path[len(path)-1]
		text += fmt.Sprint(k.Name, k.Columns, k.To, k.Targets) + k.LastBy
	})
	f := &Fact{Step: s, Kind: kind, Action: action, Name: crc32.ChecksumIEEE([]byte(name)), Seed: crc32.ChecksumIEEE([]byte(text)), text: text}
	m.Facts = append(m.Facts, f)
	return f
}

// facts reads the keys once, opening and parent of a step, whose other keys are read.
func (p parser) facts(m *Mapping, s *Step, n *yaml.Node) error {
	return p.entries("a step", n, nil, func(key, value *yaml.Node) error {
		read, isFact := map[string]func(*Mapping, *Step, *yaml.Node, *yaml.Node) error{"once": p.once, "opening": p.opening, "parent": p.parent}[key.Value]
		if !isFact {
			return nil
		}
		if err := p.needsDatabase(m, key.Value, key); err != nil {
			return err
		} else if s.Table == "" {
			return p.fail(key, "a step with "+key.Value+" has no table", "name the table whose rows it reads, as in table: refunds")
		}
		return read(m, s, n, value)
	})
}

func (p parser) once(m *Mapping, s *Step, step, _ *yaml.Node) error {
	if err := p.entries("a step", step, nil, func(key, _ *yaml.Node) error {
		switch key.Value {
		case "when":
			return p.fail(key, "a step has both once and when", "join both conditions in once, with &&")
		case "state", "from", "begins", "event_id", "position", "after", "opening", "parent":
			return p.fail(key, "a step with once cannot have "+key.Value, "it is an action that a row stands for: write a second step, without once")
		}
		return nil
	}); err != nil {
		return err
	}
	action, constant := s.action.Constant()
	if !constant {
		return p.fail(&yaml.Node{Line: s.action.place.Line}, "the action of a step with once must be a fixed text", `write a step for each action, as in action: '"refund"'`)
	}
	f := m.addFact(Once, s, action, step)
	switch d := s.onDelete; {
	case d == nil || d.Skip:
		f.OnDelete, f.Undoes = s.undo, s.undo != ""
	case d.Action == "" || d.State != "":
		return p.fail(&yaml.Node{Line: s.onDeleteAt.Line}, "on_delete of a step with once is skip, or has only an action", "for example, {action: void}")
	default:
		f.OnDelete = d.Action
	}
	return p.readsRow(s)
}

func (p parser) opening(m *Mapping, s *Step, _, n *yaml.Node) error {
	if s.state == nil {
		return p.fail(n, "a step with opening has no state", "give opening to the step of the instance's own row")
	}
	return p.entries("opening", n, nil, func(name, value *yaml.Node) error {
		action, err := p.name("an action of opening", name, spec.CheckAction)
		if err != nil {
			return err
		}
		o := &Step{Place: p.place(name), Spec: s.Spec, Table: s.Table, id: s.id}
		if err := p.entries("opening."+action, value, []string{"when", "data", "time"}, func(key, value *yaml.Node) (err error) {
			switch key.Value {
			case "when":
				o.when, err = p.expression("when", "", value, expr.Condition)
			case "data":
				o.data, err = p.expressions("data", value, spec.MaxDataFields)
			case "time":
				o.time, err = p.expression("time", "", value, expr.Text)
			}
			return err
		}); err != nil {
			return err
		}
		err = errors.Join(p.follow(m, o), p.readsRow(o))
		m.addFact(Opening, o, action, value)
		return err
	})
}

func (p parser) parent(m *Mapping, s *Step, _, n *yaml.Node) (err error) {
	link := &Step{Place: p.place(n), Spec: s.Spec, Table: s.Table, id: s.id}
	if s.when != nil && !readsChange.MatchString(s.when.String()) {
		link.when = s.when
	}
	if link.parent, err = p.expression("parent", "", n, expr.Text); err != nil {
		return err
	}
	link.parent.step = link
	if err := p.follow(m, link); err != nil {
		return err
	}
	m.addFact(Link, link, "", n)
	return p.readsRow(link)
}

// readsRow refuses a fact that reads more than a row as it is.
func (p parser) readsRow(s *Step) error {
	for _, x := range s.expressions() {
		for _, path := range x.Paths() {
			if path[0] != "after" && !slices.Equal(path, []string{"source", "table"}) {
				return p.fail(&yaml.Node{Line: x.place.Line}, fmt.Sprintf("%s reads e.%s, and is also used for rows that exist", x.label(), path[0]),
					"read only e.after: Spex itself finds the change that makes a condition true")
			}
		}
	}
	return nil
}

// checkFacts refuses an action of rows that other steps have too: the rows could not tell its totals.
func (p parser) checkFacts(m *Mapping) error {
	for _, f := range m.Facts {
		for _, s := range m.Steps {
			if f.Kind == Once && s.Spec == f.Spec && !s.once && s.action != nil && slices.Contains(s.action.Results(), f.Action) {
				return p.fail(&yaml.Node{Line: s.action.place.Line}, fmt.Sprintf("the action %q is also that of the step with once in line %d", f.Action, f.Place.Line),
					"its totals come from the rows: give both steps once, or different actions")
			}
		}
	}
	return nil
}

// seeds returns the Name and the Seed of each fact, and then one for each step that adopts the rows of its table: that may have been
// read only for keys so far.
func (m *Mapping) seeds() (seeds []uint32) {
	for _, f := range m.Facts {
		seeds = append(seeds, f.Name, f.Seed)
	}
	for _, s := range m.Steps {
		if s.tied && s.state != nil {
			seeds = append(seeds, crc32.ChecksumIEEE(fmt.Appendf(nil, "%q %q", s.Spec, s.Table)))
		}
	}
	if m.Revision != "" {
		seeds = append(seeds, crc32.ChecksumIEEE([]byte("revision "+m.Revision)))
	}
	return append(seeds, m.sinceSeeds()...)
}

// columnName finds what may be a column in the text of a fact: a field of an expression, or one in the lists of a key.
var columnName = regexp.MustCompile(`[.\[ ]\w+`)

// formerSeeds is source.Options.FormerSeeds. Where it misreads the text, the fact counts as edited.
func (m *Mapping) formerSeeds(former map[[2]string]string) (seeds []uint32) {
	for _, f := range m.Facts {
		tables := []string{f.Table}
		f.EachPath(func(path []*Key) { tables = append(tables, path[len(path)-1].To) })
		text := columnName.ReplaceAllStringFunc(f.text, func(found string) string {
			for _, table := range tables {
				if old, ok := former[[2]string{table, found[1:]}]; ok {
					return found[:1] + old
				}
			}
			return found
		})
		seeds = append(seeds, f.Name, crc32.ChecksumIEEE([]byte(text)))
	}
	return seeds
}

// ErrNoInstance says that a row meets the condition of a fact, and its id has no value.
var ErrNoInstance = errors.New("the row leads to no instance")

// Facts returns a request for each instance for which a row makes a fact true. They have neither a position nor a Once. With an
// error, it may return requests without data, for instances that the row may concern.
func (p *Mapper) Facts(f *Fact, row jsonrecords.Value, find Lookup) (facts []*spexv1.TransitionRequest, err error) {
	p.record, p.err = expr.Record{JSON: `{"after":` + row + f.sourceField()}, nil
	add := func(step *spexv1.TransitionRequest) {
		if !slices.ContainsFunc(facts, func(o *spexv1.TransitionRequest) bool { return Same(o, step) }) {
			facts = append(facts, step)
		}
	}
	var lacks error
	p.eachJoined(f.Step, find, func() {
		if !p.matches(f.Step, false) && p.err == nil {
			return
		}
		id, err := p.nameOf(f.id)
		if expr.IsMissing(err) {
			lacks = fmt.Errorf("%w: id (%s): %w", ErrNoInstance, f.id.place, err)
			return
		}
		p.check(f.id, err)
		invalid := spec.CheckIdentifier("the value", id)
		if p.check(f.id, invalid); invalid != nil {
			return
		}
		step := &spexv1.TransitionRequest{Spec: f.Spec, Id: id}
		if f.Kind != Link {
			p.change(step, f.Step)
			step.Action, step.EventTime = f.Action, timestampOf(p.eventTime(f.Step, &source.Record{}))
			add(step)
		} else if parent, ok := p.optional(f.parent); ok && parent != id {
			p.check(f.parent, spec.CheckIdentifier("the value", parent))
			step.Links, step.SkipUnknown = []string{parent}, true
			add(step)
			add(&spexv1.TransitionRequest{Id: parent, Links: []string{id}, SkipUnknown: true})
		}
	})
	if p.err == nil && len(facts) == 0 && f.Kind == Once {
		return nil, lacks
	}
	return facts, p.err
}

// Instances returns those to which a row leads, whether it meets the condition of the fact or not.
func (p *Mapper) Instances(f *Fact, row jsonrecords.Value, find Lookup) (ids []string) {
	p.record, p.err = expr.Record{JSON: `{"after":` + row + "}"}, nil
	p.eachJoined(f.Step, find, func() {
		if id, err := p.nameOf(f.id); err == nil && spec.CheckIdentifier("", id) == nil && !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	})
	return ids
}

// Holds reports whether a row meets the condition of a fact.
func (p *Mapper) Holds(f *Fact, row jsonrecords.Value, find Lookup) (holds bool) {
	p.record, p.err = expr.Record{JSON: `{"after":` + row + f.sourceField()}, nil
	p.eachJoined(f.Step, find, func() { holds = holds || p.matches(f.Step, false) })
	return holds
}

// sourceField ends the record of a row.
func (f *Fact) sourceField() jsonrecords.Value {
	if f.when == nil || f.when.Requires("source", "table") == "" {
		return "}"
	}
	return jsonrecords.Value(fmt.Sprintf(`,"source":{"table":%q}}`, f.Table))
}

// Same reports whether two requests of one fact and row say the same to one instance, whatever their data.
func Same(a, b *spexv1.TransitionRequest) bool { return a.Id == b.Id && slices.Equal(a.Links, b.Links) }

// Lacks reports whether the condition of a fact reads a value that a row does not have.
func (p *Mapper) Lacks(f *Fact, row jsonrecords.Value) bool {
	return f.when != nil && slices.ContainsFunc(f.when.Paths(), func(path []string) bool {
		return len(path) > 1 && path[0] == "after" && p.m.keyOf(f.Table, path[1]) == nil && row.Get(jsonrecords.PathOf(path[1])) == ""
	})
}
