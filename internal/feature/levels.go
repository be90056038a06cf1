// Package feature has every feature level, and says what begins at each.
//
// Replicas of different releases must reach the same state from the same log. So whatever a release adds to a state machine, or
// changes in one, begins at a new level, and a cluster takes that level only when all its nodes know it. The number of a released
// level never changes, and nothing is added to it.
package feature

import (
	"iter"
	"maps"
)

// Newest is the highest level that this build knows.
const Newest = 14

// Released is the level of the newest release.
const Released = 13

// Oldest is the lowest level at which a cluster serves, and that a peer must know. A cluster with older data takes it first. So only
// code that reads stored data or applies log entries may ask for a level up to Oldest.
const Oldest = Released

// Levels 2 and 3 came with 9e873ce. 2ceab11 has level 1.
const (
	// Counts: shards count transitions, and follow the runs of instances while a model learns.
	Counts = 2
	// Introduce: the command IntroduceSpecification replaces ApplySpecification. It can restore an earlier version of a
	// specification, a new version can adopt the model of the previous one, and a specification can be its own model.
	Introduce = 2
	// Causes: a step can name the requests that it follows from, and can leave out its state. Two rules about repeated requests
	// also begin here. If a stored step already has the expected_seq of a request, the request counts as a repetition only if the
	// shard knows its id or may have forgotten it. And a repetition may have another event time.
	Causes = 3
)

// Level 4 came with b5c8301.
const (
	// FastClocks: the requests of a client whose clock is fast do not make an identifier refuse the new requests of other clients.
	FastClocks = 4
	// AbortedSeal: a model learns the steps that waited for an aborted seal as if they had come after it: up to its limit, and with
	// a report about those that the specification forbids.
	AbortedSeal = 4
	// EventTimes: a deviation has the event times of its first and last step.
	EventTimes = 4
	// Behind: a step can name the request that must have stored the step before it.
	Behind = 4
	// Callers: the catalog keeps tokens and records who changed what, and commands can name the only specifications that their
	// caller may touch.
	Callers = 4
	// Notes: the catalog keeps notes for the tasks of its leader.
	Notes = 4
	// Answers: a person can answer for a transition that the model has without a review, because it learned or imported it.
	Answers = 4
	// Restore: the machines take the records of a backup.
	Restore = 4
)

// Levels 5 to 8 came with 5a22e39.
const (
	// Lookup: a shard looks up the steps of a specification that is its own model, and knows which transitions are accepted. It
	// also releases held steps causes first, keeps lost steps and timeouts with their instances, asks the specification which
	// states are terminal, and makes room for new deviations.
	Lookup = 5
	// Erasure: the machines erase instances.
	Erasure = 6
	// RestoreOverDeleted: deleted specifications, such as that of a drill, do not stand in the way of a restore. The node that
	// proposes the restore checks that they have no instances.
	RestoreOverDeleted = 6
	// Rules: the data of steps, rules, timeouts by state, withdrawn timeouts, and observations.
	Rules = 7
	// Disk: a replica need not write full snapshots, since every node can open its checkpoints.
	Disk = 8
	// Split: shards split.
	Split = 8
	// Zones: the catalog has the zones of nodes, and the setting auto_split.
	Zones = 8
	// Upgrades: the audit log records that a level has begun.
	Upgrades = 8
)

// Level 9 came with 7fc1694.
const (
	// EraseEnded: an erasure by an expression removes the values that deleted and pruned instances have left. And the chunks in
	// which a backup was restored do not outlast an erasure.
	EraseEnded = 9
	// MigrateFinished: a migration moves a finished instance if the new version has another retention.
	MigrateFinished = 9
	// Ledger: a shard counts each kind of deviation with its course, also after its version is retired.
	Ledger = 9
	// Triage: the catalog keeps the states of deviations, and when a specification was deleted.
	Triage = 9
	// EventTime: deadlines and timeouts count from event times, and pass behind the watermarks of sources. An impossible time excuses
	// nothing, a late step withdraws findings from before a migration, and a replayed instance can go on live.
	EventTime = 9
	// Adoption: the record that adopts an instance is judged, also against the state in which it was pruned. Totals are unknown only
	// where unseen steps may have changed them, and a rule is unchecked where the action of a step is in doubt.
	Adoption = 9
	// Readings: the steps of spex ingest say how they were read. A shard counts those that it drops, and replaces the instances of a
	// source that is read again.
	Readings = 9
	// Memos: the catalog keeps the memos of sources.
	Memos = 9
	// Past: a request can tell the past of its instance, count once for a row, and name related instances. A migration keeps the
	// totals that it carries known, whatever gaps the history has.
	Past = 9
	// Stays: a specification can have actions that keep the state.
	Stays = 9
	// When: a rule can have a condition for the steps that it applies to, and its expressions can read the state.
	When = 9
)

