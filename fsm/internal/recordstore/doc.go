// Package recordstore keeps the records of one shard: for each identifier its instance or tombstone, as a judge.InstanceRecord. They lie in
// an ordered key-value store (kv.Store), with indexes for lists and timers, behind a write-back cache. Nothing in this package changes a
// verdict, so replicas may cache, cut and index their records differently.
//
// The shard's lock guards a [RecordCache]. "Apply" is the one goroutine that applies log entries, and holds that lock for writing.
// "Readers" hold it for reading, and change nothing but hints that are atomic.
//
// # Terms
//
//   - A record is open (decoded, and ready for a step) or packed (encoded as one string; codec.go). The store has packed records, and the
//     cache has both kinds.
//   - A record is changed until a checkpoint has written it. A checkpoint writes all changed records and the shard's other state in one
//     batch ([WriteBack]), so that the shard can begin there after a crash.
//   - A bucket ([IndexBucket]) is the set of stored records with one version of a specification, one state and the same flags. Each has its
//     own range in the indexes. When a shard has too many buckets, further states share a catch-all bucket.
//   - A long record is cut into a head, with the newest steps and request ids, and segments, with the older ones.
//   - The request window of a record has the recent request ids of its identifier with their results, so that a retry gets the first
//     response.
//   - A slot is one of the 16,384 hash values by which identifiers are divided among shards.
//
// # The cache and the indexes
//
//   - The cache decides nothing. A changed record overrides what the store and its indexes say. Lists and timers look through the changed
//     records, which are few, so a step maintains no index at all. Lists read the store past the cache, and without the lock unless two
//     checkpoints overtake them.
//   - One index serves lists, timeouts and prunes; keys.go lists the others. It has the instances of each bucket by the time of their last
//     step. The flags of a bucket say whether its instances are off their model, overdue or have findings, and which deadlines apply.
//     Timeouts and prunes are a constant after that time. For another order a list either walks through all instances, or sorts the keys of
//     the selected buckets, whichever the counts say is cheaper. Buckets count their instances by slot, so neither the console nor a split
//     has to count.
//   - A record spells its names. A dictionary would have to follow copies, splits and erasures; compression saves nearly as much.
//   - A failed read ends Apply, and the shard refuses everything from then on (fsm.Shard.Err). It never means that there is no record.
//
// # Long records
//
// From feature.Pieces on, a long record is cut when it is packed (codec_segments.go). Its lists read a segment when they first need it, so
// the judge does not know where a step lies. A tombstone is one value.
//
//   - Each replica cuts by itself. Snapshots have whole records, so hashes, copies and backups do not notice.
//   - The head names its segments by a range of numbers, and so does not grow with the history. A segment is written again, under its key,
//     only if a step in it is judged again or gets a finding.
//   - The head has enough for a step in order: fingerprints of the request ids, the next requests to forget, and a digest of the steps
//     (judge.HistoryDigest). A new search that goes back from every step needs the digest too: see TestAStepInOrderNeedsOnlyTheHead.
//   - A view of an instance outlives the lock, and its segments may not. To pin the store for it would keep erased data in the files. So a
//     view gets its segments at once, and a reader says which steps it needs (fsm.Shard.InstanceWith).
package recordstore
