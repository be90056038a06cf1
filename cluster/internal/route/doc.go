// Package route brings a request to the replica that can respond: it finds the shard of an identifier and the leader of a group,
// follows splits, retries while leadership moves, and gives up early on a node that is cut off.
package route
