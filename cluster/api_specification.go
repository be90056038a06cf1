package cluster

import (
	"context"

	"github.com/spexio/spex/api"
	"github.com/spexio/spex/fsm"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// ApplySpecification makes s the version with which new instances begin. It creates a new
// version, unless an earlier version has the same content. It waits briefly until the other nodes know.
func (n *Node) ApplySpecification(ctx context.Context, namespace string, s *typesv1.Specification) (*spexv1.ApplySpecificationResponse, error) {
	if err := n.catalog.refresh(ctx); err != nil {
		return nil, err
	}
	cluster := n.catalog.machine.Cluster()
	if err := api.CheckFeatures(cluster, s); err != nil {
		return nil, err
	}
	before, _ := n.catalog.machine.Spec(namespace, s.GetName(), 0)
	intro := &statev1.Introduction{Specification: s}
	var res *fsm.CatalogResult
	var err error
	if api.Introduces(cluster) {
		if _, same := n.catalog.machine.SameVersion(namespace, s); !same && before.Model.Mode == typesv1.ModelMode_MODEL_MODE_LEARNING {
			// The new model also adopts what the shards have learned, so they first hand
			// that over to the catalog. If a shard does not answer, the new model must
			// learn again what only that shard knows.
			if _, _, err = n.gatherModels(ctx, &peerv1.ReadModelsRequest{}); err != nil {
				return nil, err
			}
		}
		intro = api.Introduction(n.catalog.machine, before, namespace, s)
		res, err = n.catalog.proposePayload(ctx, intro, func(p *statev1.Payload) *statev1.Command {
			return &statev1.Command{Kind: &statev1.Command_IntroduceSpecification{IntroduceSpecification: &statev1.IntroduceSpecification{Namespace: namespace, Name: s.GetName(), Payload: p}}}
		})
	} else {
		res, err = n.catalog.proposePayload(ctx, s, func(p *statev1.Payload) *statev1.Command {
			return &statev1.Command{Kind: &statev1.Command_ApplySpecification{ApplySpecification: &statev1.ApplySpecification{Namespace: namespace, Name: s.GetName(), Payload: p}}}
		})
	}
	if err != nil {
		return nil, err
	}
	resp := api.Applied(n.catalog.machine, before, namespace, s, intro, res)
	// A node that knows no version at all asks the catalog's leader, so the very first one need not wait.
	if first := before.Key.Version == 0 && res.Version == 1; !first && (res.Changed || res.Version != before.Key.Version) {
		n.awaitSpread(ctx, res.Index)
	}
	return resp, nil
}
