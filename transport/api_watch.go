package transport

import (
	"google.golang.org/grpc"

	"github.com/spexio/spex/internal/auth/guard"
	"github.com/spexio/spex/internal/node/api"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// watchServer serves WatchService. It is a separate type because apiServer should not have a method
// with the general name Watch.
type watchServer struct {
	spexv1.UnimplementedWatchServiceServer
	api *apiServer
}

// Watch streams reports until the caller ends the call or the node drains.
func (s *watchServer) Watch(req *spexv1.WatchRequest, stream grpc.ServerStreamingServer[spexv1.WatchResponse]) error {
	if err := api.CheckWatch(req); err != nil {
		return err
	}
	if err := guard.From(stream.Context()).NarrowWatch(req); err != nil {
		return err
	}
	if err := s.api.watches.enter(MaxWatches, "watches"); err != nil {
		return err
	}
	defer s.api.watches.leave()
	return s.api.backend.Watch(stream.Context(), req, stream.Send)
}
