package inproc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// pager reads a list one page at a time.
type pager struct {
	req   *spexv1.ListInstancesRequest
	want  []string
	got   []string
	ended bool
}

func (p *pager) read(t testing.TB, from spexv1.InstanceServiceClient) {
	t.Helper()
	if p.ended {
		return
	}
	page, err := from.ListInstances(testContext(t), p.req)
	if err != nil || len(page.GetFailures()) > 0 {
		t.Fatalf("%v: %v, %v", p.req, err, page.GetFailures())
	}
	for _, in := range page.GetInstances() {
		p.got = append(p.got, in.GetId())
	}
	p.req.PageToken, p.ended = page.GetNextPageToken(), page.GetNextPageToken() == ""
}

// beginLeftAndRight begins instances one after the other, and has every third one take its step.
func beginLeftAndRight(t testing.TB, cl *client.Client, n int) (all, left, right []string) {
	apply(t, cl, &typesv1.Specification{Name: "sides", FirstModel: typesv1.FirstModel_FIRST_MODEL_LEARNED, Transitions: edges(t, "left -ping-> right")})
	for i := range n {
		id := fmt.Sprintf("i%02d", i)
		time.Sleep(time.Millisecond) // advances the bubble's clock
		mustInit(t, cl, "sides", id)
		if all = append(all, id); i%3 == 0 {
			step(t, cl, id, "ping", "right")
			right = append(right, id)
		} else {
			left = append(left, id)
		}
	}
	return all, left, right
}

// TestListsAcrossSplits: lists whose pages come from changing nodes while two shards become five have each instance once, and
// the counts are the same at every moment. One node sleeps through the first split.
func TestListsAcrossSplits(t *testing.T) {
	long.Only(t)
	inBubble(t, testListsAcrossSplits)
}

func testListsAcrossSplits(t *testing.T) {
	begun, unpublished := newStageTrap("before-propose"), newStageTrap("before-finish")
	c := Start(t, Options{Shards: 2, Configure: func(node int, cfg *server.Config) {
		begun.configure(node, cfg)
		first := cfg.Hooks.Split
		unpublished.configure(node, cfg)
		second := cfg.Hooks.Split
		cfg.Hooks.Split = func(ctx context.Context, stage string) error {
			return errors.Join(first(ctx, stage), second(ctx, stage))
		}
	}})
	cl := c.Client(0, 1)
	all, left, right := beginLeftAndRight(t, cl, 60)
	stuck := slices.Clone(left)
	for i := range 9 { // held steps: of identifiers without an instance, and of instances that have finished
		for _, id := range []string{fmt.Sprint("h", i), right[i]} {
			step(t, cl, id, "ping", "right", client.WithAfter(requestID()))
			stuck = append(stuck, id)
		}
	}
	awaitAgreement(t, c, 0)
	latest := slices.Clone(all)
	slices.Reverse(latest)
	const stale = spexv1.Consistency_CONSISTENCY_STALE
	sleeper := &pager{req: &spexv1.ListInstancesRequest{PageSize: 3, Consistency: stale}, want: all}
	pagers := []*pager{
		{req: &spexv1.ListInstancesRequest{PageSize: 3}, want: all},
		{req: &spexv1.ListInstancesRequest{PageSize: 3, Consistency: stale}, want: all},
		{req: &spexv1.ListInstancesRequest{PageSize: 1, Where: `state == "right"`}, want: right},
		{req: &spexv1.ListInstancesRequest{PageSize: 3, StuckNanos: 1}, want: stuck},
		{req: &spexv1.ListInstancesRequest{PageSize: 5, Order: spexv1.InstanceOrder_INSTANCE_ORDER_CREATED, Paged: true}, want: latest},
		{req: &spexv1.ListInstancesRequest{PageSize: 5, Order: spexv1.InstanceOrder_INSTANCE_ORDER_UPDATED, Paged: true, Consistency: stale}, want: latest},
	}
	var nodes []spexv1.InstanceServiceClient
	for node := range 3 {
		nodes = append(nodes, spexv1.NewInstanceServiceClient(dialNode(t, c, node)))
	}
	readAll := func(node int) {
		for _, p := range pagers {
			p.read(t, nodes[node])
		}
	}
	readAll(2)
	begun.spring(t, cl, 3) // no split begins while a replica is away
	c.Partition([]int{0, 1}, []int{2})
	readAll(0)
	stop := keepCounting(t, cl, len(left), len(right))
	close(begun.opened)
	unpublished.await(t) // the new shard serves, and no catalog has its slots
	for turn := range 6 {
		readAll(turn % 2)
	}
	close(unpublished.opened)
	sleeper.read(t, nodes[2]) // its replicas and its catalog know no split
	if err := cl.AwaitShards(testContext(t), nil); err != nil {
		t.Fatal(err)
	}
	readAll(0)
	sleeper.read(t, nodes[2])
	c.Heal()
	c.Split(t, 5)
	readAll(0)
	if stop() == 0 {
		t.Error("nothing was counted while the shards split")
	}
	awaitAgreement(t, c, 2)
	pagers = append(pagers, sleeper)
	for turn := 2; slices.ContainsFunc(pagers, func(p *pager) bool { return !p.ended }); turn++ {
		readAll(turn % 3)
	}
	for _, p := range pagers {
		if !p.req.GetPaged() {
			p.got, p.want = slices.Sorted(slices.Values(p.got)), slices.Sorted(slices.Values(p.want))
		}
		if !slices.Equal(p.got, p.want) {
			t.Errorf("%v:\n got %v\nwant %v", p.req, p.got, p.want)
		}
	}

	var shards []uint32
	for in, err := range cl.List(testContext(t), client.ListFilter{PageSize: 7}) {
		if err != nil {
			t.Fatal(err)
		}
		shards = append(shards, in.GetShard())
	}
	if len(shards) != len(all) || !slices.IsSorted(shards) || shards[len(shards)-1] != 5 {
		t.Errorf("a list that begins after the splits is not ordered by shard: %v", shards)
	}
}

