package inproc

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/shard"
)

const shippingSpec = `
name: order
model: specification
transitions: [{from: cart, action: pay, to: paid}, {from: paid, action: ship, to: sent}]
clock_tolerance: any # a late step then withdraws only its deadline; test/order has the other withdrawals
rules: [{name: soon, action: pay, expect: [ship], within: 2s}]
`

// shipping is a cluster whose orders each make reports before and after their shard splits.
type shipping struct {
	*Cluster
	t     *testing.T
	cl    *client.Client
	ids   []string
	hook  receiver
	gates [3]gate
}

// all sends one step for each order.
func (s *shipping) all(action, state string, opts ...client.StepOption) {
	s.t.Helper()
	for _, id := range s.ids {
		if err := s.cl.TransitionAsync(testContext(s.t), id, action, state, opts...); err != nil {
			s.t.Fatal(err)
		}
	}
	if err := s.cl.Flush(testContext(s.t)); err != nil && !isDeviation(err) {
		s.t.Fatal(err)
	}
}

// TestReportsAndSumsAcrossSplits: a shard gets two children and a grandchild, of which one node's catalog learns late.
func TestReportsAndSumsAcrossSplits(t *testing.T) { inBubble(t, testReportsAndSumsAcrossSplits) }

func testReportsAndSumsAcrossSplits(t *testing.T) {
	long.Only(t)
	s := &shipping{t: t}
	s.Cluster = Start(t, Options{Shards: 1, Configure: func(node int, cfg *server.Config) {
		s.hook.configure(node, cfg)
		cfg.Hooks.Group = func(g *shard.Config) {
			if _, ok := g.Machine.(*catalog.Catalog); ok {
				g.Machine = gatedMachine{g.Machine, &s.gates[node], 0}
			}
		}
	}})
	ahead, behind := s.Leader(0, 0), 0
	for behind == ahead || behind == s.Leader(0, 1) {
		behind++
	}
	s.cl = s.Client(ahead)
	if _, err := s.cl.ApplyYAML(t.Context(), "order.yaml", []byte(shippingSpec)); err != nil {
		t.Fatal(err)
	}
	running := startWatch(t, s.cl, client.WatchOptions{})
	deletions := startWatch(t, s.cl, client.WatchOptions{Kinds: []typesv1.ReportKind{kindDeleted}})
	running.awaitBegun(t)
	short := running.lastCursor()
	for i := range 100 { // their reports fill more than one page
		s.ids = append(s.ids, fmt.Sprintf("order-%03d-x", i))
		if err := s.cl.InitAsync(t.Context(), "order", s.ids[i]); err != nil {
			t.Fatal(err)
		}
	}
	paid := time.Now()
	s.all("pay", "paid")
	s.all("hop", "paid")
	waitFor(t, running, typesv1.ReportKind_REPORT_KIND_RULE_OVERDUE, s.ids)

	open := s.gates[behind].close()
	defer open()
	if _, err := s.cl.SetShards(t.Context(), 4, false); err != nil {
		t.Fatal(err)
	}
	Eventually(t, "four shards", func() bool { return s.Server(ahead).Node().ShardCount() == 4 })
	moved := s.inShard(4)
	mustInit(t, s.cl, "order", "gone") // it waits for the catalog if the node that is behind has come to lead its shard
	for _, id := range []string{"gone", moved} {
		if _, err := s.cl.Delete(t.Context(), id); err != nil {
			t.Fatal(err)
		}
	}
	within(t, time.Second, "the first report of a child, in a watch that its parent had nothing for", func() {
		waitFor(t, deletions, kindDeleted, []string{moved})
	})
	s.ids = slices.DeleteFunc(s.ids, func(id string) bool { return id == moved })
	s.all("hop", "paid")
	s.all("ship", "sent", client.WithEventTime(paid))
	s.checkSums(s.Client(behind), moved)

	waitFor(t, running, typesv1.ReportKind_REPORT_KIND_WITHDRAWN, s.ids)
	long := startWatch(t, s.Client(behind), client.WatchOptions{Cursor: running.lastCursor()})
	time.Sleep(time.Second)
	open()
	long.awaitBegun(t)
	s.checkModel()
	fresh := startWatch(t, s.cl, client.WatchOptions{})
	fresh.awaitBegun(t)
	for name, w := range map[string]*collector{
		"running": running, "short cursor": startWatch(t, s.cl, client.WatchOptions{Cursor: short}), "oldest": startWatch(t, s.cl, client.WatchOptions{Oldest: true}),
	} {
		runPart(t, name, func(t testing.TB) { s.checkStories(t, w) })
	}
	last := s.inShard(3)
	step(t, s.cl, last, "skip", "sent")
	for _, w := range []*collector{long, fresh} {
		waitFor(t, w, kindDeviation, []string{last})
		if got := w.instances(kindDeviation); len(got) != 1 || got[last] != 1 {
			t.Errorf("a watch that began after the splits has the deviations of %v", got)
		}
	}
	Eventually(t, "a notification from a child", func() bool {
		return slices.ContainsFunc(s.hook.received(), func(e receivedEvent) bool { return e.Data.Transition != nil && e.Data.Transition.Action == "skip" })
	})
	s.checkErasure(last)
}

