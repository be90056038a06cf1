package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/shardparts"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/ring"
)

// Slots is a run of slots, both ends included.
type Slots struct {
	First uint32 `json:"first"`
	Last  uint32 `json:"last"`
}

func slotsOf(r machine.Slots) Slots { return Slots{r.First, r.End - 1} }

func (s Slots) span() machine.Slots { return machine.Slots{First: s.First, End: s.Last + 1} }

func describe(r machine.Slots) string {
	if r.Len() == 0 {
		return "no slots"
	}
	return fmt.Sprintf("the slots %d to %d", r.First, r.End-1)
}

var errNoShard = errors.New("it does not begin with the header of a shard")

// cover collects the slots of the states of a cluster, to prove that they have each slot exactly once. It is not safe for
// concurrent use.
type cover struct {
	founding shardparts.Founding
	parts    []covered
}

// covered is what the state of one shard has.
type covered struct {
	shard uint32
	machine.Slots
}

// scan reads the state of a shard, and notes its slots. A state has one header, or several if it has the shards that were
// split off too. Each identifier must be in a slot of the header before it.
func (c *cover) scan(r io.Reader, shard uint32, v visitor) (all machine.Slots, err error) {
	var part machine.Slots
	headers := 0
	checked := visitor{raw: v.raw, other: func(rec *statev1.Record) error {
		if h := rec.GetShardHeader(); h != nil {
			part = c.founding.SlotsOf(shard, h)
			if headers++; headers == 1 {
				all.First = part.First
			} else if part.First != all.End {
				return fmt.Errorf("a part with %s follows one with %s", describe(part), describe(all))
			}
			all.End = part.End
		}
		if v.other == nil {
			return nil
		}
		return v.other(rec)
	}}
	if v.one != nil {
		checked.one = func(i *identifier) error {
			if key := i.head.GetKey(); !part.Owns(machine.KeyOf(key)) {
				return fmt.Errorf("the instance %q is in slot %d, and its shard has %s", key.GetId(), ring.SlotOf(key.GetNamespace(), key.GetId()), describe(part))
			}
			return v.one(i)
		}
	}
	if err := scan(r, checked); err != nil {
		return all, err
	}
	if headers == 0 {
		return all, errNoShard
	}
	return all, nil
}

// add notes the slots of a shard whose state was read whole.
func (c *cover) add(shard uint32, r machine.Slots) {
	if r.Len() > 0 {
		c.parts = append(c.parts, covered{shard, r})
	}
}

// scanFile is scan and add for a file of a backup, which must have the slots that its manifest names.
func (c *cover) scanFile(r io.Reader, f File, v visitor) error {
	got, err := c.scan(r, f.Shard, v)
	if err != nil {
		return err
	}
	if f.Slots != nil && *f.Slots != slotsOf(got) {
		return fmt.Errorf("it has %s, but its manifest names %d to %d", describe(got), f.Slots.First, f.Slots.Last)
	}
	c.add(f.Shard, got)
	return nil
}

// check returns an error unless the states have each slot exactly once.
func (c *cover) check() error {
	slices.SortStableFunc(c.parts, func(a, b covered) int { return cmp.Compare(a.First, b.First) })
	var last covered
	for _, p := range append(c.parts, covered{Slots: machine.Slots{First: ring.Slots}}) {
		switch {
		case p.First > last.End:
			return fmt.Errorf("no shard has %s", describe(machine.Slots{First: last.End, End: p.First}))
		case p.First < last.End:
			return fmt.Errorf("the shards %d and %d both have slot %d", last.shard, p.shard, p.First)
		}
		last = p
	}
	return nil
}

// checkBackup is check for the files of a backup.
func (c *cover) checkBackup(s Store, name string) error {
	if err := c.check(); err != nil {
		return fmt.Errorf("%s does not have each slot exactly once: %w. Use another backup", s.String(name), err)
	}
	return nil
}

// headerOf reads the state of a catalog, and returns its header.
func headerOf(r io.Reader) (h *statev1.CatalogHeader, err error) {
	err = scan(r, visitor{other: func(rec *statev1.Record) error {
		h = cmp.Or(h, rec.GetCatalogHeader())
		return nil
	}})
	return h, err
}

// newCover returns a cover for the files of a backup. The slots that it says it lacks count as covered.
func (m *Manifest) newCover(ctx context.Context, s Store, name string) (*cover, error) {
	c, f := &cover{}, m.Files[len(m.Files)-1]
	for _, lacks := range m.Missing {
		c.add(lacks.Shard, lacks.Slots.span())
	}
	err := openFile(ctx, s, name, f, func(int) {}, func(r io.Reader) error {
		h, err := headerOf(r)
		c.founding = shardparts.FoundingOf(h)
		return err
	})
	return c, err
}
