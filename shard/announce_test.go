package shard

import (
	"context"
	"testing"
	"time"
)

// Followers of an idle group apply a write at once if the leader announces it, and a read does not wait for the
// announcement's own commit.
func TestAnnouncedWritesArriveAtOnce(t *testing.T) {
	for _, announce := range []bool{false, true} {
		bubble(t, func(t *testing.T) {
			c := newFormed(t, func(cfg *Config) { cfg.Announce = announce }, "a", "b", "c")
			leader := c.leader()
			follower := c.nodes[c.others(leader.id)[0]]
			worst := time.Duration(0)
			for range 5 {
				time.Sleep(10 * time.Second)
				begin := time.Now()
				index := c.put(leader, "x").Index
				for _, id := range c.others(leader.id) {
					if err := c.nodes[id].group.WaitApplied(context.Background(), index); err != nil {
						t.Fatal(err)
					}
				}
				worst = max(worst, time.Since(begin))
				time.Sleep(time.Millisecond)
				begin = time.Now()
				read, err := leader.group.ReadIndex(context.Background())
				if err != nil {
					t.Fatal(err)
				}
				if err := follower.group.WaitApplied(context.Background(), read); err != nil || read != index {
					t.Errorf("a read is at index %d after the write %d: %v", read, index, err)
				}
				if took := time.Since(begin); announce && took >= LAN().Commit {
					t.Errorf("a read waits for %v", took)
				}
			}
			if announce != (worst < LAN().Commit) {
				t.Errorf("announced %t: a follower has a write only after %v", announce, worst)
			}
		})
	}
}

// Raft may end before the machine gets an announcement that is committed, and then never answers it. The group
// closes all the same.
func TestAnAnnouncementDoesNotHoldUpClose(t *testing.T) {
	bubble(t, func(t *testing.T) {
		for range 10 { // Raft forgets the announcement in one of two rounds
			c := newFormed(t, func(cfg *Config) { cfg.Announce = true }, "a")
			leader := c.leader()
			time.Sleep(time.Second)
			gate := make(chan struct{})
			leader.machine.mu.Lock()
			leader.machine.gate = gate
			leader.machine.mu.Unlock()
			go func() { _, _ = leader.group.Propose(context.Background(), put("x")) }()
			time.Sleep(time.Second)
			leader.group.written.Set()
			time.AfterFunc(30*time.Second, func() { close(gate) }) // Raft has begun to end by then
			c.stopGroup(leader.group)
		}
	})
}
