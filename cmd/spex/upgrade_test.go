package main

import (
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestClusterUpgrade(t *testing.T) {
	fake := startFake(t)
	for _, step := range []struct {
		args []string
		want string
	}{
		{nil, "can still take part"},
		{[]string{"--finish"}, "The upgrade is finished: the cluster has feature level 3"},
		{nil, "No upgrade is under way"},
		{[]string{"-o", "json"}, `"finished": true`},
	} {
		sh := newShell(fake)
		if code := sh.run(t, append([]string{"cluster", "upgrade"}, step.args...)...); code != cli.ExitOK || !strings.Contains(sh.stdout.String(), step.want) {
			t.Errorf("%v: exit status %d\n%s%s", step.args, code, sh.stdout.String(), sh.stderr.String())
		}
	}
}

func TestUpgradeSeenFromAnOldNode(t *testing.T) {
	sh := shellOnCluster(t, func(s *spexv1.GetStatusResponse) {
		s.FeatureLevel = fakeLevel
		s.Nodes[1].FeatureLevel, s.Nodes[1].Version = fakeLevel+1, "v2.0.0"
		s.Nodes[2].FeatureLevel, s.Nodes[2].Version, s.Nodes[2].Reachable = 0, "", false
	})
	const want = "n1 v1.0.0 3 n2 v2.0.0 4 n3 unknown unknown The cluster has feature level 3, and its newest node knows level 4."
	if out := sh.mustRun(t, cli.ExitOK, "cluster", "upgrade"); !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
		t.Error(out)
	}
}
