package catalog

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/machine"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// TestCatalogScenarios runs testdata/catalog: every command of the catalog machine, with its answers and
// refusals.
func TestCatalogScenarios(t *testing.T) {
	machinetest.RunScenarios(t, "testdata/catalog/*.txt", func(s *scenario) {
		m := New()
		s.Machine, s.Twin = m, New()
		s.Command = catalogLine
		s.Ask = func(a args) { askCatalog(a, m) }
		s.Describe = describe
	})
}

func catalogLine(a args) *statev1.Command {
	switch a.Word(0) {
	case "form":
		return &statev1.Command{Kind: &statev1.Command_FormCluster{FormCluster: readForm(a)}}
	case "register":
		return &statev1.Command{Kind: &statev1.Command_RegisterNode{RegisterNode: &statev1.RegisterNode{
			Node: &statev1.Node{Id: a.Value("node"), PeerAddress: a.Value("address")},
		}}}
	case "formed":
		return &statev1.Command{Kind: &statev1.Command_MarkShardFormed{MarkShardFormed: &statev1.MarkShardFormed{Shard: uint32(a.Number("shard"))}}}
	case "apply":
		def := a.Definition(a.Word(1))
		switch named := a.Value("named"); named {
		case "":
		case "none":
			def.Name = ""
		default:
			def.Name = named
		}
		return &statev1.Command{Kind: &statev1.Command_ApplySpecification{ApplySpecification: &statev1.ApplySpecification{
			Namespace: "default", Name: a.Word(1), Payload: machinetest.Inline(a.Scenario, def),
		}}}
	case "remove":
		return &statev1.Command{Kind: &statev1.Command_DeleteSpecification{DeleteSpecification: &statev1.DeleteSpecification{Namespace: "default", Name: a.Word(1)}}}
	case "import":
		last := a.Words[len(a.Words)-1]
		i := &statev1.ModelImport{Learning: last == "learning", Replace: last == "replace"}
		for _, t := range a.Transitions("t") {
			i.Transitions = append(i.Transitions, machinetest.Initialisation(t))
		}
		return &statev1.Command{Kind: &statev1.Command_ImportModel{ImportModel: &statev1.ImportModel{Namespace: "default", Spec: a.Word(1), Payload: machinetest.Inline(a.Scenario, i)}}}
	case "seal", "learn", "mode":
		c := &statev1.ChangeModelMode{Spec: a.Spec(1).Proto(), IfModeRevision: a.Number("rev")}
		switch a.Word(0) {
		case "seal":
			c.Mode = sealing
		case "learn":
			c.Mode = learning
		default:
			c.Mode = a.Mode(a.Word(2))
		}
		if v := a.Value("timeout"); v != "" {
			c.TimeoutNanos = int64(a.Duration(v))
		}
		return &statev1.Command{Kind: &statev1.Command_ChangeModelMode{ChangeModelMode: c}}
	case "report":
		return readReport(a)
	case "accept", "reject", "withdraw":
		return a.ReviewCommand()
	case "lead":
		return machinetest.LeadCommand(a.Number("term"))
	}
	return placementLine(a)
}

// readForm reads slots=first-last:shard,... and place=n1,n2/n2,n1.
func readForm(a args) *statev1.FormCluster {
	f := &statev1.FormCluster{ClusterId: a.Value("id"), ClusterName: "test", Shards: uint32(a.Number("shards")), Replicas: 2, FeatureLevel: 1}
	for _, part := range strings.Split(a.Value("slots"), ",") {
		var r statev1.SlotRange
		if _, err := fmt.Sscanf(part, "%d-%d:%d", &r.First, &r.Last, &r.Shard); err == nil {
			f.Slots = append(f.Slots, &statev1.SlotRange{First: r.First, Last: r.Last, Shard: r.Shard})
		}
	}
	if place := a.Value("place"); place != "" {
		for i, part := range strings.Split(place, "/") {
			p := &statev1.ShardPlacement{Shard: uint32(i + 1)}
			if part != "" {
				p.Replicas = strings.Split(part, ",")
			}
			f.Placements = append(f.Placements, p)
		}
	}
	if nodes := a.Value("nodes"); nodes != "" {
		for _, id := range strings.Split(nodes, ",") {
			f.Nodes = append(f.Nodes, &statev1.Node{Id: id})
		}
	}
	return f
}

