package deviations

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/spexio/spex/internal/report/triage"
)

const (
	// Work is measured in deviations and in requests to shards. Counts that took less than cheapWork are renewed for each reader.
	// Others are kept for keepPerWork for each unit, up to maxKeep.
	cheapWork   = 500
	keepPerWork = 10 * time.Millisecond
	maxKeep     = 2 * time.Minute
	// maxAge is the age from which counts say that they are incomplete.
	maxAge = 5 * time.Minute
	// readPatience is how long a reader waits for counts that it lacks.
	readPatience = 4 * time.Second
	// counters is how many namespaces are counted at once.
	counters = 16
)

// Keeper keeps the counts of all namespaces for monitors, so that the work of counting depends neither on how often they ask nor
// on how many ask. It renews counts in the background, and only when they are read. Set the exported fields before the first
// call; then it is safe for concurrent use.
type Keeper struct {
	// Count counts one namespace, within a deadline of its own.
	Count func(ctx context.Context, namespace string) (triage.Counts, error)
	// Go runs a function in a goroutine whose owner ends the context of Read, and waits for it.
	Go func(func())

	mu   sync.Mutex // guards the fields below
	kept map[string]keptCounts
	// round is closed when the counting that is under way has ended. It is nil while there is none.
	round chan struct{}
}

// keptCounts are the counts of a namespace. The zero value stands for a namespace that was never counted.
type keptCounts struct {
	counts triage.Counts
	at     time.Time
	keep   time.Duration
}

// Read returns the counts of the namespaces of a cluster with so many shards. Counts that are missing or too old have the blind
// spot triage.Truncated. The caller must not change them. ctx also bounds the counting that goes on after Read has returned.
func (k *Keeper) Read(ctx context.Context, namespaces []string, shards int) map[string]triage.Counts {
	if round := k.renew(ctx, namespaces, shards); round != nil {
		select {
		case <-round:
		case <-time.After(readPatience):
		case <-ctx.Done():
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	all := make(map[string]triage.Counts, len(namespaces))
	for _, namespace := range namespaces {
		kept := k.kept[namespace]
		if time.Since(kept.at) > maxAge {
			spots := map[triage.Class]int{{Kind: triage.Truncated}: 1}
			maps.Copy(spots, kept.counts.BlindSpots)
			kept.counts.BlindSpots = spots
		}
		all[namespace] = kept.counts
	}
	return all
}

// renew forgets other namespaces, and begins to count those that are due. It returns the round if the reader should wait for it.
func (k *Keeper) renew(ctx context.Context, namespaces []string, shards int) <-chan struct{} {
	k.mu.Lock()
	defer k.mu.Unlock()
	var due []string
	wait := false
	current := make(map[string]keptCounts, len(namespaces))
	for _, namespace := range namespaces {
		kept := k.kept[namespace]
		current[namespace] = kept
		age := time.Since(kept.at)
		if age >= kept.keep {
			due = append(due, namespace)
		}
		wait = wait || kept.keep == 0 || age > maxAge
	}
	k.kept = current
	if k.round == nil && len(due) > 0 && ctx.Err() == nil {
		slices.SortStableFunc(due, func(a, b string) int { return current[a].at.Compare(current[b].at) })
		k.round = make(chan struct{})
		k.Go(func() { k.countAll(ctx, due, len(namespaces)*shards) })
	}
	if !wait {
		return nil
	}
	return k.round
}

// countAll counts namespaces, and ends the round. requests is the work of asking all shards about all namespaces.
func (k *Keeper) countAll(ctx context.Context, namespaces []string, requests int) {
	var counting sync.WaitGroup
	turns := make(chan struct{}, counters)
	for _, namespace := range namespaces {
		if ctx.Err() != nil {
			break
		}
		turns <- struct{}{}
		counting.Go(func() {
			defer func() { <-turns }()
			k.countOne(ctx, namespace, requests)
		})
	}
	counting.Wait()
	k.mu.Lock()
	defer k.mu.Unlock()
	close(k.round)
	k.round = nil
}

func (k *Keeper) countOne(ctx context.Context, namespace string, work int) {
	counts, err := k.Count(ctx, namespace)
	if err != nil {
		return // the old counts stay, until they are too old
	}
	for _, n := range counts.Deviations {
		work += n
	}
	kept := keptCounts{counts: counts, at: time.Now()}
	if work >= cheapWork {
		kept.keep = min(time.Duration(work)*keepPerWork, maxKeep)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.kept[namespace] = kept
}
