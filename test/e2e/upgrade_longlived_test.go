//go:build e2e

package e2e

import (
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/testkit/longlived"
)

// oldDiaries are long instances that a release has written. The busy ones take steps during the upgrade, the idle ones only after it.
type oldDiaries struct {
	s *servers
	c *client.Client
	// level is the feature level of the release.
	level      uint32
	busy, idle *longlived.Set
}

// startOldDiaries also has each replacement of a program check that the node has no pieces which the release cannot read.
func startOldDiaries(s *servers, level uint32) *oldDiaries {
	d := &oldDiaries{s: s, c: s.dial(), level: level}
	mark := ""
	if level >= feature.Rules {
		mark = "dear"
	}
	d.busy = longlived.Begin(s.t, d.c, longlived.Options{Name: "busy-diary", Mark: mark})
	d.idle = longlived.Begin(s.t, d.c, longlived.Options{Name: "idle-diary", Mark: mark})
	if level < feature.Pieces {
		s.betweenPrograms = func(nd *node) {
			wantInPieces(s.t, d.busy, nd.dir, 0)
			wantInPieces(s.t, d.idle, nd.dir, 0)
		}
	}
	return d
}

// checkReplicas reads the histories from the replicas of a node that has caught up.
func (d *oldDiaries) checkReplicas(nd *node) {
	t := d.s.t
	t.Helper()
	c, err := client.Dial(t.Context(), client.Options{Addresses: []string{nd.client}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, set := range []*longlived.Set{d.busy, d.idle} {
		if err := set.Compare(t.Context(), c, client.Stale()); err != nil {
			t.Errorf("%s with %s: %v", nd.name, nd.binary, err)
		}
	}
}

// checkUpgraded restarts a node, to see that the instances which were written since the upgrade have changed their form, and no others.
func (d *oldDiaries) checkUpgraded(nd *node) {
	d.busy.Step(d.s.t, d.c, 1)
	d.s.awaitAgreement(time.Minute)
	d.s.betweenPrograms = func(nd *node) {
		wantInPieces(d.s.t, d.busy, nd.dir, longlived.Count)
		if d.level >= feature.Disk && d.level < feature.Pieces { // earlier releases leave all instances to be written
			wantInPieces(d.s.t, d.idle, nd.dir, 0)
		}
	}
	d.s.replaceProgram(nd, binary)
	d.s.betweenPrograms = nil
}

// finish has the idle instances take a step, and checks all instances. Without -short, it stops a node to see their pieces.
func (d *oldDiaries) finish(nd *node) {
	t := d.s.t
	d.idle.Step(t, d.c, 1)
	d.idle.Check(t, d.c)
	d.busy.Check(t, d.c)
	d.s.awaitAgreement(time.Minute)
	if testing.Short() {
		return
	}
	d.s.terminate(nd, time.Minute)
	wantInPieces(t, d.idle, nd.dir, longlived.Count)
}
