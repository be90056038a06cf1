package transport

import (
	"context"
	"net"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/stats"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/wire/codec"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// This file calls unary methods of a gRPC service of the same process, without a connection and without encoding.

// DirectConn is a client connection that calls the methods given to HandleDirect itself. Set it up before the first call; then it is safe
// for concurrent use. A method may change and keep its request. It can send neither headers nor trailers.
type DirectConn struct {
	// ClientConnInterface gets streams and all other calls.
	grpc.ClientConnInterface
	// Addr is the address of the caller, as the methods see it.
	Addr net.Addr
	// MaxRequest is the size in bytes above which a request goes to the connection, whose server refuses it.
	MaxRequest int
	// Stats, which may be nil, hears when a call begins and ends.
	Stats stats.Handler
	// Admission, which may be nil, returns why the server refuses the caller of a method, whatever the request is.
	Admission func(ctx context.Context, method string) error
	// Unreadable, which may be nil, counts steps that the caller of CountUnreadable could not decode.
	Unreadable func(ctx context.Context, steps []*spexv1.TransitionRequest)

	methods map[string]grpc.UnaryHandler
}

// HandleDirect makes c call a method, within the interceptors of its server; the first is the outermost.
func HandleDirect[Req, Resp proto.Message](c *DirectConn, name string, method func(context.Context, Req) (Resp, error), interceptors []grpc.UnaryServerInterceptor) {
	info := &grpc.UnaryServerInfo{FullMethod: name}
	handler := func(ctx context.Context, req any) (any, error) { return method(ctx, req.(Req)) }
	for _, intercept := range slices.Backward(interceptors) {
		next := handler
		handler = func(ctx context.Context, req any) (any, error) { return intercept(ctx, req, info, next) }
	}
	if c.methods == nil {
		c.methods = map[string]grpc.UnaryHandler{}
	}
	c.methods[name] = handler
}

// Admit returns the error that any call of a method would get because of its caller, or nil.
func (c *DirectConn) Admit(ctx context.Context, method string) error {
	if c.Admission == nil {
		return nil
	}
	return c.Admission(c.arrive(ctx), method)
}

// CountUnreadable tells the server of steps that it will never get. They have only the names that could be read.
func (c *DirectConn) CountUnreadable(ctx context.Context, steps []*spexv1.TransitionRequest) {
	if c.Unreadable != nil {
		c.Unreadable(c.arrive(ctx), steps)
	}
}

// arrive turns the context of a caller into the context of the server.
func (c *DirectConn) arrive(ctx context.Context) context.Context {
	// The caller's headers, which have its token, must not go out with the calls that the method makes.
	md, _ := metadata.FromOutgoingContext(ctx)
	return peer.NewContext(metadata.NewIncomingContext(metadata.NewOutgoingContext(ctx, nil), md), &peer.Peer{Addr: c.Addr})
}

// Invoke performs a unary call.
func (c *DirectConn) Invoke(ctx context.Context, method string, req, reply any, opts ...grpc.CallOption) (err error) {
	handler := c.methods[method]
	if handler == nil || codec.Size(req.(proto.Message)) > c.MaxRequest {
		return c.ClientConnInterface.Invoke(ctx, method, req, reply, opts...)
	}
	ctx = c.arrive(ctx)
	if c.Stats != nil {
		begin := time.Now()
		ctx = c.Stats.TagRPC(ctx, &stats.RPCTagInfo{FullMethodName: method})
		c.Stats.HandleRPC(ctx, &stats.Begin{BeginTime: begin})
		defer func() { c.Stats.HandleRPC(ctx, &stats.End{BeginTime: begin, EndTime: time.Now(), Error: err}) }()
	}
	resp, err := handler(ctx, req)
	if err == nil {
		proto.Merge(reply.(proto.Message), resp.(proto.Message))
	}
	return err
}
