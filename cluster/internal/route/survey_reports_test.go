package route

import (
	"testing"

	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
)

func TestWhyAGroupHasNoLeader(t *testing.T) {
	voters := []string{"a", "b", "c"}
	candidate, empty := &peerv1.GroupStatus{State: "candidate", Voters: voters, LastIndex: 9}, &peerv1.GroupStatus{State: "follower"}
	elected := func(behind ...*peerv1.Laggard) *peerv1.GroupStatus {
		return &peerv1.GroupStatus{State: stateElected, Voters: voters, Laggards: behind}
	}
	type said = map[string]*peerv1.GroupStatus // nil for a node that responds, and has no replica
	for want, reports := range map[string]said{
		"an election needs 2 of 3 voters, and n2 does not respond, and n3 does not respond":         {"a": candidate},
		"an election needs 2 of 3 voters, and n2 has not opened a replica, and n3 does not respond": {"a": candidate, "b": nil},
		"an election needs 2 of 3 voters, and n3 does not respond, and the replica on n2 is halted": {"a": candidate, "b": {State: "halted"}},
		"an election needs 2 of 3 voters, and n2 has a rebuilt replica that votes only once it has caught up, and n3 does not respond": {
			"a": candidate, "b": {State: "follower", Abstains: true},
		},
		"n1 was elected, but has no majority to commit with: n2 is behind (it gets a copy), and n3 does not respond": {
			"a": elected(&peerv1.Laggard{Node: "b", Why: "it gets a copy"}), "b": candidate,
		},
		"an election needs 2 of 3 voters, and n1 is behind (it waits), and n2 is behind (it waits)": {
			"a": {State: "candidate", Voters: voters, Stalled: "it waits"}, "b": {State: "follower", Stalled: "it waits"}, "c": candidate,
		},
		"n2 was elected, and has not applied its log yet":                                                                {"a": candidate, "b": elected()},
		"no replica that runs has the data: n3 does not respond":                                                         {"a": empty, "b": empty},
		"enough voters run, but have not elected one: if that lasts, check that the nodes reach each other's peer ports": {"a": candidate, "b": candidate},
	} {
		g := GroupReports{Reports{Said: Replicas{}, Names: map[string]string{"a": "n1", "b": "n2", "c": "n3"}}, 4, voters}
		for node, s := range reports {
			g.Said[ReplicaKey{node, anyGroup}], g.Said[ReplicaKey{node, 4}] = nil, s
		}
		if got := g.WhyNoLeader(); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestWhyAGroupWithoutVotersHasNoLeader(t *testing.T) {
	if got, want := (GroupReports{}).WhyNoLeader(), "its voters are not known yet: the cluster may still be forming"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
