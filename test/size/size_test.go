//go:build size

// Package size fills a server with many specifications, deviations and instances, and measures what the console costs
// there. It needs minutes, so it has a build tag of its own:
//
//	go test -tags size -v ./test/size -load 5m
package size

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/testkit/launch"
)

var (
	load      = flag.Duration("load", time.Minute, "how long instances are made")
	specs     = flag.Int("specs", 1000, "specifications")
	kinds     = flag.Int("kinds", 10, "kinds of deviations of each specification")
	stay      = flag.Duration("stay", 0, "how long the server stays, for a look at its console")
	binary    = flag.String("program", "", "a built spex; empty: it is built")
	grpcAddr  = flag.String("listen", "127.0.0.1:17900", "address for clients")
	httpAddr  = flag.String("http-listen", "127.0.0.1:17980", "address of the console")
	writers   = flag.Int("writers", 512, "concurrent writers")
	firstPage = 200 << 10
)

// questions are what the console asks for its first page.
var questions = []string{
	"", "style.css", "main.js", "dom.js", "api.js", "format.js", "live.js", "parts.js", "graph.js", "charts.js", "rules.js", "counts.js",
	"deviations.js", "decision.js", "namespaces.js",
	"pages/overview.js", "pages/specifications.js", "pages/specification.js", "pages/deviation.js", "pages/instances.js", "pages/instance.js", "pages/cluster.js",
	"v1/namespaces", "v1/namespaces/default/deviations?only_list=true&order=DEVIATION_ORDER_WORST&limit=50",
	"v1/namespaces/default/changes?limit=8", "v1/cluster/status",
}

// others are what the other pages ask.
var others = []string{
	"v1/namespaces/default/specifications?page_size=50&order=SPECIFICATION_ORDER_DEVIATIONS",
	"v1/namespaces/default/models/spec-0500", "v1/namespaces/default/deviations?spec=spec-0500&limit=200&only_list=true&order=DEVIATION_ORDER_WORST", "v1/namespaces/default/models/spec-0500/graph",
	"v1/namespaces/default/deviations?spec=spec-0500&transition.from=cart&transition.action=odd+3&transition.to=odd&occurrences=50&limit=100",
	"v1/namespaces/default/instances?order=INSTANCE_ORDER_UPDATED&paged=true&page_size=50", "v1/namespaces/default/instances?order=INSTANCE_ORDER_UPDATED&paged=true&page_size=50&where=off_model&spec=spec-0500",
	"v1/namespaces/default/instances?order=INSTANCE_ORDER_UPDATED&paged=true&page_size=50&where=off_model", "v1/namespaces/default/instances?order=INSTANCE_ORDER_UPDATED&paged=true&page_size=50&where=off_model+%26%26+seq+%3E+5",
	"v1/namespaces/default/instances?order=INSTANCE_ORDER_UPDATED&paged=true&page_size=50&id_prefix=o-12",
	"v1/namespaces/default/instances?order=INSTANCE_ORDER_UPDATED&paged=true&page_size=50&state=cart",
	"v1/namespaces/default/instances:count", "v1/namespaces/default/instances:count?spec=spec-0500",
}

