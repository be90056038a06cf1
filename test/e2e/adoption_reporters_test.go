//go:build e2e && linux

package e2e

import (
	"context"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spexio/spex/client"
)

// A leaseReporter is one way in which the steps of leases reach Spex. Only deliver needs Spex to run.
type leaseReporter interface {
	// meet is called once, on the first day, with the active leases that Spex has not seen begin.
	meet(old []string)
	begin(id string)
	// report gives a step its place among the steps of its lease. Spex gets the step after the call of arrive.
	report(id, action string, data client.StepOption) (arrive func())
	// deliver waits until Spex has the steps.
	deliver()
	// replace stops the client or relay, and starts another.
	replace()
}

func isOldLease(id string) bool { return strings.HasPrefix(id, "old-") }

var leaseMeta = map[string]string{"rate": "40"}

// A leaseClient reports through the queue of the Go client, with row versions. Spex adopts an old lease at its next step.
type leaseClient struct {
	*testing.T
	options  client.Options
	client   *client.Client
	versions map[string]uint64
}

func newLeaseClient(t *testing.T, spex *servers) leaseReporter {
	options := client.Options{Addresses: spex.addresses(), Timeout: time.Minute, Async: client.Async{Dir: t.TempDir()}}
	c := &leaseClient{T: t, options: options, versions: map[string]uint64{}}
	c.dial()
	t.Cleanup(func() { _ = c.client.Close() })
	return c
}

func (c *leaseClient) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *leaseClient) dial() {
	dialed, err := client.Dial(context.Background(), c.options)
	c.must(err)
	c.client = dialed
}

func (c *leaseClient) meet(old []string) {
	for _, id := range old {
		c.versions[id] = 100
	}
}

func (c *leaseClient) begin(id string) {
	c.versions[id] = 1
	c.must(c.client.InitAsync(c.Context(), "lease", id, client.WithMeta(leaseMeta)))
}

func (c *leaseClient) report(id, action string, data client.StepOption) (arrive func()) {
	c.versions[id]++
	options := []client.StepOption{
		data, client.WithVersion(c.versions[id]), client.WithEventTime(time.Now()),
		client.WithAdopt("lease"), client.WithInstanceMeta(leaseMeta),
	}
	return func() { c.must(c.client.TransitionAsync(c.Context(), id, action, "", options...)) }
}

func (c *leaseClient) deliver() {
	ctx, cancel := context.WithTimeout(c.Context(), outboxPatience)
	defer cancel()
	c.must(c.client.Flush(ctx))
}

func (c *leaseClient) replace() {
	c.must(c.client.Close())
	c.dial()
}

// A leaseOutbox reports through an outbox in PostgreSQL. Spex adopts all old leases on the first day, by snapshots.
type leaseOutbox struct {
	scene *outboxScene
	relay outboxRelay
}

func newLeaseOutbox(t *testing.T, spex *servers) leaseReporter {
	scene := &outboxScene{T: t, outboxDatabase: startOutboxServer(t, "postgres").newDatabase(t), spex: spex}
	spex.env = []string{"DATABASE_URL=" + scene.relayURL, "SPEX_ADDR=" + spex.nodes[0].client}
	return &leaseOutbox{scene: scene}
}

func (o *leaseOutbox) meet(old []string) {
	lastStep := client.WithEventTime(time.Now().Add(-20 * 24 * time.Hour))
	for _, id := range old {
		o.scene.insert(client.OutboxRow(id, "", "active", client.WithSnapshot("lease"), client.WithInstanceMeta(leaseMeta), lastStep))
	}
	o.relay = o.scene.startRelay()
}

func (o *leaseOutbox) begin(id string) {
	o.scene.insert(client.OutboxRow(id, "", "", client.WithBegins("lease"), client.WithInstanceMeta(leaseMeta)))
}

func (o *leaseOutbox) report(id, action string, data client.StepOption) (arrive func()) {
	tx := o.scene.uncommitted(client.OutboxRow(id, action, "", data))
	return func() { o.scene.must(tx.Commit()) }
}

func (o *leaseOutbox) deliver() { o.scene.deliver() }

func (o *leaseOutbox) replace() {
	o.scene.must(o.relay.Stop(syscall.SIGTERM, time.Minute))
	o.relay = o.scene.startRelay()
}
