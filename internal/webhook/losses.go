package webhook

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/webhook/digest"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Most of what was not checked has no reports, and no report withdraws a possible deviation. So the sender reads these lines in the list of
// each namespace, and tells of all that fail the gate.

const (
	// The pause between two readings is lossesEvery, or pausePerNamespace for each namespace if that is longer, up to settle.Longest.
	lossesEvery, pausePerNamespace = 15 * time.Second, 250 * time.Millisecond
)

// lineCounts has the counts of the lines of a namespace, by id.
type lineCounts map[string]uint64

// conditionTimes says, by id, since when the conditions of a namespace have been in each reading; see triage.IsCondition.
type conditionTimes map[string]time.Time

// lossReader finds out which lines have grown or settled. One goroutine owns it.
type lossReader struct {
	*Sender
	from Cluster
	// counts has the last reading of each namespace.
	counts map[string]lineCounts
	// conditions has since when each namespace has had its present conditions.
	conditions map[string]conditionTimes
	// outboxes is from the beginning of this reading, and earlier from that of the last one.
	outboxes, earlier map[string]triage.Outboxes
}

// watchLosses sends the lines that fail the gate again and again, until ctx ends.
func (s *Sender) watchLosses(ctx context.Context, c Cluster, to chan<- []digest.Loss) {
	if !selects(s.cfg.Kinds, digest.NotChecked) {
		return
	}
	r := lossReader{Sender: s, from: c, conditions: map[string]conditionTimes{}}
	for signal.Sleep(ctx, r.pause()) == nil {
		losses := r.readAll(ctx)
		select {
		case to <- losses:
		case <-ctx.Done():
		}
	}
}

func selects(names []string, name string) bool {
	return len(names) == 0 || slices.Contains(names, name)
}

func (r *lossReader) pause() time.Duration {
	return min(max(lossesEvery, time.Duration(len(r.counts))*pausePerNamespace), settle.Longest)
}

func (r *lossReader) readAll(ctx context.Context) (losses []digest.Loss) {
	defer panics.Recover(func(p *panics.Panic) {
		r.log.Error("looking for what was not checked caused a panic; the node tries again", "error", p)
	})
	short, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	resp, err := r.from.ListNamespaces(short, &spexv1.ListNamespacesRequest{})
	if err != nil {
		r.log.Debug("could not list the namespaces for notifications; the node tries again", "error", err)
		return nil
	}
	names := resp.GetWithoutSpecs()
	for _, n := range resp.GetNamespaces() {
		names = append(names, n.GetName())
	}
	r.earlier, r.outboxes = r.outboxes, r.cfg.Decisions.Outboxes(r.cfg.now())
	counts := map[string]lineCounts{}
	for _, name := range names {
		if selects(r.cfg.Namespaces, name) && ctx.Err() == nil {
			found, lines := r.read(ctx, name)
			losses = append(losses, found...)
			counts[name] = lines
		}
	}
	r.counts = counts
	maps.DeleteFunc(r.conditions, func(name string, _ conditionTimes) bool { _, exists := counts[name]; return !exists })
	return losses
}

