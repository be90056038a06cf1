package cluster

import (
	"context"
	"fmt"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/cluster/internal/route"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/shard/store"
)

// catalogReplica is this node's replica of the catalog, which is Raft group 0. It also sends
// commands to the leader of that group.
type catalogReplica struct {
	node    *Node
	machine *catalog.Catalog
	group   group
	// changes fires after every applied entry.
	changes signal.Broadcast
	agenda  agenda
	lease   *catalogLease
	// hasOldestLevel is set once isOutdated has seen feature.Oldest, so that no later request locks the machine for it.
	hasOldestLevel atomic.Bool
}

func newCatalog(n *Node) *catalogReplica {
	c := &catalogReplica{node: n, machine: catalog.New()}
	c.agenda.machine = c.machine
	c.lease = &catalogLease{refresh: c.refresh}
	return c
}

func (c *catalogReplica) open() (err error) {
	cfg := c.node.groupConfig(store.CatalogGroup)
	cfg.Machine = c.machine
	cfg.OnApply = func(_ uint64, entry []byte, _ []machine.Result) {
		c.agenda.applied(entry)
		c.changes.Fire()
	}
	cfg.OnRestore = func(uint64) {
		c.agenda.advance()
		c.changes.Fire()
	}
	// Everything on the node refers to this one group and machine, so only a restart of
	// the process can open the catalog again.
	cfg.OnStuck = func(err error) {
		c.node.cfg.OnStuck(fmt.Errorf("the Raft group of the catalog is stuck, so the node must be restarted: %w", err))
	}
	c.group, err = c.node.host.Open(cfg)
	return err
}

// propose has the catalog's leader apply a command. It returns the result after this
// node's own replica has applied the command too. Every command of the catalog may be
// applied twice without harm, so propose sends it again whenever it is not certain that
// the command was applied.
func (c *catalogReplica) propose(ctx context.Context, cmd *statev1.Command) (*catalog.Result, error) {
	resp, err := c.send(ctx, cmd)
	if err != nil {
		return nil, err
	}
	// The caller must see the effect of its command in its next read on this node.
	if err := c.group.WaitApplied(ctx, resp.GetIndex()); err != nil {
		return nil, c.node.inEffect(err)
	}
	return &catalog.Result{Index: resp.GetIndex(), Version: resp.GetVersion(), Changed: resp.GetChanged(), Added: int(resp.GetAdded()), Removed: int(resp.GetRemoved()), Restored: resp.GetRestored()}, nil
}

