// Package store is the durable storage of the Raft groups of one node: their logs,
// their terms and votes, and their snapshots.
//
// # Layout
//
//	DIR/LOCK                          held while a Store is open
//	DIR/marks                         how far each group's log is known to be on disk (see marks.go)
//	DIR/log/                          one Pebble store: the logs of all shards
//	DIR/groups/0000/log.db            the catalog's log (raft-boltdb)
//	DIR/groups/NNNN/stable.db         term, vote, record of the newest snapshot (raft-boltdb)
//	DIR/groups/NNNN/snapshots/ID/     state.bin (framed, see snapfile.go) and raft's meta.json
//	DIR/groups/NNNN/state/            a shard's instances; not this package's, but removed with the group
//
// Pebble keys are (kind, group, index), big endian. Each StoreLogs is one batch that is
// committed with a sync, so the appends of many groups share an fsync. A value carries
// a checksum over key and value. A read from disk never returns a damaged entry; its error
// names the group and the index. The newest entries are also kept in memory (see
// recent.go), so that raft does not read back what it has just appended.
//
// From feature level 8 on, the snapshot of a shard is a marker of a few bytes, which names
// a checkpoint in state/ (see internal/node/diskstate). This package treats it like any other.
//
// # Assumptions
//
// The file system keeps the data that was fsynced, renames atomically, and makes the
// names in a directory durable on fsync of the directory. raft appends to a group from
// one goroutine at a time; reads, compaction and snapshots may run concurrently with it.
// If another program replaces a store with an older copy of it, Open detects that only if
// the marks, or the other stores of the group, show it (see Checks).
//
// # Limits
//
// Memory: for all groups of the node together, Pebble's block cache
// (Options.CacheBytes), four memtables of 16 MiB (less with Options.MemoryBytes) and 8 MiB of recent entries, and about
// 16 bytes per 64 KiB of log. Opening a group reads its log and its newest snapshot once
// from end to end. Writing the body of a snapshot has no deadline; every other write has
// one.
//
// # No write follows a failure
//
// hashicorp/raft goes on after an error of its stores. A node that cannot write goes on
// winning elections. And a write that was abandoned at a deadline may still land later,
// under an index that raft has used again. So the first failed or late write of any
// store of the node calls Options.OnFatal, which ends the process. Until the process
// ends, every further write fails at once. The caller of the late write keeps waiting,
// so that raft never learns of a failure that may still become a success.
//
// A write that does not continue the log is such a failure: raft and this package then
// disagree about the log, and a restart, which reads the log from disk, repairs that. A
// full disk during the write of a snapshot is not such a failure: no replica depends on
// a snapshot before it is recorded. Pebble's Fatalf also ends in OnFatal and never
// returns into Pebble.
//
// # No gaps
//
// Every log reports IsMonotonic, so raft empties it after it has installed a snapshot. An
// append continues at last+1 or, on an empty log, right after the newest recorded
// snapshot. Any other append is refused. Without IsMonotonic, a follower whose
// uncommitted tail conflicts with the snapshot would keep that tail and refuse the leader
// forever, also after a restart (hashicorp/raft#697). With IsMonotonic, a restart of the
// group's raft heals the follower.
//
// # Crash arguments
//
// Each group has two manifests, which name its owner: one in the store that holds the log
// (the log side), and one in the stable store.
//
// Create a group: (1) the log side's manifest is written with the stage "creating", (2)
// the stable store appears by rename with its copy of the manifest in it, (3) the log
// side's stage becomes "ready". Only then does the caller get the group. A crash before
// (1) leaves nothing. After a crash between (1) and (3) the group was never used, and
// open continues the creation where it stopped. If a side is missing after (3), it was
// lost, and the replica is refused.
//
// Append: one batch, one sync. A crash before the sync leaves all, none or a prefix of
// batches that were never acknowledged. After the sync the entries are on disk. An
// asynchronous append returns before its sync, and the next write of the group's log, term
// or vote waits for that sync (see StoreLogsAsync).
//
// Truncate or compact: one range delete, synced. If the delete moves the end of the log
// back below the group's mark, the mark is lowered durably first. The bounds in memory
// shrink before the delete. So if a reader does not find an entry, the bounds show
// whether the entry was deleted or is missing.
//
// Snapshot: the body and its trailer are synced, the directory gets its final name, and
// the record goes to the stable store. Then raft compacts the log. A crash before the
// final name leaves a *.tmp directory, which open removes. A crash before the record
// leaves the old record and the old log valid, and open removes the new snapshot. After
// the record the new snapshot is valid, whether or not the log was compacted. The snapshot
// before it is then deleted at once if it is much larger, and otherwise with the next one.
//
// Install a snapshot from the leader: the snapshot is written and recorded as above. Then
// raft restores it and empties the log. A crash before the log is empty leaves a log that
// ends before the snapshot, or that has another entry where the snapshot ends. Open
// empties such a log. It keeps a log that contains the last entry of the snapshot.
//
// Remove: the log side's stage becomes "removing", the directory is renamed and
// deleted, and one batch deletes entries and manifest. If a crash interrupts the removal
// after its first step, the next Open finishes it. For the catalog the rename is the
// first step.
//
// Purge: it removes only what the replica no longer depends on. The catalog's log is
// copied under a temporary name, synced and renamed while appends wait. A purge that a
// crash interrupted is repeated.
//
// # Checks
//
// Open refuses a directory that is in use, that belongs to another cluster or node, or
// that has groups but no log store.
//
// Group refuses a replica in these cases:
//   - a manifest is missing, or the two manifests differ;
//   - an entry is damaged, or missing in the middle of the log;
//   - the bolt file is damaged in its roots or its tree;
//   - a value of the stable store is damaged, missing, or older than the value that was
//     written last (see sealedStable);
//   - the term of the last entry or of the snapshot is above the stored current term;
//   - entries are missing between the end of the newest recorded snapshot and the
//     beginning of the log;
//   - the log and the newest snapshot both end before the group's mark;
//   - the newest recorded snapshot is not readable from the first byte to the last, in
//     meta.json, header, body and trailer.
//
// Group never falls back to an older snapshot: the log entries between the two snapshots
// may be gone. A refusal is a *RefusedError, which names the reason, the path and a
// remedy. A refusal changes nothing on disk.
//
// Some damage at the end of Pebble's write-ahead log looks like a write that a crash
// interrupted: damage in the last two blocks of 32 KiB, and a cut that removes no more
// than the entries appended since the marks were last advanced (defaultMarkStep, and the
// entries that arrived while the marks were written). Open then drops the entries after
// the damage. The replica serves no wrong data, but it has forgotten entries that it
// acknowledged as a voter. The other replicas have these entries.
package store
