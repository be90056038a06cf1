package inproc

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cluster"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/shard"
)

// rally is instances of pingPong in all slots, and how many steps of each were acknowledged.
type rally struct {
	ids   []string
	steps uint64
}

func newRally(t testing.TB, cl *client.Client) *rally {
	t.Helper()
	apply(t, cl, pingPong("rally"))
	r := &rally{steps: 1}
	for eighth := range uint32(8) {
		r.ids = append(r.ids, inShard(t, 8, eighth+1, "ball", 0))
		mustInit(t, cl, "rally", r.ids[eighth])
	}
	return r
}

// next returns two more steps of each instance. They name no sequence number, so only their order keeps them on the model.
func (r *rally) next() (steps []*spexv1.TransitionRequest) {
	r.steps += 2
	for _, hit := range [][2]string{{"ping", "right"}, {"pong", "left"}} {
		for _, id := range r.ids {
			steps = append(steps, &spexv1.TransitionRequest{Namespace: "default", Id: id, Action: hit[0], ToState: hit[1], RequestId: requestID()})
		}
	}
	return steps
}

func (r *rally) play(t testing.TB, cl *client.Client) {
	t.Helper()
	results, err := cl.TransitionBatch(testContext(t), r.next())
	if err != nil || slices.ContainsFunc(results, func(res *spexv1.TransitionResult) bool { return res.GetError() != nil }) {
		t.Fatalf("a batch of steps: %v, %v", results, err)
	}
}

// checkHistories finds every instance with its steps in their order.
func (r *rally) checkHistories(t testing.TB, cl *client.Client) {
	t.Helper()
	for _, id := range r.ids {
		steps := history(t, cl, id)
		for i, s := range steps[1:] {
			if s.GetAction() != []string{"ping", "pong"}[i%2] {
				t.Fatalf("step %d of %s is %v", i+2, id, s)
			}
		}
		if uint64(len(steps)) != r.steps {
			t.Fatalf("%s has %d steps, want %d", id, len(steps), r.steps)
		}
	}
}

// check is checkHistories, and finds each instance on one shard only, with three replicas.
func (r *rally) check(t testing.TB, c *Cluster, node int) {
	t.Helper()
	r.checkHistories(t, c.Client(node))
	awaitAgreement(t, c, node)
	var instances uint64
	for _, s := range c.Status(node).GetShards() {
		if instances += s.GetInstances(); len(s.GetReplicas()) < 3 {
			t.Fatalf("shard %d has the replicas %v", s.GetId(), s.GetReplicas())
		}
	}
	if instances != uint64(len(r.ids)) {
		t.Fatalf("the shards have %d instances, want %d", instances, len(r.ids))
	}
}

// A program that knows nothing of splits, and repeats no call, notices only a wait that is shorter than a failover.
func TestSplitWhileAProgramWrites(t *testing.T) {
	long.InGate(t)
	inBubble(t, testSplitWhileAProgramWrites)
}

