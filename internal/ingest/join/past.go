package join

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/rows"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// partBytes bounds a part of a past.
const partBytes = 30 << 10

// What an entry of a past begins with.
const (
	aStep, aLink = "s", "l"
	// aDoubt stands for a row that could not be mapped, so that the totals of its instance are unknown. It comes first.
	aDoubt = "?"
	// anUnknown stands for a row with an unknown value, which the totals of its instance may lack. It comes last.
	anUnknown = "~"
)

// past has the facts of a snapshot by their instances, while the existing rows are read.
type past struct {
	*Joiner
	*source.Adoption
	positions
	space string
	// empty has, for each specification with facts, the past of an instance without rows.
	empty map[string]*typesv1.Past
	// unseen has the actions of each specification that may not all be sent, so that instances must not take their totals for 0.
	unseen map[string][]string
	// thinned has the specifications whose pasts stay open, since rows are missing.
	thinned []string
	// owed has the specifications of the instances that get their past in a request of its own, by their ids.
	owed *rows.Spill[string]
	// current has the instances that have got a state since a gap.
	current *rows.Spill[bool]
	// long has the instances that have got a past in several parts. They get it once, however many rows adopt them.
	long    map[string]bool
	orphans *orphans
	// caughtUp is set once the changes before the snapshot are over. mark is the last of their marks.
	caughtUp bool
	mark     func()
}

func newPast(j *Joiner, a *source.Adoption) *past {
	p := &past{
		Joiner: j, Adoption: a, positions: positions{j.mapping.SourceOf(a.At.Stream), a.At}, space: j.copies.Space(),
		empty: map[string]*typesv1.Past{}, owed: rows.NewSpill[string](j.copies.Scratch, j.spillBytes), unseen: map[string][]string{}, long: map[string]bool{},
		current: rows.NewSpill[bool](j.copies.Scratch, j.spillBytes),
	}
	p.orphans = newOrphans(j, a)
	for _, f := range j.mapping.Facts {
		if f.Kind == mapping.Link {
			continue
		}
		e := cmp.Or(p.empty[f.Spec], &typesv1.Past{})
		// What Spex has counted under an unchanged step is better than the rows, some of which may be gone.
		if actions := []string{f.Action, f.OnDelete}; f.Kind == mapping.Once && !slices.Contains(a.Seeded, f.Seed) {
			e.Actions = append(e.Actions, actions...)
		} else {
			e.OpeningActions = append(e.OpeningActions, actions...)
		}
		e.Actions, e.OpeningActions = names(e.Actions, nil), names(e.OpeningActions, e.Actions)
		p.empty[f.Spec] = e
		if f.Kind == mapping.Once && slices.Contains(a.Thinned, f.Table) {
			p.thinned = append(p.thinned, f.Spec)
		}
		unsent := a.Gap || a.Again && !slices.Contains(a.Seeded, f.Name)
		if f.Kind == mapping.Once && unsent {
			p.unseen[f.Spec] = names(append(p.unseen[f.Spec], f.Action), nil)
		}
	}
	return p
}

// names sorts actions, and leaves out "" and some others.
func names(actions, without []string) []string {
	return slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(actions))), func(a string) bool { return a == "" || slices.Contains(without, a) })
}

func (p *past) prefix(id string) string {
	return string(append(binary.AppendUvarint([]byte(p.space), uint64(len(id))), id...))
}

