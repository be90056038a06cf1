package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"google.golang.org/grpc"
)

// Close stops the node in the order that disturbs the rest of the cluster least. The node accepts
// no new work, transfers its leaderships, and sends its answers. Then it closes the connections,
// gossip and the files. Close cuts off everything that is not done when ctx ends.
//
// Some work cannot be cut off: a node that starts reads its snapshots, and a disk may hang. Close then returns
// an error soon after ctx has ended, and the process must end. No data is lost: what was acknowledged is on disk.
func (s *Server) Close(ctx context.Context) error {
	s.closing.Do(func() {
		s.closed = make(chan struct{})
		go func() {
			defer close(s.closed)
			s.closeErr = s.close(ctx)
		}()
	})
	select {
	case <-s.closed:
		return s.closeErr
	case <-ctx.Done():
	}
	timer := time.NewTimer(closeGrace)
	defer timer.Stop()
	select {
	case <-s.closed:
		return s.closeErr
	case <-timer.C:
		return fmt.Errorf("the server has not stopped in time: its disk hangs, or it still reads its data: %w", ctx.Err())
	}
}

// closeGrace is how long Close waits for the rest after its context has ended.
const closeGrace = time.Second

func (s *Server) close(ctx context.Context) error {
	s.stop()
	s.linger(ctx)
	s.lifecycle.Drain()
	if s.ran != nil {
		<-s.ran
	}
	var errs []error
	s.retire(ctx)
	if s.http != nil {
		s.closeHTTP(ctx)
	}
	if s.api != nil {
		stopGRPC(ctx, s.api)
		s.stopPlainAnswer()
		s.lifecycle.Wait()
	}
	s.monitor.close(ctx)
	if s.gate.open.Load() {
		errs = append(errs, s.gate.Node.Close(ctx))
	}
	if s.net != nil {
		errs = append(errs, s.net.Close())
	}
	if s.peer != nil {
		s.peer.Stop()
	}
	for _, l := range []net.Listener{s.listener, s.peerListener} {
		if l != nil {
			_ = l.Close() // if a server ran on l, l is already closed
		}
	}
	if s.gossip != nil {
		_ = s.gossip.Leave(ctx)
		errs = append(errs, s.gossip.Shutdown(ctx))
	}
	s.tasks.Wait()
	if s.store != nil {
		errs = append(errs, s.store.Close())
	}
	if s.identity != nil {
		errs = append(errs, s.identity.Close())
	}
	return errors.Join(errs...)
}

// linger gives those who send requests to this node the time to notice that it stops; see
// Config.StopDelay. The node serves meanwhile, and transfers its leaderships.
func (s *Server) linger(ctx context.Context) {
	if !s.joined.Load() {
		return // it never accepted requests
	}
	if s.cfg.StopDelay <= 0 || s.Err() != nil {
		return
	}
	timer := time.NewTimer(s.cfg.StopDelay)
	defer timer.Stop()
	s.endReadiness()
	if s.http != nil {
		s.http.server.Leave()
	}
	s.retire(ctx)
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}

// retirePatience bounds how long a stopping node transfers its leaderships while it still serves.
// It transfers the rest when it closes the groups. If that fails, the other nodes notice that the
// leader is lost.
const retirePatience = 3 * time.Second

// retire transfers the leaderships while the node still serves, so that it can forward requests to
// the new leaders.
func (s *Server) retire(ctx context.Context) {
	if !s.gate.open.Load() {
		return
	}
	s.net.Retire()
	ctx, cancel := context.WithTimeout(ctx, retirePatience)
	defer cancel()
	if err := s.gate.Node.Retire(ctx); err != nil {
		s.log.Warn("this node is stopping, and could not transfer all its leaderships in time: it tries again when it closes the groups", "error", err)
	}
}

// stopPatience is how long calls may take to finish once their listener is closed.
const stopPatience = 2 * time.Second

func (s *Server) closeHTTP(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, stopPatience)
	defer cancel()
	s.http.close(ctx)
}

// stopGRPC lets calls finish for stopPatience, and then cuts them off.
func stopGRPC(ctx context.Context, g *grpc.Server) {
	ctx, cancel := context.WithTimeout(ctx, stopPatience)
	defer cancel()
	done := make(chan struct{})
	go func() {
		defer close(done)
		g.GracefulStop()
	}()
	select {
	case <-done:
	case <-ctx.Done():
		g.Stop()
		<-done
	}
}
