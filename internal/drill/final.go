package drill

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/sys/signal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// finalReaders is the number of goroutines that read the instances at the end.
	finalReaders = 8
	// finalPause is the time between two attempts.
	finalPause = 100 * time.Millisecond
)

// Final reads and lists every instance of the workload, and compares the replicas of each group.
// Run must have ended, and the cluster should be whole again. Until ctx ends, Final
// retries what it cannot read or compare, and waits for missing verdicts. It returns an
// error only if the workload never ran.
func (w *Workload) Final(ctx context.Context) (*Final, error) {
	if w.control == nil || w.start.IsZero() {
		return nil, fmt.Errorf("drill: the workload has not run")
	}
	f := &Final{Asked: w.now(), Instances: map[string]Answer{}, Unreadable: map[string]string{}}
	w.mu.Lock()
	ids := w.instances
	w.mu.Unlock()
	var (
		mu   sync.Mutex // guards f's maps
		work sync.WaitGroup
		next = make(chan string)
	)
	for range finalReaders {
		work.Go(func() {
			for id := range next {
				a, err := w.readSettled(ctx, w.control, id)
				mu.Lock()
				if err != nil {
					f.Unreadable[id] = err.Error()
				} else {
					f.Instances[id] = a
				}
				mu.Unlock()
			}
		})
	}
	for _, id := range ids {
		next <- id
	}
	close(next)
	work.Wait()
	f.Listed, f.Unlisted = w.listAll(ctx, f.Instances)
	if w.cfg.SkipReplicas {
		f.Skipped = []string{CheckReplicas}
	} else {
		f.Disagreement, f.Uncompared = w.compareReplicas(ctx)
	}
	return f, nil
}

// readSettled reads an instance again and again until all of its steps have verdicts.
func (w *Workload) readSettled(ctx context.Context, c *client.Client, id string) (Answer, error) {
	for {
		o := w.sendRead(ctx, c, Operation{Instance: id, Kind: Read})
		pending := false
		for _, s := range o.Answer.Steps {
			pending = pending || s.Verdict == typesv1.Verdict_VERDICT_PENDING
		}
		if o.Outcome == OK && !pending {
			return o.Answer, nil
		}
		if _ = signal.Sleep(ctx, finalPause); ctx.Err() != nil {
			if o.Outcome == OK {
				return o.Answer, nil
			}
			return o.Answer, fmt.Errorf("not read in time: %s", o.Error)
		}
	}
}

// listAll returns the shards under which a list has each of the given instances, or why no list was complete.
func (w *Workload) listAll(ctx context.Context, own map[string]Answer) (listed map[string][]uint32, why string) {
	for {
		listed, why = map[string][]uint32{}, ""
		for in, err := range w.control.List(ctx, client.ListFilter{Spec: w.cfg.Spec, PageSize: client.MaxPage}) {
			if err != nil {
				why = err.Error()
			} else if _, ok := own[in.GetId()]; ok {
				listed[in.GetId()] = append(listed[in.GetId()], in.GetShard())
			}
		}
		if why == "" {
			return listed, ""
		}
		if _ = signal.Sleep(ctx, finalPause); ctx.Err() != nil {
			return nil, why
		}
	}
}

// compareReplicas reads the state hashes of all replicas until it has compared each group
// or finds two replicas that differ. odd has the differences. If ctx ends first, missing has
// the groups that it could not compare.
func (w *Workload) compareReplicas(ctx context.Context) (odd, missing []string) {
	seen := sightings{}
	missing = []string{notCompared}
	for n := 0; ; n++ {
		st, err := w.states(ctx, n)
		if err == nil && len(st.GetShards()) > 0 {
			if odd, missing = seen.add(st); odd != nil || missing == nil {
				return odd, nil
			}
		}
		if _ = signal.Sleep(ctx, finalPause); ctx.Err() != nil {
			return nil, missing
		}
	}
}

