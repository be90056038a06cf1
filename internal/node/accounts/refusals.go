// Package accounts brings into the ledger what reaches no shard: the requests that a node refuses at its entrance, and the records
// that a source makes no step of. Each shard counts all other steps by itself.
package accounts

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/wire/callctx"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Shard keeps these counts. Every cluster has it, and a split leaves it its ledger.
const Shard = 1

// storeEvery is the shortest pause between two log entries for refusals, and storePatience bounds one attempt.
const storeEvery, storePatience = time.Second, 2 * time.Second

// Refusal is a step or a beginning that was refused before it reached a shard. Its names are as the caller sent them, so they may be
// malformed. Only Namespace must not be empty.
type Refusal struct {
	Namespace, Spec, Instance string
	Reason                    typesv1.Reason
}

// Counts returns the counts of a refusal, each as a run of its own. They name only what the catalog has, so a caller cannot make up any number
// of them. ctx has the name and the limits of the caller.
func (r Refusal) Counts(ctx context.Context, catalog *catalog.Catalog) (counts []*statev1.CountedRecords) {
	namespace, limits := r.Namespace, callctx.LimitsFrom(ctx)
	var names []string
	for _, v := range catalog.Specs(namespace) {
		if limits.Allow(namespace, v.Key.Name) {
			names = append(names, v.Key.Name)
		}
	}
	if i := slices.Index(names, r.Spec); i >= 0 {
		names = names[i : i+1]
	} else if len(names) > 0 && len(limits.In(namespace)) == 0 {
		names = []string{""}
	}
	if spec.CheckIdentifier("id", r.Instance) != nil {
		r.Instance = ""
	}
	for _, name := range names {
		counts = append(counts, &statev1.CountedRecords{
			Namespace: strings.Clone(namespace), Spec: name, Reporter: ledger.Service(callctx.Principal(ctx)), Outcome: int32(ledger.Refused(r.Reason)),
			Instance: strings.Clone(r.Instance), Run: &statev1.RunCount{Run: rand.Uint64(), Count: 1},
		})
	}
	return counts
}

// Refusals adds up the refusals of a node, so that any number of them take one log entry in a second. It is safe for concurrent use.
type Refusals struct {
	catalog *catalog.Catalog
	store   func(context.Context, []*statev1.CountedRecords) error
	wake    signal.Wake

	mu      sync.Mutex // guards pending
	pending map[ledger.Key]*statev1.CountedRecords

	// storing is held by whoever uses unconfirmed, which has the counts that the shard may lack.
	storing     chan struct{}
	unconfirmed []*statev1.CountedRecords
}

// NewRefusals returns the Refusals of a node. store has Shard apply counts.
func NewRefusals(catalog *catalog.Catalog, store func(context.Context, []*statev1.CountedRecords) error) *Refusals {
	return &Refusals{catalog: catalog, store: store, wake: signal.NewWake(), pending: map[ledger.Key]*statev1.CountedRecords{}, storing: make(chan struct{}, 1)}
}

// Add counts a refusal. It does not wait.
func (r *Refusals) Add(ctx context.Context, refusal Refusal) {
	counts := refusal.Counts(ctx, r.catalog)
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range counts {
		key := ledger.OutcomeKey(c.Namespace, c.Spec, c.Reporter, ledger.Outcome(c.Outcome))
		c.Run.Count += r.pending[key].GetRun().GetCount()
		if earlier := r.pending[key]; earlier != nil && earlier.Instance == "" { // a count with an instance has marked all of its instances
			c.Instance = ""
		}
		r.pending[key] = c
		r.wake.Set()
	}
}

// Store stores the refusals so far. After a failure, Run tries again.
func (r *Refusals) Store(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, storePatience)
	defer cancel()
	select {
	case r.storing <- struct{}{}:
		defer func() { <-r.storing }()
	case <-ctx.Done():
		r.wake.Set()
		return
	}
	if r.confirm(ctx) {
		r.unconfirmed = r.takePending()
		r.confirm(ctx)
	}
}

// confirm stores the unconfirmed counts, and reports whether none is left. Their run makes a second attempt count once.
func (r *Refusals) confirm(ctx context.Context) bool {
	if len(r.unconfirmed) > 0 && r.store(ctx, r.unconfirmed) != nil {
		r.wake.Set()
		return false
	}
	r.unconfirmed = nil
	return true
}

func (r *Refusals) takePending() []*statev1.CountedRecords {
	r.mu.Lock()
	defer r.mu.Unlock()
	counts := slices.Collect(maps.Values(r.pending))
	clear(r.pending)
	return counts
}

// Run stores refusals until ctx ends.
func (r *Refusals) Run(ctx context.Context) { storeWhenWoken(ctx, r.wake, r.Store) }

func storeWhenWoken(ctx context.Context, wake signal.Wake, store func(context.Context)) {
	for {
		select {
		case <-wake:
		case <-ctx.Done():
			return
		}
		store(ctx)
		if signal.Sleep(ctx, storeEvery) != nil {
			return
		}
	}
}
