package shard

import (
	"cmp"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// lagHeartbeats is for how many heartbeat timeouts a follower may lack a committed entry, or be silent, before it counts as behind.
const lagHeartbeats = 2

// Laggard is a member that does not keep up with its leader. The group cannot commit with its vote.
type Laggard struct {
	Node string
	// Why is a clause for people, such as "it receives a copy".
	Why string
	// Stuck is set if the member makes no progress, and so will not catch up by itself.
	Stuck bool
}

// laggards finds the followers that do not keep up. Raft itself does not tell: a follower that responds to heartbeats looks
// healthy, whatever its log lacks. It is safe for concurrent use.
type laggards struct {
	patience time.Duration

	mu sync.Mutex // guards the fields below, and those of each progress
	// term is the term that by is about.
	term uint64
	by   map[raft.ServerID]*progress
}

// progress is how a follower keeps up. A time is zero while the leader waits for nothing of that kind.
type progress struct {
	// asked is when the oldest heartbeat without a response was sent.
	asked time.Time
	// owed is an entry that the follower has not confirmed, and since is when it was known to be committed.
	owed  uint64
	since time.Time
	// refused is set if the last entries did not reach the follower's log.
	refused bool
	// copying is set from the moment at which the follower needs a copy until it has caught up. obstacle keeps the copy, or entries, from it.
	copying  bool
	obstacle string
}

func newLaggards(timing Timing) *laggards {
	return &laggards{patience: lagHeartbeats * timing.Heartbeat, by: map[raft.ServerID]*progress{}}
}

// note changes the progress of a follower, unless the news is from an earlier term.
func (l *laggards) note(id raft.ServerID, term uint64, change func(*progress)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if term < l.term {
		return
	} else if term > l.term {
		l.term = term
		clear(l.by)
	}
	if l.by[id] == nil {
		l.by[id] = &progress{}
	}
	change(l.by[id])
}

// blocked records why a follower cannot get the copy that it needs.
func (l *laggards) blocked(id raft.ServerID, term uint64, obstacle string) {
	l.note(id, term, func(p *progress) { p.copying, p.obstacle = true, obstacle })
}

// list returns those of the members that do not keep up with this node as the leader of a term.
func (l *laggards) list(term uint64, members []string) (list []Laggard) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, p := range l.by {
		if why, stuck := p.describe(l.patience); why != "" && term == l.term && slices.Contains(members, string(id)) {
			list = append(list, Laggard{string(id), why, stuck})
		}
	}
	slices.SortFunc(list, func(a, b Laggard) int { return cmp.Compare(a.Node, b.Node) })
	return list
}

func (p *progress) describe(patience time.Duration) (why string, stuck bool) {
	late := func(t time.Time) bool { return !t.IsZero() && time.Since(t) > patience }
	switch {
	case late(p.asked):
		return "it does not respond to its leader", true
	case p.obstacle != "":
		return p.obstacle, true
	case p.copying:
		return "it gets a copy", false
	case late(p.since) && p.refused:
		return "it takes no entries from its leader: see the logs of both nodes", true
	case late(p.since):
		return "it takes entries more slowly than they are written", false
	}
	return "", false
}

// sent records a message that compares logs, and may have entries.
func (p *progress) sent(req *raft.AppendEntriesRequest) {
	if p.since.IsZero() {
		p.owed, p.since = req.LeaderCommitIndex, time.Now()
	}
}

// confirmed records that the follower has the log up to the end of a message.
func (p *progress) confirmed(req *raft.AppendEntriesRequest) {
	p.refused, p.obstacle = false, ""
	switch has := req.PrevLogEntry + uint64(len(req.Entries)); {
	case has >= req.LeaderCommitIndex:
		p.since, p.copying = time.Time{}, false
	case has >= p.owed:
		p.owed, p.since, p.copying = req.LeaderCommitIndex, time.Now(), false
	}
}

// laggardTransport shows the messages of a leader to laggards.
type laggardTransport struct {
	raft.Transport
	laggards *laggards
}

// AppendEntries implements raft.Transport.
func (t laggardTransport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	heartbeat := len(req.Entries) == 0 && req.PrevLogEntry == 0
	t.laggards.note(id, req.Term, func(p *progress) {
		if !heartbeat {
			p.sent(req)
		} else if p.asked.IsZero() {
			p.asked = time.Now()
		}
	})
	err := t.Transport.AppendEntries(id, addr, req, resp)
	t.laggards.note(id, req.Term, func(p *progress) {
		if err == nil {
			p.asked = time.Time{}
		}
		if !heartbeat && err == nil && resp.Success {
			p.confirmed(req)
		} else if !heartbeat {
			p.refused = true
		}
		if full := (*refusal.Error)(nil); errors.As(err, &full) && full.Reason == typesv1.Reason_REASON_DISK_SPACE {
			p.obstacle = full.Message
		}
	})
	return err
}

// InstallSnapshot implements raft.Transport.
func (t laggardTransport) InstallSnapshot(id raft.ServerID, addr raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	t.laggards.note(id, req.Term, func(p *progress) { p.copying = true })
	err := t.Transport.InstallSnapshot(id, addr, req, resp, data)
	t.laggards.note(id, req.Term, func(p *progress) {
		if p.obstacle = ""; err != nil {
			p.obstacle = "it needs a copy, and the last one failed: " + err.Error()
		}
	})
	return err
}
