// Package diskspace keeps a node from filling its disk. A node that is short of space transfers its
// leaderships to voters that have enough. A group without a majority of such voters refuses writes.
// When nearly no space is left, the node stops its shards.
//
// Some work needs temporary room above Limits.Stop. A compaction takes up to about 400 MiB, and a follower that catches up takes
// up to three times its backlog. So a disk below about 4 GiB may lack the room to give back the space of deleted instances.
package diskspace
