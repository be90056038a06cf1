// Package fsm holds the replicated state machines of Spex. A [Shard] keeps instances, and has their steps judged by the rules and
// transitions of their specifications; only the verdicts of a learned model come from its leader. The catalog keeps what the whole
// cluster must agree on.
//
// A machine is a pure function of the Raft log entries that were applied to it. One goroutine calls Apply and Restore. Any number of
// goroutines may call the read methods concurrently; the values that these return are immutable.
//
// # The parts
//
//	fsm -> catalog --------------> machine
//	fsm -> recordstore -> judge -> machine
//
// The comments of these packages define the terms that this package uses too. Package judge decides verdicts,
// recordstore keeps instances on disk, catalog is the catalog, and machine has what both state machines share. This package has the shard,
// which is all that needs both the judge and the store: commands, request ids, held steps, positions, timers, migrations, splits,
// snapshots, and reads.
//
// The methods of Shard lie in shard*.go, by subject. Each other file has a helper type, with the few methods of Shard that lead to it.
//
// # Terse names
//
// In the usual terms:
//
//   - Lists of instances: [Only] is the filter, [Place] the cursor, [Candidate] a found instance, and [StepChoice] picks the steps to read.
//   - An instance: an [Expectation] is an open deadline of a rule, and a [Doubt] a reason why it is not fully checked.
//   - Timers: [Due] is a deadline that has passed. A machine.Horizon gives the watermark of each specification.
//   - Learned models: a [Case] is a step that awaits its verdict, and [Evidence] the specification and model by which the leader judges it.
//   - Dry runs: a [Trial] is one, [Tried] its result for a stored instance, [Difference] a changed verdict, and [Checked] a step of an event
//     log that is not ok.
//   - Migrations: a [Move] is the result for one instance. An Heir is the successor version of a lazy migration.
//   - Deviations: [Impacts] reads the affected instances and releases of one, and a [Census] counts and samples those instances. A
//     [DeviationCount] is the number of steps with one.
//   - [LossSearch] finds the instances with lost commits. [Activity] has counters for metrics. An [ErasureMark] is the progress of erasures.
//   - A name that ends in Result is the result of a command: [DropResult] of dropping a version, and [ModeResult] of setting a model's mode.
//     A name that ends in View is a copy for readers: a [RuleView] of a rule with its counts, and an [OverflowView] of the sum of the
//     deviations that are too many to list. [SpecStatus] says what a shard has installed of a version, and [Stats] how many instances and
//     other things it has.
//
// # The pipeline of a step
//
// [Shard.Apply] passes a step to Shard.applyStep, or one from a source to Shard.applyObservation. These answer a retry, and hold a step
// whose cause has not arrived. They also drop what was read before. A new step of a live instance then goes through stepPipeline.take,
// which is the function to read first: gather the evidence of when the step happened, find its insertion point in the history, judge it
// there, revise the other steps, store and respond.
//
// A program and a source may both tell of one event. The stored one is then the same-event step of the other, and the two become one step.
//
// # Request ids
//
// Request ids make writes idempotent. See docs/api.md#request-ids-and-retries. The request window of an identifier has its recent ids with
// their results. A shard limits not only how long it remembers them, but also how many. Otherwise a counter with 100 steps a second would
// hold millions of ids in memory and in every snapshot. The length of the history cannot be the bound, since a specification may set it to
// 1.
//
// An id may carry the time at which it was made (UUIDv7). Once an id without a time is forgotten, a late retry looks like a new request. So
// that it cannot begin an instance again, the shard keeps the id that began an instance for as long as the instance exists. The tombstone
// of a deleted instance with such ids is kept for the whole window; other tombstones may be dropped earlier. For programs that number their
// steps with expected_seq, the step with a number counts as the same once its request is forgotten, if it has the same action and state. So
// spex replay can be repeated at any time.
//
// Clients have clock skew. When the window forgets a request whose id has a time in the future of the log, it does not refuse all ids up to
// that time, or one fast clock would lock out every correct client. It remembers a hash of each such id until it forgets requests from
// after that time, but of at most 4,096 ids: beyond that, it does refuse all ids up to the time of the one that it forgets.
//
// # What is forgotten
//
// Each shard also keeps one point in time. It returns OUTCOME_UNKNOWN to a request from before it whose id it does not know: it may have
// forgotten that request together with its tombstone. Otherwise, after the window is made longer, a late retry could be applied twice,
// because its tombstone was dropped under the shorter window. The same holds when a restore sets the time back. From feature.ResetTime on,
// that point moves only when the shard drops something, so a log whose time was far ahead does not refuse new requests afterwards.
//
// From feature.OldRequests on, an old id is refused only if a dropped window may have held it. No such window has an id from after the live
// instance of its identifier began. For other ids, oldids.DroppedWindows has a hash and the newest id of the windows that were dropped
// last, and one time for all the rest. Both halves of a split keep it. An upgrade and a restore begin with that one time alone.
//
// # Positions
//
// A position is where a record lies in its source, as a major and a minor number. It is global if all identifiers share its scale, as with
// an offset in a file, and local if not, as with the version of a row. A re-ingest is a run of spex ingest that reads a source again, so
// that its records are judged anew.
//
// Request ids alone fail for a source that is read again: they expire, and an update that changed no state looks like a forbidden step the
// second time. So each identifier keeps the last position of each source. To keep it for good would cost memory for every instance that
// ever was. When a tombstone expires, its global positions pass into one high-water mark for each source and specification instead: all
// that lies before that mark was read long ago.
//
// The positions of an erased instance must go at once, and may be ahead of records that are still on their way. Their high-water mark
// counts only for one of 4,096 groups of identifiers, until the shard has too many and merges it. A restore gives every shard all
// high-water marks, since identifiers change their shards.
//
// # Missing steps
//
// The shard records that a step is missing when it refuses or drops one, when a sender says so, and after a restore (missing_steps.go).
// Package judge says what follows from that. The missing steps of an identifier without an instance are kept like a tombstone, and such
// records may fill only half of the limit for tombstones. A missing step whose instance is unknown is kept for its specification
// (stray_losses.go), and a step that may belong to another instance with the same identifier counts as missing (id_clashes.go).
//
// # Restores and recoveries
//
// A restore loads a backup into the machines of a fresh cluster, through their logs. A recovery brings a shard back that has lost its
// quorum, from one replica that may lack the end of the log. After both, instances may lack steps, and deadlines count anew.
//
// # Lost commits
//
// A relay reads its outbox in numbered rounds, and an instance remembers the round in which each of its last steps was delivered (package
// rounds). After a failover of the database, the relay names the rounds that its table has lost, and the rows that are back. The other
// steps of these rounds are undone (lost_commits.go).
//
//   - An undone step stays in the history, and counts there: the customer may have been charged. A missing step beside it says what else
//     may be true (missingstep/undone.go), so a step that is taken again is a possible deviation, and a third one a deviation.
//   - Times cannot replace the rounds. They would list each instance that had a step near the failover.
//   - Rows that were lost before the relay read them are inferred later, once all sources have delivered that time
//     (lostCommitHandler.recordUnread).
//
// # Dry runs and migrations
//
// A dry run (docs/specifications.md) stores histories again in a shard of its own ([Trial]), so no second judge can drift from the first.
//
// A migration is planned by a read, and each entry checks its instances again (Shard.applyMigrate). An instance remembers which version
// judged which steps. That does not count as a use of the version, or a migration would never let one retire. A migration may be lazy: it
// gives a version a successor, to which each finished instance moves with its next step, if one ever comes (shard_migration.go).
package fsm
