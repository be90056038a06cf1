package drillkit

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/spexio/spex/internal/sys/signal"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// callEvery is the time between two calls to one node. A call does not wait for the one before, so each failure meets calls.
	callEvery = 100 * time.Millisecond
	// callPatience is longer than a node waits for the catalog. With callEvery, it bounds the calls under way.
	callPatience = 4 * time.Second
)

// RevokedCaller is a forgotten service: it keeps calling every node with a revoked token. Only one goroutine may call its methods.
type RevokedCaller struct {
	token   string
	options []grpc.DialOption
	// stops has, by the name of a node, the function that ends the calls to that node.
	stops   map[string]context.CancelFunc
	running sync.WaitGroup
	refused atomic.Int64
}

// NewRevokedCaller returns a caller that calls no node yet. The options must have the credentials of the connections.
func NewRevokedCaller(token string, options ...grpc.DialOption) *RevokedCaller {
	// A node that starts again must be called before it has found the others.
	soon := grpc.WithConnectParams(grpc.ConnectParams{
		Backoff:           backoff.Config{BaseDelay: callEvery, Multiplier: 1, MaxDelay: callEvery},
		MinConnectTimeout: callPatience,
	})
	return &RevokedCaller{token: token, options: append([]grpc.DialOption{soon, grpc.WithNoProxy()}, options...), stops: map[string]context.CancelFunc{}}
}

// Call begins to call a node, and stops calling its former address.
func (c *RevokedCaller) Call(node, address string) error {
	conn, err := grpc.NewClient("passthrough:///"+address, c.options...)
	if err != nil {
		return fmt.Errorf("connect to node %s with a revoked token: %w", node, err)
	}
	if stop := c.stops[node]; stop != nil {
		stop()
	}
	ctx, stop := context.WithCancel(metadata.AppendToOutgoingContext(context.Background(), "authorization", "Bearer "+c.token))
	c.stops[node] = stop
	c.running.Go(func() {
		defer conn.Close()
		for n := 0; signal.Sleep(ctx, callEvery) == nil; n++ {
			asStream := n%4 == 3
			c.running.Go(func() { c.callOnce(ctx, conn, asStream) })
		}
	})
	return nil
}

// callOnce makes one call that would change nothing even if it were admitted.
func (c *RevokedCaller) callOnce(ctx context.Context, conn *grpc.ClientConn, asStream bool) {
	ctx, cancel := context.WithTimeout(ctx, callPatience)
	defer cancel()
	var err error
	if asStream {
		err = watchOnce(ctx, conn)
	} else {
		_, err = spexv1.NewAccessServiceClient(conn).GetCaller(ctx, &spexv1.GetCallerRequest{})
	}
	if status.Code(err) == codes.Unauthenticated {
		c.refused.Add(1)
	}
}

func watchOnce(ctx context.Context, conn *grpc.ClientConn) error {
	stream, err := spexv1.NewWatchServiceClient(conn).Watch(ctx, &spexv1.WatchRequest{})
	if err != nil {
		return err
	}
	_, err = stream.Recv()
	return err
}

// AwaitRefusal returns once a node has refused the token. That shows that the calls arrive, and that tokens are checked.
func (c *RevokedCaller) AwaitRefusal(ctx context.Context) error {
	for c.refused.Load() == 0 {
		if err := signal.Sleep(ctx, callEvery/4); err != nil {
			return fmt.Errorf("no node has refused a revoked token: %w", err)
		}
	}
	return nil
}

// Stop ends all calls, and returns how many of them were refused for their token. It may be called again.
func (c *RevokedCaller) Stop() (refused int) {
	for _, stop := range c.stops {
		stop()
	}
	c.running.Wait()
	return int(c.refused.Load())
}
