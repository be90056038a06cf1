package cluster

import (
	"io"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// zoneRiskJSON names the groups that would have no majority without one zone.
type zoneRiskJSON struct {
	Zone      string   `json:"zone"`      // empty for the groups whose risk is not known, since a voter has no zone
	Shards    []uint32 `json:"shards"`    // 0 is the catalog
	Avoidable bool     `json:"avoidable"` // the cluster has the nodes to end the risk
	Why       string   `json:"why"`       // what is at risk, why, and what to do
}

// shardAdviceJSON says that the cluster has too few shards for its nodes.
type shardAdviceJSON struct {
	Shards    uint32 `json:"shards"`    // how many it should have
	Why       string `json:"why"`       // a sentence
	Command   string `json:"command"`   // the command line that splits them
	Automatic bool   `json:"automatic"` // the setting `auto_split` is on
}

func zoneRiskToJSON(r *spexv1.ZoneRisk) zoneRiskJSON {
	return zoneRiskJSON{Zone: r.GetZone(), Shards: r.GetShards(), Avoidable: r.GetAvoidable(), Why: r.GetWhy()}
}

func shardAdviceToJSON(a *spexv1.ShardAdvice) *shardAdviceJSON {
	if a == nil {
		return nil
	}
	return &shardAdviceJSON{Shards: a.GetShards(), Why: a.GetWhy(), Command: a.GetCommand(), Automatic: a.GetAutomatic()}
}

func drawShardAdvice(w io.Writer, p cli.Painter, a *shardAdviceJSON) {
	switch {
	case a == nil:
	case a.Automatic:
		cli.Printf(w, "%s: %s. The cluster will split them by itself; '%s' does it now.\n", p.Paint(cli.Warn, "Too few shards"), a.Why, a.Command)
	default:
		cli.Printf(w, "%s: %s. Run '%s'.\n", p.Paint(cli.Warn, "Too few shards"), a.Why, a.Command)
	}
}

// drawZones says which zones the cluster can lose. It says nothing about a cluster without zones.
func drawZones(w io.Writer, p cli.Painter, s StatusJSON) {
	for _, r := range s.ZoneRisks {
		cli.Printf(w, "%s: %s.\n", p.Paint(cli.Warn, "Zones"), r.Why)
	}
	if len(s.ZoneRisks) == 0 && s.Healthy && hasZones(s.Nodes) {
		cli.Printf(w, "%s: the catalog and all shards survive the loss of any one zone.\n", p.Paint(cli.Good, "Zones"))
	}
}

func hasZones(nodes []nodeJSON) bool {
	for _, n := range nodes {
		if n.Zone != "" {
			return true
		}
	}
	return false
}
