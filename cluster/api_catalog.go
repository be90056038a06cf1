package cluster

import (
	"context"

	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// GetSpecification returns a version of a specification; 0 means the newest.
func (n *Node) GetSpecification(ctx context.Context, namespace, name string, version uint64) (*typesv1.Specification, uint64, error) {
	v, err := n.catalog.newestSpec(ctx, namespace, name, version)
	return v.Definition, v.Key.Version, err
}

// ListSpecifications lists the newest versions of the namespace's specifications.
func (n *Node) ListSpecifications(ctx context.Context, req *spexv1.ListSpecificationsRequest) (*spexv1.ListSpecificationsResponse, error) {
	if err := n.catalog.refresh(ctx); err != nil {
		return nil, err
	}
	return n.service().ListSpecifications(ctx, req), nil
}

// DeleteSpecification marks a specification as deleted, so that no new instance can use it.
func (n *Node) DeleteSpecification(ctx context.Context, req *spexv1.DeleteSpecificationRequest) (*spexv1.DeleteSpecificationResponse, error) {
	if _, err := n.catalog.newestSpec(ctx, req.GetNamespace(), req.GetName(), 0); err != nil {
		return nil, err
	}
	res, err := n.catalog.publish(ctx, &statev1.Command{Kind: &statev1.Command_DeleteSpecification{DeleteSpecification: &statev1.DeleteSpecification{
		Namespace: req.GetNamespace(), Name: req.GetName(),
	}}})
	if refusal.ReasonOf(err) == typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND {
		// newestSpec found the specification above, so an earlier attempt of this call, or
		// another client, has deleted it in the meantime.
		if err := n.catalog.refresh(ctx); err != nil {
			return nil, n.inEffect(err)
		}
		index := n.catalog.machine.Applied()
		n.awaitSpread(ctx, index)
		return &spexv1.DeleteSpecificationResponse{CatalogIndex: index}, nil
	}
	if err != nil {
		return nil, err
	}
	return &spexv1.DeleteSpecificationResponse{CatalogIndex: res.Index}, nil
}
