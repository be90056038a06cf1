package transport

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/wire/frames"
	"github.com/spexio/spex/internal/wire/protocol"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A decoded request can take a hundred times its size. So the API admits the caller first, then reads the request when the
// budget has room, then counts its elements, and only then decodes it.

// countingRegistrar registers services whose unary requests are counted before they are decoded. By itself, gRPC decodes a
// request before any interceptor runs. With AdmitFirst, a request stays unread until interceptUnary calls receiveRequest.
type countingRegistrar struct {
	*grpc.Server
	admitFirst bool
}

// unreadKey is the key in a context of the function that reads the request of the call.
type unreadKey struct{}

// RegisterService implements grpc.ServiceRegistrar.
func (r countingRegistrar) RegisterService(desc *grpc.ServiceDesc, impl any) {
	counting := *desc
	counting.Methods = slices.Clone(desc.Methods)
	for i, method := range desc.Methods {
		if r.admitFirst {
			counting.Methods[i].Handler = decodeLater(method.Handler)
		} else {
			counting.Methods[i].Handler = decodeCounted(method.Handler)
		}
	}
	r.Server.RegisterService(&counting, impl)
}

func decodeLater(handler grpc.MethodHandler) grpc.MethodHandler {
	leaveEmpty := func(any) error { return nil }
	return func(srv any, ctx context.Context, read func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
		return handler(srv, context.WithValue(ctx, unreadKey{}, read), leaveEmpty, interceptor)
	}
}

func decodeCounted(handler grpc.MethodHandler) grpc.MethodHandler {
	return func(srv any, ctx context.Context, read func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
		decode := func(req any) error { return StatusFromError(receiveCounted(read, req)) }
		return handler(srv, ctx, decode, interceptor)
	}
}

// receiveRequest fills the request of a unary call. A call from within the process, or without AdmitFirst, has its request already.
func (s *apiServer) receiveRequest(ctx context.Context, method string, req any) error {
	read, unread := ctx.Value(unreadKey{}).(func(any) error)
	if !unread {
		return nil
	}
	if in := s.newIntake(ctx, method); in != nil {
		return receiveCounted(in.read, req)
	}
	return receiveCounted(read, req)
}

// countStreams is the interceptor that has the messages of streams counted before they are decoded.
func (s *apiServer) countStreams(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	in := s.newIntake(ss.Context(), info.FullMethod)
	if in == nil {
		return handler(srv, countingStream{ss, ss.RecvMsg})
	}
	read := in.readBriefly
	if info.FullMethod == spexv1.InstanceService_Calls_FullMethodName || info.FullMethod == spexv1.InstanceService_TransitionStream_FullMethodName {
		read = in.read // the handler gives the room back
	}
	ctx := context.WithValue(ss.Context(), intakeKey{}, in)
	return handler(srv, countingStream{&contextStream{ss, ctx}, read})
}

type countingStream struct {
	grpc.ServerStream
	read func(any) error
}

func (s countingStream) RecvMsg(m any) error { return receiveCounted(s.read, m) }

// receiveCounted reads a message, and decodes it unless it has too many elements. Whoever asks for a *frames.Raw has to count.
func receiveCounted(read func(any) error, into any) error {
	req, ok := into.(proto.Message)
	if !ok {
		return read(into)
	}
	var raw frames.Raw
	if err := read(&raw); err != nil {
		return err
	}
	if err := checkElements(raw.Data, req); err != nil {
		return err
	}
	if err := proto.Unmarshal(raw.Data, req); err != nil {
		return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "the request cannot be decoded: %v", err)
	}
	return nil
}

// minElementBytes is the size of an empty element. A request that is too short for a limit needs no counting.
const minElementBytes = 2

// checkElements refuses the encoded form of a request that has too many elements.
func checkElements(data []byte, req proto.Message) error {
	if len(data) <= minElementBytes*spec.MaxBatch {
		return nil
	}
	limit := protocol.MaxRequestElements
	if _, isBatch := req.(*spexv1.TransitionBatchRequest); isBatch {
		limit = protocol.MaxBatchElements
		if steps := stepsOfBatch(data); steps > spec.MaxBatch {
			return tooManySteps(steps)
		}
	}
	if len(data) <= minElementBytes*limit || countElements(data, req.ProtoReflect().Descriptor(), limit) <= limit {
		return nil
	}
	return api.OverLimit("the request", fmt.Sprintf("has more than %d elements in its lists and maps, which is the limit", limit), "send smaller requests")
}

// stepsOfBatch counts the steps of an encoded batch. It stops at damage, which is left to the decoder.
func stepsOfBatch(data []byte) (steps int) {
	const transitions = 1 // the number of the field
	for {
		number, _, size := protowire.ConsumeField(data)
		if size < 0 {
			return steps
		}
		if number == transitions {
			steps++
		}
		data = data[size:]
	}
}

// admitEarly tells the HTTP front whether a caller is admitted, before the front reads a large body. A refusal counts as a call.
func (s *apiServer) admitEarly(ctx context.Context, method string) error {
	start := s.opts.Now()
	ctx, cancel := s.withDeadline(ctx, method)
	defer cancel()
	err := s.guarded(method, func() error {
		_, _, err := s.admit(ctx, method)
		return err
	})
	if err == nil {
		return nil
	}
	return s.finishCall(method, start, err)
}
