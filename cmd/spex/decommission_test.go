package main

import (
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TestNodesThatAreAwayTakeNothing: a node that does not answer cannot take the replicas of a
// decommissioned node.
func TestNodesThatAreAwayTakeNothing(t *testing.T) {
	fake := startFake(t)
	sh := newShell(fake)
	fake.mu.Lock()
	fake.placingLocked()
	fake.statusAnswer.Nodes = append(fake.statusAnswer.Nodes, &spexv1.NodeStatus{Id: "n4-0001", Name: "n4", Gossip: "dead"})
	fake.mu.Unlock()
	if code := sh.run(t, "cluster", "decommission", "n1"); code != cli.ExitNo || !strings.Contains(sh.stderr.String(), "only 2 nodes would be left") {
		t.Errorf("exit %d: %s", code, sh.stderr.String())
	}
	if code := sh.run(t, "cluster", "decommission", "n1", "--fewer-replicas"); code != 0 || !strings.Contains(sh.stderr.String(), "warning: 2 nodes stay for the 3 replicas") {
		t.Errorf("exit %d: %s", code, sh.stderr.String())
	}
}
