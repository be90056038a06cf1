package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// shellOnCluster returns a shell for a cluster whose status differs from the healthy one.
func shellOnCluster(t *testing.T, change func(*spexv1.GetStatusResponse)) *shell {
	fake := startFake(t)
	fake.mu.Lock()
	defer fake.mu.Unlock()
	fake.placingLocked()
	change(fake.statusAnswer)
	return newShell(fake)
}

func TestFewerCopiesNeedConsentAtATerminal(t *testing.T) {
	for command, asks := range map[string]bool{
		"placement --replicas 1": true, "decommission n-1 --fewer-replicas": true, "shrink --to 1 --fewer-replicas": true, "remove n-2": true,
		"placement --replicas 1 --yes": false, "placement --replicas 5": false, "placement --dead-after 1h": false,
	} {
		sh := shellOnCluster(t, func(s *spexv1.GetStatusResponse) {
			for i, n := range s.Nodes {
				n.Name, n.Reachable = fmt.Sprint("n-", i), i < 2
			}
		})
		args := strings.Fields("cluster " + command + " -o json")
		sh.person, sh.stdin = true, "\n"
		if asks {
			sh.mustRun(t, cli.ExitNo, args...)
			sh.stdin = "y\n"
		}
		// The change is still to be made, so the refusal has made none.
		out := sh.mustRun(t, cli.ExitOK, args...)
		if !strings.Contains(out, `"changed": true`) || strings.Contains(sh.stderr.String(), "instead of 3") != asks {
			t.Errorf("%s:\n%s%s", command, sh.stderr.String(), out)
		}
	}
}

func TestALostNodeIsToldFromItsNamesake(t *testing.T) {
	sh := shellOnCluster(t, func(s *spexv1.GetStatusResponse) {
		s.Nodes[2].Reachable = false
		s.Nodes = append([]*spexv1.NodeStatus{{Id: "n3-0002", Name: "n3", Reachable: true}}, s.Nodes...)
	})
	out := sh.mustRun(t, cli.ExitOK, "cluster", "status")
	for _, want := range []string{"\nn3-0001 ", "\nn3-0002 ", "n1 n2 n3-0001", "n3-0002 has its name now: run 'spex cluster remove n3-0001'"} {
		if !strings.Contains(out, want) {
			t.Errorf("the status lacks %q:\n%s", want, out)
		}
	}
	if out := sh.mustRun(t, cli.ExitOK, "cluster", "remove", "n3"); !strings.HasPrefix(out, "n3-0001 is removed") {
		t.Error(out)
	}
}

func TestDevWithOneNodeIsHealthy(t *testing.T) {
	sh, _ := devShell(t, "--nodes", "1", "--shards", "1")
	sh.mustRun(t, cli.ExitOK, "cluster", "status", "--wait", "--within", "30s")
}