func testSplitWhileAProgramWrites(t *testing.T) {
	c := Start(t, Options{Shards: 1, Configure: quickPlacement})
	cl, ctx := c.Client(), testContext(t)
	r := newRally(t, cl)
	plan, err := cl.SetShards(ctx, 3, true)
	if now, _ := cl.Shards(ctx); err != nil || len(plan.GetLayout().GetSplits()) != 2 || now.GetWanted() != 1 {
		t.Fatalf("a dry run: %v, %v; afterwards %v", plan, err, now)
	}
	var raw []spexv1.InstanceServiceClient
	for node := range 3 {
		raw = append(raw, spexv1.NewInstanceServiceClient(dialNode(t, c, node)))
	}
	if _, err := cl.SetShards(ctx, 3, false); err != nil {
		t.Fatal(err)
	}
	for turn, done := 0, false; !done; turn++ {
		layout, err := cl.Shards(ctx)
		if err != nil {
			t.Fatal(err)
		}
		done = len(layout.GetShards()) == 3
		within(t, Timing().Refused, "a batch and a read", func() {
			resp, err := raw[turn%3].TransitionBatch(ctx, &spexv1.TransitionBatchRequest{Transitions: r.next()})
			if err != nil || slices.ContainsFunc(resp.GetResults(), func(res *spexv1.TransitionResult) bool {
				return res.GetError() != nil || res.GetResponse().GetDuplicate()
			}) {
				t.Fatalf("batch %d: %v, %v", turn, resp, err)
			}
			got, err := raw[(turn+1)%3].GetInstance(ctx, &spexv1.GetInstanceRequest{Namespace: "default", Id: r.ids[7-turn%8]})
			if err != nil || got.GetInstance().GetSeq() != r.steps {
				t.Fatalf("read after %d steps: %v, %v", r.steps, got, err)
			}
		})
		time.Sleep(5 * pause)
	}
	r.check(t, c, 0)
	_, err = cl.SetShards(ctx, 2, false)
	wantReason(t, err, typesv1.Reason_REASON_INVALID_ARGUMENT)

	changes, err := cl.Changes(ctx, client.ChangeFilter{AllNamespaces: true})
	if err != nil || !slices.ContainsFunc(changes.GetChanges(), func(ch *spexv1.Change) bool { return ch.GetDetail() == "shards=3" }) {
		t.Fatalf("the audit log: %v, %v", changes, err)
	}

	// The command lines still say one shard.
	c.MustStop(1)
	c.Launch(1)
	c.Launch(c.Grow())
	c.AwaitReady(1)
	c.AwaitReady(3)
	awaitSettled(t, c, 0, "the shards to spread", func(st *spexv1.GetStatusResponse) bool { return evenlySpread(st, 4, 3) })
	r.play(t, c.Client(3))
	r.check(t, c, 3)
}

// stageTrap holds the nodes that reach a stage of a split until they stop, or until it is opened.
type stageTrap struct {
	stage   string
	opened  chan struct{}
	reached chan int
}

func newStageTrap(stage string) *stageTrap {
	return &stageTrap{stage: stage, opened: make(chan struct{}), reached: make(chan int, 16)}
}