// load finds the facts of the snapshot. The copies must be those of the snapshot.
func (p *past) load(ctx context.Context, from source.Database) error {
	if len(p.thinned) > 0 && p.Only == nil {
		p.log.Warn("totals are unknown after this gap, since partitions with counted rows have been removed; "+
			"if no remaining instance had rows there, start once with --read-again", "specifications", names(p.thinned, nil))
	}
	for _, t := range p.copies.order {
		if len(t.Facts) == 0 {
			continue
		}
		var n int64
		if err := from.Rows(ctx, t.Name, t.names, func(text string) error {
			n++
			row := rows.Row(text)
			for _, f := range t.Facts {
				if bad := p.note(ctx, f, t.counted.Values(row), row); errors.Is(bad, mapping.ErrNoInstance) {
					p.await(&p.found, onceKey(f, t.counted.Values(row)), t.Name+", existing row, "+t.Describe(row), bad, time.Time{})
				} else if bad != nil && p.Only == nil {
					if err := p.out.Skip(t.Name+", existing row, "+t.Describe(row), bad); err != nil {
						return err
					}
				}
			}
			return p.copies.Err()
		}); err != nil {
			return err
		}
		p.log.Info("the rows that give totals and links are read", "table", t.Name, "rows", n)
	}
	p.copies.Flush()
	return p.copies.Err()
}

// note keeps what a row makes true, and returns why it is bad.
func (p *past) note(ctx context.Context, f *mapping.Fact, key string, row rows.Row) (bad error) {
	var facts []*request
	p.out.Map(ctx, func(m *mapping.Mapper) { facts, bad = m.Facts(f, row, p.copies.lookup(p.copies.Now())) })
	if len(facts) == 0 && bad == nil {
		p.doubtUnknown(ctx, f, row)
	}
	once := onceKey(f, key)
	for _, step := range facts {
		p.orphans.expect(f, step, once)
		switch prefix := p.prefix(step.Id); {
		case bad != nil && f.Kind == mapping.Link:
			continue
		case bad != nil:
			p.copies.Set(prefix+aDoubt, "")
		case f.Kind == mapping.Link:
			p.copies.Set(prefix+aLink+step.Links[0], "")
		default:
			earlier := &typesv1.PastStep{Action: step.Action, Data: step.Data, EventTime: step.EventTime}
			if f.Kind == mapping.Once {
				earlier.Once = once
			}
			text, _ := earlier.MarshalVT() // it has no error
			p.copies.Set(string(binary.BigEndian.AppendUint64([]byte(prefix+aStep), once)), string(text))
		}
		if p.rowless[step.Spec] && (p.Only == nil || p.Only(step.Id)) {
			p.owed.Set(step.Id, step.Spec, 0)
		}
	}
	return bad
}

// doubtUnknown counts an existing row if an unknown value keeps it from making a fact true. The value may be the new name of one that
// counts, so the totals of the row's instance are unknown.
func (p *past) doubtUnknown(ctx context.Context, f *mapping.Fact, row rows.Row) {
	var d *mapping.Doubt
	p.out.Map(ctx, func(m *mapping.Mapper) { d = m.UnknownInRow(f, row, p.copies.lookup(p.copies.Now())) })
	if d == nil {
		return
	}
	if d.Instance != "" && f.Kind != mapping.Link {
		p.copies.Set(p.prefix(d.Instance)+anUnknown, "")
	}
	if p.Only == nil {
		p.out.Doubt(f.Table+", existing row, "+p.copies.tables[f.Table].Describe(row), d)
	}
}

// meanwhile prepares a step that comes before the snapshot, and reports whether to send it. p is nil after the existing rows.
func (p *past) meanwhile(step *request) bool {
	if p == nil {
		return true
	}
	if owed, _ := p.owed.Get(step.Id); owed == "" && !step.Forget && len(p.mapping.Facts) > 0 {
		p.owed.Set(step.Id, step.Spec, 0)
	}
	ofChild := step.Once != nil || len(step.Links) > 0
	if ofChild && p.Gap {
		if _, current := p.current.Get(step.Id); !current {
			return false // its instance may have its state from before the gap
		}
	} else if p.Gap && step.ToState != "" {
		p.current.Set(step.Id, true, 0)
	}
	if actions := p.unseen[step.Spec]; len(actions) > 0 && !step.Forget && !step.Resync && step.Action+step.ToState != "" {
		step.Past = &typesv1.Past{Actions: actions, More: true}
	}
	return true
}

