package server

import "time"

// clusterTime returns the time of the cluster's clock. Until the node is open, the server has only the clock of its machine.
func (s *Server) clusterTime() time.Time {
	if node := s.Node(); node != nil {
		return node.Now()
	}
	return time.Now()
}

// clusterClock is clusterTime as a guard.Clock.
type clusterClock struct{ server *Server }

func (c clusterClock) Now() time.Time { return c.server.clusterTime() }

// agreedTime is rpc.APIOptions.ClusterTime.
func (s *Server) agreedTime() (time.Time, bool) {
	if node := s.Node(); node != nil {
		return node.AgreedTime()
	}
	return time.Time{}, false
}