// Level 10 came with 7907e0d.
const (
	// Forget: the machines forget a deleted specification once nothing needs it.
	Forget = 10
	// HeldApart: a held step that cannot be meant for the specification of its identifier is lost when the instance begins, and
	// counts only for the specifications of its sender.
	HeldApart = 10
	// MemosApart: memos are limited for each specification, and make room only for a memo of all their specifications.
	MemosApart = 10
	// ResetTime: a shard knows the time of the newest request that it has forgotten, and a restore can set the time of the logs back.
	ResetTime = 10
	// Order: a late step takes its place, and the steps after it are judged again. A step can say how far its event time is in doubt.
	Order = 10
	// AwaitSources: a shard holds the record of an unknown instance, instead of skipping it, while another source is behind.
	AwaitSources = 10
	// LastHappened: a deviation keeps when its last finding or consequence happened, so that an old one does not bring it back.
	LastHappened = 10
	// Accounts: a shard counts every request as judged, ignored or unchecked, and keeps the counts of sources. Its index knows which
	// instances are in doubt.
	Accounts = 10
	// Proof: a finding is withdrawn only on proof, and a migration records its findings. Deadlines outlast a gap, and begin with an
	// adoption. A missed step makes totals unknown, and an accepted state has the transition timeout.
	Proof = 10
	// Signs: the counts of a rule that limits a sum say which signs its amounts have had.
	Signs = 10
	// FinalAction: a past may name an action whose conditions are checked after all its steps.
	FinalAction = 10
	// ReadAgain: what a second reading of a source finds counts once.
	ReadAgain = 10
	// Senders: a step keeps its sender, its trace and its transaction, and the catalog has the setting trace_url.
	Senders = 10
	// Impact: an instance knows its deviations, and a shard counts them by release. A decision can name the release of a fix, and an
	// owner can be assigned without a decision.
	Impact = 10
)

// Level 11 came with 06252bb.
const (
	// SettleTime: the catalog has the setting settle_time.
	SettleTime = 11
	// DrillRefusals: a refused step of an unknown instance of a drill counts for the specification of drills, not for any.
	DrillRefusals = 11
	// OldClocks: if a shard skips the level Order, event times alone forbid no step of the versions that it already has.
	OldClocks = 11
	// Rollout: a version can allow the ways of two others. No such version exists below this level.
	Rollout = 11
	// HeldCounted: a held step that an erasure or a second reading removes has an outcome, and that reading removes only its own.
	HeldCounted = 11
	// ErasedOnce: a record that may be of an erased instance counts once, however often it is read.
	ErasedOnce = 11
	// HeldAnew: a second restore does not add the outage before the first one to the hold of a step.
	HeldAnew = 11
	// LoneMissed: a missed step that is all that its record stores has a place of its own among late steps.
	LoneMissed = 11
	// StoppedByMigration: a late step that cannot pass a migration is unchecked, even within the tolerance.
	StoppedByMigration = 11
	// ReplayAfterReset: a late step passes steps whose times a restore has set back only if that changes none of their findings.
	ReplayAfterReset = 11
	// Reconsider: a finding that a later step withdraws does not decide the order of the steps before it. And an unknown order
	// stays unknown where a state would be saved between its steps.
	Reconsider = 11
	// CountedVersion: a step that is judged again after a migration is taken back from the version that has counted it, with its
	// violation of the run. It does not become forbidden if the version of its time allows it.
	CountedVersion = 11
	// MissingSteps: an instance is marked if it lacks a step, and what that step could explain is unchecked.
	MissingSteps = 11
	// CloseSteps: the times of close steps of different processes prove no order.
	CloseSteps = 11
	// Misdated: a step that is dated before the beginning of its instance passes no other step.
	Misdated = 11
	// OldRequests: a request id is refused for its age only if the shard may have forgotten it.
	OldRequests = 11
	// LeftOpen: unseen steps can leave a deadline open, or in doubt, in a state after which no expected action can come.
	LeftOpen = 11
	// Processes: a step keeps the process that took it, and the version of its row.
	Processes = 11
	// LeftOut: a field that its sender has left out is unknown to rules, and not absent.
	LeftOut = 11
	// Outbox: a watermark may count for specifications that are applied later.
	Outbox = 11
	// Previous: a rule can read the previous value of a field, whatever the action of its step.
	Previous = 11
	// ForEvery: a rule can be checked for every key at one step.
	ForEvery = 11
	// Arithmetic: rules can multiply, round, take an absolute value, choose with ?:, and sum an expression.
	Arithmetic = 11
	// InstanceID: a rule can read the identifier of its instance.
	InstanceID = 11
	// Links: a command can depend on the success of an earlier one in its entry.
	Links = 11
	// ExpiredOrigin: a forbidden step has consequences again once its acceptance has ended.
	ExpiredOrigin = 11
)

