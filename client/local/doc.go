// Package local runs Spex inside the caller's process: Open returns a client.Manager that
// needs no cluster. It uses the state machines and the judge of the cluster, so that
// answers, errors and verdicts are the same. It has no network, no replicas and one shard.
//
// Without a directory the manager keeps everything in memory, which suits tests. With one,
// every change is on disk (fsync) before the manager acknowledges it. The next Open
// continues from there, whether the last process closed the manager or was killed. Only
// one process at a time can use a directory.
//
// The manager is also a client.Migrator.
//
// # How it is built
//
// The manager runs the state machines of a catalog and of one shard on one log, which one goroutine writes. Its
// verdicts and refusals are those of a cluster because fsm, model and api make both (TestCompatibility). Programs that
// talk to a cluster do not link Pebble, because this is a package of its own. With a directory, the shard runs on
// internal/node/diskstate, like a replica: a snapshot is that of the catalog, and a marker for the shard's checkpoint.
// Every entry of the shard is synced before it is applied, so no checkpoint is ahead of the log.
package local
