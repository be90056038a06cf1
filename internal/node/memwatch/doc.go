// Package memwatch keeps a node from running out of memory. It finds out how much memory the process
// may use, measures how much the process needs, and makes shards refuse new instances while a node
// that holds them has nearly no memory left.
//
// A node's memory does not grow with the number of instances. The program itself takes about 75 MiB. By default, the cache of
// instances takes up to a sixth of the limit, the Raft logs and the garbage about an eighth each, and lists of deviations a tenth.
// Large requests take up to a sixteenth before they are decoded, and several times as much afterwards.
package memwatch
