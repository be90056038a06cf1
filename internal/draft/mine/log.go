package mine

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/logs/logcheck"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
)

// LogOptions say what FromLog discovers.
type LogOptions struct {
	// Name is that of the specification.
	Name string
	// Rules asks for rules and timeouts too. The fields below are for that.
	Rules bool
	// AllRules is that of Seen.
	AllRules bool
	// Reading is as for a check of the log.
	Reading logcheck.Options
	// Now is the latest time until which the log can be complete.
	Now      time.Time
	Progress *Progress
	// Read, unless it is nil, is called when the log is read, and the search for rules begins.
	Read func()
}

// FromLog discovers a specification in a log that has not been read yet.
func FromLog(ctx context.Context, log *eventlog.Log, o LogOptions) (*Draft, error) {
	kept := keptCases{log: log}
	traffic := &Traffic{Uses: map[spec.Transition]Use{}}
	cases := traffic.count(log.Cases())
	if o.Rules {
		log.ReadAllFields()
		cases = kept.keep(ctx, cases)
	}
	s, _, err := eventlog.Discover(o.Name, cases)
	if err != nil {
		return nil, err
	}
	traffic.nameInitial(s.InitialState)
	if !o.Rules {
		return NewDraft(ctx, s, traffic, nil)
	}
	if o.Read != nil {
		o.Read()
	}
	def, err := compile.Specification(s.Proto())
	if err != nil {
		return nil, err
	}
	reading, err := logcheck.ReadingAfter(def, log, o.Reading, kept.all())
	if err != nil {
		return nil, err
	}
	end := slices.MinFunc([]time.Time{log.Latest(), o.Now}, time.Time.Compare)
	kept.findCopied()
	return NewDraft(ctx, s, traffic, &Seen{
		Count: len(kept.cases), Instance: func(i int) Instance { return Instance{reading.Plan(kept.at(i)), end} },
		Notation: log.Notation(), AllRules: o.AllRules, Progress: o.Progress,
		copied: kept.copied, mayHave: kept.has, widths: kept.widths, long: kept.longFields(),
	})
}

// count counts the transitions of the cases that pass through it, as eventlog.Discover finds them. The initial state is "" until
// nameInitial.
func (t *Traffic) count(cases iter.Seq2[eventlog.Case, error]) iter.Seq2[eventlog.Case, error] {
	return func(yield func(eventlog.Case, error) bool) {
		for c, err := range cases {
			t.Instances++
			state := ""
			if c.Begin != nil {
				state = c.Begin.State
			}
			for i := range c.Events {
				e := &c.Events[i]
				taken := spec.Transition{From: cmp.Or(e.From, state), Action: e.Activity, To: e.State}
				if state != "" && taken.From != state {
					t.Miss(c.ID, e.Line, state, taken.From)
				}
				t.Uses[taken] = t.Uses[taken].With(c.ID, e.Line)
				state = e.State
			}
			if !yield(c, err) {
				return
			}
		}
	}
}

func (t *Traffic) nameInitial(state string) {
	for taken, u := range t.Uses {
		if taken.From == "" {
			delete(t.Uses, taken)
			taken.From = state
			t.Uses[taken] = u.Plus(t.Uses[taken])
		}
	}
}

// keptCases has the cases of a log in a third of their usual memory.
type keptCases struct {
	cases   []keptCase
	names   []string
	numbers map[string]uint32
	// room is where the events of the next cases go.
	room []keptEvent
	// copied has the columns that are the same in all events of a case. They are its metadata too.
	copied []string
	widths widths
	// log knows the names of the fields in the data of kept events.
	log *eventlog.Log
}

type keptCase struct {
	id     string
	begin  *eventlog.Begin
	meta   rules.Data
	events []keptEvent
}

type keptEvent struct {
	activity, state, from, line uint32
	// seconds count from the zero time.
	seconds int64
	nanos   int32
	data    rules.Data
}

var zeroSeconds = time.Time{}.Unix()

func (k *keptCases) number(name string) uint32 {
	if name == "" {
		return 0
	}
	n, known := k.numbers[name]
	if !known {
		n = uint32(len(k.names))
		k.names, k.numbers[name] = append(k.names, name), n
	}
	return n
}