// readReport reads learned=spec:from/action/to, deviation=spec:from/action/to and
// ack=spec/revision, each any number of times.
func readReport(a args) *statev1.Command {
	r := &statev1.ReportShard{Shard: uint32(a.Parse(a.Word(1)))}
	for _, w := range a.Words[2:] {
		kind, value, _ := strings.Cut(w, "=")
		if kind == "ack" {
			name, revision, _ := strings.Cut(value, "/")
			r.Acknowledgements = append(r.Acknowledgements, &statev1.ModelAcknowledgement{
				Spec: machine.SpecKey{Namespace: "default", Name: name, Version: 1}.Proto(), ModeRevision: a.Parse(revision),
			})
			continue
		}
		name, transition, _ := strings.Cut(value, ":")
		t := args{Scenario: a.Scenario, At: a.At, Words: []string{"t=" + transition}}.Transitions("t")
		item := &statev1.OutboxItem{Id: uint64(len(r.Items) + 1), Spec: machine.SpecKey{Namespace: "default", Name: name, Version: 1}.Proto(), Transition: machinetest.Initialisation(t[0])}
		if kind == "deviation" {
			item.Deviation = &statev1.Deviation{Verdict: not, First: machine.StepRef{Key: key1, Incarnation: 1, Seq: 2}.Proto()}
		}
		r.Items = append(r.Items, item)
	}
	return &statev1.Command{Kind: &statev1.Command_ReportShard{ReportShard: r}}
}

func askCatalog(a args, m *Catalog) {
	s := a.Scenario
	switch a.Word(0) {
	case "cluster":
		c := m.Cluster()
		s.Printf("cluster %q (%s), %d shards, %d replicas, level %d; slot 0 of shard %d, the last of %d, none of %d", c.ID, c.Name, c.Shards, c.Replicas, c.FeatureLevel,
			m.ShardOf(0), m.ShardOf(16383), m.ShardOf(16384))
		for _, p := range m.Placements() {
			s.Printf("  shard %d on %v, formed=%t", p.GetShard(), p.GetReplicas(), m.Placement(p.GetShard()).GetFormed())
		}
	case "placing":
		askPlacing(a, m)
	case "nodes":
		for _, n := range m.Nodes() {
			again, _ := m.Node(n.GetId())
			s.Printf("%s at %q", n.GetId(), again.GetPeerAddress())
		}
	case "specs":
		for _, v := range m.Specs("default") {
			s.Printf("%s: %d transitions, %s", machinetest.SpecText(v.Key), len(v.Definition.GetTransitions()), machinetest.ModeText(v.Model.Mode))
		}
	case "get":
		key := a.Spec(1)
		if !strings.Contains(a.Word(1), ":") {
			key.Version = 0
		}
		v, found := m.Spec(key.Namespace, key.Name, key.Version)
		s.Printf("found=%t %s", found, machinetest.SpecText(v.Key))
	case "models":
		for _, st := range m.Models() {
			deadline := ""
			if !st.SealDeadline.IsZero() {
				deadline = fmt.Sprintf(", until +%s", st.SealDeadline.Sub(base))
			}
			s.Printf("%s: %s rev %d, version %d, %d transitions, %d deviations, acknowledged %v%s", machinetest.SpecText(st.Key), machinetest.ModeText(st.Mode), st.ModeRevision, st.Version, st.Transitions,
				st.Deviations, st.Acknowledged, deadline)
		}
	case "content":
		c, st, found := m.ModelContent(a.Spec(1), a.Number("from"))
		var list []string
		for _, v := range c.GetTransitions() {
			list = append(list, fmt.Sprintf("%s@%d", v.GetTransition().GetAction(), v.GetVersion()))
		}
		s.Printf("found=%t from %d to %d, rev %d: %v", found, c.GetFromVersion(), c.GetVersion(), st.ModeRevision, list)
	case "history", "review":
		askReviews(a, m)
	default:
		s.Fatalf("%s: %q is nothing that a catalog knows", a.At, a.Word(0))
	}
}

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
	for id := range m.nodeStates {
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
