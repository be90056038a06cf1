package transport

import (
	"time"

	"google.golang.org/grpc/keepalive"

	"github.com/spexio/spex/shard"
)

// MaxEntryBytes bounds the payload of one log entry. Every limit on the size of a message follows
// from it, so that whatever a group commits can also be sent.
const MaxEntryBytes = shard.MaxEntryBytes

const (
	// MaxAppendEntries is the maximum number of log entries in one AppendEntries call.
	MaxAppendEntries = shard.MaxAppendEntries
	// MaxSnapshotChunkBytes bounds the data of one message of a snapshot.
	MaxSnapshotChunkBytes = 4 * MaxEntryBytes
	// DefaultCopyRate limits how many bytes a second a server sends as snapshots. It is half of a
	// link of 1 Gbit/s, and leaves the other half for clients.
	DefaultCopyRate = 64 << 20
	// MinCopyRate is the lowest rate that can be set, in bytes a second. At a lower rate, a large
	// shard could write faster than its copy grows.
	MinCopyRate = 1 << 20
	// MaxPeerMessageBytes bounds every message between nodes: a full
	// AppendEntries with room for the headers of its entries.
	MaxPeerMessageBytes = MaxAppendEntries*MaxEntryBytes + 4*MaxEntryBytes
	// MaxRequestBytes bounds a request on the client listener. It leaves ample room for a full
	// batch of steps in which every field has its maximum length.
	MaxRequestBytes = 16 * MaxEntryBytes
	// MaxResponseBytes bounds an answer on the client listener. Clients should accept answers of
	// this size. It equals the limit between nodes because nodes forward answers.
	MaxResponseBytes = MaxPeerMessageBytes
)

const (
	// DefaultRequestTimeout is the deadline that a server sets for a request without one.
	DefaultRequestTimeout = 10 * time.Second
	// MaxPeerStreams bounds the concurrent calls on one connection between nodes. A node with the
	// maximum number of groups has fewer calls under way. A call over the limit would wait behind
	// the others.
	MaxPeerStreams = 16384
	// peerStreamWindow and peerConnWindow bound the data under way between two nodes, on one stream
	// and in all. gRPC could adapt these bounds to the network, but it would then answer each message
	// with a ping, which doubles the wake-ups of an idle node. Messages may be larger than the window.
	peerStreamWindow = 1 << 20
	peerConnWindow   = 16 << 20
)

const (
	keepaliveTime    = 10 * time.Second
	keepaliveTimeout = 5 * time.Second
	// keepaliveMinTime is the shortest interval between probes that servers tolerate. The clients
	// of Spex probe less often.
	keepaliveMinTime = 5 * time.Second
)

// ClientKeepalive returns how the side that opened a connection probes it. That side notices within
// 15 seconds that a peer vanished without closing the connection.
func ClientKeepalive() keepalive.ClientParameters {
	return keepalive.ClientParameters{Time: keepaliveTime, Timeout: keepaliveTimeout, PermitWithoutStream: true}
}

// ServerKeepalive returns how the side that accepted a connection probes it.
func ServerKeepalive() keepalive.ServerParameters {
	return keepalive.ServerParameters{Time: keepaliveTime, Timeout: keepaliveTimeout}
}

// ServerKeepalivePolicy returns which probes a server tolerates from its clients.
func ServerKeepalivePolicy() keepalive.EnforcementPolicy {
	return keepalive.EnforcementPolicy{MinTime: keepaliveMinTime, PermitWithoutStream: true}
}

// Timing holds the deadlines of the calls that a node makes to its peers. A zero field means its
// default.
type Timing struct {
	// Heartbeat bounds one heartbeat of a leader. It should be well below Raft's heartbeat timeout,
	// so that a lost heartbeat can be repeated. Default 500 ms.
	Heartbeat time.Duration
	// Beat is the longest pause between two heartbeats of a group for which a heartbeat waits for those
	// of other groups, so that they travel together. It should be shorter than the pauses that Raft
	// makes itself, which are up to a fifth of its heartbeat timeout. Default 0: no heartbeat waits.
	Beat time.Duration
	// AppendEntries bounds one replication call, which includes the write to
	// the follower's disk. Default 5 s.
	AppendEntries time.Duration
	// Vote bounds RequestVote, RequestPreVote and TimeoutNow. Default 2 s.
	Vote time.Duration
	// SnapshotProgress bounds the time that one chunk of a snapshot may take, on both sides,
	// whatever the size of the whole snapshot. Default 10 s.
	SnapshotProgress time.Duration
	// SnapshotInstall bounds the time from the last chunk to the answer, in which the receiver
	// restores its state. Default 5 min.
	SnapshotInstall time.Duration
	// Request bounds a call of the peer service whose context has no deadline,
	// on both sides. Default DefaultRequestTimeout.
	Request time.Duration
	// Connect bounds one attempt to connect. Default 2 s.
	Connect time.Duration
	// ConnectBackoff bounds the pause between two attempts. The first pause is a tenth of it.
	// A connection that leads to the wrong node is closed after the whole pause. Default 500 ms.
	ConnectBackoff time.Duration
}

func (t Timing) withDefaults() Timing {
	set := func(d *time.Duration, def time.Duration) {
		if *d <= 0 {
			*d = def
		}
	}
	set(&t.Heartbeat, 500*time.Millisecond)
	set(&t.AppendEntries, 5*time.Second)
	set(&t.Vote, 2*time.Second)
	set(&t.SnapshotProgress, 10*time.Second)
	set(&t.SnapshotInstall, 5*time.Minute)
	set(&t.Request, DefaultRequestTimeout)
	set(&t.Connect, 2*time.Second)
	set(&t.ConnectBackoff, 500*time.Millisecond)
	return t
}
