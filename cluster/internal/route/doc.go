// Package route brings a request to the replica that can respond: it finds the shard of an identifier and the leader of a group,
// follows splits, and retries while leadership moves. A [Surveyor] asks the nodes who leads a group, and who is behind.
//
// # Finding the leader
//
// A router asks the leader that its own replica knows, else the one that the newest response or hint named, else the
// replicas in turn. A node that begins to lead a shard spreads a hint with its term by gossip. Hints help when the old
// leader hangs, and the request came to a node without a replica. They can be lost, so a router whose request gets no
// response also asks the other replicas.
package route
