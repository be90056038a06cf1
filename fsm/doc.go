// Package fsm holds the replicated state machines of Spex. Shard keeps instances, and judges their steps by the
// rules and transitions of their specifications; only the verdicts of a learned model come from its leader.
// Catalog keeps what the whole cluster must agree on.
//
// A machine is a pure function of the entries that were applied to it. It reads no clock, file, configuration
// or random source, and its results never depend on the order of a map, so that replicas of different releases
// stay identical. Time comes with the entries and never runs backwards. Limits that a machine enforces are
// constants of the format, and changing one raises FeatureLevel.
//
// One goroutine calls Apply and Restore. Any number of goroutines may call the read methods concurrently; the
// values that these return are immutable.
//
// # The way of a step
//
// Begin with stepPipeline.take in step_way.go. It shows the stages of every step of a live instance, and names the file of each: gather
// the evidence, find the place, judge, revise, acknowledge. The files *_released.go have what only the entries of released feature
// levels need on that way.
//
// # Records of instances
//
//   - The cache decides nothing. A changed record overrides what the store and its indexes say. Lists and timers look
//     through the changed records, which are few, so a step maintains no index at all. Lists read the store past the
//     cache, and without the lock unless two checkpoints overtake them.
//   - One index serves lists and deadlines. A class has the instances of one version, state and set of flags (off the
//     model, overdue, with findings, which deadlines apply), by the time of their last step. Timeouts and prunes are a
//     constant after that time. For another order a list either walks through all instances, or sorts the keys of the
//     selected classes, whichever the counts say is cheaper. Classes count their instances by slot, so neither the
//     console nor a split has to count.
//   - A record spells its names. A dictionary would have to follow copies, splits and erasures; compression saves
//     nearly as much.
//   - A failed read ends Apply, and the shard refuses everything from then on (Shard.Err). It never means that there is
//     no record.
//
// # Long records
//
// From feature.Pieces on, a long record is cut when it is packed: into a head, and pieces of older steps and requests (packed_pieces.go).
// Its lists read a piece when they first need it, so the judge does not know where a step lies. A tombstone is one value.
//
//   - Each replica cuts by itself. Snapshots have whole records, so hashes, copies and backups do not notice.
//   - The head names its pieces by a range of numbers, and so does not grow with the history. A piece is written again, under its key,
//     only if a step in it is judged again or gets a finding.
//   - The head has enough for a step in order: fingerprints of the request ids, the next requests to forget, and a digest of the steps
//     (history_digest.go). A new search that goes back from every step needs the digest too: see TestAStepInOrderNeedsOnlyTheHead.
//   - A view outlives the lock, and its pieces may not. To pin the store for it would keep erased data in the files. So a view gets its
//     pieces at once, and a reader says which steps it needs (Shard.InstanceWith).
//
// # Request ids
//
// Request ids make writes idempotent. See docs/api.md#request-ids-and-retries. A shard limits not only how long it
// remembers the request ids of an instance, but also how many. Otherwise a counter with 100 steps a second would hold
// millions of ids in memory and in every snapshot. The length of the history cannot be the bound, since a specification
// may set it to 1.
//
// Once an id without a time is forgotten, a late retry looks like a new request. So that it cannot begin an instance
// again, the shard keeps the id that began an instance for as long as the instance exists. The tombstone of a deleted
// instance with such ids is kept for the whole window; other tombstones may be dropped earlier. For programs that
// number their steps with expected_seq, the step at a place counts as the same once its request is forgotten, if it has
// the same action and state. So spex replay can be repeated at any time.
//
// Clients have clock skew. When the window forgets a request whose id has a time in the future of the log, it does not
// refuse all ids up to that time, or one fast clock would lock out every correct client. It remembers a hash of each
// such id until it forgets requests from after that time, but of at most 4,096 ids: beyond that, it does refuse all ids
// up to the time of the one that it forgets.
//
// # What is forgotten
//
// Each shard also keeps one point in time. It returns OUTCOME_UNKNOWN to a request from before it whose id it does not
// know: it may have forgotten that request together with its tombstone. Otherwise, after the window is made longer, a
// late retry could be applied twice, because its tombstone was dropped under the shorter window. The same holds when a
// restore sets the time back. From feature.ResetTime on, that point moves only when the shard drops something, so a log
// whose time was far ahead does not refuse new requests afterwards.
//
// From feature.OldRequests on, an old id is refused only if a dropped window may have held it. No such window has an id from after the
// live instance of its identifier began. For other ids, oldids.DroppedWindows has a hash and the newest id of the windows that were dropped
// last, and one time for all the rest. Both halves of a split keep it. An upgrade and a restore begin with that one time alone.
//
// # Positions
//
// Request ids alone fail for a source that is read again: they expire, and an update that changed no state looks like a
// forbidden step the second time. So each identifier keeps the last position of each source. To keep it for good would
// cost memory for every instance that ever was. When a tombstone expires, its global positions pass into one mark for
// each source and specification instead: all that lies before the mark was read long ago.
//
// The positions of an erased instance must go at once, and may be ahead of records that are still on their way. Their
// mark counts only for one of 4,096 groups of identifiers. A restore gives every shard all marks, since identifiers
// change their shards.
//
// # Adoption
//
// An observation of an unknown instance begins the instance if it must be new, and adopts it otherwise.
//
//   - It must be new if the record is in the initial state or can only have come from there, and no transition leads
//     back to that state. If rules remember an action that may keep the initial state, that action may have happened
//     unseen. Then the record must be in that state, with neither an old state nor an action of the specification.
//   - An action that keeps its state does not show where an instance is. A record with such an action and no state adopts
//     nothing, unless the action has only one state. Unlike a loop, the action keeps an instance from counting as new
//     only if rules count it, or if it opens or closes a deadline.
//   - An instance is adopted in the state before its record, which is then judged and opens its deadlines. That is the
//     state in which the instance was pruned, while its tombstone is kept; else the old state of the record; else one
//     from which its action leads to its state. A record with a state alone, and a snapshot, adopt it in that state.
//   - An update in PostgreSQL is never the first news of its row, so nothing is guessed. With REPLICA IDENTITY FULL it is
//     judged from the old row. Without, the instance is adopted in the new state, and the update counts as not checked.
//   - An adoption or a resync checks only that the specification or its model has the state. A learned model checks that
//     once it is sealed. No rule applies to the step itself.
//   - After a gap in which an instance can only have kept its state, the time in the state goes on, and only the totals of
//     those actions are unknown. The ways between the two states, and the rows, decide about deadlines (observe_unseen.go).
//     A missed step is such a gap to the rules. Below feature.Proof, a resync drops the deadlines that the instance may have
//     met, and withdraws their findings.
//   - A step without an action gets the first, by name, of those that lead to its state: in the specification, or else in
//     the model. A rule that tells them apart is unchecked.
//
// # The order of steps
//
// A step is judged when it arrives, and again when a late step takes its place before it. Holding the steps that would deviate fails
// twice: an early step often fits, and a true fault waits until it fits. Holding all steps would end immediate verdicts.
//
//   - The sequence number stays that of the arrival, since requests, findings and deadlines refer to it. A history is sorted by it,
//     and each step knows its place. A history also keeps what each request said, so that targets, inferred actions and missed
//     steps can be derived again.
//   - A step in order looks at the latest step alone. A late one goes into a draft of the instance, which the one judge replays from a
//     saved state with its outputs muted. So it does with the instance as it was. Only the differences are counted or withdrawn
//     (withdrawal.go).
//   - A saved state is that at a place, so late steps may overlap for ever (order_saved.go).
//   - The order by time is tried first, with the steps of a transaction sorted. Another order is taken only if it has some of the same
//     faults and no others. Searching until the steps fit would hide faults.
//   - Most faults need no search: an earlier one has settled them, or they are plainly faults in any order (order_inquiry.go). For the
//     others, package reorder tries one step at a time (order_search.go), with a replay that can take steps back (order_probe.go).
//   - A search has a budget (order_budget.go). A fault about which it gives up is a possible deviation (order_undecided.go).
//   - A replay lets no deadline pass that the timers have not reported. They alone know the watermarks.
//   - A replay crosses a migration only if the new version finds in the earlier steps what the old one did. It never crosses what is
//     no step, such as a past.
//   - A shard takes a withdrawn step out of its own counts. If another shard has counted the step, it keeps a debt.
//   - Learning cannot be undone, so a learned model keeps the order of arrival.
//
// # Missing steps
//
// An instance has a mark for each step that is known to be missing, with the step's action and time. A restore adds one mark for any
// steps since the backup. The judge follows the instance through all states to which these steps may have led (package missingstep).
//
//   - A step that only such a state allows has the verdict OK and an unchecked finding. As after a gap, no model learns it, and its run
//     may be anywhere. A deadline that a missing step may have met is dropped when it falls due.
//   - Package rules alone says what a rule still knows, after marks and after gaps (rules/known.go). Gaps are no marks, since a gap
//     shows the state after it, and existing rows can fill it.
//   - A mark is no step of the history. It takes no sequence number, and it can end.
//   - A new mark, and the end of one, has the steps after it replayed. Where no replay reaches, as with a learned model, the findings
//     are withdrawn in place. That cannot be undone, so the mark then stays although its step comes.
//   - The marks of an identifier without an instance are kept like a tombstone. They may fill only half of the room for tombstones.
//   - A merged mark withdraws nothing by itself: no replay is taken in which it would (missing_replay.go).
//
// # Lost commits
//
// An instance remembers the round in which a relay has delivered each of its last steps (package rounds). After a failover, the relay
// names the rounds that its table has lost, and the rows that are back. The other steps of these rounds are undone (undone.go).
//
//   - An undone step stays in the history, and the plain reading counts it: the customer may have been charged. Its mark says what
//     else may be true (missingstep/undone.go), so a step that is taken again is a possible deviation, and a third one a deviation.
//   - Times cannot replace the rounds. They would list each instance that had a step near the failover.
//   - Rows that were lost unread are inferred later, once all sources have delivered that time (undone_unread.go).
//
// # Possible deviations
//
// A fault of the order by version and time is a deviation only if no history that fits the evidence avoids it. If another order or a
// missing step avoids it, the instance keeps its name (package possible), and the ledger counts the instances of each name.
//
//   - The names lie in the Possibilities, so a saved state has them, and a replay finds those after it again. Only the differences
//     are counted, as with findings.
//   - Close steps have the same reason whether or not they arrive in a correct order. Otherwise one race would have two lines.
//   - The ledger counts the instances that are gone, since an index with a class for each set of names would have no bound.
//
// # Previous values
//
// A total is the same in any order, but a previous value is not, and any record can change it. So a specification that reads one needs
// more care (rules.Set.Follows): a record that is no step still gives its values, and no replay crosses it (rules_notice.go); a step that
// cannot take its place leaves its fields unknown; and a mark matters only until the next step with the field.
//
// # Look-ups
//
// Bisimilarity cannot tell approved from denied if both have the same future. So where the names are the
// specification's, they decide. A look-up is cheap and exact, so every replica does it while it applies the step, and a
// bad deploy causes no further log entries.
//
//   - The state has only the reason. Readers add the sentence, so equal judgements share their memory, and a release
//     may reword them.
//   - A step that skips internal steps counts for the transitions that it stands for. Coverage and seals then see only
//     specified transitions.
//   - Steps out of an unknown state count under the step that led there. Otherwise one bug would be listed once for
//     each later action.
//   - A shard knows which transitions are accepted. A learned model is also judged without them, so that they excuse no
//     other step.
//
// # Versions of a model
//
// A shard keeps an older version exactly as long as a step awaits a verdict by it.
//
// # Runs that leave the model
//
// One harmless deviation could hide every violation after it. A shard therefore also follows the instance
// through the specification. It begins at the first step that a sealed model does not know, or, while the model learns,
// that the specification does not have: it keeps the places where the instance may be, the frontier, and moves it with
// every step. When no place is left, the run violates the specification, whatever the model holds.
//
//   - The table that moves the frontier comes with the version of the specification. If Apply computed it, a release
//     that numbers the places differently would make another state of the same log. For the same reason, the sentence
//     that explains a violation is not part of the state.
//   - A frontier of more than 1,024 places counts as anywhere: a violation may then be missed, but none is reported
//     falsely.
//   - A step that a look-up or a person has allowed is never a violation. After it the instance may be anywhere.
//   - Only the step at which a violation is noticed can be rejected for it. One violation should not make every later
//     step an error.
//
// # Dry runs and migrations
//
// A dry run (docs/specifications.md) stores histories again in a shard of its own (Trial), so no second judge can drift from
// the first.
//
// A migration is planned by a read, and each entry checks its instances again (Shard.applyMigrate). An instance
// remembers which version judged which steps. That does not count as a use of the version, or a migration would never
// let one retire. A migration may leave finished instances to move with their next step (migrate_heir.go).
package fsm
