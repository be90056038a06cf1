package drill

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/spexio/spex/internal/sys/signal"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Breaker makes faults on nodes. Inject calls its methods from one goroutine.
type Breaker interface {
	// Nodes returns the names of the nodes that it can break, as the cluster knows them.
	Nodes() []string
	// Break begins a fault. Mend undoes it, and is also called after Break failed.
	Break(ctx context.Context, node string, kind FaultKind) error
	Mend(ctx context.Context, node string, kind FaultKind) error
}

// ServiceBreaker is a Breaker that also breaks services of the user: programs that
// report to the cluster and are not nodes. A service is whole once Mend has returned.
type ServiceBreaker interface {
	Breaker
	// Services returns the names of the services that it can break. They differ from all
	// names of nodes.
	Services() []string
}

// Prover is a Breaker that observes the effect of its faults.
type Prover interface {
	// Proof describes what the Breaker has observed on a target since the target's last
	// Break began, such as which process ended; "" if it observed nothing.
	Proof(target string) string
}

// Schedule determines the faults that Inject makes.
type Schedule struct {
	// Kinds are the kinds of faults. They are used in turn, separately for each service
	// and for all nodes together.
	Kinds []FaultKind
	// Count is the number of faults; 0 means faults until the context ends.
	Count int
	// Hold is how long a fault lasts. Settle is the pause before each fault, after the
	// cluster is whole.
	Hold, Settle time.Duration
	// Patience is how long the cluster may take to be whole, before the first fault and
	// after each fault; 0 means a minute. If the cluster takes longer, Inject makes no
	// more faults and returns an error.
	Patience time.Duration
	// Seed determines the choice of nodes: with a probability of one half the node that
	// leads the most shards, otherwise any node. With services, Seed also determines the
	// order within each round. A round has one fault for each service, and as many faults
	// of nodes as there are nodes.
	Seed uint64
	// Shards, if the cluster has fewer, has it split shards until it has that number, which cannot be undone. Each fault
	// comes just after a share of the splits has begun; with a Count of 0, after one split.
	Shards int
	// Tell is called with every fault when it begins and, with End set, when it has
	// ended. It may be nil.
	Tell func(Fault)
}

// Inject breaks nodes and services, one after the other, while Run is under way in
// another goroutine. It returns the faults that it made, also together with an error.
//
// Inject makes a fault only while the cluster is whole. It returns an error if the cluster
// takes too long to be whole, or if a fault could not be undone. If a fault could not be
// made, Fault.Error has the reason. The end of ctx is no error, and the result does not
// list a fault that the end of ctx prevented. When Inject returns, it has undone every
// fault, unless the error states otherwise.
func (w *Workload) Inject(ctx context.Context, b Breaker, s Schedule) ([]Fault, error) {
	if err := s.Validate(b); err != nil {
		return nil, err
	}
	if s.Patience == 0 {
		s.Patience = time.Minute
	}
	if s.Tell == nil {
		s.Tell = func(Fault) {}
	}
	w.awaitLoad(ctx)
	plan, timing := newPlanner(b, s), rand.New(rand.NewPCG(s.Seed, 1))
	var faults []Fault
	if err := w.awaitWhole(ctx, s.Patience); err != nil {
		return nil, fmt.Errorf("drill: nothing was broken: %w", err)
	}
	for n := 0; s.Count == 0 || n < s.Count; n++ {
		if _ = signal.Sleep(ctx, s.Settle); ctx.Err() != nil {
			break
		}
		st, _ := w.status(ctx) // the planner also works without a status
		if err := w.splitBefore(ctx, s, n, timing); err != nil || ctx.Err() != nil {
			return faults, err
		}
		f, err := w.fault(ctx, b, s, plan.next(leads(st)), st)
		if errors.Is(err, errGivenUp) {
			break
		}
		if faults = append(faults, f); err != nil {
			return faults, fmt.Errorf("drill: no more faults are made after the fault %s of %s: %w", f.Kind, f.Node, err)
		}
	}
	return faults, nil
}

// awaitLoad waits for the first acknowledged write.
func (w *Workload) awaitLoad(ctx context.Context) {
	for w.Acknowledged() == 0 && ctx.Err() == nil {
		_ = signal.Sleep(ctx, wholePause)
	}
}

