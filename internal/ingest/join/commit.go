package join

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/rows"
	"github.com/spexio/spex/internal/ingest/source"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// maxSaid bounds what a commit remembers of the facts that it has sent. Beyond it, Spex drops the repetitions.
const maxSaid = 100_000

// positions numbers the steps that stand for rows, and not for changes. One change can make many facts true for one instance.
type positions struct {
	source string
	at     source.Position
}

func (p *positions) next() *typesv1.Position {
	p.at.Index++
	return &typesv1.Position{Source: p.source, Major: p.at.Offset, Minor: p.at.Index << 8, Global: true}
}

// onceKey stands for a fact and a row. Spex keeps it.
func onceKey(f *mapping.Fact, row string) uint64 {
	h := fnv.New64a()
	h.Write(append(binary.BigEndian.AppendUint32(nil, f.Name), row...))
	return max(h.Sum64(), 1)
}

// A commit maps the changes of a transaction, in their order. A fact has the place of the first change after which its own row meets
// its condition. If that row has not changed, it has the place of the change that leads to it.
type commit struct {
	*Joiner
	*transaction
	positions
	// said has the facts that are dealt with, by onceKey.
	said map[uint64]bool
	// number and record are those of the present change.
	number int
	record *source.Record
}

func (c *commit) run(ctx context.Context) error {
	if c.lateInsert && len(c.mapping.Facts) > 0 {
		c.findBeginnings(ctx)
	}
	for c.number = range c.length {
		ch := c.change(c.number)
		if err := c.copies().Err(); err != nil {
			return err
		}
		if err := c.take(ctx, &ch); err != nil {
			return err
		}
	}
	return c.copies().Err()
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
			if c.past.meanwhile(step) {
				steps = append(steps, step)
			}
		}
		if ch.Insert && c.lateInsert {
			for _, step := range mapped {
				begun = append(begun, step.Id)
			}
		}
		if edited {
			for _, f := range t.Facts {
				facts, err := c.own(m, t, f, n)
				steps, failure = append(steps, c.ready(facts)...), cmp.Or(failure, err)
			}
		}
		if err := c.copies().Err(); err != nil {
			return nil, err
		}
		return steps, failure
	})
	if err = cmp.Or(c.copies().Err(), err); err == nil {
		err = c.release(ctx, begun)
	}
	if err != nil || !edited || n.Last != c.number || n.Known && n.Before == n.After {
		return err
	}
	return c.reached(ctx, t, n)
}

// own returns the steps of a fact that have the place of the present change of its own row.
func (c *commit) own(m *mapping.Mapper, t *table, f *mapping.Fact, n net) ([]*request, error) {
	switch {
	case f.Kind == mapping.Opening:
		return nil, nil
	case n.After == "" && n.Last == c.number:
		return c.deleted(m, t, f, n)
	case n.After == "":
		return nil, nil
	case n.Last != c.number && !m.Holds(f, t.editOf(c.record).after, c.now()):
		return nil, nil
	}
	facts, err := c.became(m, t, f, n)
	if len(facts) == 0 && err == nil && !n.Whole && f.Kind == mapping.Once && n.Last == c.number && m.Lacks(f, n.After) {
		err = fmt.Errorf("once (%s) reads a large value that the update did not send: run ALTER TABLE %q REPLICA IDENTITY FULL", f.Place, t.Name)
	}
	return facts, err
}

// became returns the steps of a fact that the transaction has made true for a row, unless they were returned before.
func (c *commit) became(m *mapping.Mapper, t *table, f *mapping.Fact, n net) ([]*request, error) {
	key := onceKey(f, t.KeyOf(n.After))
	if c.said[key] {
		return nil, nil
	}
	if c.said == nil || len(c.said) >= maxSaid {
		c.said = map[uint64]bool{}
	}
	c.said[key] = true
	facts, why := m.Facts(f, n.After, c.now())
	unlinked := errors.Is(why, mapping.ErrNoInstance)
	if !unlinked {
		if c.Unlinked.forget(key); why != nil || len(facts) == 0 {
			return nil, why
		}
	}
	var held []*request
	var earlier error // it was counted in its time
	if n.Known && n.Before != "" {
		held, earlier = m.Facts(f, n.Before, c.then())
	}
	if unlinked && len(held) == 0 && !errors.Is(earlier, mapping.ErrNoInstance) {
		if late := c.Unlinked.note(key, t.Name+", "+t.Describe(n.After), why); late != nil {
			return nil, fmt.Errorf("too many rows wait for their keys, and the oldest is given up: %s: %w", late.Place, late.Why)
		}
	}
	facts = slices.DeleteFunc(facts, func(step *request) bool {
		return slices.ContainsFunc(held, func(was *request) bool { return mapping.Same(was, step) })
	})
	for _, step := range facts {
		if f.Kind == mapping.Once {
			step.Once, step.EventTime = &typesv1.Once{Key: key, Fresh: n.Known}, cmp.Or(step.EventTime, timestamppb.New(c.record.Time))
		}
	}
	return facts, nil
}

// deleted returns the steps of on_delete, if the fact was true for a row that the transaction has deleted.
func (c *commit) deleted(m *mapping.Mapper, t *table, f *mapping.Fact, n net) ([]*request, error) {
	key := onceKey(f, t.KeyOf(t.editOf(c.record).row()))
	if c.Unlinked.forget(key); f.OnDelete == "" || n.Before == "" {
		return nil, nil
	} else if !n.Known {
		return nil, fmt.Errorf("on_delete (%s) needs the deleted row, which the database did not send", f.Place)
	}
	held, err := m.Facts(f, n.Before, c.then())
	if errors.Is(err, mapping.ErrNoInstance) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	for i, step := range held {
		held[i] = &request{
			Spec: step.Spec, Id: step.Id, Action: f.OnDelete, Data: step.Data, SkipUnknown: true, EventTime: timestamppb.New(c.record.Time),
			Once: &typesv1.Once{Key: key, Fresh: true, Ends: true},
		}
	}
	return held, nil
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
			c.out.Map(ctx, func(m *mapping.Mapper) {
				facts, bad = c.became(m, root, w.fact, net{Before: row, After: row, Known: n.Known})
			})
			if bad != nil {
				err = c.out.Skip(c.record.Place.String()+", by "+root.Name+", "+root.Describe(row), bad)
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
	for _, step := range steps {
		if err := c.out.Add(ctx, c.record.Place, step); err != nil {
			return err
		}
	}
	return nil
}
