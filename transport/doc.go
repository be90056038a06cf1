// Package transport has everything in Spex that speaks gRPC: the public API with its limits and
// error details, the service between nodes (forwarding, questions to voters, forming and joining a
// cluster), and Raft's messages on the same connections.
//
// Clients and nodes use separate listeners. Every call has a deadline. Every message has a size
// limit, which follows from the size of a log entry (limits.go). Every error has a detail with a
// reason (errors.go), so that no caller must compare texts.
//
// # Messages between nodes
//
// Each node has one connection to each other node. On it, one stream, the link, carries the heartbeats, votes and log
// entries of all groups: what waits while a message is being sent leaves together in the next one. Three things keep
// groups from delaying each other. The receiver responds to heartbeats at once, and waits for everything else in a
// goroutine of its own. Requests of more than 64 KiB, and all requests while 256 KiB wait, are ordinary calls, which
// gRPC sends in turns. Snapshots have a limited rate.
//
// The receiver checks the sender, the receiver and the cluster with every message. After a failed call, the sender asks
// which node is at the other end, and closes a connection that leads to the wrong one (peer_identity.go).
//
// A node that cannot connect to a peer may send all its calls through a third node (peer_relay.go). The relay passes on
// only the methods of its own peer server, only to nodes of its cluster, and never to another relay.
//
// An idle node spends its processor time on waking up, not on the work that follows. So heartbeats wait for those of
// other groups (Timing.Beat), for as long as the pauses between Raft's heartbeats last anyway, and the groups look
// after their leaders at common moments. shard.quietTransport makes Raft skip its own random pause before a heartbeat,
// and holds back the commit index that Raft repeats to a follower who has it already. The first write after some quiet
// seconds pays for that with one round trip without a sync. Longer timeouts for quiet groups would save more, but the
// leader's lease cannot be changed while a group runs.
package transport
