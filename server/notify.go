package server

import (
	"context"
	"time"

	"github.com/spexio/spex/cluster"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/webhook"
)

// newNotifier returns what tells the receiver of Config.Notify.
func (s *Server) newNotifier() *webhook.Sender {
	cfg := s.cfg.Notify
	cfg.Now = func() time.Time {
		if node := s.Node(); node != nil {
			return node.Now()
		}
		return time.Now()
	}
	cfg.Deleted = func(key fsm.SpecKey) bool { return s.Node().SpecDeleted(key) }
	return webhook.New(cfg, webhook.Identity{ClusterName: s.cfg.ClusterName, NodeName: s.cfg.Name}, s.log)
}

// notify tells the receiver about deviations and timeouts, whenever this node leads the catalog.
func (s *Server) notify(sender *webhook.Sender, node *cluster.Node) {
	s.task(func() { node.RunBetweenErasures(s.ctx, func(ctx context.Context) { sender.Run(ctx, node) }) })
}
