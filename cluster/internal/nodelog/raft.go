package nodelog

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// This file keeps the log of a healthy cluster free from what Raft says about its usual work.

// raftEvents has the messages that hashicorp/raft logs at too high a level, with a better
// level for each. Raft logs them at every first start, join, election and restart of a healthy
// cluster, and repeats them for every group while a peer is down. An operator learns
// of real trouble from gossip, from the status, and from the messages of a leader that
// loses its majority, which keep their level.
var raftEvents = map[string]slog.Level{
	"no known peers, aborting election":                   slog.LevelDebug,
	"not part of stable configuration, aborting election": slog.LevelDebug,
	"failed to get previous log":                          slog.LevelDebug,
	"previous log term mis-match":                         slog.LevelDebug,
	"appendEntries rejected, sending older logs":          slog.LevelDebug,
	"rejecting vote request since we have a leader":       slog.LevelDebug,
	"rejecting pre-vote request since we have a leader":   slog.LevelDebug,
	"duplicate requestVote from":                          slog.LevelDebug,
	"skipping application of old log":                     slog.LevelDebug, // after a snapshot from the leader
	"failed to take snapshot":                             slog.LevelDebug, // the group logs it
	"heartbeat timeout reached, starting election":        slog.LevelDebug,
	"Election timeout reached, restarting election":       slog.LevelDebug,
	"failed to appendEntries to":                          slog.LevelDebug,
	"failed to heartbeat to":                              slog.LevelDebug,
	"failed to make requestVote RPC":                      slog.LevelDebug,
	"heartbeat timeout reached, not part of a stable configuration or a non-voter, not triggering a leader election": slog.LevelDebug,
	"rejecting vote request since our last term is greater":                                                          slog.LevelDebug,
	"rejecting vote request since our last index is greater":                                                         slog.LevelDebug,
	"rejecting pre-vote request since our last term is greater":                                                      slog.LevelDebug,
	"rejecting pre-vote request since our last index is greater":                                                     slog.LevelDebug,
	"rejecting vote request since node is not in configuration":                                                      slog.LevelDebug,
	"rejecting pre-vote request since node is not in configuration":                                                  slog.LevelDebug,
}

// lostPeerText is the message of a leader about a follower that does not answer. Raft logs it several
// times for each group.
const lostPeerText = "failed to contact"

// lostPeerAgain is how long a node does not repeat that a peer is lost.
const lostPeerAgain = time.Minute

// RaftLost remembers when this node last logged that a peer is lost. All groups of a node share one. The zero value is
// ready to use.
type RaftLost struct {
	mu sync.Mutex // guards at
	at map[string]time.Time
}

// due reports whether the loss of a peer should be logged now.
func (l *RaftLost) due(r slog.Record) bool {
	if l == nil {
		return true
	}
	peer := ""
	r.Attrs(func(a slog.Attr) bool {
		if a.Key == "server-id" {
			peer = a.Value.String()
		}
		return peer == ""
	})
	l.mu.Lock()
	defer l.mu.Unlock()
	if at, logged := l.at[peer]; logged && r.Time.Sub(at) < lostPeerAgain {
		return false
	}
	if l.at == nil {
		l.at = map[string]time.Time{}
	}
	l.at[peer] = r.Time
	return true
}

// ForRaft returns a handler that passes the messages of Raft on to next. lost may be nil: then each loss of a peer is logged.
func ForRaft(next slog.Handler, lost *RaftLost) slog.Handler { return handler{next, lost} }

// handler lowers the level of the messages of Raft that are in raftEvents, and of those that repeat
// that a peer is lost.
type handler struct {
	slog.Handler
	lost *RaftLost // nil to log each loss
}

// Handle implements slog.Handler.
func (h handler) Handle(ctx context.Context, r slog.Record) error {
	level, ok := raftEvents[r.Message]
	if r.Message == lostPeerText && !h.lost.due(r) {
		level, ok = slog.LevelDebug, true
	}
	if ok && level < r.Level {
		if !h.Enabled(ctx, level) {
			return nil
		}
		r.Level = level
	}
	return h.Handler.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(attrs), h.lost}
}

// WithGroup implements slog.Handler.
func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.Handler.WithGroup(name), h.lost}
}
