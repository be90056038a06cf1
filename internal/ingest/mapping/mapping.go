// Package mapping reads the mapping file of spex ingest, and turns records into steps by it.
package mapping

import (
	"fmt"
	"slices"
	"time"

	"github.com/spexio/spex/internal/ingest/expr"
	"github.com/spexio/spex/internal/logs/eventlog"
)

// MaxSteps bounds the steps of a mapping: their number is the last byte of a position.
const MaxSteps = 256

// A Mapping says where records come from, and which steps they are. It is not changed after Parse and Override.
type Mapping struct {
	// Name is a part of positions and request ids: under another name, the same records count again.
	Name   string
	Source Source
	Keys   []*Key
	Steps  []*Step
	// Facts has what the keys once, opening and parent of the steps say.
	Facts []*Fact
	// AtCommit has, by specification, the action that an instance gets after each transaction in which it had a step.
	AtCommit map[string]string
	Unknown  Unknown
	// OnDelete is what becomes of the deletion of an instance's own row, unless its step says otherwise.
	OnDelete OnDelete
	// StopOnBadRecord ends a run at the first record that cannot be mapped or that Spex refuses.
	StopOnBadRecord bool
	// Delay is how long after an event its record may reach the source. The watermark stays behind by so much.
	Delay time.Duration
	// ClockSkew says when a record is out of order.
	ClockSkew ClockSkew
	// Revision is any text. Another one has the existing rows read again.
	Revision string
	// Paused has the source left unread.
	Paused bool
	// Checksum stands for all that decides which steps a record is. It is not 0.
	Checksum uint32

	// notation is what the mapping says about times and amounts.
	notation  eventlog.Notation
	overrides Overrides
	// asksToAdopt is set if the mapping says "unknown: adopt".
	asksToAdopt          bool
	sourceAt, onDeleteAt Place
}

// Unknown is what becomes of a step whose instance Spex does not know.
type Unknown string

// The values of the key unknown.
const (
	Adopt Unknown = "adopt"
	Skip  Unknown = "skip"
	Hold  Unknown = "hold"
)

// OnDelete makes a deletion nothing, or a step with Action and State. The zero value forgets the instance.
type OnDelete struct {
	Skip          bool
	Action, State string
}

// A Step is one element of the list steps. An expression is nil if its key is not given.
type Step struct {
	Place Place
	Spec  string
	// Table is the only table whose rows the step reads, without its schema. It is empty if neither table nor when says so.
	Table string
	// Hops has the keys that it follows from there.
	Hops []*Hop

	// once is set for a step that is a Fact. Its condition is in when.
	once  bool
	reads []read
	// undo is the action of the key undo.
	undo string
	// number is its place in Mapping.allSteps.
	number int
	// tied is set if the key table names it, maybe with a schema.
	tied   bool
	schema string
	role   role
	// onDelete is nil if the step has none of its own.
	onDelete   *OnDelete
	onDeleteAt Place
	// atCommit is empty without its key.
	atCommit string
	// forgetIn and ignore are nil without their keys.
	forgetIn []string
	ignore   *ignored
	// terms is when, taken apart.
	terms        *expr.Term
	vocabularies []*vocabulary

	each, when, begins             *expression
	id, state, action, from        *expression
	time, eventID, position, after *expression
	parent, since                  *expression
	data, meta                     []*expression
	// provenance has the expressions for the sender and the trace.
	provenance []*expression
}

// expressions returns those that the step has.
func (s *Step) expressions() []*expression {
	all := slices.Concat([]*expression{s.each, s.when, s.begins, s.id, s.state, s.action, s.from, s.time, s.since, s.eventID, s.position, s.after, s.parent}, s.data, s.meta, s.provenance)
	return slices.DeleteFunc(all, func(x *expression) bool { return x == nil })
}

// allSteps returns Steps, and then those that stand for openings and parents.
func (m *Mapping) allSteps() []*Step {
	all := slices.Clone(m.Steps)
	for _, f := range m.Facts {
		if f.Kind != Once {
			all = append(all, f.Step)
		}
	}
	return all
}

// expression is the value of a key.
type expression struct {
	*expr.Expr
	// key is that of the step, or with a name that of the map that has the name.
	key, name string
	place     Place
	// step is set for the expressions that are one text.
	step *Step
}

// label returns the key for a message: "id", "data.amount".
func (x *expression) label() string {
	if x.name != "" {
		return x.key + "." + x.name
	}
	return x.key
}

// A Place is a line of a mapping file.
type Place struct {
	File string
	Line int
}

// String returns file:line.
func (p Place) String() string { return fmt.Sprintf("%s:%d", p.File, p.Line) }

func (p Place) wrap(err error) error { return fmt.Errorf("%s: %w", p, err) }

// Specs returns the names of the specifications, each once. An outbox may name none.
func (m *Mapping) Specs() (names []string) {
	if m.Source.Outbox != nil {
		return m.Source.Outbox.Specs
	}
	for _, s := range m.Steps {
		if !slices.Contains(names, s.Spec) {
			names = append(names, s.Spec)
		}
	}
	return names
}
