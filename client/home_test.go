package client

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// become puts another cluster at the addresses.
func (f *fakeNet) become(id string, empty, restored bool) {
	f.mu.Lock()
	f.id, f.empty, f.restored = id, empty, restored
	f.mu.Unlock()
	for _, n := range f.nodes {
		n.dropConns()
	}
	synctest.Wait()
}

// Neither steps nor the specification reach another cluster before it may have them.
func TestStepsWaitForTheirCluster(t *testing.T) {
	for _, tt := range []struct {
		name, before, after string
		// restart: the program starts again in the outage; released: its directory is one of an earlier release.
		memory, restart, released bool
		// used: the new cluster has a specification; accept: it is not restored.
		used, accept bool
	}{
		{name: "running", before: "A", after: "B"},
		{name: "in memory", before: "A", after: "B", memory: true},
		{name: "restarted", before: "A", after: "B", restart: true},
		{name: "a cluster in use", before: "A", after: "B", used: true},
		{name: "no restore comes", before: "A", after: "B", accept: true},
		{name: "an earlier directory", before: "A", after: "B", restart: true, released: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withAndWithoutLinks(t, func(t *testing.T, noLinks bool) {
				dir, net, ctx := t.TempDir(), newNet("a:1"), t.Context()
				defer net.stop()
				if net.noLinks = noLinks; tt.memory {
					dir = ""
				}
				program := func() *Client {
					c := net.client(t, func(o *Options) { o.Async.Dir, o.Logger = dir, slog.New(slog.DiscardHandler) }, "a:1")
					c.versions.applyLater(&typesv1.Specification{Name: "order"})
					return c
				}
				net.become(tt.before, true, false)
				c := program()
				defer func() { c.Close() }()
				check(t, c.InitAsync(ctx, "order", "x"))
				check(t, c.Flush(ctxIn(t, time.Millisecond)))
				net.become(tt.after, !tt.used, false)
				_, err := c.Version(ctx) // another call has connected already
				check(t, err)
				seen := len(net.node("a:1").requests())
				check(t, c.TransitionAsync(ctx, "x", "pay", ""))
				if tt.restart {
					if check(t, c.Close()); tt.released {
						check(t, os.Remove(filepath.Join(dir, homeFile)))
					}
					c = program()
				}
				check(t, c.InitAsync(ctx, "order", "y"))
				if err := c.Flush(ctxIn(t, 5*time.Second)); !errors.Is(err, ErrWrongCluster) || len(net.node("a:1").requests()) != seen {
					t.Fatalf("the new cluster got %q: %v", net.node("a:1").requests()[seen:], err)
				}
				if tt.accept {
					_, err := c.AcceptCluster(ctx, dir)
					check(t, err)
				} else {
					net.become(tt.after, false, true)
				}
				check(t, c.Flush(ctxIn(t, 5*time.Second)))
				if len(net.order("x")) != 2 || len(net.order("y")) != 1 {
					t.Errorf("stored %v and %v", net.order("x"), net.order("y"))
				}
				if inits := net.node("a:1").inits; !tt.restart && inits[len(inits)-1].MinCatalogIndex != c.CatalogIndex() {
					t.Errorf("the new cluster must wait for an index of the former one: %v", inits)
				}
				// The backup may be older than the specification.
				_, err = c.Init(ctx, "order", "z")
				if err != nil || !slices.Contains(net.node("a:1").requests()[seen:], "") {
					t.Errorf("the specification was not applied again: %v", err)
				}
			})
		})
	}
}

// Once a link is known to lead to the right cluster, waiting steps use it.
func TestWaitingStepsUseTheirLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNet("a:1")
		defer net.stop()
		var ordinary atomic.Int64
		count := func(ctx context.Context, method string, req, resp any, cc *grpc.ClientConn, call grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			ordinary.Add(1)
			return call(ctx, method, req, resp, cc, opts...)
		}
		c := linked(net.client(t, func(o *Options) { o.DialOptions = []grpc.DialOption{grpc.WithUnaryInterceptor(count)} }, "a:1"))
		defer c.Close()
		for range 10 {
			check(t, c.TransitionAsync(t.Context(), "x", "pay", ""))
		}
		if check(t, c.Flush(t.Context())); ordinary.Load() != 3 {
			t.Errorf("%d ordinary calls, want the checks of the cluster and the clock, and the first step", ordinary.Load())
		}
	})
}

func TestOneAddressOfAnotherCluster(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		net, other := newNet("b:1"), newNet("a:1")
		net.id, other.id, net.nodes["a:1"] = "A", "B", other.node("a:1")
		defer net.stop()
		check(t, saveHome(dir, "A"))
		c := net.client(t, func(o *Options) { o.Async.Dir = dir }, "a:1", "b:1")
		defer c.Close()
		check(t, c.TransitionAsync(t.Context(), "x", "pay", ""))
		if err := c.Flush(ctxIn(t, time.Second)); err != nil || len(net.order("x")) != 1 || len(other.order("x")) > 0 {
			t.Errorf("stored %v, and %v in the other cluster: %v", net.order("x"), other.order("x"), err)
		}
	})
}

func TestARestoreBringsBackNoDeletedSpecification(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNet("a:1")
		defer net.stop()
		c := net.client(t, nil, "a:1")
		defer c.Close()
		for _, name := range []string{"kept", "deleted"} {
			_, err := c.ApplySpecification(t.Context(), &typesv1.Specification{Name: name})
			check(t, err)
		}
		_, err := c.DeleteSpecification(t.Context(), "deleted")
		check(t, err)
		if c.versions.applyAgain(); len(c.versions.open) != 1 || c.versions.open["kept"] == nil {
			t.Errorf("the client would apply %v", c.versions.open)
		}
	})
}
