package shard

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// scriptedFollower responds to each message as the test says.
type scriptedFollower struct {
	raft.Transport
	accepts bool
	err     error
}

func (f *scriptedFollower) AppendEntries(_ raft.ServerID, _ raft.ServerAddress, _ *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	resp.Success = f.accepts
	return f.err
}

func (f *scriptedFollower) InstallSnapshot(raft.ServerID, raft.ServerAddress, *raft.InstallSnapshotRequest, *raft.InstallSnapshotResponse, io.Reader) error {
	return f.err
}

func TestWhoIsBehind(t *testing.T) {
	broken := errors.New("connection reset")
	// Each message is followed by a third of the patience. It ends at the entry has, while the leader has committed commit. A heartbeat
	// has neither.
	type message struct {
		snapshot    bool
		has, commit uint64
		refused     bool
		err         error
	}
	times := func(n int, each func(i uint64) message) (list []message) {
		for i := range uint64(n) {
			list = append(list, each(i))
		}
		return list
	}
	for name, c := range map[string]struct {
		messages []message
		why      string
		stuck    bool
	}{
		"idle":                      {times(9, func(uint64) message { return message{} }), "", false},
		"always a moment behind":    {times(9, func(i uint64) message { return message{has: 10 + 10*i, commit: 20 + 10*i} }), "", false},
		"falls further behind":      {times(20, func(i uint64) message { return message{has: 10 + i, commit: 20 + 10*i} }), "more slowly", false},
		"misses one message":        {[]message{{has: 10, commit: 9, err: broken}}, "", false},
		"silent":                    {times(4, func(uint64) message { return message{err: broken} }), "does not respond", true},
		"responds, and takes none":  {times(4, func(uint64) message { return message{has: 10, commit: 9, refused: true} }), "takes no entries", true},
		"heartbeats mend nothing":   {append([]message{{has: 10, commit: 9, refused: true}}, times(4, func(uint64) message { return message{} })...), "takes no entries", true},
		"its copy fails":            {[]message{{snapshot: true, err: broken}}, "connection reset", true},
		"has its copy, and no more": {[]message{{snapshot: true}}, "gets a copy", false},
		"caught up after its copy":  {[]message{{snapshot: true, err: broken}, {snapshot: true}, {has: 30, commit: 30}}, "", false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, follower := newLaggards(LAN()), &scriptedFollower{}
				trans := laggardTransport{follower, l}
				for _, m := range c.messages {
					follower.accepts, follower.err = !m.refused, m.err
					var err error
					if m.snapshot {
						err = trans.InstallSnapshot("b", "b", &raft.InstallSnapshotRequest{Term: 3}, &raft.InstallSnapshotResponse{}, nil)
					} else {
						err = trans.AppendEntries("b", "b", &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: m.has, LeaderCommitIndex: m.commit}, &raft.AppendEntriesResponse{})
					}
					if !errors.Is(err, m.err) {
						t.Fatalf("the transport returns %v, want %v", err, m.err)
					}
					time.Sleep(l.patience / 3)
				}
				var got Laggard
				for _, got = range l.list(3, []string{"a", "b"}) {
				}
				if (got.Why == "") != (c.why == "") || !strings.Contains(got.Why, c.why) || got.Stuck != c.stuck {
					t.Errorf("got %+v, want %q and stuck=%t", got, c.why, c.stuck)
				}
				if len(l.list(4, []string{"b"}))+len(l.list(3, []string{"a"})) > 0 {
					t.Error("the follower is behind in another term, or after its removal")
				}
			})
		})
	}
}
