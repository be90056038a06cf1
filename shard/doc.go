// Package shard runs the Raft groups of a node. A Host holds them.
//
// A Group replicates a Machine: it proposes commands, serves linearizable reads, takes
// snapshots and reports the leader. It does not know what the machine does: a shard and
// the catalog are the same Group with different machines. Only this package,
// shard/store and the transport use hashicorp/raft.
//
// # Mechanism
//
// Commands of concurrent callers are batched. A group has one batch in flight; the next
// batch holds the commands that arrive in the meantime. A batch is one Raft log entry,
// a statev1.Entry (propose.go, queue.go).
//
// A new leader first commits and applies the command Lead{term}. Until then it proposes
// no other command and answers no linearizable read (leader.go).
//
// An entry that the machine cannot apply halts the group on this node: the machine
// applies no later entry, the group takes no snapshot and shuts Raft down, and the
// process lives on (halt.go).
//
// The machine of a shard keeps its state on disk (Stores.State, state.go). It takes checkpoints by
// itself, so it may be ahead of Raft's snapshot, and the group skips the entries that it has. Its
// snapshots are markers: a few bytes that are stored after a checkpoint is durable, and only then
// does Raft cut the log. A follower that is too far behind gets the present state in place of the
// marker (copy.go), and the leader keeps the log after it meanwhile (hold.go).
//
// Raft has states that it leaves only when the group is closed and opened again. The
// group detects and reports them (stuck.go).
//
// # Key decisions and trade-offs
//
//   - A group does not shut down when this node is removed from it: ShutdownOnRemove is
//     off. When Raft shuts itself down, it may never answer the future of a command that
//     was committed in the same step. So the owner closes the group after this node was
//     removed.
//   - A follower learns the commit index with the next message of the leader. In an idle
//     group that message comes after Timing.Commit, or after twice that time. A read on a
//     follower waits for that message.
//   - Raft's own snapshot timer is off. The group measures the log in bytes, because
//     the sizes of entries differ by three orders of magnitude (snapshot.go).
//   - Raft reports metrics to the process-wide sink of go-metrics, and does not say which
//     group they belong to. The default sink discards them, and no part of Spex may
//     install another sink. A group reports its numbers in its Status instead.
//   - Raft's addresses are node ids, because nodes move. The transport finds the network address.
//
// # Logs and batches
//
// Syncs and the work for each entry dominate the cost of a step. So concurrent commands of a shard share an entry, and
// one entry of a shard is in flight at a time. An idle shard responds at once. With eight or more commands under way,
// the next entry waits until most callers have sent again (Group.linger). That wait is limited to the time that the
// last entry took, and to 10 ms. Steps for which nobody waits stay in the queue until the next tick; see defer.go.
//
// The shards of a node share one store of logs, and so their syncs. Still, more shards on the same processors are slower. Their
// purpose is to spread work over machines.
//
// The leader syncs an entry while its followers do. Raft counts a follower's copy only when the leader's own copy is on
// disk, so a response still means that a majority has synced the entry.
//
// The commands of each caller (the principal, or the connection of one without a name) wait in a lane of their own. If
// several callers have commands, each gets at most a quarter of an entry, in turn, and the last quarter of the queue is
// for callers with few commands. A lone caller fills whole entries. Calls other than single steps take turns by stream
// too, while several streams are busy: thousands at once would only wait for the processors, in front of everybody
// else.
//
// The work of an entry is bounded too (internal/node/effort). What exceeds that budget is postponed, and those instances take turns
// (postponed.go). The commands of other instances pass them. In the backlog of an instance, the steps of different processes are sorted
// by their event times.
//
// # Linearizable reads
//
// Raft's own check of a leader also counts replicas without a vote, and responses from before the read. A lease would
// depend on clocks. So the leader asks the voters for their term after the read arrived. One round serves all reads
// that wait. The comment of Group.ReadIndex has the proof.
//
// # Failover
//
// A follower of hashicorp/raft looks for a lost leader at random moments, one to two timeouts apart. Voters that have
// not looked yet refuse their vote. Shorter timeouts would make a busy machine lose leaders for nothing. So followers
// find out together, in two stages (Timing has the times):
//
//  1. After a short silence a follower checks whether the leader's process is gone: its address refuses connections, or
//     the process there says that it does not lead. This tells a dead process from a slow one without waiting.
//  2. After a silence of nearly a heartbeat timeout a leader is suspected although its process may run: it hangs, or is
//     cut off.
//
// The follower then asks the other voters. With a majority, the voter with the longest log begins an election, as after
// a transfer of leadership. Raft decides it by its own rules, and its own timers keep running as a fallback: a wrong
// suspicion costs an election, never safety. A group that is new, or whose nodes were all started again, gets its first
// leader in the same way.
//
// # The stages of a split
//
// Moving slots between groups would need a second way to replicate. So a shard splits where it is, and placement moves the
// halves like any shard. Each stage follows from stored state, and is repeated by whoever finds it unfinished:
//
//  1. The catalog notes the split. From here on it is only ever completed, and the parent's members stay as they are.
//  2. The parent's leader logs the split at index i, with its voters.
//  3. Each replica writes a checkpoint and clones it by hard links. Original and clone both say "divide at i", and each
//     keeps its half when it is opened. So no stage has to change two stores at once.
//  4. The child's log continues at i: incarnations, min_index and the indexes in repeated responses stay valid. The parent's
//     leader campaigns in it at once.
//  5. The child's leader has the catalog publish it.
//
// A node seeds a child only if it has never had a replica of it, since a replica with the first state would have forgotten
// votes. A node that passes i by a copy opens the child empty, and gets a copy of that too. It never does so sooner while
// the split is under way, or the child could be empty everywhere.
//
// A copy of the parent lacks the child's instances. So a replica that has i in its log applies it before it records a copy
// (shard.fsmAdapter.applyStoredSplits). Each replica of the majority that committed i then always holds the child's data.
//
//   - Routes are hints. The parent's refusal names the child, and a response about all instances names the splits that it
//     lacks. So requests need no current catalog, and a sum has each slot once. A replica that is behind a split which its
//     caller knows does not respond.
//   - A paged call keeps to the shards of its first page. Its token names the slots that remain of the shard at which it is,
//     each with the id up to which they are done, so a child goes on where its parent stood. A list in the order of time
//     needs only a time and an id.
//   - Counts stay with the parent, and the child begins at zero, so sums hold. Reports and the outbox stay too, since they
//     are read once. State that judges steps or refuses late requests is copied.
//   - During a split the catalog takes no acknowledgement from the parent. It could not tell whether the child has what the
//     parent acknowledges. So seals, erasures and retired versions wait for the split by themselves, and the child inherits
//     earlier acknowledgements.
//   - There is no merge. It would have to bring two groups onto the same nodes, freeze one, and join two logs of reports.
//     Nodes can leave without it.
//
// # Traps of hashicorp/raft
//
// Check this list before you update the library from v1.8.0. The numbers are issues at https://github.com/hashicorp/raft. Tests
// with Bare in their names run the library alone, and fail when another release behaves differently.
//
// These traps can lose or falsify data:
//
//   - A new leader's heartbeat raises the term of the old leader, which then writes an entry of that term. Nodes refuse
//     heartbeats of a later term (stall.go, TestADeposedLeaderWritesNoEntryOfTheNextTerm).
//   - A heartbeat makes a candidate forget a later term in which it has just voted. The stored term never falls (term.go,
//     TestAHeartbeatDoesNotLowerTheTermOfAVote).
//   - A leader that is replaced and elected again while it reads entries sends old and new ones together. A node sends only
//     messages of its present leadership (stall.go, TestALeaderSendsNoEntriesOfAnEarlierLeadership).
//   - A message without entries makes a replaced leader commit its own entries. The commit index of such a message ends at the
//     entry that it compares (stall.go, TestACommitIndexCoversOnlyComparedEntries).
//   - A crash between the two writes of a vote elects an earlier candidate without a check of its log. The candidate is written
//     first (vote.go, TestHalfAVoteElectsNoEarlierCandidate).
//   - VerifyLeader counts non-voters, and responses to older heartbeats (#359). See "Linearizable reads"
//     (TestRaft359BareVerifyLeaderCountsNonVoters, TestConfirmCountsVotersOnly).
//
// These traps stop a group:
//
//   - A leader whose disk hangs or fails keeps sending heartbeats (#503, #614, #666). The group stops them, and the store ends
//     the process (stall.go, TestRaft503LeaderWithAHungDiskIsReplaced, TestRaft614NthWriteFailsForGood).
//   - A follower whose tail conflicts with a snapshot installs it again and again (#697). The node opens the group again, or
//     ends if the group is the catalog (stuck.go, TestRaft697ConflictingTailAfterInstallHealsByRestart).
//   - After an interrupted transfer of leadership, the node refuses all entries when it leads again (#696). Leadership goes
//     only to a voter that responds and has nearly the whole log, and a stuck group is treated as for #697 (transfer.go,
//     TestRaft696TransferCutOffByTheEndOfTheTerm, TestAStuckCatalogEndsTheNode).
//   - Pipelined replication stops for good after one failed append (#611, #612). The transport does not pipeline
//     (TestRaft611PipeliningIsRefusedUnwrapped).
//   - A shutdown waits for a snapshot on its way (#585). The transport closes with Raft, and each stage of closing has a time
//     limit (TestRaft585BareShutdownWaitsForASnapshot, TestCloseIsBounded).
//
// These traps delay elections, or cause needless ones:
//
//   - Followers notice a lost leader at random moments. See "Failover" (TestALostLeaderIsReplacedSoon).
//   - A split vote lasts one to two election timeouts. One candidate campaigns again at once (split.go,
//     TestASplitVoteIsDecidedAtOnce).
//   - A candidate that is told to campaign at once still waits for its timer. It is made a follower first (campaign.go,
//     TestACandidateCampaignsAtOnce).
//   - Without pre-vote, a node that was removed or cut off causes elections when it is back (#524). A transport without
//     pre-vote is refused (TestRaft524ARemovedVoterCausesNoElection).
package shard