// send has the catalog's leader apply a command. Unlike propose, it does not wait until
// this node's own replica has applied the command too.
func (c *catalogReplica) send(ctx context.Context, cmd *statev1.Command) (*peerv1.ProposeResponse, error) {
	if cmd.Principal == "" {
		cmd.Principal = callctx.Principal(ctx)
		cmd.Address = callctx.Address(ctx)
	}
	var resp *peerv1.ProposeResponse
	err := c.node.router.ToLeader(ctx, store.CatalogGroup, route.Writes, func(ctx context.Context, target string) (err error) {
		if target == c.node.cfg.Self.GetId() {
			resp, err = c.proposeHere(ctx, cmd)
		} else {
			resp, err = c.node.cfg.Peers.Propose(ctx, target, &peerv1.ProposeRequest{Target: &peerv1.Target{Group: store.CatalogGroup}, Command: cmd})
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if e := refusal.FromDetail(resp.GetError()); e != nil {
		return nil, e
	}
	return resp, nil
}

// proposeHere applies a command on this node if it leads the catalog.
func (c *catalogReplica) proposeHere(ctx context.Context, cmd *statev1.Command) (*peerv1.ProposeResponse, error) {
	applied, err := c.group.Propose(ctx, proto.CloneOf(cmd))
	if err != nil {
		return nil, inDoubt(err)
	}
	resp := &peerv1.ProposeResponse{Index: applied.Index}
	if applied.Result.Err != nil {
		resp.Error = applied.Result.Err.Detail()
	} else if r, ok := applied.Result.Value.(*catalog.Result); ok {
		resp.Version, resp.Changed, resp.Restored = r.Version, r.Changed, r.Restored
		resp.Added, resp.Removed = uint32(r.Added), uint32(r.Removed)
		if ch := r.Change; ch != nil {
			c.node.log.Info("a caller changed the catalog", "audit", true, "principal", ch.Principal, "address", ch.Address,
				"action", ch.Action, "namespace", ch.Namespace, "subject", ch.Subject, "detail", ch.Detail)
		}
	}
	return resp, nil
}

// proposePayload sends the chunks of a large payload, and then the command that names the
// payload. Applying the command consumes the chunks. So the next attempt finds no chunks if
// the command was applied and its answer was lost, or if another client has uploaded the
// same content in the meantime. Then proposePayload sends everything again.
func (c *catalogReplica) proposePayload(ctx context.Context, content proto.Message, command func(*statev1.Payload) *statev1.Command) (*catalog.Result, error) {
	payload, chunks, err := machine.NewPayload(content)
	if err != nil {
		return nil, err
	}
	for attempt := 0; ; attempt++ {
		if err := c.stage(ctx, chunks); err != nil {
			return nil, err
		}
		res, err := c.propose(ctx, command(payload))
		if refusal.ReasonOf(err) != typesv1.Reason_REASON_UPLOAD_INCOMPLETE || attempt == maxUploadAttempts {
			return res, err
		}
	}
}

const (
	// maxUploadAttempts bounds how often a payload is sent again because the catalog does not
	// have all of its chunks.
	maxUploadAttempts = 3
	// chunksInFlight is how many chunks of a payload are proposed concurrently.
	chunksInFlight = 4
)

// stage proposes the chunks of a payload, several at a time: their order does not matter.
// It returns the first failure.
func (c *catalogReplica) stage(ctx context.Context, chunks []*statev1.StageChunk) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	next := make(chan *statev1.StageChunk, len(chunks)) // with room for all, since a worker may panic
	var work panics.Group
	for range min(chunksInFlight, len(chunks)) {
		work.Go(func() {
			for chunk := range next {
				if _, err := c.send(ctx, &statev1.Command{Kind: &statev1.Command_StageChunk{StageChunk: chunk}}); err != nil {
					fail(err)
				}
			}
		})
	}
	for _, chunk := range chunks {
		next <- chunk
	}
	close(next)
	work.Wait()
	return context.Cause(ctx)
}

// refresh returns once this node's replica has applied everything that was acknowledged
// before the call. It fails while the catalog is still empty: that says nothing about the cluster.
func (c *catalogReplica) refresh(ctx context.Context) error {
	var index uint64
	err := c.node.router.ToLeader(ctx, store.CatalogGroup, route.Reads, func(ctx context.Context, target string) error {
		if target == c.node.cfg.Self.GetId() {
			i, err := c.group.ReadIndex(ctx)
			index = i
			return err
		}
		resp, err := c.node.cfg.Peers.ReadIndex(ctx, target, &peerv1.ReadIndexRequest{Target: &peerv1.Target{Group: store.CatalogGroup}})
		index = resp.GetIndex()
		return err
	})
	if err != nil {
		return err
	}
	if err := c.group.WaitApplied(ctx, index); err != nil {
		return err
	}
	if c.machine.Cluster().ID == "" {
		return unavailable("the servers are forming the cluster: try again")
	}
	return nil
}

// spec finds a version of a specification; version 0 means the newest. It reads the
// catalog linearizably before it returns that there is no such version.
func (c *catalogReplica) spec(ctx context.Context, namespace, name string, version uint64) (catalog.SpecView, error) {
	if v, ok := c.machine.Spec(namespace, name, version); ok {
		return v, nil
	}
	if err := c.refresh(ctx); err != nil {
		return catalog.SpecView{}, err
	}
	if v, ok := c.machine.Spec(namespace, name, version); ok {
		return v, nil
	}
	return catalog.SpecView{}, catalog.NoSpec(namespace, name, version)
}

// newestSpec finds a version like spec does, but always reads the catalog linearizably first.
// So the result reflects everything that was acknowledged before the call.
func (c *catalogReplica) newestSpec(ctx context.Context, namespace, name string, version uint64) (catalog.SpecView, error) {
	if err := c.refresh(ctx); err != nil {
		return catalog.SpecView{}, err
	}
	return c.spec(ctx, namespace, name, version)
}

// await calls cond now, and again after each change of this node's replica of the catalog.
// It returns when cond is done or fails, or when ctx ends.
func (c *catalogReplica) await(ctx context.Context, cond func() (done bool, err error)) error {
	for {
		changed := c.changes.Changed()
		if done, err := cond(); done || err != nil {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
