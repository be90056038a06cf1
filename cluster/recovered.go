package cluster

import (
	"context"
	"strconv"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/node/batch"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/shard"
)

// A recovered shard may lack steps that it had acknowledged, and their sources count them as read. So the catalog has the time of the
// last recovery for spex ingest to compare, and shards take its steps only once it has seen that time.

// recoveredNote is the note with the time of the last recovery of a shard, in Unix nanoseconds.
const recoveredNote = "recovered"

func lastRecovery(c *catalog.Catalog) int64 {
	note := c.Note(recoveredNote)
	if note == nil {
		return 0
	}
	at, _ := strconv.ParseInt(string(note), 10, 64) // announceRecovery has written it
	return at
}

// announceRecovery tells the catalog that this replica was recovered, unless it knows of that or of a later recovery.
func (r *replica) announceRecovery(ctx context.Context) error {
	catalog := r.node.catalog.machine
	if r.recovered <= lastRecovery(catalog) {
		return nil
	}
	note := &statev1.Note{Name: recoveredNote, Value: strconv.AppendInt(nil, r.recovered, 10), Erasure: catalog.Erased().Number}
	_, err := r.node.catalog.propose(ctx, &statev1.Command{Principal: shard.SyncPrincipal, Kind: &statev1.Command_KeepNote{KeepNote: note}})
	return err
}

// refuseUnaware refuses the steps of a run of spex ingest that began before the last recovery. They would move the positions of their
// instances past the lost steps.
func (r *replica) refuseUnaware(steps []*batch.Step) error {
	for _, s := range steps {
		if reading := s.Request.GetReading(); reading != nil && reading.GetRecovered() < max(r.recovered, lastRecovery(r.node.catalog.machine)) {
			return unavailable("a shard was recovered since this run of spex ingest began, and may lack its steps: start it again")
		}
	}
	return nil
}
