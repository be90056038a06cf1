package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/spexio/spex/internal/sys/safefile"
	"github.com/spexio/spex/internal/sys/signal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// homeFile is the file in Async.Dir with the id of its cluster.
	homeFile = "cluster"
	// unnamedCluster stands for a cluster that has stored steps, and whose id the client does not know.
	unnamedCluster = "unknown"
	// admitFor is how long the client relies on what a node has said about its cluster, for ordinary calls. Behind a
	// proxy, the cluster may change while the connection stays.
	admitFor = 250 * time.Millisecond
)

// home knows the cluster that the waiting steps of a client belong to, and keeps them from any other. A new cluster
// would refuse them, or store them until it is wiped for the restore. It is safe for concurrent use.
type home struct {
	c *Client
	// id is that of the cluster, nil until the client has used one.
	id atomic.Pointer[string]
	// changed wakes the goroutine that saves id: no step waits for the disk.
	changed signal.Wake
}

// admission is the last result of home.check for an endpoint.
type admission struct {
	// reconnected is set by each new connection, which may lead to another cluster.
	reconnected atomic.Bool

	turn  chan struct{} // holds an element while a goroutine uses the fields below
	until time.Time
	link  *callLink // was bound before the check, if not nil
	err   *Error
}

// noticingCredentials set a flag before each new connection is used.
type noticingCredentials struct {
	credentials.TransportCredentials
	connected *atomic.Bool
}

func (c noticingCredentials) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c.connected.Store(true)
	return c.TransportCredentials.ClientHandshake(ctx, authority, conn)
}

// open reads the cluster of Async.Dir. continues is set if the steps in the directory show that there was one.
func (h *home) open(continues bool) {
	if id := h.saved(); id != "" {
		h.id.Store(&id)
	} else if continues {
		h.noteUsed()
	}
}

// saved returns the id in Async.Dir, "" if there is none.
func (h *home) saved() string {
	if h.c.opts.Async.Dir == "" {
		return ""
	}
	b, err := os.ReadFile(filepath.Join(h.c.opts.Async.Dir, homeFile))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return unnamedCluster
	}
	return strings.TrimSpace(string(b))
}

// saveHome writes the id of a cluster into a directory. An operator may do so too, so everybody may read the file.
func saveHome(dir, id string) error {
	return safefile.WriteFile(filepath.Join(dir, homeFile), []byte(id+"\n"), 0o644)
}

// save writes each new id into Async.Dir, until the client is closed.
func (h *home) save() {
	var again <-chan time.Time
	for {
		select {
		case <-h.changed:
		case <-again:
		case <-h.c.ctx.Done():
			if len(h.changed) == 0 {
				return
			}
			continue
		}
		if err := saveHome(h.c.opts.Async.Dir, *h.id.Load()); err != nil {
			h.c.opts.Logger.Warn("the client cannot note its cluster in the directory, and will try again", "error", err)
			again = time.After(time.Minute)
		}
	}
}

// noteUsed records that some cluster has stored a step.
func (h *home) noteUsed() {
	if h.id.Load() == nil && h.id.CompareAndSwap(nil, new(unnamedCluster)) {
		h.changed.Set()
	}
}

// admitSteps returns an error unless waiting steps may go to ep. Concurrent callers share one check. If link leads to
// ep, its steps need no further check: a stream ends with the process of its server.
func (h *home) admitSteps(ctx context.Context, ep *endpoint, link *callLink) error {
	a := &ep.admission
	select {
	case a.turn <- struct{}{}:
		defer func() { <-a.turn }()
	case <-ctx.Done():
		return status.FromContextError(ctx.Err()).Err()
	}
	if link != nil && (link.ep != ep || !link.bound()) {
		link = nil
	}
	if ep.conn.GetState() != connectivity.Ready || a.reconnected.Swap(false) || time.Now().After(a.until) || link != nil && link != a.link {
		err := h.check(ctx, ep, false)
		if err != nil && (ctx.Err() != nil || fromRPC(err).Temporary()) {
			a.until = time.Time{}
			return err
		}
		if a.until, a.link, a.err = time.Now().Add(admitFor), link, nil; err != nil {
			a.err = fromRPC(err)
		}
	}
	if a.err != nil {
		return new(*a.err) // each call completes its own error
	}
	if link != nil {
		link.atHome.Store(true)
	}
	return nil
}

