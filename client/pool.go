package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"

	"github.com/spexio/spex/internal/wire/protocol"
)

// maxLearned bounds the connections to leaders that are not in Options.Addresses: the client learns
// their addresses from answers.
const maxLearned = 32

// flowWindow is the window of HTTP/2. Without a fixed one, gRPC measures the connection with a ping for most messages.
const flowWindow = 4 << 20

// endpoint is one address with its connection, which gRPC opens on first use
// and reopens when it breaks.
type endpoint struct {
	address   string
	conn      *grpc.ClientConn
	admission admission

	// probing is the running probe of the node, or nil. hung is set while the node gives no sign of
	// life. The pool's mu guards both.
	probing *probe
	hung    bool
}

// pool keeps one connection for each address.
type pool struct {
	opts   Options
	creds  credentials.TransportCredentials
	tokens *tokenSource // nil without a token

	// ctx ends when the pool is closed; tasks waits for the probes that are running.
	ctx    context.Context
	cancel context.CancelFunc
	tasks  sync.WaitGroup

	// configured has the endpoints of Options.Addresses, in their order. It does not change.
	configured []*endpoint

	// mu guards all fields below it.
	mu sync.Mutex
	// learned has the leaders that answers named and that are not in Options.Addresses, by
	// address.
	learned map[string]*endpoint
	// current is the index in configured of the endpoint for the next call.
	current int
	closed  bool
}

// newPool prepares the connections; none is opened yet.
func newPool(opts Options) (*pool, error) {
	creds, err := opts.credentials()
	if err != nil {
		return nil, err
	}
	tokens, err := opts.tokens()
	if err != nil {
		return nil, err
	}
	p := &pool{opts: opts, creds: creds, tokens: tokens, learned: make(map[string]*endpoint)}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	for _, a := range opts.Addresses {
		ep, err := p.dial(a)
		if err != nil {
			return nil, errors.Join(err, p.close())
		}
		p.configured = append(p.configured, ep)
	}
	p.current = int(opts.random() * float64(len(p.configured)))
	return p, nil
}

// dial creates the connection of one address. It does not wait for the network.
func (p *pool) dial(address string) (*endpoint, error) {
	o := p.opts
	ep := &endpoint{address: address, admission: admission{turn: make(chan struct{}, 1)}}
	opts := []grpc.DialOption{
		grpc.WithTransportCredentials(noticingCredentials{p.creds, &ep.admission.reconnected}),
		// The client does its own retries: they keep the request id and change the node.
		grpc.WithDisableRetry(),
		grpc.WithDisableServiceConfig(),
		grpc.WithPerRPCCredentials(processHeader{protocol.ProcessHeader: cmp.Or(o.process, thisProcess)}),
		grpc.WithStaticStreamWindowSize(flowWindow),
		grpc.WithStaticConnWindowSize(flowWindow),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 2, Jitter: 0.5, MaxDelay: 2 * time.Second},
			MinConnectTimeout: 3 * time.Second,
		}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: o.KeepaliveTime, Timeout: o.KeepaliveTimeout}),
		grpc.WithDefaultCallOptions(
			grpc.MaxCallRecvMsgSize(o.MaxMessageBytes),
			grpc.MaxCallSendMsgSize(o.MaxMessageBytes),
		),
	}
	if p.tokens != nil {
		secure := o.TLS != nil || o.TLSFiles != nil
		opts = append(opts, grpc.WithPerRPCCredentials(p.tokens.bearerFor(address, secure, o.PlainToken)))
	}
	if o.Dialer == nil {
		// gRPC would send the connections through the proxy of HTTPS_PROXY, which is for web pages. A proxy
		// that does not reach the servers would look like a cluster that is down.
		opts = append(opts, grpc.WithNoProxy())
	} else {
		opts = append(opts, grpc.WithContextDialer(func(ctx context.Context, a string) (net.Conn, error) {
			return o.Dialer(ctx, a)
		}))
	}
	// passthrough leaves the address to the dialer, which looks a name up again for every
	// connection.
	conn, err := grpc.NewClient("passthrough:///"+address, append(opts, o.DialOptions...)...)
	if err != nil {
		return nil, fmt.Errorf("client: address %q: %w", address, err)
	}
	ep.conn = conn
	return ep, nil
}

// pick returns the endpoint for the next attempt.
func (p *pool) pick() (*endpoint, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, ErrClosed
	}
	n := len(p.configured)
	at := p.current
	// Skip an address whose connection is down or whose node hangs, if there is a better one. The
	// client keeps testing the skipped address in the background.
	for i := range n {
		if ep := p.configured[(p.current+i)%n]; !ep.hung && ep.conn.GetState() != connectivity.TransientFailure {
			at = (p.current + i) % n
			break
		}
	}
	p.current = at
	if p.opts.Spread {
		p.current = (at + 1) % n
	}
	return p.configured[at], nil
}

// leave makes later calls use the next endpoint after a failure of ep, unless another call has
// already done so.
func (p *pool) leave(ep *endpoint) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.learned[ep.address] == ep {
		return
	}
	if p.configured[p.current] == ep {
		p.current = (p.current + 1) % len(p.configured)
	}
}

// follow returns the endpoint of an address that an answer named as the leader. It returns nil
// when the pool cannot connect to the address, or when its node hangs.
func (p *pool) follow(address string) *endpoint {
	if _, port, err := net.SplitHostPort(address); err != nil || port == "" {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil
	}
	ep := p.learned[address]
	if i := slices.IndexFunc(p.configured, func(e *endpoint) bool { return e.address == address }); i >= 0 {
		ep = p.configured[i]
	}
	if ep != nil {
		if ep.hung {
			return nil
		}
		return ep
	}
	if len(p.learned) >= maxLearned && !p.forgetLocked() {
		return nil
	}
	var err error
	if ep, err = p.dial(address); err != nil {
		return nil
	}
	p.learned[address] = ep
	return ep
}

// forgetLocked makes room for another leader: it closes a learned connection that nothing uses. Otherwise the nodes that left
// the cluster, or moved, would take all places in the end.
func (p *pool) forgetLocked() bool {
	for address, ep := range p.learned {
		if s := ep.conn.GetState(); ep.probing == nil && (s == connectivity.Idle || s == connectivity.TransientFailure) {
			delete(p.learned, address)
			p.tasks.Go(func() { _ = ep.conn.Close() }) // a call that begins on it just now is repeated elsewhere
			return true
		}
	}
	return false
}

// close closes all connections, and the calls in flight on them fail.
func (p *pool) close() error {
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		return nil
	}
	p.closed = true
	p.mu.Unlock()
	p.cancel()
	p.tasks.Wait()
	var errs []error
	for _, ep := range p.configured {
		errs = append(errs, ep.conn.Close())
	}
	for _, ep := range p.learned {
		errs = append(errs, ep.conn.Close())
	}
	return errors.Join(errs...)
}

// isLearned reports whether ep is in learned: Options.Addresses does not have its address.
func (p *pool) isLearned(ep *endpoint) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.learned[ep.address] == ep
}
