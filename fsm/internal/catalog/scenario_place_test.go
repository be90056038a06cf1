package catalog

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/fsm/internal/machinetest"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// nodeStates maps the words of the scenarios to the states of nodes.
var nodeStates = map[string]statev1.NodeState{
	"active": statev1.NodeState_NODE_STATE_ACTIVE, "draining": statev1.NodeState_NODE_STATE_DRAINING,
	"decommissioning": statev1.NodeState_NODE_STATE_DECOMMISSIONING, "removed": statev1.NodeState_NODE_STATE_REMOVED,
	"gone": statev1.NodeState_NODE_STATE_GONE, "nothing": statev1.NodeState_NODE_STATE_UNSPECIFIED,
}

func stateWord(s statev1.NodeState) string {
	for word, state := range nodeStates {
		if state == s {
			return word
		}
	}
	return s.String()
}

// placementLine reads a command of placement; it returns nil for any other line.
func placementLine(a args) *statev1.Command {
	switch a.Word(0) {
	case "state":
		return machinetest.StateCommand(a.Value("node"), nodeStates[a.Word(1)])
	case "forget":
		return machinetest.ForgetCommand(a.Value("node"))
	case "place":
		return machinetest.PlaceCommand(uint32(a.Number("shard")), a.Value("node"))
	case "unplace":
		return machinetest.UnplaceCommand(uint32(a.Number("shard")), a.Value("node"))
	case "placement":
		s := &statev1.SetPlacement{}
		if v := a.Value("paused"); v != "" {
			paused := v == "true"
			s.Paused = &paused
		}
		if v := a.Value("dead"); v != "" {
			nanos := int64(a.Duration(v))
			s.DeadAfterNanos = &nanos
		}
		if v := a.Value("replicas"); v != "" {
			n := uint32(a.Parse(v))
			s.Replicas = &n
		}
		return &statev1.Command{Kind: &statev1.Command_SetPlacement{SetPlacement: s}}
	}
	return nil
}

// askPlacing shows the settings for placement.
func askPlacing(a args, m *Catalog) {
	p := m.Placing()
	a.Scenario.Printf("paused=%t, dead after %s, %d replicas", p.Paused, p.DeadAfter, p.Replicas)
	var ids []string
	for id := range m.states {
		ids = append(ids, id)
	}
	for _, n := range m.Nodes() {
		if !slices.Contains(ids, n.GetId()) {
			ids = append(ids, n.GetId())
		}
	}
	slices.Sort(ids)
	var list []string
	for _, id := range ids {
		list = append(list, fmt.Sprintf("%s %s", id, stateWord(m.NodeState(id))))
	}
	a.Scenario.Printf("  %s", strings.Join(list, ", "))
	for _, p := range m.Placements() {
		a.Scenario.Printf("  shard %d on %v", p.GetShard(), p.GetReplicas())
	}
}
