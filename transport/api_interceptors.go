package transport

import (
	"context"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/spexio/spex/internal/auth/guard"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

var healthPrefix = "/" + healthpb.Health_ServiceDesc.ServiceName + "/"

// interceptUnary surrounds every unary call: it sets the deadline, identifies the caller, recovers
// panics, converts errors and counts the call.
func (s *apiServer) interceptUnary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (resp any, err error) {
	// This first recovery is for the interceptor's own work. The second one lets the call be counted as failed.
	defer panics.Recover(func(p *panics.Panic) { resp, err = nil, s.panicked(info.FullMethod, p) })
	start, nameless, arrived := s.opts.Now(), false, ctx
	ctx, cancel := s.withDeadline(ctx, info.FullMethod)
	defer cancel()
	ctx, ended := s.slow.watch(ctx, s.opts.Now, info.FullMethod, start)
	defer func() { ended(ctx) }()
	defer func() {
		if nameless {
			err = withoutRequestID(err)
		}
		if err = fitHeaders(arrived, s.finishCall(info.FullMethod, start, err)); err != nil {
			resp = nil
		}
	}()
	defer panics.Recover(func(p *panics.Panic) { resp, err = nil, s.panicked(info.FullMethod, p) })
	ctx, caller, err := s.admit(ctx, info.FullMethod)
	if err != nil {
		return nil, err
	}
	if err := s.receiveRequest(arrived, info.FullMethod, req); err != nil {
		return nil, err
	}
	nameless = lacksRequestID(req)
	if err := caller.Check(info.FullMethod, req); err != nil {
		return nil, s.refuseWhole(ctx, req, err)
	}
	if err := s.takeHeaders(ctx, req); err != nil {
		return nil, s.refuseWhole(ctx, req, err)
	}
	if err := s.calls.enter(MaxCalls, "calls under way"); err != nil {
		return nil, err
	}
	defer s.calls.leave()
	resp, err = handler(ctx, req)
	if err != nil {
		caller.Refused(info.FullMethod, err)
	}
	return resp, err
}

// interceptStream does for streams what interceptUnary does for unary calls.
func (s *apiServer) interceptStream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) (err error) {
	defer panics.Recover(func(p *panics.Panic) { err = s.panicked(info.FullMethod, p) })
	start := s.opts.Now()
	ctx, cancel := context.WithCancel(ss.Context())
	defer cancel()
	defer func() {
		if endless(info.FullMethod) && ss.Context().Err() != nil && api.ErrorOf(err) == nil {
			err = nil // the client has ended the stream: that is no failure
		}
		err = fitHeaders(ss.Context(), s.finishCall(info.FullMethod, start, err))
	}()
	defer panics.Recover(func(p *panics.Panic) { err = s.panicked(info.FullMethod, p) })
	ctx, caller, err := s.admit(ctx, info.FullMethod)
	if err != nil {
		return err
	}
	if caller != nil {
		held, release := s.opts.Authenticator.Hold(ctx, caller)
		defer func() {
			if e := api.ErrorOf(context.Cause(held)); err != nil && e != nil && api.ErrorOf(err) == nil {
				err = e // why the caller is no longer admitted
			}
			release()
		}()
		ctx, ss = held, &checkedStream{ServerStream: ss, caller: caller, method: info.FullMethod}
	}
	switch {
	case info.FullMethod == spexv1.InstanceService_TransitionStream_FullMethodName, info.FullMethod == spexv1.InstanceService_Calls_FullMethodName:
		// The stream has no deadline, since the client may use it for as long as it likes. Each
		// call of the backend has one. When the node drains, or the caller is no longer admitted, the
		// handler answers what it has read.
		ctx, cancel := s.withAdmission(ss.Context(), ctx)
		defer cancel()
		return s.runOpen(ctx, srv, ss, info.FullMethod, handler, nil)
	case info.FullMethod == spexv1.WatchService_Watch_FullMethodName, info.FullMethod == spexv1.BackupService_ReadState_FullMethodName:
		return s.runOpen(ctx, srv, ss, info.FullMethod, handler, s.opts.Lifecycle.draining)
	case strings.HasPrefix(info.FullMethod, "/spex."):
		return s.runWithDeadline(ctx, srv, ss, info.FullMethod, handler)
	default:
		// These are health watches and reflection. They end when the node drains. Otherwise they
		// would keep the server from stopping.
		s.opts.Lifecycle.helpers.Go(func() {
			select {
			case <-s.opts.Lifecycle.draining:
				cancel()
			case <-ctx.Done():
			}
		})
	}
	return handler(srv, &contextStream{ss, ctx})
}