// keepCounting checks the counts again and again, until stop is called. stop returns how often it did.
func keepCounting(t testing.TB, cl *client.Client, left, right int) (stop func() int) {
	ctx, cancel := context.WithCancel(testContext(t))
	var work sync.WaitGroup
	checked := 0
	work.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
			counts, err := cl.Count(ctx, client.CountFilter{Stale: checked%2 == 0})
			if ctx.Err() != nil {
				return
			}
			s := counts.GetStates()
			if checked++; err != nil || len(s) != 2 || s[0].State != "left" || int(s[0].Instances) != left || int(s[1].Instances) != right {
				t.Errorf("counted %v, %v", counts, err)
				return
			}
		}
	})
	stop = func() int {
		cancel()
		work.Wait()
		return checked
	}
	t.Cleanup(func() { stop() })
	return stop
}

// TestDeletionAcrossSplits: a shard is split twice after it has chosen instances, and before it deletes them.
func TestDeletionAcrossSplits(t *testing.T) { inBubble(t, testDeletionAcrossSplits) }

func testDeletionAcrossSplits(t *testing.T) {
	chosen, split := make(chan int, 1), make(chan struct{})
	var first sync.Once
	c := Start(t, Options{Nodes: 1, Shards: 1, Configure: func(_ int, cfg *server.Config) {
		cfg.RouteBudget = time.Minute
		cfg.Hooks.Delete = func(matched []*fsm.InstanceView) {
			first.Do(func() {
				chosen <- len(matched)
				<-split
			})
		}
	}})
	cl := c.Client()
	_, left, right := beginLeftAndRight(t, cl, 30)
	var work sync.WaitGroup
	work.Go(func() {
		d, err := cl.DeleteMatching(testContext(t), client.DeleteFilter{Where: `state == "left"`})
		if err != nil || int(d.Matched) != len(left) || d.Deleted != d.Matched || d.MovedOn != 0 {
			t.Errorf("of %d instances: %+v, %v", len(left), d, err)
		}
	})
	func() {
		defer close(split)
		if n := <-chosen; n != len(left) {
			t.Errorf("the shard chose %d instances", n)
		}
		c.Split(t, 3)
	}()
	work.Wait()
	if got, failures := selected(t, cl, client.ListFilter{}); !slices.Equal(got, right) || len(failures) > 0 {
		t.Errorf("%v remain, %v", got, failures)
	}
}
