// Package plan decides how the replicas of a cluster move from where they are to where they belong,
// with one safe change of one group at a time.
//
// The package is pure: no clock, no I/O, no state, no map order; the same State gives the same
// changes. The loop at the catalog's leader collects a State, calls Next, carries out the changes
// and collects a State again. The loop remembers nothing between two rounds. So a new leader
// continues where the old one stopped, and the next State shows whether a change failed or had
// another result.
//
// # The rules
//
// Which nodes hold a shard: as many as the settings ask for, or all that may hold one if these are
// fewer. The shards are spread evenly, with as few new replicas as an even spread allows (see
// targets). A draining node keeps what it holds and gets nothing new. A node that is
// decommissioned, or silent for longer than Settings.DeadAfter, loses everything. Silence for a
// shorter time removes no node, unless another node runs under its name.
//
// Zones come before balance: a group is placed so that it keeps its majority without any one zone. Where the nodes do not
// allow that, it is spread over the zones as far as they do, and ZoneRisks says why. While a replica moves within a zone,
// that zone briefly has two of four votes. If the zone fails just then, the group stops until the zone returns.
//
// Repair comes before both: while a voter of a shard cannot be reached, no voter that can be
// reached is removed from that shard. A new replica takes the place of the unreachable one, or waits.
//
// How a replica moves: the placement table names the new node, which opens an empty replica. Raft
// adds this replica without a vote. When the replica has kept up with the leader for
// Settings.Stabilise, it gets a vote. If the old node leads the shard, it transfers the leadership.
// Raft removes the old node. Then the placement table drops the old node, and only then the old
// node deletes its state. Only between the new vote and the removal does a shard have one voter
// more than asked for. If the old node cannot be reached, it loses its vote just before the new
// replica gets one, so that the group never depends on the new node (see beforeVote).
//
// The planner never makes these changes: a change after which fewer voters keep up with their
// leader than a majority needs; the removal of a voter that keeps up while another voter does not,
// if the shard would then survive fewer failures than before; any change of a group whose leader or
// configuration is not known, or in which a change is under way.
//
// A node that must give up a replica keeps it as long as every node that could take its place is
// draining or silent. A dead voter that no node can replace stays in the configuration, since it
// may return with its data. Exception: the planner removes it if the shard survives more failures
// without it.
//
// The catalog (group 0) follows the same rules with other numbers. It has up to 5 voters, and an
// odd number of them if there are more than two. Every other node has a replica without a vote,
// because every node needs the catalog to route requests. The catalog has no entry in the placement
// table, so there is no Place or Unplace for it.
//
// # Why it is built this way
//
// The ring places a new cluster. Afterwards this package computes where replicas should be from where they are: evenly,
// and with the fewest new replicas. The ring only decides between equals. A ring alone would also move replicas that
// have nothing to do with the node that joined, and each move copies a shard. So placement depends on the past: two
// clusters of the same nodes may hold their shards in different places.
//
// The planner keeps no plan: the catalog's leader asks again after each change. Plans converge even if only some
// changes succeed: the next plan counts a replica that was added as present. Leaders are balanced over the whole
// cluster, since a node's work depends on how many shards it leads in all. No replica moves for the sake of a leader.
//
// Zones are a cost in the same search, above that of an uneven load. A new cluster begins with the ring's placement
// after that search, so it has nothing to move. A node tells its zone by gossip for this first placement, and through
// the catalog afterwards.
//
// Only a committed configuration counts: no replica is taken off the placement table, or deleted, before its removal is
// committed. The node that deletes asks the catalog and the shard's leader once more.
package plan
