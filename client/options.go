package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc"
)

// Defaults of Options.
const (
	// DefaultTimeout is the deadline of a call whose context has none.
	DefaultTimeout = 30 * time.Second
	// DefaultAttemptTimeout is how long one node may take before the client asks another.
	DefaultAttemptTimeout = 10 * time.Second
	// DefaultBackoffBase is the upper bound of the first wait between two attempts.
	DefaultBackoffBase = 25 * time.Millisecond
	// DefaultBackoffMax is the upper bound of every wait between two attempts.
	DefaultBackoffMax = 2 * time.Second
	// DefaultKeepaliveTime is how long a connection in use may be silent before the client probes
	// it.
	DefaultKeepaliveTime = 20 * time.Second
	// DefaultKeepaliveTimeout is how long a probe may take before the client closes the connection.
	DefaultKeepaliveTimeout = 5 * time.Second
	// DefaultMaxMessageBytes is the size of the largest message that the client sends or
	// receives. Every answer of a server is smaller.
	DefaultMaxMessageBytes = 32 << 20
	// MaxBatch is how many steps one TransitionBatch may carry.
	MaxBatch = 1000
	// MaxPage is how many items one page of a listing may have.
	MaxPage = 1000
)

// Options configures a Client. Addresses is required; everything else has a default.
type Options struct {
	// Addresses are the client listeners of nodes, as host:port. One is enough; with more, the
	// client continues while a node is down or cut off. It begins at a random address.
	Addresses []string
	// Namespace of all calls; empty means "default".
	Namespace string
	// Timeout is the deadline of calls whose context has none; 0 means DefaultTimeout.
	Timeout time.Duration
	// AttemptTimeout bounds one attempt of a call that can be retried; 0 means
	// DefaultAttemptTimeout. With a negative value, only the deadline of the call bounds an
	// attempt. For ApplySpecification, ImportModel, ReplaceModel, SealModel, LearnModel and
	// AcceptDeviations, only that deadline counts, whatever the value.
	//
	// With more than one address, an attempt ends sooner when its node hangs. When a node has
	// not answered for half a second, the client asks it for a sign of life (grpc.health.v1).
	// When the node gives none within a second, the client uses other nodes until this node
	// gives one.
	AttemptTimeout time.Duration
	// BackoffBase and BackoffMax bound the waits between attempts: the n-th wait is
	// random between 0 and the smaller of BackoffMax and BackoffBase times 2^n.
	// 0 means the default.
	BackoffBase, BackoffMax time.Duration
	// Spread sends the calls to all addresses in turn. Without it the client stays with one
	// address for as long as that address answers.
	Spread bool
	// TLSFiles names the files for connections with TLS. TLS is a configuration of the program's own,
	// in place of TLSFiles. With neither, connections are plain text.
	TLSFiles *TLSFiles
	TLS      *tls.Config
	// Token is shown with every call. TokenFile names a file with it, which the client reads again every
	// second, so that the token can be replaced while the program runs. The client sends a token only over
	// TLS or to this machine, unless PlainToken is set.
	//
	// A client with neither of them and without a certificate reads the environment as the command spex does:
	// SPEX_TOKEN_FILE, or else SPEX_TOKEN. SPEX_TOKEN_PLAIN=1 sets PlainToken. With DialOptions, which may have
	// credentials of their own, the client takes no token from the environment.
	Token, TokenFile string
	PlainToken       bool
	// Dialer opens connections; nil means TCP. The client ignores HTTPS_PROXY. To use a proxy, give a Dialer
	// that connects through it.
	Dialer func(ctx context.Context, address string) (net.Conn, error)
	// KeepaliveTime and KeepaliveTimeout control the probes of connections that
	// have calls in flight; 0 means the default, and gRPC raises a KeepaliveTime below 10 s to 10 s.
	KeepaliveTime, KeepaliveTimeout time.Duration
	// MaxMessageBytes bounds messages in both directions; 0 means DefaultMaxMessageBytes.
	MaxMessageBytes int
	// DialOptions are applied after the client's own, for credentials, interceptors and the like.
	DialOptions []grpc.DialOption
	// SeparateCalls makes every Init, Transition and batch a gRPC call of its own, for interceptors
	// that must see each of them. Without it, they share one stream for each node, which is several
	// times faster.
	SeparateCalls bool
	// Handler receives every error and every deviation of Init, Transition, Delete,
	// DeleteMatching and Mock, and may override what they return. nil leaves this to the policy
	// of the specification. The Handler also receives timeouts.
	Handler Handler
	// IgnoreTimeouts keeps timeouts, overdue rules and all withdrawals from the Handler. The client then
	// does not open the watch that reads them.
	IgnoreTimeouts bool
	// Sender names this program in each step; nil means SenderFromEnvironment. If it has a service or a release but no replica, the
	// replica is the name of the host. An empty Sender names nothing.
	Sender *Sender
	// TraceID returns the trace of a step from the context of its call, or "". With OpenTelemetry, set it to spexotel.TraceID. Many
	// goroutines call it concurrently.
	TraceID func(context.Context) string
	// Async configures InitAsync and TransitionAsync.
	Async Async
	// NewRequestID generates the id of a request that has none; nil means UUIDv7. Many
	// goroutines call it concurrently.
	NewRequestID func() string
	// Logger receives messages about retries and connections (level debug), and about streams that
	// reconnect (level info). nil means no logging, except that slog.Default is told when steps wait
	// for an operator, at most once a minute, when refused steps are dropped, and when the clock of this machine is wrong.
	Logger *slog.Logger

	// random returns a random value in [0, 1), for the jitter and the choice of the first address.
	// Tests replace it.
	random func() float64
	// now reads the clock of the machine. Tests replace it.
	now func() time.Time
	// process names the process in each call. It is empty, for a random name, unless the context of Dial has one (protocol.WithProcess).
	process string
}

