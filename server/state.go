package server

import "cmp"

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
		return cmp.Or(node.Unopened(), node.CutOff(), node.Trouble())
	default:
		return cmp.Or(node.NotReady(), "it is starting")
	}
}

func (s *Server) setPhase(phase string) { s.phase.Store(&phase) }
