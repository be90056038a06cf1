package client

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/testkit/protofill"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Every field of a request reaches the server, in each form of call, over a link and without one.
func TestEveryFieldArrives(t *testing.T) {
	withAndWithoutLinks(t, func(t *testing.T, noLinks bool) {
		dir, net, ctx := t.TempDir(), newNet("a:1"), t.Context()
		defer net.stop()
		net.noLinks = noLinks
		node := net.node("a:1")
		begin, step := protofill.All(&spexv1.InitInstanceRequest{}), protofill.All(&spexv1.TransitionRequest{})
		calls := func() []stepCall { return []stepCall{{init: proto.CloneOf(begin)}, {step: proto.CloneOf(step)}} }
		c := net.client(t, nil, "a:1")
		defer c.Close()
		c.sawCatalog(begin.MinCatalogIndex)
		away := net.client(t, func(o *Options) { o.Async.Dir = dir }, "down:1")
		for i, sc := range calls() {
			_, err := c.record(ctx, sc)
			check(t, errors.Join(err, c.async.add(ctx, calls()[i]), c.Flush(ctx), away.async.add(ctx, calls()[i])))
			synctest.Wait()
		}
		_, err := c.TransitionBatch(ctx, []*spexv1.TransitionRequest{step})
		check(t, err)
		_, err = throughStream(c, []*spexv1.TransitionRequest{step})
		check(t, err)

		// From the directory to the file of refused steps, and from there to the server.
		check(t, away.Close())
		other := newNet("b:1")
		defer other.stop()
		other.node("b:1").script = []fault{reason(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND)}
		back := other.client(t, func(o *Options) { o.Async.Dir = dir }, "b:1")
		check(t, errors.Join(back.Flush(ctx), back.Close()))
		file, err := ReadRefused(dir)
		check(t, err)
		_, err = c.SendRefused(ctx, dir, file.Steps)
		check(t, err)

		if len(node.inits) != 3 || slices.ContainsFunc(node.inits, func(r *spexv1.InitInstanceRequest) bool { return !proto.Equal(r, begin) }) {
			t.Errorf("sent %v, received %v", begin, node.inits)
		}
		if len(node.steps) != 5 || slices.ContainsFunc(node.steps, func(r *spexv1.TransitionRequest) bool { return !proto.Equal(r, step) }) {
			t.Errorf("sent %v, received %v", step, node.steps)
		}
	})
}

// A stream has the rights of the token that it began with, so a new token needs a new stream.
func TestLinkFollowsTheTokenOfTheEnvironment(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	t.Setenv("SPEX_TOKEN_FILE", file)
	synctest.Test(t, func(t *testing.T) {
		check(t, os.WriteFile(file, []byte("weak"), 0o600))
		net := newNet("localhost:1")
		defer net.stop()
		c := net.client(t, nil, "localhost:1")
		defer c.Close()
		for _, token := range []string{"weak", "strong"} {
			check(t, os.WriteFile(file, []byte("# of the shop\n"+token), 0o600))
			for range 5 {
				time.Sleep(time.Second)
				_, err := c.Transition(t.Context(), "x", "pay", "")
				check(t, err)
			}
			if got := net.node("localhost:1").token; !slices.Equal(got, []string{"Bearer " + token}) {
				t.Errorf("the step came with %q, want %s", got, token)
			}
		}
	})
	for _, o := range []Options{{Token: "own"}, {TLSFiles: &TLSFiles{Cert: "own.crt"}}, {DialOptions: []grpc.DialOption{grpc.EmptyDialOption{}}}} {
		if o.tokenFromEnvironment(); o.TokenFile != "" {
			t.Errorf("the environment overrides %+v", o)
		}
	}
}