// leads counts the shards that each node leads according to a status.
func leads(st *spexv1.GetStatusResponse) map[string]int {
	leads := map[string]int{}
	for _, shard := range st.GetShards() {
		leads[shard.GetLeaderName()]++
	}
	return leads
}

// mendTime is how long a fault may take to be undone.
const mendTime = 2 * time.Minute

// errGivenUp means that the context ended before a fault was made.
var errGivenUp = errors.New("the drill ended before the fault was made")

// fault makes one fault and always undoes it. The parameter before is the status of the
// cluster just before the fault, or nil. After an error, Inject must not make another fault.
func (w *Workload) fault(ctx context.Context, b Breaker, s Schedule, f Fault, before *spexv1.GetStatusResponse) (Fault, error) {
	f.Begin = w.now()
	s.Tell(f)
	defer func() { s.Tell(f) }()
	err := b.Break(ctx, f.Node, f.Kind)
	givenUp := err != nil && ctx.Err() != nil
	if err == nil {
		err = w.hold(ctx, f, before, s.Hold)
	}
	mend, cancel := context.WithTimeout(context.WithoutCancel(ctx), mendTime)
	defer cancel()
	failed := b.Mend(mend, f.Node, f.Kind)
	if failed != nil {
		failed = fmt.Errorf("undo the fault: %w", failed)
	}
	f.End = w.now()
	if p, ok := b.(Prover); ok {
		f.Proof = p.Proof(f.Node)
	}
	if err := errors.Join(err, failed); err != nil {
		f.Error = strings.ReplaceAll(err.Error(), "\n", "; ")
	}
	switch {
	case failed != nil:
		return f, failed
	case givenUp:
		return f, errGivenUp
	}
	if err := w.awaitWhole(ctx, s.Patience); err != nil {
		return f, err
	}
	switch {
	case f.Service:
		f.Whole = f.End
	case ctx.Err() == nil:
		f.Whole = w.now()
	}
	return f, nil
}

const (
	// wholePause is the time between two requests for the status of the cluster.
	wholePause = 100 * time.Millisecond
	// smallLag is how many entries a replica may be behind under load.
	smallLag = 64
)

// awaitWhole waits until all nodes answer, the splits that the workload has asked for are
// done, and all replicas have caught up. If ctx ends first, that is no error.
func (w *Workload) awaitWhole(ctx context.Context, patience time.Duration) error {
	wait, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	why := "no node reports its status"
	for {
		if st, err := w.status(wait); err == nil {
			have, want := int64(len(st.GetShards())), w.wantedShards.Load()
			if why = notWhole(st); why == "" && have < want {
				why = fmt.Sprintf("it has %d of %d shards", have, want)
			}
			if why == "" {
				w.wholeShards.Store(have)
				return nil
			}
		}
		if _ = signal.Sleep(wait, wholePause); ctx.Err() != nil {
			return nil
		} else if wait.Err() != nil {
			return fmt.Errorf("the cluster is not whole after %s: %s", patience, why)
		}
	}
}

func (w *Workload) status(ctx context.Context) (*spexv1.GetStatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, w.cfg.CallTimeout)
	defer cancel()
	return w.control.Status(ctx, false)
}

// notWhole names a node that does not answer, or a group or replica that is not ready;
// "" if the cluster is whole.
func notWhole(st *spexv1.GetStatusResponse) string {
	for _, n := range st.GetNodes() {
		if !n.GetReachable() {
			return fmt.Sprintf("node %s does not answer", n.GetName())
		}
	}
	for _, s := range append(st.GetShards(), st.GetCatalog()) {
		if s.GetLeader() == "" {
			return fmt.Sprintf("group %d has no leader", s.GetId())
		}
		for _, r := range s.GetReplicas() {
			if r.GetState() != "leader" && r.GetState() != "follower" || r.GetLag() > smallLag {
				return fmt.Sprintf("the replica of group %d on %s is %s and %d entries behind", s.GetId(), r.GetNodeName(), r.GetState(), r.GetLag())
			}
		}
	}
	if len(st.GetShards()) == 0 {
		return "it has no shards"
	}
	return ""
}
