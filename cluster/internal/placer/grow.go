package placer

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spexio/spex/cluster/internal/plan"
	"github.com/spexio/spex/cluster/internal/route"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// growPatience is how long the same nodes must have been well before the cluster splits shards by itself, unless
// dead-after is shorter. A split is for good, and a node that has just joined may be about to replace another.
const growPatience = 10 * time.Minute

// calm is a time in which nothing speaks against splitting.
type calm struct {
	// nodes has the ids of the nodes in that time.
	nodes string
	since time.Time
}

// AdviseShards returns nil if the cluster has enough shards for its nodes, or is getting more.
func AdviseShards(catalog *catalog.Catalog, state plan.State) *spexv1.ShardAdvice {
	layout := catalog.Layout()
	if int(layout.Wanted) > len(layout.Slots) {
		return nil
	}
	advice := plan.AdviseShards(state)
	if advice.Shards <= len(layout.Slots) {
		return nil
	}
	return &spexv1.ShardAdvice{
		Shards: uint32(advice.Shards), Why: advice.Why, Command: fmt.Sprintf("spex cluster shards %d", advice.Shards),
		Automatic: catalog.Settings().AutoSplit,
	}
}

// growth returns the number of shards that the cluster should ask for by itself, or 0. If it must not do so yet, wait says
// why. before is the calm of the last round, and after that of this one.
func (p *Placer) growth(state plan.State, before calm) (shards uint32, wait string, after calm) {
	if !p.node.Catalog.Settings().AutoSplit {
		return 0, "", calm{}
	}
	advice := AdviseShards(p.node.Catalog, state)
	if advice == nil {
		return 0, "", calm{}
	}
	unrest := plan.Unrest(state)
	var ids []string
	for _, node := range p.node.Catalog.Nodes() {
		ids = append(ids, node.GetId())
		if node.GetVersion() != p.node.Self.GetVersion() || node.GetFeatureLevel() != feature.Newest {
			unrest = "the nodes run different releases"
		}
	}
	wait = fmt.Sprintf("the cluster splits into %d shards by itself, but not ", advice.GetShards())
	if unrest != "" {
		return 0, wait + "while " + unrest, calm{}
	}
	if after = before; after.nodes != strings.Join(ids, " ") {
		after = calm{strings.Join(ids, " "), time.Now()}
	}
	if patience := min(growPatience, state.Settings.DeadAfter); time.Since(after.since) < patience {
		return 0, fmt.Sprintf("%sbefore the same nodes have been well for %v", wait, patience), after
	}
	return advice.GetShards(), "", after
}

// grow asks for more shards if the cluster should do so by itself. It returns the calm for the next round.
func (p *Placer) grow(ctx context.Context, state plan.State) calm {
	shards, _, after := p.growth(state, p.lastRound().calm)
	if shards == 0 {
		return after
	}
	ctx, cancel := context.WithTimeout(ctx, route.SurveyPatience)
	defer cancel()
	if err := p.proposeToCatalog(ctx, &statev1.Command{Kind: &statev1.Command_SetShards{SetShards: &statev1.SetShards{Shards: shards}}}); err != nil {
		p.node.Log.Warn("could not ask for more shards; the node tries again", "shards", shards, "error", err)
	} else {
		p.node.Log.Info("the cluster has too few shards for its nodes, and splits them by itself", "shards", shards)
	}
	return after
}
