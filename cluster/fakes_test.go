package cluster

// reachGroup is a group that knows only its voters and its leader.
type reachGroup struct {
	group
	voters []string
	leader string
}

func (g *reachGroup) Leader() (string, bool)        { return g.leader, g.leader != "" }
func (g *reachGroup) Members() (voters, _ []string) { return g.voters, nil }
func (g *reachGroup) Changes() <-chan struct{}      { return nil }

type reachGroups struct {
	groups
	group *reachGroup
}

func (h reachGroups) Get(id uint32) (group, bool) { return h.group, id == 1 && h.group != nil }
