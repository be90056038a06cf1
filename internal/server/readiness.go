package server

import (
	"sync"
	"time"

	"github.com/spexio/spex/cluster"
)

// readinessEvery is how often a server checks whether its shards are open.
const readinessEvery = time.Second

// readiness keeps a server that fails or stops from becoming ready again.
type readiness struct {
	mu    sync.Mutex // guards ended, and orders the calls of SetServing
	ended bool
}

// followShards makes the health checks succeed whenever the node has its shards open, applies entries and is not cut off, from now on.
// The node takes calls in any case, and forwards them to other replicas.
func (s *Server) followShards(node *cluster.Node) {
	update := func() {
		serves := s.unfit(node) == ""
		s.readiness.mu.Lock()
		defer s.readiness.mu.Unlock()
		if !s.readiness.ended {
			s.lifecycle.SetServing(serves)
		}
	}
	update()
	s.task(func() {
		ticker := time.NewTicker(readinessEvery)
		defer ticker.Stop()
		for {
			select {
			case <-ticker.C:
				update()
			case <-s.ctx.Done():
				return
			}
		}
	})
}

// endReadiness makes the health checks fail for good.
func (s *Server) endReadiness() {
	s.readiness.mu.Lock()
	defer s.readiness.mu.Unlock()
	s.readiness.ended = true
	s.lifecycle.SetServing(false)
}
