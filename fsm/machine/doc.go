// Package machine has what the two replicated state machines, a shard and the catalog, have in common: the loop that applies a Raft log
// entry ([EntryLoop]), the result of a command, snapshots, and the values that both store, such as keys, slots and the statistics of a
// deviation.
//
// A log entry has a time, a feature level and a list of commands. A feature level is a version of the machines' behaviour, which the
// cluster takes once all its nodes know it.
//
// A machine is a pure function of the entries that were applied to it. It reads no clock, file, configuration or random source, and its
// results never depend on the order of a map, so that replicas of different releases stay identical. Time comes with the entries, in Unix
// nanoseconds, and never runs backwards. Limits that a machine enforces are constants of the format, and changing one needs a new feature
// level.
//
// A snapshot of a machine is its whole state as a stream of records; it is not the glossary's snapshot, which is a step. One goroutine
// applies entries and restores snapshots. Any number of goroutines may call the read methods concurrently; the values that these return
// are immutable. A comment that says "replaced, never changed" means copy-on-write: snapshots and readers share the value.
package machine
