package join

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/rows"
	"github.com/spexio/spex/internal/ingest/source"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// positions numbers the steps that stand for rows, and not for changes. One change can make many facts true for one instance.
type positions struct {
	source string
	at     source.Position
}

func (p *positions) next() *typesv1.Position {
	p.at.Index++
	return &typesv1.Position{Source: p.source, Major: p.at.Offset, Minor: p.at.Index << 8, Global: true}
}

// A commit maps the changes of a transaction, in their order. A fact has the place of the first change after which its own row meets
// its condition. If that row has not changed, it has the place of the change that leads to it.
type commit struct {
	*Joiner
	*transaction
	positions
	// said has the facts that are dealt with, by onceKey.
	said map[uint64]bool
	// knowsEnded is set once transaction.ended is filled.
	knowsEnded bool
	// doubtful is set if some steps of the transaction may be missing.
	doubtful bool
	// number and record are those of the present change.
	number int
	record *source.Record
}

func (c *commit) run(ctx context.Context) error {
	if c.lateInsert && len(c.mapping.Facts) > 0 {
		c.findBeginnings(ctx)
	}
	// The source puts deletions last, since only the commit tells that an instance does not go on in another row. But that of a child
	// row is a step in its own place.
	deletion := cmp.Or(c.firstDelete, c.length+1) - 1
	for number := range c.length {
		ch := c.change(number)
		for ; deletion < c.length && ch.Kind != source.Resync; deletion++ {
			gone := c.change(deletion)
			if gone.Kind == source.Delete && gone.Position.Index > ch.Position.Index {
				break
			}
			if c.number = deletion; gone.Kind == source.Delete {
				if err := c.takeChild(ctx, &gone); err != nil {
					return err
				}
			}
		}
		if c.number = number; c.copies().Err() != nil {
			break
		}
		if err := c.take(ctx, &ch); err != nil {
			return err
		}
	}
	return c.conclude(ctx)
}

// takeChild sends the steps that a deletion has as that of a child row.
func (c *commit) takeChild(ctx context.Context, ch *change) error {
	c.record = &ch.Record
	t := c.copies().tables[ch.Table]
	n, edited := c.net.Get(string(ch.Row))
	var steps []*request
	var bad error
	c.out.Map(ctx, func(m *mapping.Mapper) {
		mapped, _ := m.MapJoined(c.record, c.then()) // it is counted in its turn
		for _, step := range mapped {
			if m.OfChild(step) && c.past.meanwhile(step) {
				steps = append(steps, step)
			}
		}
		for i := 0; edited && n.After == "" && i < len(t.Facts); i++ {
			facts, err := c.deleted(m, t, t.Facts[i], n)
			steps, bad = append(steps, c.ready(facts)...), cmp.Or(bad, err)
		}
	})
	if len(steps) > 0 || bad != nil {
		c.early.Set(fmt.Sprint(c.number), true, 0)
	}
	if err := c.copies().Err(); err != nil {
		return err
	} else if bad != nil {
		if err := c.out.Skip(mapping.PlaceOf(c.record), bad); err != nil {
			return err
		}
	}
	if err := c.add(ctx, steps); err != nil || !edited || n.Last != c.number {
		return err
	}
	return c.reached(ctx, t, n)
}

func (c *commit) copies() *copies { return c.transaction.copies }

func (c *commit) now() mapping.Lookup { return c.copies().lookup(c.copies().Now()) }

func (c *commit) then() mapping.Lookup { return c.copies().lookup(c.before()) }

// findBeginnings notes the instances that the transaction begins. With deferred constraints, their children may come first.
func (c *commit) findBeginnings(ctx context.Context) {
	c.out.Map(ctx, func(m *mapping.Mapper) {
		for i := c.firstEdit; i < c.length; i++ {
			if ch := c.change(i); ch.Insert && c.Adopts(ch.Table) {
				steps, _ := m.MapJoined(&ch.Record, c.now()) // it is counted in its turn
				for _, step := range steps {
					if _, known := c.begun.Get(step.Id); !known && step.ToState != "" {
						c.begun.Set(step.Id, beginning{Change: i}, 0)
					}
				}
			}
		}
	})
}

