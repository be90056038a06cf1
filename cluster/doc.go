// Package cluster implements one node of a Spex cluster. The catalog places shards on the
// node, and each shard runs as a Raft group. The node finds its cluster first: package
// bootstrap forms or joins one, and package gossip finds the other nodes.
//
// A Node serves the public API (transport.Backend) and the other nodes
// (PeerHandler). A request about an instance goes to the leader of the
// instance's shard, at most one hop away: a node that does not lead answers
// with the leader it knows, and the node that received the request tries that leader.
//
// The parts of a Node are the packages in the folder internal, and replicaSet; node_parts.go gives them what they need.
// The files api_*.go serve the public API, and peer_*.go serve other nodes.
//
// # Who decides what
//
// Gossip reports which nodes exist, and decides nothing. The ring proposes placements. The
// catalog decides on them, and every node has a replica of the catalog. Which replicas a
// shard really has is determined by the Raft configuration of the shard.
//
// # Leader work
//
// Besides serving requests, the leader of a shard judges the steps that await a
// verdict (judge.go). It also keeps the shard and the catalog in step: it sends
// learned steps to the catalog, and installs models and their modes on the shard
// (sync.go). Both tasks compare the states of the machines, so they can miss events
// without harm, and both may propose the same command twice.
//
// # Replicas that are lost, or return
//
// A server that lost its disk is a new node, because a voter that has forgotten what it acknowledged could lose it for
// all. If a node deletes its replica of a shard and gets a new one later, the new one does not know what the old one
// acknowledged, or for whom it voted. A leader or a candidate that was cut off in between might still count on it. So
// the node's log store remembers the deletion and the term. The new replica begins in that term, obeys no earlier
// leader, and neither votes nor asks for votes before it has caught up. A replica that is new to its node votes at
// once: shards are formed by such votes.
package cluster