func TestConsoleOfALargeServer(t *testing.T) {
	server := start(t)
	c, err := client.Dial(context.Background(), client.Options{Addresses: []string{*grpcAddr}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	err = server.Await(ctx, 10*time.Minute, func(ctx context.Context) error { // a new cluster is not ready at once
		status, err := c.Status(ctx, false)
		if err == nil && status.GetFeatureLevel() <= 1 {
			return errors.New("the server does not form a cluster")
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	begin := time.Now()
	each(*specs, 16, func(i int) error {
		_, err := c.ApplyYAML(ctx, "size", fmt.Appendf(nil, "name: spec-%04d\nmodel: specification\non_error: {deviation_not_equivalent: accept}\ntransitions:\n- {from: cart, action: pay, to: paid}\n- {from: paid, action: ship, to: shipped}\n", i))
		return err
	}, t)
	t.Logf("%d specifications after %s", *specs, time.Since(begin).Round(time.Second))
	each(*specs**kinds, 128, func(i int) error {
		id := fmt.Sprintf("bad-%06d", i)
		if _, err := c.Init(ctx, fmt.Sprintf("spec-%04d", i%*specs), id); err != nil {
			return err
		}
		_, err := c.Transition(ctx, id, fmt.Sprintf("odd %d", i / *specs), "odd")
		return err
	}, t)
	t.Logf("%d deviations after %s", *specs**kinds, time.Since(begin).Round(time.Second))
	made := instances(ctx, t, c)
	t.Logf("%d instances after %s", made, time.Since(begin).Round(time.Second))

	time.Sleep(5 * time.Second) // what the load has left behind is done
	total := 0
	for _, q := range questions {
		total += ask(t, server.Pid(), q)
	}
	t.Logf("the first page moves %d bytes", total)
	if total > firstPage {
		t.Errorf("the first page moves %d bytes, the limit is %d", total, firstPage)
	}
	for _, q := range others {
		ask(t, server.Pid(), q)
	}
	idle := func(what string) time.Duration {
		from := processorTime(t, server.Pid())
		time.Sleep(20 * time.Second)
		used := (processorTime(t, server.Pid()) - from) / 20
		t.Logf("%s: %s of processor time a second", what, used)
		return used
	}
	idle("nobody looks")
	watch, err := http.Get("http://" + *httpAddr + "/v1/namespaces/default/reports:watch?heartbeat=15s")
	if err != nil {
		t.Fatal(err)
	}
	idle("an idle page")
	watch.Body.Close()
	time.Sleep(*stay)
}

func start(t *testing.T) *launch.Process {
	path, err := launch.Program(t.Context(), *binary, filepath.Join(t.TempDir(), "spex"))
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(path, "server", "--name", "n1", "--data-dir", t.TempDir(), "--expect", "1", "--replicas", "1", "--listen", *grpcAddr, "--http-listen", *httpAddr,
		"--peer-listen", "127.0.0.1:17950", "--gossip", "127.0.0.1:17940", "--log-level", "warn")
	cmd.Stderr = os.Stderr
	server := launch.StartFor(t, cmd, launch.Options{})
	t.Cleanup(func() { _ = server.Stop(syscall.SIGTERM, time.Minute) })
	return server
}

// each calls f for 0 to n-1 with some goroutines.
func each(n, at int, f func(int) error, t *testing.T) {
	t.Helper()
	var next atomic.Int64
	var work sync.WaitGroup
	for range at {
		work.Go(func() {
			for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
				if err := f(i); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	work.Wait()
	if t.Failed() {
		t.FailNow()
	}
}

// instances begins instances until the time is up. The client sends the calls of all writers together.
func instances(ctx context.Context, t *testing.T, c *client.Client) int64 {
	var next atomic.Int64
	var work sync.WaitGroup
	end := time.Now().Add(*load)
	for range *writers {
		work.Go(func() {
			for time.Now().Before(end) {
				i := next.Add(1)
				if _, err := c.Init(ctx, fmt.Sprintf("spec-%04d", i%int64(*specs)), fmt.Sprintf("o-%d", i)); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	work.Wait()
	return next.Load()
}

// ask sends a request as the console does, and returns how many bytes the answer has.
func ask(t *testing.T, server int, path string) int {
	t.Helper()
	from, begin := processorTime(t, server), time.Now()
	resp, err := http.Get("http://" + *httpAddr + "/" + path)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s, %v, %.300s", path, resp.Status, err, body)
	}
	if strings.HasPrefix(path, "v1") {
		t.Logf("%7d bytes, %8s of processor time, %8s: %s", len(body), processorTime(t, server)-from, time.Since(begin).Round(time.Millisecond), path)
	}
	return len(body)
}

// processorTime returns how long a process has used the processors. It knows only Linux.
func processorTime(t *testing.T, pid int) time.Duration {
	t.Helper()
	if runtime.GOOS != "linux" {
		return 0
	}
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(data), ") ")
	var user, system int64
	fields := strings.Fields(rest)
	fmt.Sscan(fields[11], &user)
	fmt.Sscan(fields[12], &system)
	return time.Duration(user+system) * 10 * time.Millisecond
}