// take sends the steps of a change, and the facts that have its place.
func (c *commit) take(ctx context.Context, ch *change) error {
	c.record = &ch.Record
	t := c.copies().tables[ch.Table]
	n, edited := c.net.Get(string(ch.Row))
	var begun []string
	err := c.out.Take(ctx, c.record, func(m *mapping.Mapper) ([]*request, error) {
		find := c.now()
		if ch.Kind == source.Delete {
			find = c.then()
		}
		mapped, failure := m.MapJoined(c.record, find)
		var steps []*request
		for _, step := range mapped {
			if !m.OfChild(step) && c.past.meanwhile(step) {
				steps = append(steps, step)
			}
		}
		if ch.Kind == source.Delete {
			_, m.Outcome.Elsewhere = c.early.Get(fmt.Sprint(c.number))
		}
		if ch.Insert && c.lateInsert {
			for _, step := range mapped {
				begun = append(begun, step.Id)
			}
		}
		if edited {
			for _, f := range t.Facts {
				facts, err := c.own(m, t, f, n)
				// What ready holds back comes after the beginning of its instance, or with its past.
				m.Outcome.Elsewhere = m.Outcome.Elsewhere || len(facts) > 0
				steps, failure = append(steps, c.ready(facts)...), cmp.Or(failure, err)
			}
		}
		if err := c.copies().Err(); err != nil {
			return nil, err
		}
		c.markDeletions(steps)
		c.touch(steps)
		return steps, failure
	})
	if err = cmp.Or(c.copies().Err(), err); err == nil {
		err = c.release(ctx, begun)
	}
	if err != nil || !edited || n.Last != c.number || ch.Kind == source.Delete || n.Known && n.Before == n.After && !n.Moved {
		return err
	}
	return c.reached(ctx, t, n)
}

// reached sends the facts of unchanged rows whose keys lead to a row that has changed, or did so before.
func (c *commit) reached(ctx context.Context, t *table, n net) (err error) {
	for _, w := range t.leadsHere {
		root := c.copies().tables[w.fact.Table]
		visit := func(row rows.Row) bool {
			if _, changed := c.net.Get(root.netKey(row)); changed {
				return true
			}
			var facts []*request
			var bad error
			var doubt *mapping.Doubt
			c.out.Map(ctx, func(m *mapping.Mapper) {
				m.Outcome = mapping.Outcome{}
				facts, bad = c.became(m, root, w.fact, net{Before: row, After: row, Known: n.Known})
				doubt = m.Outcome.Doubt
			})
			place := func() string { return c.record.Place.String() + ", by " + root.Name + ", " + root.Describe(row) }
			if bad != nil {
				err = c.out.Skip(place(), bad)
			} else if doubt != nil {
				c.out.Doubt(place(), doubt)
			}
			err = cmp.Or(err, c.copies().Err(), c.add(ctx, c.ready(facts)))
			return err == nil
		}
		ends := []rows.Row{n.After, n.Before}
		if last := w.keys[len(w.keys)-1].targets; last.Values(n.After) == last.Values(n.Before) {
			ends = ends[:1]
		}
		for _, end := range ends {
			if !origins(c.copies().Now(), w.keys, end, visit) {
				return err
			}
		}
	}
	return nil
}

// ready gives facts their positions. It holds those back whose instances begin later in the transaction.
func (c *commit) ready(facts []*request) []*request {
	return slices.DeleteFunc(facts, func(step *request) bool {
		if b, begins := c.begun.Get(step.Id); begins && b.Change > c.number {
			text, _ := step.MarshalVT() // it has no error
			c.held.Set(fmt.Sprint(b.Held, " ", step.Id), text, len(text))
			c.begun.Set(step.Id, beginning{b.Change, b.Held + 1}, 0)
			return true
		}
		if step.Reading.GetSkipped() { // a mark uses up no position, or the steps would be numbered otherwise than by earlier releases
			ahead := c.positions
			step.Position = ahead.next()
			return c.past != nil && c.past.Gap
		}
		step.Position = c.next()
		return !c.past.meanwhile(step)
	})
}

// release sends what was held back for instances that have begun.
func (c *commit) release(ctx context.Context, ids []string) error {
	for _, id := range slices.Compact(slices.Sorted(slices.Values(ids))) {
		b, _ := c.begun.Get(id)
		for i := 0; b.Change == c.number && i < b.Held; i++ {
			text, _ := c.held.Get(fmt.Sprint(i, " ", id))
			step := &request{}
			if err := cmp.Or(c.copies().Err(), step.UnmarshalVT(text)); err != nil {
				return err
			}
			if err := c.add(ctx, c.ready([]*request{step})); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *commit) add(ctx context.Context, steps []*request) error {
	c.markDeletions(steps)
	c.touch(steps)
	for _, step := range steps {
		if err := c.out.Add(ctx, c.record, step); err != nil {
			return err
		}
	}
	return nil
}
