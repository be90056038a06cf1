//go:build e2e

package e2e

import (
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/testkit/longlived"
)

// oldDiaries are long instances that a release has written. The busy ones take steps during the upgrade, the idle ones only after it.
type oldDiaries struct {
	s          *servers
	c          *client.Client
	busy, idle *longlived.Set
}

func startOldDiaries(s *servers) *oldDiaries {
	d := &oldDiaries{s: s, c: s.dial()}
	d.busy = longlived.Begin(s.t, d.c, longlived.Options{Name: "busy-diary", Mark: "dear"})
	d.idle = longlived.Begin(s.t, d.c, longlived.Options{Name: "idle-diary", Mark: "dear"})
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

// finish has the idle instances take a step, and checks all instances. It stops a node to see their pieces.
func (d *oldDiaries) finish(nd *node) {
	t := d.s.t
	d.idle.Step(t, d.c, 1)
	d.idle.Check(t, d.c)
	d.busy.Check(t, d.c)
	d.s.awaitAgreement(time.Minute)
	d.s.terminate(nd, time.Minute)
	wantInPieces(t, d.busy, nd.dir, longlived.Count)
	wantInPieces(t, d.idle, nd.dir, longlived.Count)
}
