package transport

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc"

	"github.com/spexio/spex/internal/auth"
	"github.com/spexio/spex/internal/auth/guard"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Backups is the part of a Backend that reads the state of the cluster, and restores it.
type Backups interface {
	// ReadState passes the state of a shard to send, in parts.
	ReadState(ctx context.Context, req *spexv1.ReadStateRequest, send func([]byte) error) error
	RecordBackup(ctx context.Context, req *spexv1.RecordBackupRequest) (*spexv1.RecordBackupResponse, error)
	Restore(ctx context.Context, req *spexv1.RestoreRequest) (*spexv1.RestoreResponse, error)
	// CheckLoaded returns an error while a restore is awaited or loads. It does no I/O.
	CheckLoaded() error
}

// backupServer serves BackupService.
type backupServer struct {
	spexv1.UnimplementedBackupServiceServer
	backend Backups
}

// ReadState streams the state of a shard.
func (s *backupServer) ReadState(req *spexv1.ReadStateRequest, stream grpc.ServerStreamingServer[spexv1.ReadStateResponse]) error {
	return s.backend.ReadState(stream.Context(), req, func(part []byte) error {
		return stream.Send(&spexv1.ReadStateResponse{Data: part})
	})
}

// RecordBackup records that a backup is complete.
func (s *backupServer) RecordBackup(ctx context.Context, req *spexv1.RecordBackupRequest) (*spexv1.RecordBackupResponse, error) {
	if !req.GetBeganAt().IsValid() {
		return nil, refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "the request does not say when the backup began")
	}
	return s.backend.RecordBackup(ctx, req)
}

// Restore does a step of a restore.
func (s *backupServer) Restore(ctx context.Context, req *spexv1.RestoreRequest) (*spexv1.RestoreResponse, error) {
	return s.backend.Restore(ctx, req)
}

// checkLoaded refuses the calls of programs until the cluster is restored. It comes before authentication, since their
// tokens are in the backup. Operators may look and help.
func (s *apiServer) checkLoaded(method string) error {
	switch guard.Methods[method].Role {
	case auth.Reader, auth.Writer, auth.Owner:
		return s.backend.CheckLoaded()
	}
	return nil
}

// ReadState asks a node for the state of its replica of a shard.
func (p *Peers) ReadState(ctx context.Context, to string, req *peerv1.ReadStateRequest, receive func([]byte) error) error {
	cc, err := p.net.conn(to)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(OutgoingTrace(ctx))
	defer cancel()
	stream, err := peerv1.NewPeerServiceClient(cc).ReadState(ctx, withTarget(req, p.net.Target(req.GetTarget().GetGroup(), to)))
	for err == nil {
		var part *peerv1.ReadStateResponse
		if part, err = stream.Recv(); err == nil {
			if err := receive(part.GetData()); err != nil {
				return err
			}
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return peerError(to, err, true)
}

// ReadState streams the state of the replica on this node.
func (s *peerServer) ReadState(req *peerv1.ReadStateRequest, stream grpc.ServerStreamingServer[peerv1.ReadStateResponse]) error {
	if err := s.net.checkTarget(req.GetTarget(), false); err != nil {
		return err
	}
	return s.handler.ReadState(IncomingTrace(stream.Context()), req, func(part []byte) error {
		return stream.Send(&peerv1.ReadStateResponse{Data: part})
	})
}
