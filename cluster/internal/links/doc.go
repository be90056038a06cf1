// Package links finds out which nodes can call which, and acts on it.
//
// A firewall blocks connections in one direction, or between two nodes only. Raft does not notice that a leader cannot be
// called: the leader opens its connections itself, and gets its responses on them. So in each round a node calls all others,
// and each responds with the nodes that it can call. From that a node decides four things:
//
//   - It calls a peer through a third node, if only the direct calls fail. That covers all calls, Raft's too, so the
//     peer's replicas keep up. A call passes one relay at most.
//   - It hands over the leadership of a group in which a majority of the voters cannot call it.
//   - It accepts no leadership of such a group, or of one in which it cannot call a majority.
//   - It is not ready while it is cut off from the catalog's leader, in either direction, and the majority is not. The same
//     goes while it cannot call a shard's leader that the catalog's leader can call.
//
// # Why a healthy or busy cluster is left alone
//
// Silence alone moves no leadership and ends no readiness: it may mean that the others are down, or that this node is
// slow. Each needs a statement of a node that runs, repeated for several rounds in a row. Rounds are counted instead of time,
// so a process that was paused loses one round.
//
// The catalog's leader is always ready as far as this package is concerned, and without such a leader every node is. So
// the nodes never leave a load balancer all together. Only a check that asks for it fails on silence; see Watch.InMinority.
//
// Nothing here concerns safety. The receiver checks a relayed call like a direct one, and Raft decides each transfer.
package links