// Level 12 came with cc2fa10.
const (
	// Possible: an instance keeps its possible deviations by name, and a shard counts and reports each.
	Possible = 12
	// ExactTimes: a specification can say that its event times prove the order of close steps.
	ExactTimes = 12
	// SourcesApart: a source is another process than any program, and than any other source.
	SourcesApart = 12
	// Resynced: an instance knows of a resync after that step has left the history.
	Resynced = 12
	// OwnDeadlines: a mark ends a deadline early only for a step that opens it again, and doubts about the present state excuse no
	// timeout of an earlier stay.
	OwnDeadlines = 12
	// Search: one search looks for another order step by step, and leaves a possible deviation if it gives up.
	Search = 12
	// Overlap: a saved state is that at a place, also if late steps overlap there.
	Overlap = 12
	// AfterAllInReach: a step that was missing takes its place also if it pushes the oldest saved state out of reach.
	AfterAllInReach = 12
	// Bounds: rules go on counting after unseen steps of any kind, and judge by what those steps leave known.
	Bounds = 12
	// OneStep: a mark for one step excuses no more than one step could, and merged marks withdraw nothing.
	OneStep = 12
	// AllHoles: a cause that never comes, and a step that is refused before its beginning, mark their instance.
	AllHoles = 12
	// Recovery: a shard that is recovered without its majority counts as restored, and a restore can mark single shards.
	Recovery = 12
	// Heirs: the instances of a version can move to another one with their next step, and inherit its totals there.
	Heirs = 12
	// RolloutEnd: a step from during a rollout may arrive after its end, and only a doubt about the state holds an instance back.
	RolloutEnd = 12
	// OutboxesWait: the row of an outbox waits for other sources, and its arrival is no evidence of its order.
	OutboxesWait = 12
	// LostCommits: an instance knows in which rounds its outboxes have delivered its steps, and is marked if a database loses one.
	LostCommits = 12
	// NewFields: an opening value stands for a field that the last step with its action lacked.
	NewFields = 12
	// Purges: the findings at the deletions of child rows are withdrawn when their finished instance is deleted too.
	Purges = 12
	// Pieces: a replica stores a long instance as a head and pieces. That changes no result.
	Pieces = 12
)

