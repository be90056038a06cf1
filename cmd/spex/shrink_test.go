package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestClusterShrink(t *testing.T) {
	for _, tc := range []struct {
		name  string
		nodes []string // besides n1, n2 and n3
		args  []string
		code  int
		want  string // a part of the output or error
		left  int
	}{
		{"last two", []string{"spex-0", "spex-1", "spex-2"}, []string{"--to", "1", "--wait"}, cli.ExitOK, "spex-2 is forgotten.\nspex-1 is forgotten.", 4},
		{"nothing to do", []string{"spex-0", "spex-1"}, []string{"--to", "2"}, cli.ExitOK, "nothing to do", 5},
		{"no numbers", nil, []string{"--to", "1"}, cli.ExitOK, "nothing to do", 3},
		{"two series", []string{"a-0", "b-1"}, []string{"--to", "1"}, cli.ExitNo, "two series", 5},
		{"no number given", nil, nil, cli.ExitUsage, "at least 1", 3},
	} {
		t.Run(tc.name, func(t *testing.T) {
			fake := startFake(t)
			fake.mu.Lock()
			fake.placingLocked()
			for i, name := range tc.nodes {
				fake.statusAnswer.Nodes = append(fake.statusAnswer.Nodes, &spexv1.NodeStatus{Id: fmt.Sprint(name, "-id", i), Name: name, Gossip: "alive", Reachable: true})
			}
			fake.mu.Unlock()
			sh := newShell(fake)
			code := sh.run(t, append([]string{"cluster", "shrink"}, tc.args...)...)
			if out := sh.stdout.String() + sh.stderr.String(); code != tc.code || !strings.Contains(out, tc.want) {
				t.Errorf("exit status %d, output %q", code, out)
			}
			fake.mu.Lock()
			defer fake.mu.Unlock()
			if got := len(fake.statusAnswer.Nodes); got != tc.left {
				t.Errorf("%d nodes are left, want %d", got, tc.left)
			}
		})
	}
}

func TestClusterShrinkKeepsReplicas(t *testing.T) {
	fake := startFake(t)
	fake.mu.Lock()
	fake.placingLocked()
	for i, n := range fake.statusAnswer.Nodes {
		n.Name = fmt.Sprint("spex-", i)
	}
	fake.mu.Unlock()
	sh := newShell(fake)
	if code := sh.run(t, "cluster", "shrink", "--to", "2"); code != cli.ExitNo || !strings.Contains(sh.stderr.String(), "only 2 nodes would be left, and each shard should have 3 replicas") {
		t.Errorf("exit status %d: %s", code, sh.stderr.String())
	}
	if code := sh.run(t, "cluster", "shrink", "--to", "2", "--fewer-replicas"); code != 0 || !strings.Contains(sh.stdout.String(), "spex-2 is decommissioning now") {
		t.Errorf("exit status %d: %s%s", code, sh.stdout.String(), sh.stderr.String())
	}
}

// Before the first installation there is not even the certificate of the cluster.
func TestClusterShrinkWithoutACluster(t *testing.T) {
	sh := newShell(startFake(t))
	args := []string{"cluster", "shrink", "--to", "3", "--ca", t.TempDir() + "/ca.crt"}
	if code := sh.run(t, args...); code == cli.ExitOK {
		t.Errorf("it succeeds without knowing the pods: %s", sh.stdout.String())
	}
	if code := sh.run(t, append(args, "--headless-service", "127.0.0.1")...); code != cli.ExitOK || !strings.Contains(sh.stdout.String(), "no more than 3 pods") {
		t.Errorf("exit status %d: %s%s", code, sh.stdout.String(), sh.stderr.String())
	}
}
