package server

import (
	"cmp"

	"github.com/spexio/spex/cluster"
)

// state explains the answers of health checks: why the node is not ready, or what is wrong although
// it serves. It returns "" if nothing is wrong.
func (s *Server) state() string {
	if err := s.Err(); err != nil {
		return err.Error()
	}
	if s.ctx.Err() != nil {
		return "it is stopping"
	}
	node := s.Node()
	if node == nil {
		return *s.phase.Load()
	}
	select {
	case <-s.ready:
		return cmp.Or(s.unfit(node), node.Trouble())
	default:
		return cmp.Or(node.NotReady(), "it is starting")
	}
}

// unfit returns why a node that has started is not ready now, or "".
func (s *Server) unfit(node *cluster.Node) string {
	why := cmp.Or(node.Unopened(), node.Stalled(), node.CutOff())
	if why == "" && s.cfg.ReadyNeedsMajority {
		return node.InMinority()
	}
	return why
}

// notServing returns why a load balancer should send no requests to this node, or "". The state of single shards does not count:
// the node forwards what its own replicas cannot serve.
func (s *Server) notServing() string {
	if !s.joined.Load() || s.Err() != nil || s.ctx.Err() != nil {
		return cmp.Or(s.state(), "it is starting")
	}
	return apart(s.Node())
}

// apart returns how a node is out of touch with its cluster, or "".
func apart(node *cluster.Node) string { return cmp.Or(node.CutOff(), node.InMinority()) }

func (s *Server) setPhase(phase string) { s.phase.Store(&phase) }