// Level 13 came with d0a6779.
const (
	// SortedWithdrawals: a mark withdraws the forbidden steps that have left a history in the order of their transitions. Before,
	// that order depended on the other instances of the shard.
	SortedWithdrawals = 13
	// DeliveredSpecs: the watermark of an outbox says whether that outbox has had a step of the specification.
	DeliveredSpecs = 13
	// OwnNames: after a mark, a state with a name of a learned model's own is not in doubt merely because the specification has
	// another name for it.
	OwnNames = 13
	// EarlierRivals: a new fault is not proved by the recent steps alone if an earlier step may change places with its step.
	EarlierRivals = 13
	// MetAfterAll: a step ends the possible deviation of a deadline or a timeout that it meets, also without a replay. A replay keeps that
	// of a transition timeout which no step has met since a restore.
	MetAfterAll = 13
	// AwaitedCauses: the cause for which a held step still waits counts as missing as soon as it would explain a fault.
	AwaitedCauses = 13
	// PossibleValues: a possible deviation keeps the findings that it would be if it were proved, and its ledger entry has a histogram.
	PossibleValues = 13
	// ListedOnce: an unchecked finding says whether an adoption, other unseen steps or a possible deviation already stand for it in the
	// list of deviations. A field that the step lacks is blamed before the unknown past.
	ListedOnce = 13
	// TypedSteps: a step that a person has typed without an event time is dated by its arrival.
	TypedSteps = 13
	// UnknownTimes: a missing step whose time is unreadable may have happened before the steps that are stored.
	UnknownTimes = 13
	// EarliestBegins: of the records that claim the beginning of an instance, the earliest has it, and the others are ordinary steps.
	EarliestBegins = 13
	// SeveralStreams: a step or a deletion waits for the other streams of its own mapping. A step that is skipped for want of its
	// instance is missing there if the instance begins after all.
	SeveralStreams = 13
	// RepeatedStates: a record that only repeated the state becomes a step if a late record goes before it.
	RepeatedStates = 13
	// UndecidedPasses: a deadline about which a search has given up counts as passed once a step meets it.
	UndecidedPasses = 13
	// EarlierProofs: a fault that was proved before a migration stays proved, unless new evidence reaches back to that time.
	EarlierProofs = 13
	// NamedStates: a step that comes after a missing step keeps the state that it names, also without an event time.
	NamedStates = 13
	// EarlierSuspects: if a step is forbidden only in a state that a missing step has led to, the steps that may be at fault in its place
	// are possible deviations.
	EarlierSuspects = 13
	// MissedInTime: a step with spec.Missed withdraws the finding of a rule's deadline that the steps it stands for may have met in time.
	MissedInTime = 13
	// KnownOrders: a search goes on from the stored order of the steps, if that has fewer faults than the first order that it finds.
	KnownOrders = 13
	// TradedFaults: a search that may give up the stored order also searches the faults that were proved for that order.
	TradedFaults = 13
	// CountedDeadlines: a revision that excuses a counted deadline or timeout withdraws it, also if a replay of the stored order excuses it.
	CountedDeadlines = 13
	// ClearedDeviations: the withdrawal of a step from before an expired acceptance does not lower the count of the steps after it.
	ClearedDeviations = 13
	// PairedWithdrawals: a missed deadline that the same step finds and withdraws is not excused, so that its withdrawal has a finding.
	PairedWithdrawals = 13
)

