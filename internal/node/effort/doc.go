// Package effort bounds the work of a shard's log entries, so that a costly instance holds up no other.
//
// A step costs microseconds, or a thousand times as much if the shard judges a long history again in several orders. An entry cannot
// be interrupted, and all replicas must apply the same commands. So the leader decides beforehand what an entry gets, by a [Budget].
// Its decisions change no result: they may use a clock, and need no feature level.
//
// A budget has three limits:
//   - The commands of instances that were costly of late share a time. A [Meter] measures them on every replica, so a new leader
//     knows these instances too.
//   - An instance can turn costly with its next step. So an entry has only a few risky steps of one instance, and a limited number of
//     all instances. A step is risky if its order, or that of a recent step, is not plain. Steps in plain order can fill an entry.
//   - The number of commands falls if the ordinary ones have been slow, as with a cold cache.
//
// The work of one command is not divided. That includes the held steps which a command releases.
package effort