// read returns the open lines of a namespace, and the counts to compare the next reading with.
func (r *lossReader) read(ctx context.Context, namespace string) (losses []digest.Loss, counts lineCounts) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	before := r.counts[namespace]
	list, err := r.from.ListDeviations(ctx, &spexv1.ListDeviationsRequest{
		Namespace: namespace, Ids: []string{triage.NoID}, OnlyList: true, Limit: 1,
		Consistency: spexv1.Consistency_CONSISTENCY_LINEARIZABLE, Settling: settle.AwaitNone(),
	})
	if err != nil {
		r.log.Debug("could not look for what was not checked; the node tries again", "namespace", namespace, "error", err)
		return nil, before
	}
	counts = lineCounts{}
	if len(list.GetFailures()) > 0 { // the steps of a silent shard must not seem new when it responds again
		maps.Copy(counts, before)
	}
	for _, line := range triage.AllBlindSpots(list) {
		counts[line.GetId()] = max(counts[line.GetId()], line.GetCount())
	}
	losses = r.settledConditions(namespace, list)
	for _, line := range list.GetBlindSpots() {
		if line.GetNote() || triage.IsCondition(line) {
			continue
		}
		if _, readBefore := before[line.GetId()]; awaitsSource(list, line, readBefore, r.cfg.now()) || r.awaitsRelay(namespace, line) {
			if before != nil { // its steps are still new at the next reading
				counts[line.GetId()] = before[line.GetId()]
			}
			continue
		}
		loss := digest.Loss{Namespace: namespace, Line: line}
		if before != nil {
			loss.Added = line.GetCount() - min(line.GetCount(), before[line.GetId()])
		}
		losses = append(losses, loss)
	}
	return losses, counts
}

// settledConditions returns the conditions in a list that fail the gate and have settled. It leaves out an outbox that is behind, and the
// source for which it waits: outageWatch tells of these.
func (r *lossReader) settledConditions(namespace string, list *spexv1.ListDeviationsResponse) (settled []digest.Loss) {
	now, before, times := r.cfg.now(), r.conditions[namespace], conditionTimes{}
	for _, line := range list.GetBlindSpots() {
		isOutage := line.GetKind() == triage.SourceBehind && (settle.IsOutbox(line.GetSource()) ||
			slices.ContainsFunc(r.outboxes[namespace].Outages, func(o *triage.Outage) bool { return o.Source == line.GetSource() }))
		mayLackSteps := line.GetSpec() != "" && len(list.GetFailures()) > 0 // the line about the silent shards stands for it
		if line.GetNote() || !triage.IsCondition(line) || isOutage || mayLackSteps {
			continue
		}
		since := cmp.Or(before[line.GetId()], now)
		times[line.GetId()] = since
		if triage.HasSettled(line, now.Sub(since)) {
			settled = append(settled, digest.Loss{Namespace: namespace, Line: line})
		}
	}
	r.conditions[namespace] = times
	return settled
}

// awaitsRelay reports whether a possible deviation grows while an outbox stands still. The list cannot leave out all of its new instances.
func (r *lossReader) awaitsRelay(namespace string, line *spexv1.BlindSpot) bool {
	until := r.outboxes[namespace].Until(line.GetSpec())
	stands := until != math.MaxInt64 && until == r.earlier[namespace].Until(line.GetSpec())
	return stands && line.GetPossible() != nil && line.GetLastTime() == nil
}

// awaitsSource reports whether the steps of a line may only wait for beginnings that a source brings late. A new line waits for
// one more reading, since a source may have caught up just now.
func awaitsSource(list *spexv1.ListDeviationsResponse, line *spexv1.BlindSpot, readBefore bool, now time.Time) bool {
	if line.GetReason() != ledger.Refused(typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND).String() {
		return false
	}
	hasSource := slices.ContainsFunc(list.GetAccounts(), func(a *spexv1.Account) bool { return ledger.SourceOf(a.GetReporter()) != "" })
	behind := slices.ContainsFunc(list.GetBlindSpots(), func(b *spexv1.BlindSpot) bool {
		return b.GetKind() == triage.SourceBehind && now.Sub(b.GetSince().AsTime()) < settle.Longest
	})
	return behind || hasSource && !readBefore
}

// takeLosses gives lines to the digest, unless nobody is told about them.
func (w *session) takeLosses(losses []digest.Loss) {
	now := w.cfg.now()
	for _, l := range losses {
		muted := w.cfg.mutes(machine.SpecKey{Namespace: l.Namespace, Name: l.Line.GetSpec()}, l.Line.GetId(), now)
		if !muted && w.digest.TakeLoss(l, now) {
			w.keepWithin(now, keepEvery)
		}
	}
}
