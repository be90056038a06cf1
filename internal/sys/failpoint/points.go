package failpoint

import "slices"

// Point is a place in the code where a test can end the process, delay it, or inject an error.
type Point struct {
	// Name is the package, a slash, and the name of the place.
	Name string
	// Window describes the situation at the place: what has happened, and what has not.
	Window string
	// Fallible is set if the place calls Error and handles the error.
	Fallible bool
}

// points lists all places, in the order in which a cluster reaches them. A test compares
// the list with the calls in the code.
var points = []Point{
	{Name: "cluster/pledge-written", Window: "A member has its pledge on disk; the proposer has no answer yet."},
	{Name: "cluster/pledges-before-bootstrap", Window: "The proposer has all pledges; the catalog has no configuration yet."},
	{Name: "cluster/catalog-bootstrapped", Window: "The catalog's first configuration is on the proposer's disk; gossip does not announce the cluster yet."},
	{Name: "cluster/before-cluster-id", Window: "The node has the catalog of the formed cluster, or a cluster has admitted it; its data directory is not bound to the cluster yet."},
	{Name: "cluster/shard-led-before-marked", Window: "A new shard has its first leader; the catalog does not list it as formed yet."},
	{Name: "cluster/shard-marked-formed", Window: "The catalog lists a shard as formed; its leader has only just learned of it."},
	{Name: "cluster/join-before-asked", Window: "A node has found its cluster by gossip; it has asked no member to add it."},
	{Name: "cluster/join-listed", Window: "The catalog lists a joining node, which is not a member of its group yet."},
	{Name: "cluster/join-admitted", Window: "A joining node is listed and a member of the catalog's group without a vote; it has no answer."},
	{Name: "cluster/join-bound", Window: "A joining node's data directory is bound to the cluster; it has no part of the catalog."},
	{Name: "cluster/before-registered", Window: "A node has the catalog; it has not registered its present addresses, and does not serve."},
	{Name: "cluster/replica-placed", Window: "The catalog places a replica on a node; the group's leader has not added it."},
	{Name: "cluster/replica-added", Window: "The leader of a group has added a replica without a vote; the requester has no answer."},
	{Name: "cluster/replica-promoted", Window: "A replica has its vote; the requester has no answer."},
	{Name: "cluster/replica-removed", Window: "A replica has left its group; the requester has no answer, and the catalog still places it."},
	{Name: "cluster/replica-before-unplace", Window: "A replica has left its group; the catalog still places it."},
	{Name: "cluster/replica-before-delete", Window: "The catalog places a replica elsewhere, and the node that had it knows; the replica's state is still there, and open."},
	{Name: "cluster/replica-closed", Window: "A replica that is placed elsewhere is closed; its state is still there."},
	{Name: "store/group-removing", Window: "The manifest of a group marks it as being removed; its files are still there."},
	{Name: "cluster/damaged-replica-deleted", Window: "A replica whose state was damaged is deleted, although it is a voter; the new one is not created."},
	{Name: "cluster/leadership-before-move", Window: "The catalog's leader has decided to move a leadership, for example because a node drains; it has not asked the leader of the group."},
	{Name: "cluster/transfer-received", Window: "The leader of a group is asked to transfer its leadership; its Raft does not know."},
	{Name: "shard/transfer-asked", Window: "A leader has asked Raft to transfer its leadership; the result is open."},
	{Name: "transport/timeout-now-arriving", Window: "A leader has asked its successor to take over, and accepts no entries meanwhile; the successor's Raft does not know."},
	{Name: "cluster/transfer-done", Window: "A leader has transferred its leadership; the requester has no answer."},
	{Name: "cluster/leadership-moved", Window: "A leadership has moved; the catalog's leader, which requested this, has more to move."},
	{Name: "cluster/split-begun", Window: "The catalog has noted a split; the leader of the parent may not know."},
	{Name: "cluster/split-before-propose", Window: "The leader of a shard that shall split has written a checkpoint; the split is not in its log."},
	{Name: "cluster/split-applied", Window: "A replica has applied the entry with a split; no checkpoint need have it, and this node has no child."},
	{Name: "cluster/split-cloned", Window: "The state of the child is on this node's disk; the child has no log and no vote here."},
	{Name: "cluster/split-seeded", Window: "The child has its stores on this node and is not open; the parent still has both halves."},
	{Name: "cluster/split-divided", Window: "A replica of the parent has dropped the child's half in memory; its checkpoint may still have both."},
	{Name: "cluster/split-before-finish", Window: "The child of a split has a leader and serves; the catalog does not route to it."},
	{Name: "cluster/split-finished", Window: "The catalog has published the child of a split; the next split has not begun."},
	{Name: "cluster/payload-staged", Window: "The chunks of a large payload are in a shard's log; the command that uses them is not."},
	{Name: "cluster/before-forward", Window: "A node is about to forward a request to the leader of its shard; the leader does not have it."},
	{Name: "cluster/forwarded-before-reply", Window: "The leader of a shard has answered a request that a node forwarded; the node's client has no answer."},
	{Name: "shard/proposed", Window: "The leader has handed a batch to Raft and has no answer: the entry may be on no disk, on some, or committed."},
	{Name: "store/logs-write", Window: "Entries are about to be written to a log; none is. An error here is a failed disk.", Fallible: true},
	{Name: "store/logs-durable", Window: "Entries are on this node's disk; its Raft does not know. On a leader, followers sync at the same time and may have them; on a follower, the leader does not count them."},
	{Name: "effort/applying", Window: "A replica of a shard has begun an entry and holds the lock of its machine; no command is applied."},
	{Name: "shard/applied-before-reply", Window: "A batch is committed and applied on the leader; no waiting caller has an answer."},
	{Name: "cluster/verdict-before-propose", Window: "Verdicts are computed; they are not proposed."},
	{Name: "cluster/deadline-before-propose", Window: "Deadlines of instances have passed and the leader has noticed it; the timeouts and prunes are not proposed."},
	{Name: "cluster/joint-before-propose", Window: "The catalog's leader has judged deviations together with those of other shards; the findings are not proposed."},
	{Name: "cluster/outbox-before-acknowledge", Window: "The catalog has what a shard learned or reported; the shard's outbox still holds it."},
	{Name: "cluster/mode-before-acknowledge", Window: "A shard has logged that its model is being sealed, or is sealed; the catalog has no acknowledgement."},
	{Name: "diskstate/checkpoint-written", Window: "A checkpoint of a shard's state is on disk; no snapshot names it, so the state is ahead of Raft."},
	{Name: "store/snapshot-written", Window: "A snapshot is whole on disk; it is not recorded, so the replica does not use it."},
	{Name: "store/snapshot-recorded", Window: "A snapshot is recorded; the log behind it is not compacted."},
	{Name: "transport/snapshot-arriving", Window: "A piece of a leader's snapshot has arrived; the snapshot is not whole."},
	{Name: "store/install-written", Window: "A leader's snapshot, which reaches beyond the log here, is whole on disk; it is not recorded, so the replica does not use it."},
	{Name: "store/install-recorded", Window: "A leader's snapshot is recorded; the replica has not adopted its state, and its log ends before it."},
	{Name: "diskstate/snapshot-loaded", Window: "The state of a full snapshot has replaced a shard's state on disk; the directory may not name its owner, and the log may end before the snapshot."},
	{Name: "shard/loaded-before-marker", Window: "A shard's state on disk has all of a full snapshot; no marker has replaced the snapshot."},
}

// Points returns all places, in the order in which a cluster reaches them.
func Points() []Point { return slices.Clone(points) }

func find(name string) (Point, bool) {
	for _, p := range points {
		if p.Name == name {
			return p, true
		}
	}
	return Point{}, false
}

func names() []string {
	list := make([]string, len(points))
	for i, p := range points {
		list[i] = p.Name
	}
	return list
}