// keep keeps the cases that pass through it.
func (k *keptCases) keep(ctx context.Context, cases iter.Seq2[eventlog.Case, error]) iter.Seq2[eventlog.Case, error] {
	const page = 4096
	k.widths = widths{}
	k.names, k.numbers = []string{""}, map[string]uint32{}
	return func(yield func(eventlog.Case, error) bool) {
		for c, err := range cases {
			if err == nil {
				err = ctx.Err()
			}
			n := len(c.Events)
			if len(k.room) < n {
				k.room = make([]keptEvent, max(n, page))
			}
			for i := range c.Events {
				e := &c.Events[i]
				k.widths.add(e.Activity, e.Data)
				k.room[i] = keptEvent{k.number(e.Activity), k.number(e.State), k.number(e.From), uint32(e.Line), e.Time.Unix() - zeroSeconds, int32(e.Time.Nanosecond()), e.Data}
			}
			k.cases, k.room = append(k.cases, keptCase{c.ID, c.Begin, rules.DataOf(c.Meta), k.room[:n]}), k.room[n:]
			if !yield(c, err) {
				return
			}
		}
		k.nameWidths()
	}
}

// nameWidths replaces the keys of the events' data by the names of their fields.
func (k *keptCases) nameWidths() {
	for activity, byKey := range k.widths {
		byName := map[string]int{}
		for key, size := range byKey {
			byName[k.log.FieldName(key)] = size
		}
		k.widths[activity] = byName
	}
}

func (k *keptCases) at(i int) eventlog.Case {
	kept := &k.cases[i]
	c := eventlog.Case{ID: kept.id, Begin: kept.begin, Meta: kept.meta.Map(), Events: make([]eventlog.Event, len(kept.events))}
	for i, e := range kept.events {
		c.Events[i] = eventlog.Event{
			Case: c.ID, Activity: k.names[e.activity], State: k.names[e.state], From: k.names[e.from], Line: int(e.line), Data: k.log.Named(e.data),
			Time: time.Unix(e.seconds+zeroSeconds, int64(e.nanos)).UTC(),
		}
	}
	if len(k.copied) == 0 || len(c.Events) == 0 {
		return c
	}
	if c.Meta == nil {
		c.Meta = map[string]string{}
	}
	for name, text := range c.Events[0].Data.All() {
		if slices.Contains(k.copied, name) {
			c.Meta[name] = text
		}
	}
	return c
}

// has reports whether a case has an activity that passes a test.
func (k *keptCases) has(i int, test func(activity string) bool) bool {
	events := k.cases[i].events
	return len(events) == 0 || slices.ContainsFunc(events, func(e keptEvent) bool { return test(k.names[e.activity]) })
}

func (k *keptCases) all() iter.Seq[eventlog.Case] {
	return func(yield func(eventlog.Case) bool) {
		for i := 0; i < len(k.cases) && yield(k.at(i)); i++ {
		}
	}
}

// longFields returns the fields with a value that may have been cut. A check of the log would read another value, which may not fit a step.
func (k *keptCases) longFields() []string {
	long := map[string]bool{}
	for _, longest := range k.widths {
		for name, size := range longest {
			if eventlog.MayBeCut(size) {
				long[name] = true
			}
		}
	}
	for _, c := range k.cases {
		for name, text := range c.meta.All() {
			if eventlog.MayBeCut(len(text)) {
				long[name] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(long))
}

// findCopied finds the columns that every event of the first cases has, with one value for each case. An export that joins the
// cases with their events has such columns.
func (k *keptCases) findCopied() {
	var same map[string]string
	several := 0
	for _, c := range k.cases {
		if len(c.events) < 2 {
			continue
		} else if several++; several > sampleInstances {
			break
		}
		first := k.log.Named(c.events[0].data).Map()
		if same == nil {
			if same = maps.Clone(first); same == nil {
				return
			}
		}
		for name := range c.meta.All() {
			delete(same, name)
		}
		for _, e := range c.events {
			values := k.log.Named(e.data).Map()
			maps.DeleteFunc(same, func(name, _ string) bool { return values[name] == "" || values[name] != first[name] })
		}
		if len(same) == 0 {
			return
		}
	}
	if several >= MinSupport {
		k.copied = slices.Sorted(maps.Keys(same))
	}
}
