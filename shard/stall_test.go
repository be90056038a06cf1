package shard

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
)

// wantStalled checks that a replica is stalled on that wait.
func wantStalled(t *testing.T, n *testNode, wait applyWait) {
	t.Helper()
	if got := n.group.Status().Stalled; !strings.HasSuffix(got, applyWaits[wait]) {
		t.Errorf("%s: stalled is %q, want that it waits for %s", n.id, got, applyWaits[wait])
	}
}

func wantNoStall(t *testing.T, n *testNode, when string) {
	t.Helper()
	if got := n.group.Status().Stalled; got != "" {
		t.Errorf("%s, %s: stalled is %q", n.id, when, got)
	}
}

// tryPropose proposes a value, and waits for it for a second.
func tryPropose(t *testing.T, n *testNode, value string) error {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, err := n.group.Propose(ctx, commands(value)[0])
	return err
}

func TestTenSecondsOnOneEntryAreAStall(t *testing.T) {
	bubble(t, func(t *testing.T) {
		n := newFormed(t, nil, "a").leader()
		time.Sleep(time.Minute)
		wantNoStall(t, n, "idle")
		release := n.machine.hold()
		go func() { _ = tryPropose(t, n, "held") }()
		time.Sleep(9 * time.Second)
		wantNoStall(t, n, "after nine seconds")
		time.Sleep(2 * time.Second)
		wantStalled(t, n, waitMachine)
		release()
		time.Sleep(time.Second)
		wantNoStall(t, n, "after the release")
	})
}

func TestErrorsOfAStalledReplicaSayWhatItWaitsFor(t *testing.T) {
	bubble(t, func(t *testing.T) {
		n := newFormed(t, nil, "a").leader()
		defer n.machine.hold()()
		if err := tryPropose(t, n, "first"); err == nil || strings.Contains(err.Error(), "behind") {
			t.Errorf("after a second: %v", err)
		}
		time.Sleep(applyPatience)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, readErr := n.group.ReadIndex(ctx)
		for _, err := range []error{readErr, tryPropose(t, n, "second")} {
			if err == nil || !strings.Contains(err.Error(), applyWaits[waitMachine]) {
				t.Errorf("during the stall: %v", err)
			}
		}
	})
}

func TestAWaitForACheckpointIsAStall(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newStateCluster(t, feature.Disk, nil, "a")
		n, well := c.form(), make(chan struct{})
		c.snapshot(n)
		c.disks[n.id].setHook(func(errorfs.Op) error {
			<-well
			return nil
		})
		var err error
		for i := 1000; err == nil && i < 1100; i++ {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err = n.group.Propose(ctx, beginOrder(i))
			cancel()
		}
		time.Sleep(applyPatience)
		wantStalled(t, n, waitRoom)
		close(well)
		c.write(n, 1)
		wantNoStall(t, n, "after the checkpoint")
	})
}

// delayedMachine takes so long for each entry, for pinning a snapshot, and for restoring its first one.
type delayedMachine struct {
	Machine
	apply, pin, restore time.Duration
}

func (m *delayedMachine) Apply(index uint64, data []byte) ([]machine.Result, error) {
	time.Sleep(m.apply)
	return m.Machine.Apply(index, data)
}

func (m *delayedMachine) Snapshot() machine.Snapshot {
	time.Sleep(m.pin)
	return m.Machine.Snapshot()
}

func (m *delayedMachine) Restore(r io.Reader) error {
	time.Sleep(m.restore)
	m.restore = 0 // the leader loses its patience, and may send the snapshot again
	return m.Machine.Restore(r)
}

// No entry is applied while a snapshot is pinned.
func TestASnapshotThatHoldsEntriesUpIsAStall(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newFormed(t, func(cfg *Config) { cfg.Machine = &delayedMachine{Machine: cfg.Machine, pin: 2 * applyPatience} }, "a")
		n := c.leader()
		c.put(n, "x")
		go func() { _ = n.group.Snapshot(t.Context()) }()
		time.Sleep(applyPatience + time.Second)
		wantStalled(t, n, waitMachine)
		time.Sleep(applyPatience)
		wantNoStall(t, n, "after the snapshot")
	})
}

// A follower that returns works for a minute without a pause: on a backlog of slow entries, or on a snapshot.
func TestLongWorkThatGoesOnIsNoStall(t *testing.T) {
	for name, slow := range map[string]delayedMachine{"backlog": {apply: applyPatience - time.Second}, "copy": {restore: time.Minute}} {
		bubble(t, func(t *testing.T) {
			returned := false
			c := newFormed(t, func(cfg *Config) {
				if returned {
					cfg.Machine = &delayedMachine{Machine: cfg.Machine, apply: slow.apply, restore: slow.restore}
				}
			}, "a", "b", "c")
			leader := c.leader()
			away, values := c.others(leader.id)[0], numbered("v", 7)
			c.crash(away)
			for _, value := range values {
				c.put(leader, value)
			}
			if slow.restore > 0 {
				if err := leader.group.Snapshot(t.Context()); err != nil {
					t.Fatal(err)
				}
				if err := leader.stores.Logs.DeleteRange(1, leader.group.Status().Applied-1); err != nil {
					t.Fatal(err)
				}
			}
			returned = true
			n := c.start(away)
			c.heal()
			seconds := 0
			for ; len(n.machine.values()) < len(values) && seconds < 600; seconds++ {
				time.Sleep(time.Second)
				wantNoStall(t, n, name)
			}
			if seconds < 60 || seconds == 600 {
				t.Errorf("%s: the follower has worked for %d seconds", name, seconds)
			}
		})
	}
}
