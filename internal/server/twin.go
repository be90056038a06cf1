package server

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/metadata"

	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	"github.com/spexio/spex/shard/store"
)

// processKey is the metadata key by which a process recognises its own request.
const processKey = "spex-process"

// twinPatience bounds the request to a possible twin.
const twinPatience = 2 * time.Second

// watchTwin looks for another process with this node's id. One of the two processes runs on a copy
// of the other's data directory. Two processes that share one vote can lose acknowledged data. So
// if this process is still starting when it finds the other one, it fails with an error. If it
// already serves, people must decide which process to stop.
func (s *Server) watchTwin() {
	news, cancel := s.gossip.Subscribe()
	defer cancel()
	for {
		if address := s.gossip.Elsewhere(); address != "" && s.twinAt(address) {
			err := fmt.Errorf("another process runs as node %s, at %s: one of the two data directories is a copy of the other; keep the server that has the original, and give the other server an empty directory", s.self.ID, address)
			select {
			case <-s.ready:
				s.log.Error("two processes run as this node: stop the one with the copied data directory", "problem", err)
			default:
				s.failWith(err)
				return
			}
		}
		select {
		case <-news:
		case <-s.ctx.Done():
			return
		}
	}
}

// twinAt reports whether another process with this node's id answers at an address. It returns
// false if the address is only a former one of this node: then no process answers, or a node with
// another id refuses the request. It also returns false if this very process answers, which can
// happen when only the advertised address has changed.
func (s *Server) twinAt(address string) bool {
	conn, err := s.net.Dial(address)
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }() // its only error is that it was closed before
	ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(s.ctx, processKey, s.process), twinPatience)
	defer cancel()
	_, err = peerv1.NewPeerServiceClient(conn).Status(ctx, &peerv1.StatusRequest{
		Target: s.net.Target(store.CatalogGroup, s.self.ID), Groups: []uint32{store.CatalogGroup}})
	return err == nil
}

// asksItself reports whether this process sent the request that it is answering.
func (s *Server) asksItself(ctx context.Context) bool {
	return slices.Contains(metadata.ValueFromIncomingContext(ctx, processKey), s.process)
}
