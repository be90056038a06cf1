package join

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/source"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// touch notes the instances that some steps of the present change concern, if their specifications have at_commit.
func (c *commit) touch(steps []*request) {
	if len(c.mapping.AtCommit) == 0 {
		return
	}
	if c.record.Doubt != source.NoDoubt || c.record.Incomplete != "" {
		c.doubtful = true
	}
	for _, step := range steps {
		isStep := step.Action != "" || step.ToState != step.FromState
		switch {
		case c.mapping.AtCommit[step.Spec] == "", step.Resync, step.Reading.GetSkipped():
		case step.Forget:
			c.touched.Set(step.Id, owed{}, 0)
		case isStep:
			c.touched.Set(step.Id, owed{step.Spec, step.Reading.GetDeletion() && c.onlyDeleted(step.Id)}, 0)
		}
	}
}

// onlyDeleted reports whether all steps that an instance has had in the transaction stand for deleted rows.
func (c *commit) onlyDeleted(id string) bool {
	o, isTouched := c.touched.Get(id)
	return !isTouched || o.OnlyDeleted
}

// conclude sends the steps of at_commit. In a gap there are none: the past that ends the gap has the same conditions checked.
func (c *commit) conclude(ctx context.Context) error {
	inGap := c.doubtful || c.past != nil && c.past.Gap
	if inGap || len(c.mapping.AtCommit) == 0 {
		return c.copies().Err()
	}
	// The instances come in no fixed order, so all get one position. It must be the same when the transaction is read again.
	at := c.next()
	for id, o := range c.touched.All() {
		if o.Spec == "" {
			continue
		}
		// Spex may reorder the steps of one moment. Commits have microseconds, so this moment lies before the next commit.
		record := *c.record
		record.Time = record.Time.Add(time.Nanosecond)
		step := &request{Spec: o.Spec, Id: id, Action: c.mapping.AtCommit[o.Spec], SkipUnknown: true, Position: at, EventTime: timestamppb.New(record.Time)}
		if o.OnlyDeleted {
			step.Reading = &typesv1.Reading{Deletion: true}
		}
		if !c.past.meanwhile(step) {
			continue
		}
		if err := c.out.Add(ctx, &record, step); err != nil {
			return err
		}
	}
	return c.copies().Err()
}

// goingOn removes the steps of instances that have at_commit, and whose own rows the transaction deletes. Their child rows go with them.
func (c *commit) goingOn(m *mapping.Mapper, steps []*request) []*request {
	return slices.DeleteFunc(steps, func(step *request) bool {
		return c.mapping.AtCommit[step.Spec] != "" && c.ends(m, step.Spec, step.Id)
	})
}