// Level 14 is not released. New behaviour of a state machine begins there.
const (
	// LogPlaces: a change of a database may have its place in that database's log, which orders it among the changes of other topics.
	LogPlaces = 14
	// RestoredGone: an instance that may lack steps because of a restore is counted when it is pruned or deleted.
	RestoredGone = 14
	// SelfEndingRollout: a rollout version may have finish_after, and the catalog's leader then ends the rollout.
	SelfEndingRollout = 14
	// LostIsUnchecked: a held step that cannot be applied counts as not checked, and is no deviation.
	LostIsUnchecked = 14
	// StrayLosses: a missing step whose instance is unknown excuses the faults that it could explain, in any instance.
	StrayLosses = 14
	// IDClashes: an instance remembers the beginnings that were refused for its identifier, and skips the steps that may be theirs.
	IDClashes = 14
	// SecondBeginnings: a program may begin an instance a second time after a restore, so the lost steps excuse what they could explain.
	SecondBeginnings = 14
	// UnsettledRestored: the steps that a restore has lost may be late ones, and excuse the findings that had not settled at the backup.
	UnsettledRestored = 14
	// ExportRows: a step of an export may say that its order is open, that its time is coarse, or that steps are missing before it.
	ExportRows = 14
	// ListedDrops: a deletion before a deadline, a repeated state that may be a step, and an adoption that nobody has asked for count as
	// not checked.
	ListedDrops = 14
	// ArrivalTimes: each step that a program sends without an event time is ranked by the time of its arrival, and by its row version.
	ArrivalTimes = 14
	// FutureTimes: a step that is dated in the future is listed, and may have happened before any step that arrived earlier, and in
	// time for its deadline. Rules do not know its time.
	FutureTimes = 14
	// Threads: close times prove an order only if the steps name one thread. Before, it was enough that nothing told their senders apart.
	Threads = 14
	// LoggedActions: a record of a log or topic is merged with the step of a service that has the same action, as a change of a table is.
	LoggedActions = 14
	// BareBeginnings: a beginning that names neither an action nor a state is no step of a known instance. Of several, the earliest counts.
	BareBeginnings = 14
	// UntimedRecords: the arrival of a source's record without a time proves no missed deadline, and is no time for a rule.
	UntimedRecords = 14
	// ReturnedRows: a row that was deleted, and is inserted again in that state or the next, is adopted.
	ReturnedRows = 14
	// FirstStates: the first record of a whole history may name the state after the first step. That is a possible deviation.
	FirstStates = 14
	// ForgottenRepeats: a late record is dropped if it belongs among repeats of a state that the instance has forgotten.
	ForgottenRepeats = 14
	// TiedRepeats: a record that only repeated the state also becomes a step if a change of that state has a close time. So does a
	// program's request that names only the state.
	TiedRepeats = 14
	// AdoptionRaces: a step is dropped and listed if it races with the record that has adopted its instance, and fits only before it.
	// A program's step that is skipped for want of a state to adopt its instance in counts as missing.
	AdoptionRaces = 14
	// OnlyAhead: a forbidden step leads only to a state that lies ahead of its instance, and opens only the deadlines that an allowed step
	// could still meet.
	OnlyAhead = 14
	// PlainFaults: a search measures other orders by all faults of the order by time, also by those that a missing step excuses there. It
	// names no other fault as a possible deviation.
	PlainFaults = 14
	// DistinctMisses: a search tells the missed deadlines of one rule apart by the steps that have opened them.
	DistinctMisses = 14
	// LearnedOrder: with a learned model, a step is dropped and listed if only a guessed order would make it a fault, also a source's record.
	LearnedOrder = 14
	// StepsAfterRollout: an instance leaves the version of an ended rollout when it takes a removed step, or one that a later file adds.
	StepsAfterRollout = 14
	// RetiredUnchecked: the ledger keeps the unchecked findings of a version that is retired.
	RetiredUnchecked = 14
	// HeldPositions: a step that was held for longer than its tombstone lasts gives its position to its instance.
	HeldPositions = 14
	// UnmovedSteps: a step that a replay finds in the state in which it was judged keeps its transition, and what the model said of it then.
	UnmovedSteps = 14
)

// operations has the level of each operand and operator of compiled rules. An operator that learns to take other types gets a
// new name, since an earlier build would give the old name another result.
var operations = map[string]uint32{
	"const": Rules, "data": Rules, "meta": Rules, "time": Rules, "count": Rules, "sum": Rules, "last": Rules, "last_time": Rules,
	"has": Rules, "!": Rules, "neg": Rules, "in": Rules, "+": Rules, "-": Rules,
	"==": Rules, "!=": Rules, "<": Rules, "<=": Rules, ">": Rules, ">=": Rules, "&&": Rules, "||": Rules,
	"when": When, "state": When,
	"previous": Previous, "*": Arithmetic, "abs": Arithmetic, "?:": Arithmetic, "round": Arithmetic, "floor": Arithmetic, "ceil": Arithmetic,
	"id": InstanceID,
}

// Operations returns the operands and operators of compiled rules, each with the level at which it begins.
func Operations() iter.Seq2[string, uint32] { return maps.All(operations) }

// OfOperation returns the level at which an operand or operator of compiled rules begins, and 0 if this build does not know it.
func OfOperation(op string) uint32 { return operations[op] }