// endless reports whether the streams of a method last until their clients end them. Health watches and reflection do.
func endless(method string) bool {
	switch method {
	case spexv1.InstanceService_TransitionStream_FullMethodName, spexv1.InstanceService_Calls_FullMethodName, spexv1.WatchService_Watch_FullMethodName:
		return true
	}
	return !strings.HasPrefix(method, "/spex.")
}

// runWithDeadline runs the handler of an upload or download. It returns when the deadline has
// passed, even if the handler is blocked in a Recv or Send. Only the end of the stream unblocks the
// handler, and the stream ends when this function returns.
func (s *apiServer) runWithDeadline(ctx context.Context, srv any, ss grpc.ServerStream, method string, handler grpc.StreamHandler) error {
	ctx, cancel := s.withDeadline(ctx, method)
	done := make(chan error, 1)
	s.opts.Lifecycle.helpers.Go(func() {
		defer cancel()
		done <- s.guarded(method, func() error { return handler(srv, &contextStream{ss, ctx}) })
	})
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-done: // The handler has finished, and cancelled the context itself.
		return err
	default:
		return ctx.Err()
	}
}

// runOpen runs the handler of a stream that lives as long as its client likes. It returns when the
// node drains, the caller is no longer admitted or the stream ends, even if the handler is blocked in a
// Send to a client that does not read. The return ends the stream, which unblocks the handler.
func (s *apiServer) runOpen(ctx context.Context, srv any, ss grpc.ServerStream, method string, handler grpc.StreamHandler, draining <-chan struct{}) error {
	admitted := ctx.Done()
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan error, 1)
	s.opts.Lifecycle.helpers.Go(func() {
		defer cancel()
		done <- s.guarded(method, func() error { return handler(srv, &contextStream{ss, ctx}) })
	})
	select {
	case err := <-done:
		return err
	case <-ss.Context().Done():
		cancel()
		return ss.Context().Err()
	case <-admitted:
		cancel()
		return ctx.Err()
	case <-draining:
		cancel()
		return refusal.Errorf(typesv1.Reason_REASON_UNAVAILABLE, "the node is stopping: continue with the last cursor on another node")
	}
}

// contextStream is a stream with another context.
type contextStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s *contextStream) Context() context.Context { return s.ctx }

// withDeadline gives ctx the default deadline if it has none, and caps the deadline that it has.
func (s *apiServer) withDeadline(ctx context.Context, method string) (context.Context, context.CancelFunc) {
	limit := s.opts.MaxTimeout
	if method == spexv1.ModelService_SealModel_FullMethodName {
		limit = s.opts.MaxSealTimeout
	}
	if _, ok := ctx.Deadline(); !ok {
		limit = min(limit, s.opts.DefaultTimeout)
	}
	return context.WithTimeout(ctx, limit)
}

// admit identifies the caller. Health checks pass without one, since probes have no name.
func (s *apiServer) admit(ctx context.Context, method string) (context.Context, *guard.Caller, error) {
	if strings.HasPrefix(method, healthPrefix) {
		return ctx, nil, nil
	}
	if err := s.checkLoaded(method); err != nil {
		return ctx, nil, err
	}
	if s.opts.Trace != nil {
		ctx = s.opts.Trace(ctx)
	}
	return authenticate(ctx, s.opts.Authenticator, method)
}

// finishCall converts err into the status that is sent, and counts the call. It logs only errors
// that are the server's fault; the others concern only the caller.
func (s *apiServer) finishCall(method string, start time.Time, err error) error {
	if !strings.HasPrefix(method, healthPrefix) {
		err = StatusFromError(err)
	}
	code := status.Code(err)
	s.metrics.observe(method, code, s.opts.Now().Sub(start))
	if code == codes.Internal || code == codes.Unknown {
		s.opts.Logger.Error("a call of the API failed", "method", method, "error", err)
	}
	return err
}
