package transport

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/spexio/spex/internal/auth/guard"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/wire/capacity"
	"github.com/spexio/spex/internal/wire/frames"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// wireStream is what the grpc.ServerTransportStream of a call can do beyond that interface. RecvMsg tells the size of a message only
// when the whole message is in memory, so an intake reads messages itself. TestLargeRequestsShareABudget fails if gRPC drops a method.
type wireStream interface {
	ReadMessageHeader(header []byte) error
	Read(n int) (mem.BufferSlice, error)
	RecvCompress() string
	WriteStatus(*status.Status) error
}

// intake reads the messages of one call, each when the budget has room for it. One goroutine at a time may use it.
type intake struct {
	budget *capacity.Budget
	// ctx ends with the call.
	ctx    context.Context
	stream wireStream
	// upload is set if the handler keeps all messages. uploaded counts their bytes.
	upload   bool
	uploaded int64
	last     *room
}

// newIntake returns nil if the messages of a call do not count.
func (s *apiServer) newIntake(ctx context.Context, method string) *intake {
	if s.opts.Budget == nil {
		return nil
	}
	stream, ok := grpc.ServerTransportStreamFromContext(ctx).(wireStream)
	if !ok {
		return nil
	}
	// The HTTP front holds room for a body until it has the response. It does not for the lines of a stream.
	if from, ok := peer.FromContext(ctx); ok && from.Addr == (guard.InProcess{}) && method != spexv1.InstanceService_TransitionStream_FullMethodName {
		return nil
	}
	upload := method == spexv1.SpecificationService_ApplySpecification_FullMethodName || method == spexv1.ModelService_ImportModel_FullMethodName
	return &intake{budget: s.opts.Budget, ctx: ctx, stream: stream, upload: upload}
}

// read is RecvMsg for a *frames.Raw. The message has its room until the call ends, unless handOver passes it on.
func (in *intake) read(into any) error {
	var header [5]byte // whether the message is compressed, and its size
	if err := in.stream.ReadMessageHeader(header[:]); err != nil {
		return err
	}
	compressed, size := header[0] != 0, int64(binary.BigEndian.Uint32(header[1:]))
	if size > MaxRequestBytes {
		return tooLarge(size)
	}
	if err := in.take(size); err != nil {
		return err
	}
	pieces, err := in.stream.Read(int(size))
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	if err != nil {
		return err
	}
	defer pieces.Free()
	raw := into.(*frames.Raw)
	if !compressed {
		raw.Data = pieces.Materialize()
		return nil
	}
	raw.Data, err = in.decompress(pieces)
	return err
}

// readBriefly is read for a stream that may last long, and keeps little of a message.
func (in *intake) readBriefly(into any) error {
	err := in.read(into)
	in.handOver().leave()
	return err
}

// tooLarge has the words of gRPC, by which clients tell this refusal from a passing one.
func tooLarge(size int64) error {
	return status.Errorf(codes.ResourceExhausted, "grpc: received message larger than max (%d vs. %d)", size, MaxRequestBytes)
}

// decompress expands a message twice: first to learn the size for which it needs room.
func (in *intake) decompress(pieces mem.BufferSlice) ([]byte, error) {
	compressor := encoding.GetCompressor(in.stream.RecvCompress())
	if compressor == nil {
		return nil, refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "a message is compressed, but the call names no compression: set grpc-encoding")
	}
	expand := func(to io.Writer) (int64, error) {
		from := pieces.Reader()
		defer from.Close()
		plain, err := compressor.Decompress(from)
		if err != nil {
			return 0, err
		}
		return io.Copy(to, io.LimitReader(plain, MaxRequestBytes+1))
	}
	size, err := expand(io.Discard)
	if err != nil {
		return nil, refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "the request cannot be decompressed: %v", err)
	}
	if size > MaxRequestBytes {
		return nil, tooLarge(size)
	}
	in.handOver().leave()
	if err := in.take(size); err != nil {
		return nil, err
	}
	data := bytes.NewBuffer(make([]byte, 0, size+bytes.MinRead))
	_, err = expand(data)
	return data.Bytes(), err
}

// take waits for room for a message.
func (in *intake) take(size int64) error {
	if in.upload {
		before := in.uploaded
		in.uploaded += size
		return refusalFor(in.budget.Grow(in.ctx, before, in.uploaded, api.MaxUploadBytes))
	}
	if size <= capacity.SmallRequest {
		return nil
	}
	ctx, release := context.WithTimeout(in.ctx, maxHold)
	in.last = &room{release: release}
	in.last.enter()
	context.AfterFunc(ctx, func() {
		// The client has stopped sending the message, or reading the responses. Only the end of the call frees the memory.
		if in.ctx.Err() == nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			_ = in.stream.WriteStatus(status.Convert(StatusFromError(ctx.Err())))
		}
	})
	return refusalFor(in.budget.Take(ctx, size))
}

// maxHold is how long one message may have its room. No call may take longer.
const maxHold = DefaultMaxSealTimeout

// handOver returns the room of the last message, which the caller must leave. in may be nil.
func (in *intake) handOver() (r *room) {
	if in != nil {
		r, in.last = in.last, nil
	}
	return r
}

// room is the part of the budget that a message has, until all who work on the message have left. A small message has a nil room.
type room struct {
	users   atomic.Int64
	release func()
}

func (r *room) enter() {
	if r != nil {
		r.users.Add(1)
	}
}

func (r *room) leave() {
	if r != nil && r.users.Add(-1) == 0 {
		r.release()
	}
}

// refusalFor returns the error for the client. Its reason tells the client to try again.
func refusalFor(err error) error {
	if errors.Is(err, capacity.ErrFull) {
		return &refusal.Error{Reason: typesv1.Reason_REASON_QUEUE_FULL, Message: err.Error(), NotApplied: true}
	}
	return err
}

// lacksRoom reports whether a message was refused by the budget.
func lacksRoom(err error) bool {
	e := api.ErrorOf(err)
	return e != nil && e.Reason == typesv1.Reason_REASON_QUEUE_FULL
}

type intakeKey struct{}

// intakeOf returns the intake of a stream, or nil.
func intakeOf(ctx context.Context) *intake {
	in, _ := ctx.Value(intakeKey{}).(*intake)
	return in
}
