package inproc

import (
	"context"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/wire/tlsfiles"
)

// secrets are the files of a cluster with TLS, in one directory that all nodes share.
type secrets struct {
	t   testing.TB
	dir string
}

func newSecrets(t testing.TB) (*secrets, tlsfiles.Pair) {
	s := &secrets{t, t.TempDir()}
	ca := s.authority()
	s.put("ca.crt", ca.Cert)
	s.node(ca)
	s.gossip("old")
	return s, ca
}

func (s *secrets) path(name string) string { return filepath.Join(s.dir, name) }

func (s *secrets) put(name string, parts ...[]byte) {
	s.t.Helper()
	var all []byte
	for _, p := range parts {
		all = append(all, p...)
	}
	if err := os.WriteFile(s.path(name), all, 0o600); err != nil {
		s.t.Fatal(err)
	}
}

func (s *secrets) authority() tlsfiles.Pair {
	s.t.Helper()
	ca, err := tlsfiles.NewAuthority(tlsfiles.CertRequest{Now: time.Now()})
	if err != nil {
		s.t.Fatal(err)
	}
	return ca
}

// node writes a new certificate for all nodes.
func (s *secrets) node(ca tlsfiles.Pair) {
	s.t.Helper()
	p, err := ca.Node(tlsfiles.CertRequest{Name: "node", Hosts: []string{"127.0.0.1"}, Now: time.Now()}, "inproc")
	if err != nil {
		s.t.Fatal(err)
	}
	s.put("node.crt", p.Cert)
	s.put("node.key", p.Key)
}

// gossip writes keys of gossip, each of which is a name.
func (s *secrets) gossip(names ...string) {
	s.t.Helper()
	text := ""
	for _, n := range names {
		text += base64.StdEncoding.EncodeToString([]byte(n+strings.Repeat("-", 32-len(n)))) + "\n"
	}
	s.put("gossip.keys", []byte(text))
}

func (s *secrets) server(upgrade server.Upgrade) server.TLS {
	return server.TLS{
		Cert: s.path("node.crt"), Key: s.path("node.key"), ClientCA: s.path("ca.crt"), PeerCA: s.path("ca.crt"), GossipKeys: s.path("gossip.keys"), Upgrade: upgrade,
	}
}

func (s *secrets) client() client.Options {
	return client.Options{TLSFiles: &client.TLSFiles{CA: s.path("ca.crt")}}
}

// writer sends steps until it is stopped. No call may fail.
type writer struct {
	stop  context.CancelFunc
	done  chan struct{}
	steps atomic.Int64
}

func startWriter(t testing.TB, cl *client.Client, id string) *writer {
	t.Helper()
	mustInit(t, cl, "ping", id)
	ctx, cancel := context.WithCancel(context.Background())
	w := &writer{stop: cancel, done: make(chan struct{})}
	t.Cleanup(func() {
		cancel()
		<-w.done
	})
	go func() {
		defer close(w.done)
		for i := 0; ctx.Err() == nil; i++ {
			action, state := "ping", "right"
			if i%2 == 1 {
				action, state = "pong", "left"
			}
			if _, err := cl.Transition(context.WithoutCancel(ctx), id, action, state); err != nil {
				t.Errorf("%s, step %d: %v", id, i, err)
				return
			}
			w.steps.Add(1)
			time.Sleep(5 * pause) // the tests last for minutes of the clock
		}
	}()
	return w
}

// end stops the writer, and checks that it has written since the last steps.
func (w *writer) end(t testing.TB, before int64) {
	t.Helper()
	w.stop()
	<-w.done
	if w.steps.Load() <= before {
		t.Errorf("the writer stood still after %d steps", before)
	}
}

// TestSwitchTLSOnAndRotate: a running cluster is switched to TLS by restarts of one node after another,
// and then gets a new authority, new certificates and new keys of gossip without a restart. No call of a
// writer fails.
func TestSwitchTLSOnAndRotate(t *testing.T) { inBubble(t, testSwitchTLSOnAndRotate) }

func testSwitchTLSOnAndRotate(t *testing.T) {
	long.Only(t) // restarts nodes 18 times under load
	files, ca := newSecrets(t)
	var tls server.TLS
	c := Start(t, Options{Shards: 1, Configure: func(_ int, cfg *server.Config) { cfg.TLS = tls }})
	apply(t, c.Client(), pingPong("ping"))
	plain := startWriter(t, c.Client(), "plain")
	secure := &writer{}
	restart := func(next server.TLS) {
		t.Helper()
		tls = next
		for i := range 3 {
			c.MustStop(i)
			c.Relaunch(i)
			c.AwaitReady(i)
		}
		t.Logf("all nodes are at step %q after %d and %d steps", next.Upgrade, plain.steps.Load(), secure.steps.Load())
	}
	restart(files.server(server.UpgradeAccept))
	restart(files.server(server.UpgradeDial))
	secure = startWriter(t, c.ClientWith(files.client()), "secure")
	restart(files.server(server.UpgradeClients))
	plain.end(t, 0)
	restart(files.server(server.UpgradeDone))
	ctx, cancel := context.WithTimeout(testContext(t), 10*time.Second)
	defer cancel()
	if _, err := c.Client().Status(ctx, false); err == nil || !strings.Contains(err.Error(), "wants TLS") {
		t.Errorf("a client in plain text: %v", err)
	}

	settle := func(what string) {
		t.Helper()
		before := secure.steps.Load()
		time.Sleep(15 * time.Second) // every node has read its files
		if secure.steps.Load() == before {
			t.Errorf("%s: the writer stands still", what)
		}
		t.Logf("%s: %d steps", what, secure.steps.Load())
		c.MustStop(0) // its connections are opened anew
		c.Relaunch(0)
		c.AwaitReady(0)
	}
	next := files.authority()
	files.put("ca.crt", ca.Cert, next.Cert)
	settle("both authorities")
	files.node(next)
	settle("certificates of the new authority")
	files.put("ca.crt", next.Cert)
	settle("the new authority")
	for _, keys := range [][]string{{"old", "new"}, {"new", "old"}, {"new"}} {
		files.gossip(keys...)
		settle(fmt.Sprintf("the keys %v", keys))
	}
	secure.end(t, 0)
}
