package backup

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/fsm/machine"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// loader sends records to one shard, in order.
type loader struct {
	*restorer
	shard uint32
	// adding guards the fields below. Their order is also that of the parts.
	adding sync.Mutex
	// has has the versions of specifications that the shard got. pending has the records that are not sent yet.
	has     map[machine.SpecKey]bool
	pending *statev1.RestoredRecords
	size    int
	parts   chan part
}

type part = *statev1.RestoredRecords

// need sends a version of a specification and its heir to the shard, unless the shard has them.
func (l *loader) need(ctx context.Context, key machine.SpecKey) error {
	l.adding.Lock()
	defer l.adding.Unlock()
	return l.needLocked(ctx, key)
}

// needForHeld sends the versions with which held steps may begin their instance.
func (l *loader) needForHeld(ctx context.Context, held *statev1.HeldRecord) error {
	for _, st := range held.GetSteps() {
		o := st.GetStep().GetObservation()
		key := machine.SpecKey{Namespace: held.GetKey().GetNamespace(), Name: o.GetSpec(), Version: o.GetSpecVersion()}
		if err := l.need(ctx, key); err != nil {
			return err
		}
	}
	return nil
}

func (l *loader) needLocked(ctx context.Context, key machine.SpecKey) error {
	v := l.content.versions[key]
	if v == nil || l.has[key] {
		return nil
	}
	l.has[key] = true
	if err := l.flushNow(ctx); err != nil {
		return err
	}
	for _, load := range loads(key, v.forShard(func(k *statev1.Key) bool { return l.of(k) == l })) {
		if err := l.put(ctx, load); err != nil {
			return err
		}
	}
	key.Version = v.heir.GetVersion()
	return l.needLocked(ctx, key)
}

// markOldVersions tells the shard which of the versions that it lacks predate the order of steps. The shard installs them later from
// the catalog, which does not know that. All calls of need must have returned.
func (l *loader) markOldVersions(ctx context.Context) error {
	for _, v := range l.content.sorted() {
		placesSteps := v.spec.GetSpecification().GetFirstModel() == typesv1.FirstModel_FIRST_MODEL_SPECIFICATION
		if !v.predatesOrder || !placesSteps || l.has[v.key] {
			continue
		}
		mark := &statev1.SpecRecord{Spec: v.key.Proto(), PredatesOrder: true}
		if err := l.add(ctx, []*statev1.Record{{Kind: &statev1.Record_Spec{Spec: mark}}}); err != nil {
			return err
		}
	}
	return nil
}

// add sends records that belong together, with others.
func (l *loader) add(ctx context.Context, records []*statev1.Record) error {
	size := 0
	for _, r := range records {
		size += proto.Size(r) + 8
	}
	l.adding.Lock()
	defer l.adding.Unlock()
	if l.pending != nil && l.size+size > partBytes {
		if err := l.flushNow(ctx); err != nil {
			return err
		}
	}
	if l.pending == nil {
		l.pending, l.size = &statev1.RestoredRecords{}, 0
	}
	l.pending.Records = append(l.pending.Records, records...)
	l.size += size
	return nil
}

// flush sends what is pending.
func (l *loader) flush(ctx context.Context) error {
	l.adding.Lock()
	defer l.adding.Unlock()
	return l.flushNow(ctx)
}

func (l *loader) flushNow(ctx context.Context) error {
	full := l.pending
	if full == nil {
		return nil
	}
	l.pending = nil
	return l.put(ctx, full)
}

func (l *loader) put(ctx context.Context, p part) error {
	select {
	case l.parts <- p:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// run sends the parts until there are no more.
func (l *loader) run(ctx context.Context) error {
	for p := range l.parts {
		if err := l.send(ctx, p); err != nil {
			return err
		}
	}
	return nil
}

// send has the shard apply records: in one log entry, or if they are too large, in several.
func (l *loader) send(ctx context.Context, records *statev1.RestoredRecords) error {
	data, err := proto.MarshalOptions{Deterministic: true}.Marshal(records)
	if err != nil {
		return err
	}
	payload := &statev1.Payload{Source: &statev1.Payload_Inline{Inline: data}}
	var chunks []*statev1.StageChunk
	if len(data) > partBytes+1<<10 {
		if payload, chunks, err = machine.NewPayload(records); err != nil {
			return err
		}
	}
	for {
		for _, c := range chunks {
			if err := l.propose(ctx, &statev1.Command{Kind: &statev1.Command_StageChunk{StageChunk: c}}); err != nil {
				return err
			}
		}
		err := l.propose(ctx, &statev1.Command{Kind: &statev1.Command_RestoreRecords{RestoreRecords: &statev1.RestoreRecords{Revision: l.revision, Payload: payload}}})
		var failure *client.Error
		if !errors.As(err, &failure) || failure.Reason != typesv1.Reason_REASON_UPLOAD_INCOMPLETE {
			return err
		}
	}
}

// patience is how long a part may take, over failures of nodes.
const patience = 5 * time.Minute

func (l *loader) propose(ctx context.Context, cmd *statev1.Command) error {
	data, err := proto.Marshal(cmd)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, patience, errors.New("the cluster did not take a part of the backup for 5 minutes: see `spex cluster status`, and repeat the restore"))
	defer cancel()
	_, err = l.cluster.Restore(ctx, &spexv1.RestoreRequest{Step: &spexv1.RestoreRequest_Part{Part: &spexv1.RestorePart{Shard: l.shard, Command: data}}})
	return err
}
