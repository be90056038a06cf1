package server

import (
	"net"
	"time"

	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/wire/capacity"
)

// disconnectEvery is how often a node that is cut off sends its clients away. One time is not enough, since the load balancer may
// not have noticed yet. It is longer than a request takes to fail.
const disconnectEvery = 10 * time.Second

// admitClients limits the connections of a port for clients. With Config.ReadyNeedsMajority, it also ends them while the node is cut
// off: a client that knows only the address of a load balancer gets another node only with a new connection.
func (s *Server) admitClients(l net.Listener, share capacity.ConnectionShare) *capacity.Listener {
	limited := capacity.LimitListener(l, share.Limit(), s.log)
	if !s.cfg.ReadyNeedsMajority {
		return limited
	}
	s.task(func() {
		for signal.Sleep(s.ctx, disconnectEvery) == nil {
			if s.joined.Load() && apart(s.Node()) != "" {
				limited.Disconnect()
			}
		}
	})
	return limited
}