// withDefaults returns a copy with every default filled in, or an error that names what is wrong.
func (o Options) withDefaults() (Options, error) {
	if len(o.Addresses) == 0 {
		return o, errors.New("client: Options.Addresses is empty: give the host:port of at least one node")
	}
	var addrs []string
	for _, a := range o.Addresses {
		if _, port, err := net.SplitHostPort(a); err != nil || port == "" {
			return o, fmt.Errorf("client: address %q is not host:port", a)
		}
		if !slices.Contains(addrs, a) {
			addrs = append(addrs, a)
		}
	}
	o.Addresses = addrs
	o.tokenFromEnvironment()
	for _, d := range []struct {
		name  string
		value *time.Duration
		def   time.Duration
	}{
		{"Timeout", &o.Timeout, DefaultTimeout},
		{"BackoffBase", &o.BackoffBase, DefaultBackoffBase},
		{"BackoffMax", &o.BackoffMax, DefaultBackoffMax},
		{"KeepaliveTime", &o.KeepaliveTime, DefaultKeepaliveTime},
		{"KeepaliveTimeout", &o.KeepaliveTimeout, DefaultKeepaliveTimeout},
	} {
		if *d.value < 0 {
			return o, fmt.Errorf("client: Options.%s is negative", d.name)
		}
		if *d.value == 0 {
			*d.value = d.def
		}
	}
	if o.AttemptTimeout == 0 {
		o.AttemptTimeout = DefaultAttemptTimeout
	}
	if o.MaxMessageBytes < 0 {
		return o, errors.New("client: Options.MaxMessageBytes is negative")
	}
	if o.MaxMessageBytes == 0 {
		o.MaxMessageBytes = DefaultMaxMessageBytes
	}
	async, err := o.Async.withDefaults()
	if err != nil {
		return o, err
	}
	o.Async = async
	if o.NewRequestID == nil {
		o.NewRequestID = func() string { return uuid.Must(uuid.NewV7()).String() }
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.random == nil {
		o.random = rand.Float64
	}
	if o.now == nil {
		o.now = time.Now
	}
	return o, nil
}
