package client

import (
	"context"
	"fmt"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/wire/protocol"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// trialPage is the largest page of TrySpecification.
const trialPage = 10_000

// TrySpecification judges the stored histories of up to limit instances by a specification, without applying it; 0 means all. It
// needs the role owner. The result is the sum of all pages, and has a NextPageToken if the limit may have left instances out.
//
// When shards did not respond, it returns what the others found, and a *PartialError.
func (c *Client) TrySpecification(ctx context.Context, s *typesv1.Specification, limit uint64) (*spexv1.TrySpecificationResponse, error) {
	parsed, err := spec.FromRequest(s)
	if err != nil {
		return nil, fmt.Errorf("client: %w", err)
	}
	document, err := parsed.YAML()
	if err != nil {
		return nil, fmt.Errorf("client: encode specification: %w", err)
	}
	for sum := new(spexv1.TrySpecificationResponse); ; {
		req := &spexv1.TrySpecificationRequest{Namespace: c.opts.Namespace, Spec: parsed.Name, Document: string(document), PageToken: sum.NextPageToken}
		if limit > 0 {
			req.PageSize = uint32(min(limit-sum.Instances, trialPage))
		}
		page, err := unary(ctx, c, call{name: "TrySpecification"}, req,
			func(ep *endpoint) rpc[spexv1.TrySpecificationRequest, spexv1.TrySpecificationResponse] {
				return spexv1.NewMigrationServiceClient(ep.conn).TrySpecification
			})
		if err != nil {
			return nil, err
		}
		protocol.AddTrial(sum, page)
		if sum.NextPageToken = page.GetNextPageToken(); sum.NextPageToken == "" || limit > 0 && sum.Instances >= limit {
			return sum, partial(sum.Failures)
		}
	}
}

// ChangeRollout begins, finishes or aborts a rollout in the namespace of the client. It moves no instance: unless the Where of the result
// is empty, pass it to MigrateMatching. It needs the role owner, and may be repeated.
func (c *Client) ChangeRollout(ctx context.Context, req *spexv1.ChangeRolloutRequest) (*spexv1.ChangeRolloutResponse, error) {
	req = &spexv1.ChangeRolloutRequest{Namespace: c.opts.Namespace, Spec: req.GetSpec(), Action: req.GetAction(), Document: req.GetDocument(), Prune: req.GetPrune()}
	resp, err := unary(ctx, c, call{name: "ChangeRollout", write: true}, req,
		func(ep *endpoint) rpc[spexv1.ChangeRolloutRequest, spexv1.ChangeRolloutResponse] {
			return spexv1.NewRolloutServiceClient(ep.conn).ChangeRollout
		})
	c.sawCatalog(resp.GetApplied().GetCatalogIndex())
	return resp, err
}

// MigrateInstances moves the running instances of a specification to its newest version, where their state exists. Finished instances
// move if that version has another retention. It needs the role owner. Programs may send steps meanwhile.
//
// The result is the sum of all pages, also after an error, and the call may be repeated. When shards did not respond, the error is a
// *PartialError.
func (c *Client) MigrateInstances(ctx context.Context, name string) (*spexv1.MigrateInstancesResponse, error) {
	return c.MigrateMatching(ctx, name, "")
}

// MigrateMatching is like MigrateInstances, for the instances that where selects; see ListFilter. The result counts the others among those
// that stayed. An empty where selects all.
func (c *Client) MigrateMatching(ctx context.Context, name, where string) (*spexv1.MigrateInstancesResponse, error) {
	return c.migrateSome(ctx, name, where, nil)
}

// MigrateSuperseded is like MigrateInstances, for the instances of 1 to 200 versions. A finished instance moves only with its next step,
// unless a changed rule needs its earlier steps, or its deadlines could change.
func (c *Client) MigrateSuperseded(ctx context.Context, name string, versions []uint64) (*spexv1.MigrateInstancesResponse, error) {
	if len(versions) == 0 {
		return nil, fmt.Errorf("%w: name at least one superseded version", ErrInvalidArgument)
	}
	return c.migrateSome(ctx, name, "", versions)
}

func (c *Client) migrateSome(ctx context.Context, name, where string, superseded []uint64) (*spexv1.MigrateInstancesResponse, error) {
	return migrate(c.opts.Namespace, name, where, func(req *spexv1.MigrateInstancesRequest) (*spexv1.MigrateInstancesResponse, error) {
		req.SupersededVersions = superseded
		return unary(ctx, c, call{name: "MigrateInstances", write: true}, req,
			func(ep *endpoint) rpc[spexv1.MigrateInstancesRequest, spexv1.MigrateInstancesResponse] {
				return spexv1.NewMigrationServiceClient(ep.conn).MigrateInstances
			})
	})
}

func (m *inProcess) MigrateInstances(ctx context.Context, name string) (*spexv1.MigrateInstancesResponse, error) {
	return m.MigrateMatching(ctx, name, "")
}

func (m *inProcess) MigrateMatching(ctx context.Context, name, where string) (*spexv1.MigrateInstancesResponse, error) {
	return migrate(m.opts.Namespace, name, where, func(req *spexv1.MigrateInstancesRequest) (*spexv1.MigrateInstancesResponse, error) {
		return callEngine(ctx, m, m.engine.MigrateInstances, req)
	})
}

// migrate adds up the pages of a migration, for every manager.
func migrate(namespace, name, where string, ask func(*spexv1.MigrateInstancesRequest) (*spexv1.MigrateInstancesResponse, error)) (*spexv1.MigrateInstancesResponse, error) {
	for sum := new(spexv1.MigrateInstancesResponse); ; {
		page, err := ask(&spexv1.MigrateInstancesRequest{Namespace: namespace, Spec: name, SpecVersion: sum.SpecVersion, Where: where, PageToken: sum.NextPageToken})
		if err != nil {
			return sum, err
		}
		protocol.AddMigration(sum, page)
		if sum.NextPageToken = page.GetNextPageToken(); sum.NextPageToken == "" {
			return sum, partial(sum.Failures)
		}
	}
}
