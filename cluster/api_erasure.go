package cluster

import (
	"cmp"
	"context"
	"slices"

	"github.com/spexio/spex/cluster/internal/route"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// EraseInstances selects a page of instances and begins their erasure. It waits for the shards as long as ctx allows,
// and not for the files of the nodes; see GetErasure.
func (n *Node) EraseInstances(ctx context.Context, req *spexv1.EraseInstancesRequest) (*spexv1.EraseInstancesResponse, error) {
	if err := n.mayErase(ctx, req.GetNamespace()); err != nil {
		return nil, err
	}
	find := n.findByID
	if req.GetWhere() != "" {
		find = n.findByExpression
	}
	search, cancel := answerContext(ctx)
	defer cancel()
	resp, instances, err := find(search, req)
	// The last page begins an erasure even without a match: deleted and pruned instances may have left values.
	if err != nil || req.GetDryRun() || len(instances) == 0 && resp.GetNextPageToken() != "" {
		return resp, err
	}
	// No earlier page will do: an instance may end before the search comes to it.
	resp.ErasesEnded = req.GetWhere() != "" && resp.GetNextPageToken() == ""
	erasure := &statev1.Erasure{Namespace: req.GetNamespace(), Instances: instances, Ended: resp.ErasesEnded}
	res, err := n.catalog.propose(ctx, &statev1.Command{Kind: &statev1.Command_Erase{Erase: erasure}})
	if err != nil {
		return nil, err
	}
	resp.Erasure = res.Version
	wait, cancel := api.JudgeContext(ctx, n.cfg.RouteBudget)
	defer cancel()
	_ = n.catalog.awaitErasure(wait, resp.Erasure) // it goes on without the caller
	return resp, nil
}

// mayErase refuses an owner of only some specifications: an identifier may have had instances of any, and its held steps
// belong to none.
func (n *Node) mayErase(ctx context.Context, namespace string) error {
	if callctx.LimitsFrom(ctx).In(namespace) != nil {
		return refusal.Errorf(typesv1.Reason_REASON_PERMISSION_DENIED,
			"an erasure needs the grant owner:%s for the whole namespace, and the caller owns only some specifications. An admin gives grants with `spex token create`", namespace)
	}
	return n.catalog.refresh(ctx)
}

// findByID selects all identifiers of a request. It reads them only to tell the caller which have no instance.
func (n *Node) findByID(ctx context.Context, req *spexv1.EraseInstancesRequest) (*spexv1.EraseInstancesResponse, []*statev1.ErasedInstance, error) {
	ids := slices.Compact(slices.Sorted(slices.Values(req.GetIds())))
	errs := make([]error, len(ids))
	var work panics.Group
	for i, id := range ids {
		work.Go(func() {
			_, errs[i] = n.GetInstance(ctx, &spexv1.GetInstanceRequest{Namespace: req.GetNamespace(), Id: id, Consistency: spexv1.Consistency_CONSISTENCY_LINEARIZABLE})
		})
	}
	work.Wait()
	resp := &spexv1.EraseInstancesResponse{}
	var instances []*statev1.ErasedInstance
	for i, id := range ids {
		switch {
		case errs[i] == nil:
			resp.Matched++
		case refusal.ReasonOf(errs[i]) == typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND:
			resp.Absent = append(resp.Absent, id)
		default:
			return nil, nil, errs[i]
		}
		instances = append(instances, &statev1.ErasedInstance{Id: id})
	}
	return resp, instances, nil
}

// findByExpression selects the incarnations that match, so that an instance that takes over an identifier meanwhile stays.
func (n *Node) findByExpression(ctx context.Context, req *spexv1.EraseInstancesRequest) (*spexv1.EraseInstancesResponse, []*statev1.ErasedInstance, error) {
	page, err := n.ListInstances(ctx, &spexv1.ListInstancesRequest{
		Namespace: req.GetNamespace(), Where: req.GetWhere(), PageToken: req.GetPageToken(), PageSize: spec.MaxErased,
		Consistency: spexv1.Consistency_CONSISTENCY_LINEARIZABLE,
	})
	if err != nil {
		return nil, nil, err
	}
	var instances []*statev1.ErasedInstance
	for _, in := range page.GetInstances() {
		instances = append(instances, &statev1.ErasedInstance{Id: in.GetId(), Incarnation: in.GetIncarnation()})
	}
	return &spexv1.EraseInstancesResponse{
		Matched: uint64(len(instances)), NextPageToken: page.GetNextPageToken(), Failures: page.GetFailures(),
		Unevaluated: page.GetUnevaluated(), UnevaluatedError: page.GetUnevaluatedError(),
	}, instances, nil
}

// GetErasure asks every node whether its files are free of an erasure and of all earlier ones.
func (n *Node) GetErasure(ctx context.Context, req *spexv1.GetErasureRequest) (*spexv1.GetErasureResponse, error) {
	if err := n.mayErase(ctx, req.GetNamespace()); err != nil {
		return nil, err
	}
	resp := &spexv1.GetErasureResponse{}
	newest, pending := n.catalog.machine.Erasures()
	for _, p := range pending {
		if newest = p.GetErasure().GetNumber(); req.GetErasure() == 0 || newest <= req.GetErasure() {
			resp.WaitingShards = slices.Clone(p.GetWaitingShards()) // these include the shards of earlier erasures
		}
	}
	if resp.Erasure = cmp.Or(req.GetErasure(), newest); resp.Erasure > newest {
		return nil, refusal.Errorf(invalidArgument, "this cluster has no erasure %d: leave the number out for the newest one", resp.Erasure)
	}
	ctx, cancel := context.WithTimeout(ctx, route.SurveyPatience)
	defer cancel()
	var work panics.Group
	for _, node := range n.catalog.machine.Nodes() {
		st := &spexv1.NodeErasure{NodeId: node.GetId(), NodeName: node.GetName()}
		resp.Nodes = append(resp.Nodes, st)
		work.Go(func() { n.askPurged(ctx, resp, st) })
	}
	work.Wait()
	slices.SortStableFunc(resp.Nodes, func(a, b *spexv1.NodeErasure) int { return cmp.Compare(a.GetNodeName(), b.GetNodeName()) })
	resp.Done = len(resp.WaitingShards) == 0 && !slices.ContainsFunc(resp.Nodes, func(st *spexv1.NodeErasure) bool { return !st.GetDone() })
	return resp, nil
}

// askPurged fills in how far a node is with an erasure.
func (n *Node) askPurged(ctx context.Context, of *spexv1.GetErasureResponse, st *spexv1.NodeErasure) {
	var got *peerv1.StatusResponse
	if st.GetNodeId() == n.cfg.Self.GetId() {
		got = n.purger.status()
	} else {
		got = n.asker.Node(ctx, st.GetNodeId(), &peerv1.StatusRequest{PurgeOnly: true})
	}
	st.Reachable, st.Done = got != nil, got.GetPurgedErasure() >= of.GetErasure()
	switch {
	case st.Done:
	case !st.Reachable:
		st.Detail = "it does not respond, and cleans its files when it is back"
	case len(of.GetWaitingShards()) > 0:
		st.Detail = "it waits until all shards have erased"
	default:
		st.Detail = cmp.Or(got.GetPurgeError(), "it is cutting its logs and snapshots")
	}
}
