// Package judge decides verdicts. Given an instance and a step, or the passing of time, it decides what the specification allows, what is a
// deviation, what is only a possible one, and what cannot be checked. It counts and reports what it finds.
//
// The judge has no store, no request ids and no held steps, and never takes the shard's lock. Its caller, the shard in package fsm, loads
// the record of an instance, passes it in, and stores it afterwards. Like all of a replicated state machine, the judge is deterministic.
// "Now" is the time of the Raft log entry that is being applied, or in a replay the time at which the replayed step was stored. Times are
// Unix nanoseconds.
//
// # Terms
//
// docs/concepts.md has the words that users know. The code adds these:
//
//   - An identifier is a namespace and an id, such as that of an order. It may be used again after its instance has ended. Each use is an
//     incarnation. The record of an identifier ([InstanceRecord]) holds its live [Instance], or else is a tombstone. It may also hold what
//     is known of an identifier whose instance has yet to begin.
//   - A request is what a sender says: "pay, at 10:01". A [Step] is what the history of an instance keeps of it. A plain step comes from a
//     program. An observation comes from a source, and may name only a state; the judge then derives what it means.
//   - The reporter of a step is the service or the source that has sent it. Its stamp is its provenance: the service, release, replica
//     and trace. The first step of an instance is its beginning, which stored names call its initialisation.
//   - An implied step is put before the step of an observation that names another old state than the instance is in. A resync is a step
//     that stands for any steps in a gap of a source. A backfill is what existing rows of a database tell about steps from before an
//     adoption.
//   - The sequence number (seq) of a step is its position in the order of arrival, and never changes. Its rank is its position in the order
//     in which the steps happened, and changes when a late step goes before it. The latest step has the highest rank.
//   - Order evidence is what proves when a step happened: its event time, the version of its row, its position in a source, its causes. Two
//     steps are close, or race, if the evidence does not prove their order. The order by version and time sorts steps by the versions of
//     their rows, and else by their times. The recent steps of an instance are its last ones that can still change their order, and a busy
//     instance has many races among them. The tolerance is how far the senders' clocks may differ.
//   - A version is one version of a specification with its model ([SpecVersionState]). The model is the set of transitions that instances
//     are known to take. It is the specification itself, in which the judge looks steps up, or it is learned from steps until it is sealed.
//   - The verdict of a step says whether the model has its transition, and its judgement why it deviates. Its conformance is what users
//     see of that: ok, new, unclear, forbidden or pending. Its [Outcome] is the conformance together with the findings of rules.
//   - A fault is anything that may be held against an instance: a forbidden step, a broken rule, a missed deadline or a timeout. It is
//     excused if a missing step or an unproved order would explain it. An excused fault is a possible deviation or unchecked, and no
//     finding.
//   - The rule state of an instance is what its rules remember, such as totals and open deadlines.
//   - A sender has a backlog while it catches up on steps that happened long ago. A report is an event in a shard's feed, from which users
//     hear of findings. A line is a row in the list of deviations that they see.
//   - The transition timeout is the limit that a specification sets on the time between two steps. An instance on an event clock comes from
//     an event log: its deadlines pass by the event times of its steps, and not by the cluster's clock.
//   - A replay judges steps of a history again, in a draft (a copy) of the instance, and counts and reports nothing. It begins at a saved
//     state, a copy of what the instance was at an earlier rank. A revision is the result; committing it makes the draft the instance.
//   - The run of an instance is its path through the specification. Its frontier is the set of nodes of the specification at which it may
//     be.
//   - A feature level is a version of this behaviour. Each log entry names one, and must get the results of that level for ever. Code for
//     earlier levels only is called legacy.
//
// # One order, through the code
//
// The specification is unpaid --[pay]-> paid --[pack]-> packed --[ship]-> shipped --[deliver]-> delivered. Several services report on an
// order, each with event times. The scenario fsm/testdata/order/walk_through.txt takes these steps.
//
// The order begins at 10:00. The shard makes a record, and calls [Judge.JudgeStep], through which every step passes, new or replayed. The
// beginning is the step with seq 1 and rank 1, and leads to unpaid.
//
// "pack, at 10:02" arrives. The shard gathers its [OrderEvidence]. [Instance.StepsOvertakenBy] finds no stored step that happened later, so
// it goes to the end, with seq 2. JudgeStep asks Judge.lookUp, which finds no pack in unpaid: the step is forbidden. It is stored all the
// same, and leads to packed. JudgeStep then applies the rules (Judge.checkRules), and calls [Judge.CountAndReportDeviation]. After a fault,
// the shard calls [Judge.SearchIfUnproved]. No other order fits the evidence, so the deviation stands.
//
// A late step: "pay, at 10:01" arrives, and gets seq 3. StepsOvertakenBy finds that it belongs before pack. The shard adds it to a draft,
// and calls [Judge.Revise]. An orderSearch has a replayer take the instance twice from a saved state: as it was, and with pay at rank 2 and
// pack at rank 3. The second replay has no fault. [Judge.CommitRevision] compares the two, withdraws the forbidden pack from its deviation,
// counts pay and pack as allowed, and makes the draft the instance. Had a fault remained among close steps, an orderSearchPlanner would have
// tried their other orders, and a fault that one of those avoids would be a possible deviation.
//
// A missing step: the sender of "ship, at 10:03" has to drop it, and tells Spex so. The shard adds a missing step with that action and time
// to [Instance.Missing]. It is no step of the history, and the order stays packed. Then "deliver, at 10:04" arrives, which packed does not
// allow. But JudgeStep first asks a [FaultExcuser], which follows the order through the missing step: it may be shipped, where deliver is
// allowed. So the step gets the verdict OK and an unchecked finding, and the order gets a possible deviation. Had the news come after
// deliver, a revision would have withdrawn the deviation. If ship still arrives, it takes the rank of the missing step, and a revision ends
// the possible deviation.
//
// No step is needed to miss a deadline. The timers of the shard's leader propose a log entry for that, which leads to
// [Judge.JudgeDeadlines].
//
// # The files
//
// Most files are named after the type whose methods they have, and a large type has one file for each subject: judge*.go, instance*.go,
// step*.go, spec_version*.go and excuser*.go. replay*.go judges steps again, search*.go looks for a better order, and revision_diff.go and
// withdrawal.go correct the counts. legacy.go has what only the entries and the instances of earlier feature levels need.
//
// The rest of this comment gives the reasons for the design.
//
// # The order of steps
//
// A step is judged when it arrives, and again when a late step goes before it. Holding the steps that would deviate fails twice: an early
// step often fits, and a true fault waits until it fits. Holding all steps would end immediate verdicts.
//
//   - The sequence number stays that of the arrival, since requests, findings and deadlines refer to it. A history is sorted by it, and
//     each step knows its rank. A history also keeps what each request said, so that target states, inferred actions and implied steps can
//     be derived again.
//   - A step that a program sends without a time is dated by its arrival (step_arrival.go), and is then like any other. Since it is the
//     newest step as a rule, the shard takes a short cut for it, and its evidence takes no space in the store.
//   - A step in order looks at the latest step alone. For a late one, the same judge replays the draft and the instance as it was. Only the
//     differences are counted or withdrawn (revision_diff.go, withdrawal.go).
//   - A saved state belongs to a rank and not to an arrival, so late steps may overlap for ever (instance_saved_states.go).
//   - The order by time is tried first, with the steps of a transaction sorted so that they fit. Another order is taken only if it has some
//     of the same faults and no others. Searching until the steps fit would hide faults.
//   - Most faults need no search: an earlier search has settled them, or they are plainly faults in any order (search_open_faults.go). For
//     the others, which are called open, package reorder tries one step at a time (search_planner.go), with a replay that can take steps
//     back (replay_undoable.go).
//   - A search has a budget (instance_search_budget.go). A fault about which it gives up is undecided, and a possible deviation
//     (excuser_order.go).
//   - A replay lets no deadline pass that the timers have not reported. They alone know the watermarks.
//   - A replay crosses a migration only if the new version finds in the earlier steps what the old one did. It never crosses a change that
//     is no step, such as a backfill.
//   - A shard takes a withdrawn step out of its own counts. If another shard has counted the step, as before a split, it keeps a debt,
//     which readers subtract from the sum of all shards.
//   - Learning cannot be undone, so a learned model keeps the order of arrival. A step that fits only at an earlier rank is dropped
//     (judge_learned_order.go).
//
// # Missing steps
//
// An instance has an entry for each step that is known to be missing, with the step's action and time. A restore adds one entry for any
// steps since the backup. The judge follows the instance through all states to which these steps may have led (package missingstep).
//
//   - A step that only such a state allows has the verdict OK and an unchecked finding. As after a gap, no model learns it, and its run may
//     be anywhere. A deadline that a missing step may have met is dropped when it falls due. A step that meets it after all ends its
//     possible deviation ([Judge.EndMetDeadlines]).
//   - Package rules alone says what a rule still knows, after missing steps and after gaps (rules/known.go). A gap is no missing step,
//     since a gap shows the state after it, and existing rows can fill it.
//   - A missing step is no step of the history. It takes no sequence number, and its entry ends when the step arrives.
//   - A new entry, and the end of one, has the steps after it replayed. Where no replay reaches, as with a learned model, the findings are
//     withdrawn directly (excuser_withdraw.go). That cannot be undone, so the entry then stays although its step comes.
//   - An instance with too many entries merges two of them. A merged entry seems to explain more than its parts did, so it withdraws
//     nothing by itself: no replay is taken in which it would (orderSearch.losesAFinding).
//
// # Possible deviations
//
// A fault of the order by version and time is a deviation only if no history that fits the evidence avoids it. If another order or a
// missing step avoids it, the instance keeps the fault's name, which is its transition or rule and the reason why it is not proved (package
// possible). The shard's ledger, which has all its counters besides the deviating transitions, counts the instances of each name.
//
//   - The names lie in the message Possibilities, so a saved state has them, and a replay finds the later ones again. Only the differences
//     are counted, as with findings.
//   - A name also keeps the findings that its steps would have if the fault were proved. Readers make the same sentence from them.
//   - Close steps have the same reason whether or not they arrive in a correct order. Otherwise one race would have two lines in the list.
//   - The ledger counts the instances that are gone, since an index with a bucket for each set of names would have no bound.
//   - A rule that is possibly broken also has an unchecked finding. [Judge.ListOnce] keeps that finding out of the rule's own line, and so
//     those that only the unknown past has caused.
//
// # Previous values
//
// A rule may read a total, such as the sum of all refunds, or the previous value of a field. A total is the same in any order, but a
// previous value is not, and any record of a source can change it. So a specification that reads one needs more care (rules.Set.Follows): a
// record that is no step still gives its values, and no replay crosses it ([Judge.ApplySteplessData]); a step that cannot get its rank
// leaves its fields unknown; and a missing step matters only until the next step with the field.
//
// # Adoption
//
// An observation of an unknown instance begins the instance if it must be new, and adopts it otherwise.
//
//   - It must be new if the source's record is in the initial state or can only have come from there, and no transition leads back to that
//     state. If rules remember an action that may keep the initial state, that action may have happened unseen. Then the record must be in
//     that state, with neither an old state nor an action of the specification.
//   - An action that keeps its state does not show where an instance is. A record with such an action and no state adopts nothing, unless
//     the action has only one state. Unlike a loop, the action keeps an instance from counting as new only if rules count it, or if it
//     opens or closes a deadline.
//   - An instance is adopted in the state before its record, which is then judged and opens its deadlines. That is the state in which the
//     instance was pruned, while its tombstone is kept; else the old state of the record; else one from which its action leads to its
//     state. A record with a state alone, and a snapshot, adopt it in that state.
//   - An update in PostgreSQL is never the first news of its row, so nothing is guessed. With REPLICA IDENTITY FULL it is judged from the
//     old row. Without, the instance is adopted in the new state, and the update counts as not checked.
//   - An adoption or a resync checks only that the specification or its model has the state. A learned model checks that once it is sealed.
//     No rule applies to the step itself.
//   - After a gap in which an instance can only have kept its state, the time in the state goes on, and only the totals of those actions
//     are unknown. The paths between the two states, and the rows, decide about deadlines (spec_version_observations.go). To the rules, an
//     implied step is such a gap. Below feature.Proof, a resync drops the deadlines that the instance may have met, and withdraws their
//     findings.
//   - A step without an action gets the first, by name, of the actions that lead to its state: in the specification, or else in the model.
//     A rule that tells these actions apart is unchecked.
//
// If several records say that they begin an instance, the earliest does, whenever it arrives (judge_beginnings.go).
//
// # Look-ups
//
// A learned model is compared with its specification by bisimilarity, which asks only whether two states have the same future. That cannot
// tell approved from denied if both have the same future. So where the names of states are the specification's, they decide. A look-up is
// cheap and exact, so every replica does it while it applies the step, and a bad deploy causes no further log entries.
//
//   - The replicated state has only the reason of a judgement. Readers add the sentence, so equal judgements share their memory, and a
//     release may reword them.
//   - A step that skips internal steps counts for the transitions that it stands for. Coverage and seals then see only specified
//     transitions.
//   - A step out of an unknown state is a consequence, and counts under the step that led there, its origin. Otherwise one bug would be
//     listed once for each later action.
//   - A shard knows which transitions a person has accepted. A learned model is also judged without them, so that they allow no other step.
//
// # Learned models
//
// The judge never decides bisimilarity. A step that a sealed, learned model lacks awaits its verdict, which the shard's leader computes and
// proposes as a second log entry. A shard keeps an older version of a model exactly as long as a step awaits a verdict by it.
//
// # Runs that leave the model
//
// One harmless deviation could hide every violation after it. The judge therefore also follows the instance through the specification. It
// begins at the first step that a sealed model does not know, or, while the model learns, that the specification does not have. It keeps
// the frontier, and moves it with every step. When no node is left, the run violates the specification, whatever the model holds.
//
//   - The table that moves the frontier comes with the version of the specification. If the judge computed it, a release that numbers the
//     nodes differently would make another state of the same log. For the same reason, the sentence that explains a violation is not part
//     of the state.
//   - A frontier of more than 1,024 nodes counts as anywhere: a violation may then be missed, but none is reported falsely.
//   - A step that a look-up or a person has allowed is never a violation. After it the instance may be anywhere.
//   - Only the step at which a violation is noticed can be rejected for it. One violation should not make every later step an error.
package judge
