//go:build e2e && linux

package e2e

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/client"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// loseMinority is the end of every other round. A minority is away while the logs are cut. Then another minority is lost for
// good, the rest restarts, and the first returns. Every shard must serve again, with all that it has acknowledged.
func (r *round) loseMinority() {
	a, t := r.a, r.a.t
	t.Helper()
	a.revive()
	applyText(t, a.servers, strings.Replace(chaosSpec, "probe", "survivor", 1))
	probe := startProbes(a, "survivor", r.shards)
	nodes, minority := slices.Clone(a.nodes), (r.copies-1)/2
	r.rng.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	away, lost, rest := nodes[:minority], nodes[minority:2*minority], nodes[2*minority:]
	r.killNodes(away...)
	r.diaries.Step(t, a.dial(), 40)
	r.cutLogs(len(away))
	copies := r.copiesLoaded(away[0])

	r.killNodes(lost...)
	a.nodes = a.without(lost...)
	for _, nd := range rest {
		if code := a.terminate(nd, recovery); code != 0 {
			t.Errorf("%s: exit status %d after SIGTERM", nd.name, code)
		}
	}
	for _, nd := range a.nodes {
		a.start(nd)
	}
	took := probe.await(t, time.Now(), recovery, lossLasts)
	r.note("every shard serves without %s after %s", names(lost), took.Round(time.Millisecond))
	probe.end()
	ctx, cancel := context.WithTimeout(context.Background(), recovery)
	defer cancel()
	probe.check(ctx, t)
	r.diaries.Check(t, a.dial())
	for deadline := time.Now().Add(recovery); r.copiesLoaded(away[0]) == copies; wait(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%s has needed no copy, so the loss shows too little", away[0].name)
		}
	}
}

// lossLasts is in the error about a shard that does not serve after loseMinority.
const lossLasts = "a minority is lost for good"

// cutLogs returns when the nodes that run have cut all their logs, as they do after an erasure. down is how many do not run.
func (r *round) cutLogs(down int) {
	t := r.a.t
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 2*recovery)
	defer cancel()
	erased, err := r.a.admin.Erase(ctx, client.EraseFilter{IDs: []string{"nobody"}})
	if err != nil {
		t.Fatal(err)
	}
	for cut := 0; cut < len(r.a.nodes)-down; wait(100 * time.Millisecond) {
		st, err := r.a.admin.ErasureStatus(ctx, erased.Number)
		if err != nil {
			t.Fatalf("the logs are not cut: %v", err)
		}
		cut = len(slices.DeleteFunc(st.GetNodes(), func(n *spexv1.NodeErasure) bool { return !n.GetDone() }))
	}
}

// copiesLoaded returns how many copies of shards a node has loaded.
func (r *round) copiesLoaded(nd *node) int {
	text, err := os.ReadFile(filepath.Join(r.a.dir, nd.name+".log"))
	if err != nil {
		r.a.t.Fatal(err)
	}
	return strings.Count(string(text), "has loaded a copy")
}
