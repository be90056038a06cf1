package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/shardparts"
	"github.com/spexio/spex/internal/sys/signal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// compare reads what the new cluster has, and compares it with what was sent. Each identifier must be on the shard of its slot.
func (r *restorer) compare(ctx context.Context, instances uint64) error {
	h, err := catalogHeader(ctx, r.cluster)
	if err != nil {
		return err
	}
	slots := &cover{founding: shardparts.FoundingOf(h)}
	var there tally
	for _, l := range r.shards {
		seen, err := r.readBack(ctx, slots, l.shard)
		if err != nil {
			return err
		}
		there.digest.Add(seen.digest)
		there.instances += seen.instances
	}
	const advice = "the cluster stays closed; try again, and report this if it remains"
	if err := slots.check(); err != nil {
		return fmt.Errorf("in the cluster, %w: %s", err, advice)
	}
	if there != r.sent || there.instances != instances {
		return fmt.Errorf("the cluster has %d instances with the digest %s, but the backup has %d with %s: %s",
			there.instances, there.digest, r.sent.instances, r.sent.digest, advice)
	}
	return nil
}

// readBack reads what a shard has. One that got no records may hear of the restore a little later.
func (r *restorer) readBack(ctx context.Context, slots *cover, shard uint32) (tally, error) {
	count := writer(func(part []byte) (int, error) { r.progress(len(part)); return len(part), nil })
	for attempt := 1; ; attempt++ {
		var seen tally
		var has machine.Slots
		follows := r.revision // unless a header names another one
		err := read(ctx, r.cluster, shard, count, func(in io.Reader) (err error) {
			has, err = slots.scan(in, shard, visitor{one: seen.addUnmarked, other: func(rec *statev1.Record) error {
				if h := rec.GetShardHeader(); h != nil && follows == r.revision {
					follows = h.GetRestore().GetRevision()
				}
				return nil
			}})
			return err
		})
		switch {
		case err == nil && follows == r.revision:
			slots.add(shard, has)
			return seen, nil
		case err == nil && (follows > r.revision || attempt == attempts):
			return seen, fmt.Errorf("shard %d follows the restore %d instead of %d: another restore runs, or the shard was slow; try again", shard, follows, r.revision)
		case err != nil && (!errors.Is(err, errAgain) || attempt == attempts):
			return seen, fmt.Errorf("read shard %d to compare it with the backup: %w", shard, err)
		}
		if signal.Sleep(ctx, 100*time.Millisecond<<attempt) != nil {
			return seen, context.Cause(ctx)
		}
	}
}

// addUnmarked is add without the marks for missing steps, to which the shards add those of the restore.
func (t *tally) addUnmarked(i *identifier) error {
	marks := i.head.Missing
	i.head.Missing = nil
	defer func() { i.head.Missing = marks }()
	return t.add(i)
}
