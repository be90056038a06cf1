package join

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/ingest/mapping"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// maxSaid bounds what a commit remembers of the facts that it has sent. Beyond it, Spex drops the repetitions.
const maxSaid = 100_000

// onceKey stands for a fact and a row. Spex keeps it.
func onceKey(f *mapping.Fact, row string) uint64 {
	h := fnv.New64a()
	h.Write(append(binary.BigEndian.AppendUint32(nil, f.Name), row...))
	return max(h.Sum64(), 1)
}

// own returns the steps of a fact that have the place of the present change of its own row.
func (c *commit) own(m *mapping.Mapper, t *table, f *mapping.Fact, n net) ([]*request, error) {
	switch {
	case n.After == "" && n.Last == c.number:
		m.Outcome.Doubt = cmp.Or(m.Outcome.Doubt, c.removed(m, t, f, n))
		return nil, nil
	case f.Kind == mapping.Opening || n.After == "":
		return nil, nil
	case n.Last != c.number && !m.Holds(f, t.editOf(c.record).after, c.now()):
		return nil, nil
	}
	facts, err := c.became(m, t, f, n)
	if len(facts) == 0 && err == nil && !n.Whole && f.Kind == mapping.Once && n.Last == c.number && m.Lacks(f, n.After) {
		err = fmt.Errorf("once (%s) reads a large value that the update did not send: table %s needs REPLICA IDENTITY FULL, which docs/postgres.md#replica-identity says how to set safely", f.Place, t.Name)
		facts = c.lost(m, f, onceKey(f, t.counted.Values(n.After)), n)
	}
	return facts, err
}

// became returns the steps of a fact that the transaction has made true for a row, unless they were returned before. It amends
// the Outcome of m.
func (c *commit) became(m *mapping.Mapper, t *table, f *mapping.Fact, n net) ([]*request, error) {
	key := onceKey(f, t.counted.Values(n.After))
	if c.said[key] {
		return nil, nil
	}
	if c.said == nil || len(c.said) >= maxSaid {
		c.said = map[uint64]bool{}
	}
	c.said[key] = true
	missing := c.mayMiss(m, f, key, n)
	if n.Moved && f.OnDelete != "" { // the deletion of the old key has ended that row
		n = net{After: n.After, Known: true, Inserted: true}
	}
	steps, err := c.newlyTrue(m, t, f, key, n)
	if err != nil || len(steps) == 0 && missing {
		steps = c.lost(m, f, key, n)
	}
	return steps, err
}

// newlyTrue is became for a row that is not dealt with yet, without marks.
func (c *commit) newlyTrue(m *mapping.Mapper, t *table, f *mapping.Fact, key uint64, n net) ([]*request, error) {
	facts, why := m.Facts(f, n.After, c.now())
	nowhere := errors.Is(why, mapping.ErrNoInstance)
	if !nowhere {
		c.linked(key)
		mayHaveCounted := f.Undoes || f.Kind == mapping.Once && n.Known
		if why != nil || len(facts) == 0 && !mayHaveCounted {
			return nil, why
		}
	}
	rekeyed := n.Moved || t.counted.Values(n.Before) != t.counted.Values(n.After)
	if rekeyed && !n.Known && f.Kind == mapping.Once {
		return nil, fmt.Errorf("once (%s) cannot tell whether the row has counted under its old key: table %s needs REPLICA IDENTITY FULL, which docs/postgres.md#replica-identity says how to set safely", f.Place, t.Name)
	}
	var held []*request
	var earlier error // it was counted in its time
	if n.Known && n.Before != "" {
		held, earlier = m.Facts(f, n.Before, c.then())
	}
	if nowhere && c.past == nil && len(held) == 0 && !errors.Is(earlier, mapping.ErrNoInstance) {
		c.found.forget(key)
		c.await(&c.changed, key, t.Name+", "+t.Describe(n.After), why, time.Now())
		m.Outcome.Elsewhere = true
	}
	if f.MissesEdits() && (earlier == nil || len(held) == 0) {
		m.Outcome.Doubt = cmp.Or(c.edited(m, t, f, n, held, facts), m.Outcome.Doubt)
	}
	var steps []*request
	if f.Undoes && earlier == nil {
		steps = c.takenBack(f, key, c.goingOn(m, without(f, held, facts)))
	}
	for _, step := range without(f, facts, held) {
		if steps = append(steps, step); f.Kind != mapping.Once {
			continue
		}
		if !n.Inserted && m.KeptTime(f, n.Before, n.After) {
			step.EventTime = nil
		}
		step.Once = &typesv1.Once{Key: key, Fresh: n.Known, Inserted: n.Inserted && !c.record.MayHaveCounted}
		step.EventTime = cmp.Or(step.EventTime, timestamppb.New(c.record.Time))
		if step.Adopt && !c.rowless[f.Spec] { // only its own row knows the state of the instance
			step.Reading = &typesv1.Reading{Existed: true}
		}
	}
	return steps, nil
}

// without returns the requests of a fact that say something else than all of some others.
func without(f *mapping.Fact, steps, others []*request) []*request {
	return slices.DeleteFunc(slices.Clone(steps), func(step *request) bool {
		return slices.ContainsFunc(others, func(o *request) bool { return mapping.Same(o, step) && (!f.Undoes || maps.Equal(o.Data, step.Data)) })
	})
}

// takenBack returns a step with the action of on_delete or undo for each step of a row.
func (c *commit) takenBack(f *mapping.Fact, key uint64, held []*request) (steps []*request) {
	for _, step := range held {
		steps = append(steps, &request{
			Spec: step.Spec, Id: step.Id, Action: f.OnDelete, Data: step.Data, SkipUnknown: true, EventTime: timestamppb.New(c.record.Time),
			Once: &typesv1.Once{Key: key, Ends: true},
		})
	}
	return steps
}

// deleted returns the steps for a row that the transaction has deleted. Its instances forget its key, which a new row may get.
func (c *commit) deleted(m *mapping.Mapper, t *table, f *mapping.Fact, n net) (steps []*request, err error) {
	key := onceKey(f, t.counted.Values(t.editOf(c.record).row()))
	if c.linked(key); f.Kind != mapping.Once || n.Before == "" {
		return nil, nil
	}
	if f.OnDelete != "" {
		if !n.Known {
			return c.lostDeletion(m, f, key, n), fmt.Errorf("the step in %s needs the deleted row, which the database did not send", f.Place)
		}
		held, err := m.Facts(f, n.Before, c.then())
		if err != nil && !errors.Is(err, mapping.ErrNoInstance) {
			return c.lostDeletion(m, f, key, n), err
		}
		steps = c.takenBack(f, key, c.goingOn(m, held))
	}
	for _, id := range m.Instances(f, n.Before, c.then()) {
		if !slices.ContainsFunc(steps, func(step *request) bool { return step.Id == id }) {
			steps = append(steps, &request{Spec: f.Spec, Id: id, SkipUnknown: true, Once: &typesv1.Once{Key: key, Ends: true}})
		}
	}
	return steps, nil
}
