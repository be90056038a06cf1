package cluster

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/node/deviations"
	"github.com/spexio/spex/internal/node/diskstate"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/internal/wire/callctx"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// decisionPatience is how long a list of deviations waits for the newest decisions. After that it has older ones, and says so.
const decisionPatience = 2 * time.Second

// deviationService describes this node to the code that makes the list of deviations. It serves one call.
func (n *Node) deviationService() deviations.Service {
	rounds := n.router.NewRounds()
	probe := func(ctx context.Context, req *peerv1.ProbeRequest) deviations.Probes {
		return probeShards(ctx, rounds, req)
	}
	var oldCatalog atomic.Bool // like a shard, a catalog that has failed is not waited for again
	ask := func(ctx context.Context, req *spexv1.ListDeviationsRequest, mayOutline bool) (got deviations.Answers) {
		ctx, cancel := answerContext(ctx)
		defer cancel()
		var refreshing panics.Group
		if !stale(req.GetConsistency()) && !oldCatalog.Load() {
			refreshing.Go(func() {
				short, cancel := context.WithTimeout(ctx, decisionPatience)
				defer cancel()
				err := n.catalog.refresh(short)
				oldCatalog.Store(err != nil)
				if err != nil && !errors.Is(err, context.Canceled) {
					n.log.Info("could not read the newest decisions about deviations: the list has those that this node knows", "error", err)
				}
			})
		}
		for _, a := range rounds.OnAll(ctx, stale(req.GetConsistency()), func() *peerv1.ForwardRequest {
			return &peerv1.ForwardRequest{MayOutline: mayOutline, Request: &peerv1.ForwardRequest_Deviations{Deviations: req}}
		}) {
			if a.Err != nil {
				got.Failures = append(got.Failures, &spexv1.ShardFailure{Shard: a.Shard, Error: api.ErrorDetail(a.Err)})
			} else {
				got.Shards = append(got.Shards, a.Resp.GetDeviations())
				got.Outlined = got.Outlined || a.Resp.GetOutlined()
			}
		}
		refreshing.Wait()
		got.OldCatalog = oldCatalog.Load()
		return got
	}
	return deviations.Service{
		Catalog: n.catalog.machine, Now: n.clock.Now, Probe: probe, Propose: n.catalog.propose,
		Ask: func(ctx context.Context, req *spexv1.ListDeviationsRequest) deviations.Answers {
			return ask(ctx, req, false)
		},
		Outline: func(ctx context.Context, req *spexv1.ListDeviationsRequest) deviations.Answers {
			return ask(ctx, req, true)
		},
	}
}

// ListDeviations returns what is wrong in a namespace, and what was not checked. It lists a shard that does not respond among the failures.
func (n *Node) ListDeviations(ctx context.Context, req *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error) {
	if n.catalog.machine.Cluster().Shards == 0 {
		return nil, unavailable("this node does not have the catalog yet: try again, or ask another node")
	}
	waiting, cancel := callctx.WithShare(ctx, 1, 2)
	defer cancel()
	leave, err := n.lists.Enter(waiting, n.replicas.expectedParts(req))
	if err != nil {
		return nil, err
	}
	defer leave()
	n.refusals.Store(waiting)
	resp := n.deviationService().List(ctx, req)
	boundDeviations(resp)
	return resp, nil
}

// countPatience is how long counts wait for the shards. A shard that does not respond is a blind spot in them.
const countPatience = 3 * time.Second

// CountDeviations returns the counts of the list of a namespace. It asks the leaders, since a replica that is cut off would hide
// deviations. It fails if ctx ends while other lists take the memory.
func (n *Node) CountDeviations(ctx context.Context, namespace string) (triage.Counts, error) {
	leave, err := n.lists.Enter(ctx, n.replicas.expectedParts(&spexv1.ListDeviationsRequest{Namespace: namespace}))
	if err != nil {
		return triage.Counts{}, err
	}
	defer leave()
	ctx, cancel := context.WithTimeout(ctx, countPatience)
	defer cancel()
	return n.deviationService().Count(ctx, namespace), nil
}

// expectedParts estimates how many parts all shards send for a request, from the replicas on this node.
func (set *replicaSet) expectedParts(req *spexv1.ListDeviationsRequest) int {
	machines := set.openMachines()
	maps.DeleteFunc(machines, func(id uint32, _ *diskstate.Machine) bool { // a stalled replica may hold the lock of its machine
		g, open := set.node.host.Get(id)
		return open && g.Status().Stalled != ""
	})
	namesSome := req.GetTransition() != nil || req.GetOnlyList() && len(req.GetIds()) > 0
	if namesSome || len(machines) == 0 {
		return 0
	}
	parts := 0
	for _, m := range machines {
		parts += m.Shard().CountDeviations(req.GetNamespace(), req.GetSpec())
	}
	return parts * int(set.node.catalog.machine.Cluster().Shards) / len(machines)
}

// MarkDeviations sets the state of deviations.
func (n *Node) MarkDeviations(ctx context.Context, req *spexv1.MarkDeviationsRequest) (*spexv1.MarkDeviationsResponse, error) {
	if err := n.catalog.refresh(ctx); err != nil {
		return nil, err
	}
	return n.deviationService().Mark(ctx, req)
}

// ListNamespaces lists the namespaces that have a specification.
func (n *Node) ListNamespaces(ctx context.Context, _ *spexv1.ListNamespacesRequest) (*spexv1.ListNamespacesResponse, error) {
	if err := n.catalog.refresh(ctx); err != nil {
		return nil, err
	}
	resp := &spexv1.ListNamespacesResponse{}
	for _, name := range n.catalog.machine.Namespaces() {
		info := &spexv1.NamespaceInfo{Name: name}
		for _, v := range n.catalog.machine.Specs(name) {
			info.Specs = append(info.Specs, v.Key.Name)
		}
		resp.Namespaces = append(resp.Namespaces, info)
	}
	got := probeShards(ctx, n.router.NewRounds(), &peerv1.ProbeRequest{Namespaces: true})
	resp.WithoutSpecs, resp.Failures = withoutSpecs(got, n.catalog.machine.Namespaces()), got.Failures
	return resp, nil
}

// maxWithoutSpecs bounds ListNamespacesResponse.WithoutSpecs, since callers choose these names.
const maxWithoutSpecs = 100

// withoutSpecs returns the namespaces in which shards have refused or lost steps, but for the known ones. The catalog of a shard's
// leader may not have them all yet.
func withoutSpecs(got deviations.Probes, known []string) (names []string) {
	for _, shard := range got.Shards {
		names = append(names, shard.GetWithoutSpecs()...)
	}
	names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(known, name) })
	slices.Sort(names)
	names = slices.Compact(names)
	return names[:min(len(names), maxWithoutSpecs)]
}

// Decisions reads what this node's catalog has decided about deviations.
func (n *Node) Decisions() deviations.Decisions {
	return deviations.Decisions{Catalog: n.catalog.machine}
}
