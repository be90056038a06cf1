package transport_test

//lint:file-ignore SA1019 These tests are programs that use the deprecated names.

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cluster"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/shard"
	"github.com/spexio/spex/transport"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// withServer runs a server while f uses it.
func withServer(t *testing.T, cfg transport.ServerConfig, f func(context.Context, *client.Client)) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	s, err := transport.StartServer(cfg)
	check(t, err)
	defer func() { check(t, s.Close(ctx)) }()
	check(t, s.Ready(ctx))
	c, err := client.Dial(ctx, client.Options{Addresses: []string{s.Addr()}})
	check(t, err)
	defer c.Close()
	f(ctx, c)
}

func TestEmbeddedServerKeepsItsInstances(t *testing.T) {
	cfg := transport.ServerConfig{
		Name: "embedded", ClusterName: "doors", DataDir: t.TempDir(), Expect: 1, Shards: 2, Replicas: 1,
		Listen: "127.0.0.1:0", PeerListen: "127.0.0.1:0", Timing: shard.Test(), GossipTimings: cluster.TestTimings(),
	}
	withServer(t, cfg, func(ctx context.Context, c *client.Client) {
		_, err := c.ApplySpecification(ctx, &typesv1.Specification{Name: "door", Transitions: []*typesv1.Transition{{From: "shut", Action: "push", To: "open"}}})
		check(t, err)
		_, err = c.Init(ctx, "door", "front")
		check(t, err)
		if _, err := transport.StartServer(cfg); !errors.Is(err, cluster.ErrDirectoryInUse) {
			t.Errorf("a second server in the directory: %v", err)
		}
	})
	withServer(t, cfg, func(ctx context.Context, c *client.Client) {
		step, err := c.Transition(ctx, "front", "push", "open")
		check(t, err)
		if step.GetState() != "open" {
			t.Errorf("the step after a restart: %v", step)
		}
	})
}

func TestBootstrapFormsACluster(t *testing.T) {
	identity, err := cluster.OpenIdentity(cluster.IdentityOptions{Dir: t.TempDir(), Name: "a", ClusterName: "doors", Files: cluster.OSFiles()})
	check(t, err)
	defer identity.Close()
	cfg := cluster.BootstrapConfig{Self: cluster.Member{ID: identity.NodeID(), PeerAddress: "a:1"}, Expect: 1, Shards: 5, Replicas: 3}
	b, err := cluster.NewBootstrap(identity, cfg)
	check(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	outcome, err := b.Run(ctx)
	check(t, err)
	if outcome.Kind != cluster.Formed || outcome.Shards != 5 || outcome.Replicas != 3 {
		t.Errorf("the outcome is %+v", outcome)
	}

	cfg.Membership = new(cluster.Gossip)
	if _, err := cluster.NewBootstrap(identity, cfg); err == nil {
		t.Error("gossip without peers is accepted")
	}
	cfg.Peers = new(transport.Peers)
	_, err = cluster.NewBootstrap(identity, cfg)
	check(t, err)
}

func TestAllowAllAdmitsEverybody(t *testing.T) {
	const method = "/spex.v1.InstanceService/Transition"
	if name, err := (transport.AllowAll{}).Authenticate(t.Context(), method); err != nil || name != "anonymous" {
		t.Errorf("Authenticate returns %q, %v", name, err)
	}
	var a transport.Authenticator = transport.AllowAll{}
	caller, err := a.Identify(t.Context(), method)
	check(t, err)
	if _, err := caller.CheckStep(method, "any"); err != nil || caller.Name != transport.Anonymous {
		t.Errorf("a step of %q: %v", caller.Name, err)
	}
	held, release := a.Hold(t.Context(), caller)
	defer release()
	check(t, held.Err())
}
