package drill

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/drill"
	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/sys/signal"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// youngFindings keeps the revisable findings until the drill ends: a fault delays the very steps that withdraw them.
type youngFindings struct {
	mu    sync.Mutex // guards the fields below
	queue settle.Queue
	// ended is set when the drill waits for the findings before a number. It counts no later ones, unless it reopens the queue.
	ended  bool
	before uint64
}

// take is settle.Queue.Take.
func (y *youngFindings) take(r client.Report, now time.Time) bool {
	y.mu.Lock()
	defer y.mu.Unlock()
	return y.queue.Take(r.Report, now)
}

// end takes no further findings for the drill, and returns when the last one of each specification was stored.
func (y *youngFindings) end() map[specName]time.Time {
	y.mu.Lock()
	defer y.mu.Unlock()
	if !y.ended {
		y.ended, y.before = true, y.queue.Added()
	}
	last := map[specName]time.Time{}
	for h := range y.queue.All() {
		key := specName{h.Report.GetNamespace(), h.Report.GetSpec()}
		if h.Number < y.before && h.Last.After(last[key]) {
			last[key] = h.Last
		}
	}
	return last
}

// later returns the reports of the findings that have come since end.
func (y *youngFindings) later() (list []*spexv1.Report) {
	y.mu.Lock()
	defer y.mu.Unlock()
	for h := range y.queue.All() {
		if h.Number >= y.before {
			list = append(list, h.Report)
		}
	}
	return list
}

// reopen undoes end.
func (y *youngFindings) reopen() {
	y.mu.Lock()
	defer y.mu.Unlock()
	y.ended = false
}

// awaitSettled returns when the findings of the drill have settled or are withdrawn, after settle.Longest at most, or when ctx ends.
// It reports whether there were any.
func (d *drillWatch) awaitSettled(ctx context.Context, a *cli.App) bool {
	if len(d.young.end()) == 0 {
		return false
	}
	a.Notef("drill: waiting for late steps that may withdraw findings")
	ctx, cancel := context.WithTimeout(ctx, settle.Longest)
	defer cancel()
	for waiting := d.young.end(); len(waiting) > 0; waiting = d.young.end() {
		settled := true
		for key, last := range waiting {
			settled = settled && !d.settledUntil(ctx, key).Before(last)
		}
		// The pause also lets the last withdrawals arrive.
		if signal.Sleep(ctx, drillHeartbeat) != nil || settled {
			break
		}
	}
	return true
}

// countLater counts the findings of each specification that have come since awaitSettled began, and may fail the gate.
func (d *drillWatch) countLater(ctx context.Context) map[specName]int {
	later := d.young.later()
	if len(later) == 0 {
		return nil
	}
	list, err := readStanding(ctx, d.options, d.only)
	counts := map[specName]int{}
	for _, r := range later {
		one := drill.Deviation{Namespace: r.GetNamespace(), Spec: r.GetSpec(), ID: r.GetDeviationId(), Kind: view.KindName(r.GetKind())}
		if err != nil || !list.excuses(one) {
			counts[specName{one.Namespace, one.Spec}]++
		}
	}
	return counts
}

// waitingKinds are the kinds of entries that count the steps which are not judged yet.
var waitingKinds = []string{triage.Held, triage.Pending}

// awaitJudged waits until the steps that wait now are judged, as long as patience and ctx allow. Those that wait after that came after the
// faults, and do not fail the drill: under traffic, some always do. It reports whether it had to wait.
func (d *drillWatch) awaitJudged(ctx context.Context, patience time.Duration) (waited bool) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	began := d.elapsed()
	waits := func(b *spexv1.BlindSpot) bool {
		return slices.Contains(waitingKinds, b.GetKind()) && (b.GetFirstTime() == nil || d.at(b.GetFirstTime().AsTime()) <= began)
	}
	for ; ; waited = true {
		list, err := readStanding(ctx, d.options, d.only)
		if err != nil || !d.isAboutInstances(list) {
			return waited // gates reports the error if it lasts
		}
		if !slices.ContainsFunc(list.specs, func(key specName) bool { return slices.ContainsFunc(list.lists[key].GetBlindSpots(), waits) }) {
			d.notes = waitingKinds
			return waited
		}
		if signal.Sleep(ctx, searchPause) != nil {
			return true
		}
	}
}

// settledUntil returns the time up to which the findings of a specification have settled, or the zero time if a shard does not say.
func (d *drillWatch) settledUntil(ctx context.Context, key specName) (until time.Time) {
	_ = inNamespace(ctx, d.options, key.namespace, func(c *client.Client) error { // the caller asks again
		resp, err := c.FindDeviations(ctx, &spexv1.ListDeviationsRequest{
			Spec: key.name, Ids: []string{triage.NoID}, OnlyList: true, Limit: 1, Settling: &spexv1.Settling{OnlyTime: true},
		})
		if err == nil && len(resp.GetFailures()) == 0 {
			until = triage.SettledUntil(resp.GetChecked(), key.name)
		}
		return err
	})
	return until
}

// countYoung counts the revisable findings of the drill that were not withdrawn. The watch has ended.
func (d *drillWatch) countYoung() {
	d.young.end()
	for _, h := range d.young.queue.Release(func(h *settle.WaitingFinding) bool { return h.Number < d.young.before }) {
		for range h.Count {
			d.count(client.Report{Report: h.Report})
		}
	}
}