// check returns an error unless the cluster at ep is that of the client, or may become it. applying is set if the client
// wants to apply a specification.
func (h *home) check(ctx context.Context, ep *endpoint, applying bool) error {
	v, err := spexv1.NewClusterServiceClient(ep.conn).GetVersion(ctx, &spexv1.GetVersionRequest{})
	if err != nil {
		return err
	}
	theirs, ours, dir := v.GetClusterId(), *cmp.Or(h.id.Load(), new(string)), h.c.opts.Async.Dir
	switch {
	case theirs == "":
		return &Error{Reason: typesv1.Reason_REASON_UNAVAILABLE, Code: codes.Unavailable, Message: "the node at " + ep.address + " has not joined a cluster yet"}
	case theirs == ours || v.GetRestored() || theirs == h.saved():
	case ours == "" && (applying || dir == ""): // the first cluster of this client
	case ours != "" && ours != unnamedCluster && dir != "":
		return wrongCluster("the steps in %s belong to the cluster %s, but the cluster at %s is %s: correct the address or restore a backup. To go on with this cluster as it is, run 'spex refused accept-cluster %[1]s'",
			dir, ours, ep.address, theirs)
	default: // there are no ids to compare, or no directory in which an operator could accept the cluster
		if err := h.checkNotEmpty(ctx, ep); err != nil {
			return err
		}
	}
	if theirs != ours {
		if ours != "" && ours != unnamedCluster {
			h.leave()
		}
		h.id.Store(&theirs)
		h.changed.Set()
	}
	return nil
}

// checkNotEmpty returns an error if the namespace has neither specifications nor instances.
func (h *home) checkNotEmpty(ctx context.Context, ep *endpoint) error {
	namespace := cmp.Or(h.c.opts.Namespace, "default")
	req := &spexv1.ListSpecificationsRequest{Namespace: namespace, PageSize: 1, WithoutDeviations: true}
	specs, err := spexv1.NewSpecificationServiceClient(ep.conn).ListSpecifications(ctx, req)
	if err != nil || len(specs.GetSpecifications()) > 0 {
		return err
	}
	// The instances of a deleted specification go on.
	instances, err := spexv1.NewInstanceServiceClient(ep.conn).ListInstances(ctx, &spexv1.ListInstancesRequest{Namespace: namespace, PageSize: 1})
	if err != nil || len(instances.GetInstances()) > 0 {
		return err
	}
	if h.id.Load() != nil {
		h.leave()
	}
	return wrongCluster("the cluster at %s has nothing in the namespace %q: correct the address or restore a backup. To go on with an empty cluster, run 'spex spec apply FILE'", ep.address, namespace)
}

// leave forgets what only the former cluster is sure to have.
func (h *home) leave() {
	h.c.catalogIndex.Store(0)
	h.c.versions.applyAgain()
}

func wrongCluster(format string, args ...any) error {
	return &Error{Reason: typesv1.Reason_REASON_WRONG_CLUSTER, Code: codes.FailedPrecondition, Message: fmt.Sprintf(format, args...)}
}

// AcceptCluster makes the cluster of c the one that the steps in dir belong to, and returns its id. dir is the Async.Dir
// of a program, which may be running. Steps that waited for a restore are then sent to this cluster as it is.
func (c *Client) AcceptCluster(ctx context.Context, dir string) (id string, err error) {
	if err := checkAsyncDir(dir); err != nil {
		return "", err
	}
	v, err := c.Version(ctx)
	if err != nil {
		return "", err
	}
	if v.GetClusterId() == "" {
		return "", errors.New("client: the server names no cluster: wait until it has joined one")
	}
	return v.GetClusterId(), saveHome(dir, v.GetClusterId())
}