// restate sends the pasts that are owed.
func (p *past) restate(ctx context.Context) error {
	for id, name := range p.owed.All() {
		step := &request{Spec: name, Id: id, SkipUnknown: true}
		if rest := p.fill(step, ""); step.Past != nil || len(step.Links) > 0 {
			step.Position = p.next()
			if err := cmp.Or(p.copies.Err(), p.out.Add(ctx, &source.Record{Place: pastPlace}, step), p.finish(ctx, step, rest)); err != nil {
				return err
			}
		}
	}
	p.owed.Clear()
	p.current.Clear()
	if p.caughtUp = true; p.mark != nil && p.copies.Err() == nil {
		p.out.Mark(p.mark)
	}
	return p.copies.Err()
}

var pastPlace = source.Place{Prefix: "the past of an instance, part ", Number: 1}

// adopt maps an existing row, and gives its instances their pasts.
func (p *past) adopt(ctx context.Context, r *source.Record) error {
	type unfinished struct {
		first *request
		rest  string
	}
	var open []unfinished
	if err := p.out.Take(ctx, r, func(m *mapping.Mapper) ([]*request, error) {
		steps, err := m.MapJoined(r, p.copies.lookup(p.copies.Now()))
		for _, step := range steps {
			if len(p.mapping.Facts) == 0 || p.long[step.Id] {
				continue
			}
			if rest := p.fill(step, ""); rest != "" {
				p.long[step.Id], open = true, append(open, unfinished{step, rest})
			}
			p.orphans.adopted(step)
		}
		if failure := p.copies.Err(); failure != nil {
			return nil, failure
		}
		return steps, err
	}); err != nil {
		return err
	}
	for _, u := range open {
		if err := p.finish(ctx, u.first, u.rest); err != nil {
			return err
		}
	}
	return p.copies.Err()
}

// finish sends the later parts of a past.
func (p *past) finish(ctx context.Context, first *request, rest string) error {
	for place := pastPlace; rest != ""; {
		step := &request{Spec: first.Spec, Id: first.Id, SkipUnknown: true, Position: p.next()}
		rest = p.fill(step, rest)
		place.Number++
		if err := cmp.Or(p.copies.Err(), p.out.Add(ctx, &source.Record{Place: place}, step)); err != nil {
			return err
		}
	}
	return nil
}

// fill gives a request the part of its instance's past that begins with an entry, and returns the entry at which the next begins.
func (p *past) fill(step *request, from string) (rest string) {
	if e := p.empty[step.Spec]; e != nil {
		step.Past = &typesv1.Past{Actions: e.Actions, OpeningActions: e.OpeningActions, Continues: from != ""}
		// After a gap, an instance has an old state and old opening values until its own row is read.
		if p.caughtUp || !p.Gap {
			step.Past.FinalAction = p.mapping.AtCommit[step.Spec]
		}
	}
	size := 0
	for key, value := range p.copies.Now().Scan(p.prefix(step.Id), from) {
		if size += len(key) + len(value); size > partBytes || len(step.Links) == spec.MaxLinks || len(step.Past.GetSteps()) == spec.MaxPastSteps {
			rest = key
			break
		}
		switch kind := key[:1]; {
		case kind == aLink:
			step.Links = append(step.Links, key[1:])
		case step.Past == nil:
		case kind == aDoubt, kind == anUnknown: // the past stays open, and so its totals are unknown
			step.Past.More = true
			return ""
		default:
			earlier := &typesv1.PastStep{}
			p.copies.Fail(earlier.UnmarshalVT([]byte(value)))
			step.Past.Steps = append(step.Past.Steps, earlier)
		}
	}
	if step.Past != nil {
		step.Past.More = rest != "" || slices.Contains(p.thinned, step.Spec)
	}
	return rest
}

// drop frees the space.
func (p *past) drop() { p.copies.DeleteAll(p.space) }
