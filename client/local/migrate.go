package local

import (
	"context"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/node/migration"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// MigrateInstances moves a page of instances to the newest version of their specification.
func (e *engine) MigrateInstances(ctx context.Context, req *spexv1.MigrateInstancesRequest) (*spexv1.MigrateInstancesResponse, error) {
	if err := api.CheckMigrate(req); err != nil {
		return nil, clientError(err)
	}
	return e.migrate(ctx, req)
}

// migrate is MigrateInstances for a request that needs no check.
func (e *engine) migrate(ctx context.Context, req *spexv1.MigrateInstancesRequest) (*spexv1.MigrateInstancesResponse, error) {
	after, err := openToken(moveToken, req.PageToken)
	if err != nil {
		return nil, clientError(err)
	}
	var resp *spexv1.MigrateInstancesResponse
	if err := e.alone(ctx, func() (err error) {
		resp, err = e.migratePage(req, string(after))
		return err
	}); err != nil {
		return nil, e.checkReads(err)
	}
	return resp, nil
}

// migratePage does the work of MigrateInstances, which runs it on the loop.
func (e *engine) migratePage(req *spexv1.MigrateInstancesRequest, after string) (*spexv1.MigrateInstancesResponse, error) {
	to, err := migration.Target(e.catalog, req)
	if err != nil {
		return nil, err
	}
	if err := e.install(to); err != nil {
		return nil, err
	}
	planner := migration.Planner{Catalog: e.catalog, Shard: e.shard, Queries: e.reader.Queries, Now: e.clock(), Superseded: req.SupersededVersions}
	page, err := planner.Plan(to, req.Where, after)
	if err != nil {
		return nil, err
	}
	var done []fsm.Move
	if page.Command != nil {
		value, err := e.applyOne(toShard, page.Command)
		if err != nil {
			return nil, err
		}
		done = value.([]fsm.Move)
		e.settle(nil) // the timers have new deadlines
	}
	resp := page.Count(done, nil)
	resp.SpecVersion, resp.NextPageToken = to.Version, sealNext(moveToken, resp.NextPageToken)
	return resp, nil
}