const notCompared = "no group was compared: no node reported the state hashes of the replicas"

// Disagreement returns nil if the replicas of a cluster are the same: each group, the
// catalog included, has a leader, and all of its replicas have one state hash at one
// index. Else it describes each difference. The status must have state hashes. While a
// group is written to, its replicas are hardly ever at one index in a single status.
func Disagreement(st *spexv1.GetStatusResponse) []string {
	if len(st.GetShards()) == 0 {
		return []string{notCompared}
	}
	odd, missing := sightings{}.add(st)
	odd = append(odd, missing...)
	for _, s := range append(st.GetShards(), st.GetCatalog()) {
		if s.GetLeader() == "" {
			odd = append(odd, fmt.Sprintf("group %d has no leader", s.GetId()))
		}
	}
	return odd
}

// statesPatience bounds one request for a status with hashes. It is less than half a
// minute, so that compareReplicas can ask two nodes within a minute.
const statesPatience = 25 * time.Second

// states reads the status with the state hashes from the n-th node. For large states
// this takes longer than any other call.
func (w *Workload) states(ctx context.Context, n int) (*spexv1.GetStatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, statesPatience)
	defer cancel()
	c, err := w.dial(ctx, n, true)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.Status(ctx, true)
}

// sightings has the state hashes of several statuses, by group, index and node. While a
// group is written to, its replicas reach the same index in different statuses.
type sightings map[uint32]map[uint64]map[string]string

// differ adds the hashes of a group. If two replicas have different states at one index,
// it describes the difference; else it returns "".
func (g sightings) differ(s *spexv1.ShardStatus) string {
	if g[s.GetId()] == nil {
		g[s.GetId()] = map[uint64]map[string]string{}
	}
	for _, r := range s.GetReplicas() {
		if r.GetStateHash() == "" {
			continue
		}
		at := g[s.GetId()][r.GetStateHashIndex()]
		for node, hash := range at {
			if hash != r.GetStateHash() {
				return fmt.Sprintf("group %d: at index %d the state of %s is %.16s and that of %s is %.16s",
					s.GetId(), r.GetStateHashIndex(), node, hash, r.GetNodeId(), r.GetStateHash())
			}
		}
		if at == nil {
			at = map[string]string{}
			g[s.GetId()][r.GetStateHashIndex()] = at
		}
		at[r.GetNodeId()] = r.GetStateHash()
	}
	return ""
}

// add adds a status. odd describes the groups whose replicas differ. missing describes
// those of the other groups that have not been compared yet.
func (g sightings) add(st *spexv1.GetStatusResponse) (odd, missing []string) {
	for _, s := range append(st.GetShards(), st.GetCatalog()) {
		if what := g.differ(s); what != "" {
			odd = append(odd, what)
		} else if what := g.uncompared(s); what != "" {
			missing = append(missing, what)
		}
	}
	return odd, missing
}

// uncompared explains why a group has not been compared. It returns "" if there are hashes
// of all replicas at one index.
func (g sightings) uncompared(s *spexv1.ShardStatus) string {
	for _, at := range g[s.GetId()] {
		if all := len(s.GetReplicas()) > 0 && !slices.ContainsFunc(s.GetReplicas(), func(r *spexv1.ReplicaStatus) bool { return at[r.GetNodeId()] == "" }); all {
			return ""
		}
	}
	var now []string
	for _, r := range s.GetReplicas() {
		now = append(now, fmt.Sprintf("%s is %s at index %d%s", r.GetNodeId(), r.GetState(), r.GetStateHashIndex(), noHash(r)))
	}
	return fmt.Sprintf("group %d was not compared: its replicas never reported a state at the same index: %s", s.GetId(), strings.Join(now, ", "))
}

func noHash(r *spexv1.ReplicaStatus) string {
	if r.GetStateHash() == "" {
		return " without a hash"
	}
	return ""
}
