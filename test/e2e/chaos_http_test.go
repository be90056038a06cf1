//go:build e2e && linux

package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	httpPort = 7381
	// webInstances is enough to meet nearly every shard.
	webInstances = 24
	webSpec      = "{name: tally, model: specification, transitions: [[open, add, open]]}"
)

// isolateCaller makes sure that each round hits the node of the HTTP client, which begins at a random one.
var isolateCaller = fault{
	name: "isolate-caller", what: "the node that the HTTP client uses is cut off from the others", frozen: true,
	inject: func(r *round, _ time.Duration) func() {
		nd := r.web.latest.Load()
		r.note("isolated %s", nd.name)
		return r.applyCuts(cutsBetween(r.a.at(nd), r.a.at(r.a.without(nd)...), "")...)
	},
}

// webCaller is a process with the Python client, which knows all nodes. A nil caller reports and checks nothing.
type webCaller struct {
	a      *arena
	driver *clientDriver
	// latest is the node to which the client has last connected.
	latest atomic.Pointer[node]
	// reported has the numbers of the steps that each instance has taken.
	reported []string
}

// startWebCaller returns nil if the machine cannot run the client.
func startWebCaller(a *arena) *webCaller {
	if exec.Command("python3", "-c", "import sys; assert sys.version_info >= (3, 10)").Run() != nil {
		a.t.Log("NOT TESTED: an HTTP client under the faults needs python3, 3.10 or later")
		return nil
	}
	applyText(a.t, a.servers, webSpec)
	w := &webCaller{a: a}
	var urls []string
	for _, nd := range a.nodes {
		urls = append(urls, "https://"+w.relay(nd))
	}
	w.driver = startDriver(a.t, []string{"python3", "-B", "../../sdk/python/tests/driver.py"}, []string{
		"PYTHONPATH=../../sdk/python", "SPEX_URL=" + strings.Join(urls, ","), "SPEX_CA=" + a.secrets.CA, "SPEX_TOKEN=" + a.token,
	})
	for i := range webInstances {
		w.driver.do("begin", webID(i), "tally")
	}
	w.await("all is well")
	return w
}

func webID(i int) string { return fmt.Sprintf("tally-%d", i) }

// relay returns an address that leads to a node, also after the node has moved, as its name would.
func (w *webCaller) relay(nd *node) string {
	t, h := w.a.t, w.a.hosts[nd]
	listener, err := net.Listen("tcp", w.a.net.prefix+"250:0")
	if err != nil {
		t.Fatal(err)
	}
	var work sync.WaitGroup
	t.Cleanup(func() {
		_ = listener.Close()
		work.Wait()
	})
	pass := func(in net.Conn) {
		defer in.Close()
		h.net.mu.Lock()
		address := h.at(httpPort)
		h.net.mu.Unlock()
		out, err := new(net.Dialer).DialContext(t.Context(), "tcp", address)
		if err != nil {
			return
		}
		work.Go(func() {
			defer out.Close()
			_, _ = io.Copy(out, in)
		})
		_, _ = io.Copy(in, out)
	}
	work.Go(func() {
		for {
			in, err := listener.Accept()
			if err != nil {
				return
			}
			w.latest.Store(nd)
			work.Go(func() { pass(in) })
		}
	})
	return listener.Addr().String()
}

// report queues two more steps for each instance.
func (w *webCaller) report() {
	if w == nil {
		return
	}
	for range 2 {
		number := fmt.Sprint(len(w.reported))
		w.reported = append(w.reported, number)
		for i := range webInstances {
			w.driver.send(clientCall{Call: "step", ID: webID(i), Name: "add", Data: map[string]any{"number": number}})
		}
	}
}

// await waits until the client has delivered all steps. It fails once a flush, which lasts a minute, has delivered none.
func (w *webCaller) await(when string) {
	if w == nil {
		return
	}
	for {
		before := w.driver.do("waiting", "", "")
		if w.driver.do("flush", "", "") == "ok" {
			return
		}
		if w.driver.do("waiting", "", "") == before {
			w.a.t.Fatalf("%s: the HTTP client delivers none of %s steps; it last connected to %s", when, before, w.latest.Load().name)
		}
	}
}

// check demands that each step was applied once, and in its order.
func (w *webCaller) check(ctx context.Context) {
	if w == nil {
		return
	}
	w.driver.exit()
	for i := range webInstances {
		var stored []string
		for step, err := range w.a.admin.History(ctx, webID(i)) {
			if err != nil {
				w.a.t.Fatal(err)
			}
			stored = append(stored, step.GetData()["number"])
		}
		if !slices.Equal(stored[1:], w.reported) {
			w.a.t.Errorf("%s has the steps %v, want %v", webID(i), stored[1:], w.reported)
		}
	}
}
