package transport

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"

	"github.com/spexio/spex/internal/sys/failpoint"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/shard"
)

// raftServer passes the messages of other nodes to the transports of the groups. For unary calls,
// the interceptors of the peer server have checked the target and set a deadline. They also convert
// the returned error into a status.
type raftServer struct {
	peerv1.UnimplementedRaftServiceServer
	net     *PeerNet
	handler PeerHandler // answers the requests that peers forward on a link
}

func (s *raftServer) AppendEntries(ctx context.Context, req *peerv1.AppendEntriesRequest) (*peerv1.AppendEntriesResponse, error) {
	release, err := s.net.room.take(req, s.net.cfg.Spare)
	if err != nil {
		return nil, err
	}
	defer release()
	return raftServe(ctx, s, req.GetTarget(), raftAppendFromProto(req), raftAppendRespToProto)
}

func (s *raftServer) Heartbeat(ctx context.Context, req *peerv1.AppendEntriesRequest) (*peerv1.AppendEntriesResponse, error) {
	answer, err := s.deliverHeartbeat(ctx, req.GetTarget().GetGroup(), raftAppendFromProto(req))
	return raftAnswer(answer, err, raftAppendRespToProto)
}

// deliverHeartbeat passes a heartbeat to its group.
func (s *raftServer) deliverHeartbeat(ctx context.Context, group uint32, command *raft.AppendEntriesRequest) (any, error) {
	// The handler of heartbeats runs concurrently with Raft's main loop, which is safe only for heartbeats.
	if !isHeartbeat(command) {
		return nil, refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "a heartbeat must not carry entries or an index")
	}
	t, err := s.net.groupTransport(group)
	if err != nil {
		return nil, err
	}
	return t.deliverHeartbeat(ctx, command)
}

func (s *raftServer) RequestVote(ctx context.Context, req *peerv1.RequestVoteRequest) (*peerv1.RequestVoteResponse, error) {
	return raftServe(ctx, s, req.GetTarget(), raftVoteFromProto(req), raftVoteRespToProto)
}

func (s *raftServer) RequestPreVote(ctx context.Context, req *peerv1.RequestPreVoteRequest) (*peerv1.RequestPreVoteResponse, error) {
	return raftServe(ctx, s, req.GetTarget(), raftPreVoteFromProto(req), raftPreVoteRespToProto)
}

func (s *raftServer) TimeoutNow(ctx context.Context, req *peerv1.TimeoutNowRequest) (*peerv1.TimeoutNowResponse, error) {
	if s.net.retired.Load() {
		return nil, s.stopping()
	}
	failpoint.Hit("transport/timeout-now-arriving")
	return raftServe(ctx, s, req.GetTarget(), raftTimeoutNowFromProto(req), raftTimeoutNowRespToProto)
}

// raftServe passes a command to its group and converts the answer.
func raftServe[Resp, Wire any](ctx context.Context, s *raftServer, target *peerv1.Target, command any, convert func(*Resp) *Wire) (*Wire, error) {
	answer, err := s.deliver(ctx, target.GetGroup(), command)
	return raftAnswer(answer, err, convert)
}

// deliver passes a command to its group.
func (s *raftServer) deliver(ctx context.Context, group uint32, command any) (any, error) {
	t, err := s.net.groupTransport(group)
	if err != nil {
		return nil, err
	}
	return t.deliver(ctx, command, nil)
}

func raftAnswer[Resp, Wire any](answer any, err error, convert func(*Resp) *Wire) (*Wire, error) {
	if err != nil {
		return nil, err
	}
	resp, ok := answer.(*Resp)
	if !ok {
		return nil, unexpectedAnswer(answer)
	}
	return convert(resp), nil
}

func unexpectedAnswer(answer any) error {
	return fmt.Errorf("raft answered with the unexpected type %T", answer)
}

// InstallSnapshot receives a snapshot and passes its data to Raft as the data arrives. It ends
// early when the sender stalls, or when the group or the network is closed. Raft then reads an
// error in place of the remaining data.
func (s *raftServer) InstallSnapshot(stream grpc.ClientStreamingServer[peerv1.InstallSnapshotChunk, peerv1.InstallSnapshotResponse]) error {
	ctx, fail := context.WithCancelCause(stream.Context())
	defer fail(nil)
	defer context.AfterFunc(s.net.ctx, func() { fail(s.stopping()) })()

	reader, writer := io.Pipe()
	defer func() {
		err := context.Cause(ctx)
		if err == nil {
			err = errors.New("the transfer of the snapshot ended before Raft had read all of it")
		}
		_ = writer.CloseWithError(err) // it never fails
	}()
	pump := &snapshotPump{
		stream: stream, progress: s.net.timing.SnapshotProgress, fail: fail, pipe: writer,
		first: make(chan *peerv1.InstallSnapshotRequest, 1),
	}
	// The pump ends at the latest with the stream, which ends right after this handler.
	if !s.net.spawn(func() { pump.run(s.net) }) {
		return s.stopping()
	}
	var req *peerv1.InstallSnapshotRequest
	select {
	case req = <-pump.first:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if err := s.net.checkTarget(req.GetTarget(), false); err != nil {
		return err
	}
	t, err := s.net.groupTransport(req.GetTarget().GetGroup())
	if err != nil {
		return err
	}
	answer, err := t.deliverSnapshot(ctx, raftInstallFromProto(req), reader)
	if cause := context.Cause(ctx); err != nil && cause != nil {
		return cause
	}
	wire, err := raftAnswer(answer, err, raftInstallRespToProto)
	if err != nil {
		return err
	}
	return stream.SendAndClose(wire)
}

func (s *raftServer) stopping() error {
	return refusal.Errorf(typesv1.Reason_REASON_UNAVAILABLE, "node %s is stopping", s.net.cfg.NodeID)
}

// deliverSnapshot does the same as deliver, but bounds how long Raft may take to begin: Raft's main
// loop may be stuck, and the whole call has no deadline.
func (t *RaftTransport) deliverSnapshot(ctx context.Context, command *raft.InstallSnapshotRequest, reader io.Reader) (any, error) {
	t.recordTerm(command)
	if command.Size == shard.UnknownSize {
		reader = &sizedAtEnd{data: reader, request: command}
	}
	answers := make(chan raft.RPCResponse, 1)
	begin, cancel := context.WithTimeout(ctx, t.net.timing.SnapshotProgress)
	defer cancel()
	select {
	case t.consumer <- raft.RPC{Command: command, Reader: reader, RespChan: answers}:
		return t.await(ctx, answers)
	case <-begin.Done():
		return nil, t.unanswered(begin, "did not take the snapshot")
	case <-t.ctx.Done():
		return nil, t.unanswered(ctx, "")
	}
}
