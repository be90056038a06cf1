// Package pebblekv keeps a kv.Store on disk, in a Pebble database of its own.
//
// The database has no write-ahead log and its memtable stays empty: the cache of the state machine has that job. A batch
// is written as sorted tables, which Pebble takes in at once.
//
// The directory of a store holds generations, each a database, and the file CURRENT, which names the one that counts.
// Replace fills a new generation and then rewrites that file.
//
//   - Pebble is kept from ending the process, and from taking a damaged manifest for a shorter one: see guardedFS.
//   - The store notes which keys were removed, up to 256 of a kind. So an erasure rewrites the tables around them, and
//     not the whole shard.
//   - The store counts the bytes that were removed. Pebble compacts only in the course of writes, which a full shard
//     refuses, and a tombstone looks like any other value to it. So the node rewrites the shard
//     as for an erasure. A short disk alone cuts no log: new data would take that room, which the rewrite needs. No log
//     is cut beyond what all members have applied, since a short disk has no room for a copy.
package pebblekv
