package inproc

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/node/memwatch"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/shard/store"
)

// TestANodeWithoutMemoryRefusesNewInstances: when a node has nearly no memory left, all shards that it holds
// refuse new instances, whoever leads them. Everything else goes on. Once instances are deleted and there is
// room, the refusals end.
func TestANodeWithoutMemoryRefusesNewInstances(t *testing.T) {
	inBubble(t, testANodeWithoutMemoryRefusesNewInstances)
}

func testANodeWithoutMemoryRefusesNewInstances(t *testing.T) {
	long.Only(t)
	var free [3]atomic.Uint64 // in percent
	c := Start(t, Options{Configure: func(node int, cfg *server.Config) {
		free[node].Store(50)
		cfg.Memory = memwatch.Config{Limits: memwatch.DefaultLimits(), Measure: func() (store.Usage, error) {
			return store.Usage{FreeBytes: free[node].Load() << 20, TotalBytes: 100 << 20}, nil
		}}
	}})
	cl := c.Client()
	apply(t, cl, pingPong("ram"))
	mustInit(t, cl, "ram", "ram-1")
	mustInit(t, cl, "ram", "ram-2")
	free[1].Store(15)
	id := c.Server(1).NodeID()
	refused := func(err error) bool {
		t.Helper()
		if err == nil {
			return false
		}
		var e *client.Error
		if !errors.As(err, &e) || !errors.Is(err, client.ErrMemory) || !e.NotApplied {
			t.Fatalf("refused for another reason: %v", err)
		}
		if !strings.Contains(e.Error(), "node "+id+" has only 15 of 100 MiB") || !strings.Contains(e.Error(), "give the node more memory") {
			t.Fatalf("the error does not say which node is short of memory and what to do: %v", err)
		}
		return true
	}
	n := 2
	Eventually(t, "refusals by every shard", func() bool {
		time.Sleep(time.Second) // an attempt that comes too early makes 60 instances
		all := true
		for range 20 { // over all shards
			n++
			_, err := cl.Init(testContext(t), "ram", fmt.Sprintf("ram-%d", n))
			all = refused(err) && all
			_, err = cl.Mock(testContext(t), "ram", fmt.Sprintf("mock-%d", n), "left")
			all = refused(err) && all
			_, err = cl.Transition(testContext(t), fmt.Sprintf("adopted-%d", n), "", "left", client.WithAdopt("ram"))
			all = refused(err) && all
		}
		return all
	})
	for _, node := range c.Status(0).GetNodes() {
		want := typesv1.MemoryLevel_MEMORY_LEVEL_OK
		if node.GetId() == id {
			want = typesv1.MemoryLevel_MEMORY_LEVEL_STOP
		}
		if got := node.GetMemory().GetLevel(); got != want {
			t.Errorf("the memory level of %s is %v, want %v", node.GetName(), got, want)
		}
	}
	if _, err := cl.Transition(testContext(t), "ram-1", "ping", "right"); err != nil {
		t.Errorf("a step: %v", err)
	}
	if _, err := cl.Transition(testContext(t), "ram-2", "", "right", client.WithAdopt("ram")); err != nil {
		t.Errorf("a step that need not adopt its instance: %v", err)
	}
	apply(t, cl, pingPong("ram-more"))
	free[1].Store(5)
	Eventually(t, "refusals of steps", func() bool {
		_, err := cl.Transition(testContext(t), "ram-1", "pong", "left")
		return errors.Is(err, client.ErrMemory)
	})
	if _, err := cl.Get(testContext(t), "ram-1"); err != nil {
		t.Errorf("a read: %v", err)
	}
	if _, err := cl.Delete(testContext(t), "ram-2"); err != nil {
		t.Errorf("a deletion: %v", err)
	}
	if _, err := cl.Transition(testContext(t), "ram-1", "", "", client.WithForget()); err != nil {
		t.Errorf("a deletion by a step: %v", err)
	}
	free[1].Store(50)
	Eventually(t, "new instances", func() bool {
		n++
		_, err := cl.Init(testContext(t), "ram", fmt.Sprintf("ram-%d", n))
		return err == nil
	})
	awaitAgreement(t, c, 1)
}