func (s *stageTrap) configure(node int, cfg *server.Config) {
	select {
	case <-s.opened:
		return
	default:
	}
	cfg.Hooks.Split = func(ctx context.Context, stage string) error {
		if stage != s.stage {
			return nil
		}
		select {
		case s.reached <- node:
		default:
		}
		select {
		case <-s.opened:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// spring asks for a split, and returns the first node that reaches the stage.
func (s *stageTrap) spring(t testing.TB, cl *client.Client, shards uint32) (node int) {
	t.Helper()
	if _, err := cl.SetShards(testContext(t), shards, false); err != nil {
		t.Fatal(err)
	}
	return s.await(t)
}

// await returns the first node that reaches the stage.
func (s *stageTrap) await(t testing.TB) (node int) {
	t.Helper()
	select {
	case node = <-s.reached:
	case <-time.After(Patience):
		t.Fatalf("no node has reached the stage %s", s.stage)
	}
	return node
}

func TestSplitGoesOnAfterACrash(t *testing.T) {
	long.InGate(t)
	for i, c := range []struct {
		stage string
		all   bool
	}{
		{"seeded", true}, {"before-propose", true}, {"applied", true}, {"cloned", true}, {"divided", true}, {"before-finish", true},
		{"before-propose", false}, {"applied", false}, {"divided", false}, {"before-finish", false},
	} {
		t.Run(fmt.Sprintf("%s,all=%t", c.stage, c.all), func(t *testing.T) {
			if i > 0 {
				long.Only(t)
			}
			inBubble(t, func(t *testing.T) { testSplitGoesOnAfterACrash(t, c.stage, c.all) })
		})
	}
}

func testSplitGoesOnAfterACrash(t *testing.T, stage string, all bool) {
	trap := newStageTrap(stage)
	c := Start(t, Options{Shards: 1, Configure: trap.configure})
	r := newRally(t, c.Client())
	r.play(t, c.Client())
	victims := []int{trap.spring(t, c.Client(), 2)}
	if all {
		victims = []int{0, 1, 2}
		time.Sleep(2 * Timing().Commit) // the followers get there too
		c.Partition()
	}
	for _, node := range victims {
		if all {
			c.MustStop(node)
		} else {
			c.Kill(node)
		}
	}
	close(trap.opened)
	if c.Heal(); !all {
		c.Split(t, 2)
		r.play(t, c.Client())
	}
	for _, node := range victims {
		c.Launch(node)
	}
	for _, node := range victims {
		c.AwaitReady(node)
	}
	c.Split(t, 2)
	r.play(t, c.Client())
	r.check(t, c, victims[0])
}

// Two of three disks are lost at a stage of a split. If the node that is left had not made the child yet, it makes it for the old
// voters. The status then asks for a second recovery.
func TestRecoverDuringASplit(t *testing.T) {
	long.Only(t)
	for stage, twice := range map[string]bool{"before-propose": false, "applied": true, "before-finish": false} {
		t.Run(stage, func(t *testing.T) { inBubble(t, func(t *testing.T) { recoverDuringASplit(t, stage, twice) }) })
	}
}

func recoverDuringASplit(t *testing.T, stage string, twice bool) {
	trap := newStageTrap(stage)
	c := Start(t, Options{Shards: 1, Configure: trap.configure})
	r := newRally(t, c.Client())
	r.play(t, c.Client())
	left := trap.spring(t, c.Client(), 2)
	time.Sleep(2 * Timing().Commit) // its catalog learns of the split too
	c.Partition()
	for node := range 3 {
		c.MustStop(node)
	}
	close(trap.opened)
	c.Heal()
	recoverAll := func() {
		if _, _, err := cluster.RecoverGroups(cluster.RecoverOptions{Dir: c.dirs[left]}); err != nil {
			t.Fatal(err)
		}
		c.Launch(left)
	}
	if recoverAll(); twice {
		time.Sleep(30 * time.Second)
		Eventually(t, "the alarm", func() bool {
			return strings.Contains(fmt.Sprint(c.Status(left).GetNodes()), "the split of shard 1 into the new shard 2 has not finished")
		})
		c.MustStop(left)
		recoverAll()
	}
	c.AwaitReady(left)
	Eventually(t, "the split to finish", func() bool { return c.Server(left).Node().ShardCount() == 2 })
	r.play(t, c.Client(left))
	r.checkHistories(t, c.Client(left))
}

// While the catalog does not route to a child, the refusals of the parent lead every request there.
func TestChildServesBeforeTheCatalogKnowsIt(t *testing.T) {
	inBubble(t, testChildServesBeforeTheCatalogKnowsIt)
}

func testChildServesBeforeTheCatalogKnowsIt(t *testing.T) {
	long.Only(t)
	trap, brake := newStageTrap("before-finish"), newBrake(0, 1, 2)
	c := Start(t, Options{Shards: 1, Configure: func(node int, cfg *server.Config) {
		trap.configure(node, cfg)
		brake.configure(node, cfg)
		cfg.JudgeBudget = Patience
		cfg.RouteBudget = Patience
	}})
	t.Cleanup(brake.release)
	cl, ctx := c.Client(), testContext(t)
	r := newRally(t, cl)
	raw := spexv1.NewInstanceServiceClient(dialNode(t, c, 1))
	apply(t, cl, pingPong("judged"))
	slow, begin := inShard(t, 2, 2, "slow", 0), requestID()
	first := mustInit(t, cl, "judged", slow, client.WithRequestID(begin))
	seal(t, cl, "judged")

	var calls sync.WaitGroup
	calls.Go(func() {
		resp, err := raw.Transition(ctx, &spexv1.TransitionRequest{Namespace: "default", Id: slow, Action: "slow", ToState: "left"})
		if err != nil || resp.GetVerdict() != verdictNot || resp.GetDuplicate() {
			t.Errorf("a step that awaited its verdict during the split: %v, %v", resp, err)
		}
	})
	moved := r.ids[7]
	calls.Go(func() { // only the log of the child gets that far
		got, err := raw.GetInstance(ctx, &spexv1.GetInstanceRequest{Namespace: "default", Id: moved, Consistency: spexv1.Consistency_CONSISTENCY_STALE, MinIndex: first.GetIndex() + 40})
		if err != nil || got.GetRead().GetShard() != 2 {
			t.Errorf("a read that waited for an index during the split: %v, %v", got, err)
		}
	})
	trap.spring(t, cl, 2)
	brake.release()
	for range 20 {
		step(t, cl, moved, "ping", "right")
		step(t, cl, moved, "pong", "left")
	}
	calls.Wait()

	if again := mustInit(t, cl, "judged", slow, client.WithRequestID(begin)); !again.GetDuplicate() || again.GetIncarnation() != first.GetIncarnation() || again.GetShard() != 2 {
		t.Fatalf("the repeated beginning got %v, and the first %v", again, first)
	}
	_, err := cl.Init(ctx, "rally", moved)
	wantReason(t, err, typesv1.Reason_REASON_INSTANCE_IDENTIFIER_ALREADY_IN_USE)
	observed := inShard(t, 2, 2, "observed", 0)
	for _, repeated := range []bool{false, true} {
		resp := step(t, cl, observed, "", "left", client.WithBegins("rally"), client.WithPosition(&client.Position{Source: "log", Major: 1}))
		if resp.GetShard() != 2 || (resp.GetEffect() == typesv1.Effect_EFFECT_BEGAN) == repeated {
			t.Fatalf("an observation, repeated=%t: %v", repeated, resp)
		}
	}
	leader := c.Leader(0, 1)
	remove := &peerv1.ChangeMembershipRequest{Target: &peerv1.Target{Group: 1}, Kind: peerv1.ChangeMembershipRequest_KIND_REMOVE, Node: c.Server((leader + 1) % 3).NodeID()}
	for node := range 3 {
		remove.ExpectedVoters = append(remove.ExpectedVoters, c.Server(node).NodeID())
	}
	if _, err := c.Server(leader).Node().ChangeMembership(ctx, remove); refusal.ReasonOf(err) != typesv1.Reason_REASON_PLACEMENT_CHANGED {
		t.Fatalf("a change of the parent's members during the split: %v", err)
	}
	for _, id := range []string{moved, slow, observed} {
		if resp, err := cl.Delete(ctx, id); err != nil || !resp.GetDeleted() {
			t.Fatalf("delete %s: %v, %v", id, resp, err)
		}
	}
	r.ids = r.ids[:7]
	r.play(t, cl)
	if layout, err := cl.Shards(ctx); err != nil || len(layout.GetShards()) != 1 || !layout.GetSplits()[0].GetBegun() {
		t.Fatalf("the split should not have finished: %v, %v", layout, err)
	}
	close(trap.opened)
	c.Split(t, 2)
	r.check(t, c, 2)
}

func TestReplicaSleepsThroughASplit(t *testing.T) {
	for _, copied := range []bool{false, true} {
		t.Run(fmt.Sprintf("copied=%t", copied), func(t *testing.T) {
			long.Only(t)
			inBubble(t, func(t *testing.T) { testReplicaSleepsThroughASplit(t, copied) })
		})
	}
}

func testReplicaSleepsThroughASplit(t *testing.T, copied bool) {
	var seeded atomic.Int32
	trap := newStageTrap("before-propose")
	c := Start(t, Options{Shards: 1, Configure: func(node int, cfg *server.Config) {
		trap.configure(node, cfg)
		if trapped := cfg.Hooks.Split; trapped == nil { // the node that has slept
			cfg.Hooks.Split = func(_ context.Context, stage string) error {
				if stage == "seeded" {
					seeded.Add(1)
				}
				return nil
			}
		}
		cfg.Hooks.Group = func(g *shard.Config) {
			if copied && g.ID != 0 {
				g.SnapshotBytes, g.TrailingBytes = 4<<10, 1
			}
		}
	}})
	r := newRally(t, c.Client())
	trap.spring(t, c.Client(), 2)
	c.Kill(2)
	close(trap.opened)
	c.Split(t, 2)
	cl := c.Client()
	r.play(t, cl)
	for i := 0; copied && i < 200; i++ { // a log keeps at least 128 entries, and a batch takes one
		r.play(t, cl)
		time.Sleep(pause)
	}
	c.Launch(2)
	c.AwaitReady(2)
	r.check(t, c, 2)
	if got, want := seeded.Load(), map[bool]int32{false: 1, true: 0}[copied]; got != want {
		t.Fatalf("the node has made %d children from its own replicas, want %d", got, want)
	}
	c.Kill(0) // now the shards need the node that slept
	r.play(t, c.Client())
}
