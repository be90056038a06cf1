package transport

import (
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"

	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// panicked logs and counts the panic of a call, and returns the error for its caller. The request may have been
// applied before the panic, so NotApplied stays unset.
func (s *apiServer) panicked(method string, p *panics.Panic) error {
	s.metrics.panics.Inc()
	p.Log(s.opts.Logger, "method", method)
	return StatusFromError(&refusal.Error{
		Reason:  typesv1.Reason_REASON_INTERNAL,
		Message: "internal error: the handler panicked; the log of the node has the details",
	})
}

// guarded runs f and turns its panic into an error.
func (s *apiServer) guarded(method string, f func() error) (err error) {
	defer panics.Recover(func(p *panics.Panic) { err = s.panicked(method, p) })
	return f()
}

// panicked does for the request of a peer what apiServer.panicked does for the call of a client.
func (n *PeerNet) panicked(method string, p *panics.Panic) error {
	p.Log(n.log, "method", method)
	return StatusFromError(&refusal.Error{
		Reason:  typesv1.Reason_REASON_INTERNAL,
		Message: "node " + n.cfg.NodeID + " panicked while it served the request; its log has the details",
	})
}

// guarded runs f and turns its panic into an error.
func (n *PeerNet) guarded(method string, f func() error) (err error) {
	defer panics.Recover(func(p *panics.Panic) { err = n.panicked(method, p) })
	return f()
}

// guardedCodec turns the panics of a codec into errors. gRPC decodes a unary request before the first interceptor, and
// encodes the response after the last.
type guardedCodec struct {
	encoding.CodecV2
	panicked func(method string, p *panics.Panic) error
}

func (c guardedCodec) Marshal(v any) (data mem.BufferSlice, err error) {
	defer panics.Recover(func(p *panics.Panic) { err = c.panicked("encoding a response", p) })
	return c.CodecV2.Marshal(v)
}

func (c guardedCodec) Unmarshal(data mem.BufferSlice, v any) (err error) {
	defer panics.Recover(func(p *panics.Panic) { err = c.panicked("decoding a request", p) })
	return c.CodecV2.Unmarshal(data, v)
}