func (c *collector) lastCursor() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cursor
}

// inShard returns an order of a shard.
func (s *shipping) inShard(shard uint32) string {
	for in, err := range s.cl.List(testContext(s.t), client.ListFilter{}) {
		if err == nil && in.GetShard() == shard {
			return in.GetId()
		}
	}
	s.t.Fatalf("shard %d has no order", shard)
	return ""
}

// checkSums checks the sums over all shards. The order that was deleted is overdue for good.
func (s *shipping) checkSums(cl *client.Client, deleted string) {
	t, n := s.t, uint64(len(s.ids))
	found, err := cl.FindDeviations(testContext(t), &spexv1.ListDeviationsRequest{Spec: "order", Occurrences: 100})
	if err != nil || len(found.GetFailures()) > 0 || len(found.GetDeviations()) != 1 || len(found.GetRules()) != 1 {
		t.Fatalf("%v, %v", found, err)
	}
	if got := found.GetDeviations()[0].GetCount(); got != 2*n+1 {
		t.Errorf("the deviation has the count %d, want %d", got, 2*n+1)
	}
	rule := found.GetRules()[0]
	if c := rule.GetCounts(); c.GetOverdue() != n+1 || c.GetWithdrawn() != n || len(rule.GetOccurrences()) != 1 || rule.GetOccurrences()[0].GetInstance() != deleted {
		t.Errorf("the rule has the counts %v and %d occurrences; want that of %s alone", c, len(rule.GetOccurrences()), deleted)
	}
}

// checkModel checks how often the transitions have happened, those of the deleted order included.
func (s *shipping) checkModel() {
	t, n := s.t, uint64(len(s.ids))
	model, err := s.cl.ReadModel(testContext(t), &spexv1.GetModelRequest{Spec: "order"})
	counts := map[string]uint64{}
	for i, tr := range model.GetTransitions() {
		counts[tr.GetAction()] = model.GetActivity()[i].GetCount()
	}
	if err != nil || counts["pay"] != n+1 || counts["ship"] != n {
		t.Errorf("the model has the counts %v: %v, %v", counts, err, model.GetFailures())
	}
}

// checkStories checks that a watch has each report of each order once, in the order in which they were made.
func (s *shipping) checkStories(t testing.TB, w *collector) {
	const withdrawn = typesv1.ReportKind_REPORT_KIND_WITHDRAWN
	waitFor(t, w, withdrawn, s.ids)
	w.mu.Lock()
	defer w.mu.Unlock()
	stories := map[string][]typesv1.ReportKind{}
	for _, r := range w.reports {
		if r.GetKind() != typesv1.ReportKind_REPORT_KIND_RUN_VIOLATION {
			stories[r.GetInstance()] = append(stories[r.GetInstance()], r.GetKind())
		}
	}
	want := []typesv1.ReportKind{kindInitialised, kindDeviation, typesv1.ReportKind_REPORT_KIND_RULE_OVERDUE, kindDeviation, withdrawn}
	for _, id := range s.ids {
		if !slices.Equal(stories[id], want) || len(w.gaps) > 0 {
			t.Fatalf("%s has the reports %v, want %v; gaps: %v", id, stories[id], want, w.gaps)
		}
	}
}

// checkErasure erases an order whose earlier reports and records are in other shards than its own.
func (s *shipping) checkErasure(id string) {
	erase(s.t, s.cl, client.EraseFilter{IDs: []string{id}}, 1, 0)
	awaitErased(s.t, s.cl)
	for _, dir := range s.dirs {
		if found := filesWith(s.t, dir, id); len(found) > 0 {
			s.t.Errorf("%s is still in %v", id, found)
		}
	}
}

// Until it is divided, a replica has another state than the others at the same index, so it names no hash.
func TestNoHashOfAnUndividedShard(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		trap := newStageTrap("applied")
		c := Start(t, Options{Nodes: 1, Replicas: 1, Shards: 1, Configure: trap.configure})
		hash := func() string { return c.Status(0).GetShards()[0].GetReplicas()[0].GetStateHash() }
		trap.spring(t, c.Client(), 2)
		undivided := hash()
		close(trap.opened)
		if c.Split(t, 2); undivided != "" || hash() == "" {
			t.Errorf("the hash is %q before the division, and %q after it", undivided, hash())
		}
	})
}
