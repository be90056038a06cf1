package server

import (
	"context"
	"time"

	"github.com/spexio/spex/cluster"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/webhook"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// newNotifier returns what tells the receiver of Config.Notify.
func (s *Server) newNotifier() *webhook.Sender {
	cfg := s.cfg.Notify
	cfg.Now = s.clusterTime
	cfg.Decisions = decisions{s}
	return webhook.New(cfg, webhook.Identity{ClusterName: s.cfg.ClusterName, NodeName: s.cfg.Name}, s.log)
}

// notify tells the receiver about deviations and timeouts, whenever this node leads the catalog.
func (s *Server) notify(sender *webhook.Sender, node *cluster.Node) {
	s.task(func() { node.RunBetweenErasures(s.ctx, func(ctx context.Context) { sender.Run(ctx, node) }) })
}

// decisions asks the node, which does not exist yet when the sender is made.
type decisions struct{ s *Server }

func (d decisions) DeletedSince(key machine.SpecKey, at time.Time) bool {
	return d.s.Node().Decisions().DeletedSince(key, at)
}

func (d decisions) StateOf(r *spexv1.Report, now time.Time) (string, time.Time) {
	return d.s.Node().Decisions().StateOf(r, now)
}

func (d decisions) NamesRelease(r *spexv1.Report) bool {
	return d.s.Node().Decisions().NamesRelease(r)
}

func (d decisions) SettleTime() time.Duration {
	return d.s.Node().Decisions().Catalog.Settings().WithDefaults().SettleTime
}

func (d decisions) RuleTitle(key machine.SpecKey, rule string) string {
	return d.s.Node().Decisions().RuleTitle(key, rule)
}

func (d decisions) Outboxes(now time.Time) map[string]triage.Outboxes {
	from, all := d.s.Node().Decisions(), map[string]triage.Outboxes{}
	for _, namespace := range from.Catalog.Namespaces() {
		all[namespace] = from.Outboxes(namespace, now)
	}
	return all
}
