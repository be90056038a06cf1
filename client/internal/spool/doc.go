// Package spool keeps the calls that wait for an answer in a directory, across restarts and crashes of the program.
//
// With client.Async.Dir, calls without a response wait in memory and in an append-only log. A call that gets its
// response within 50 ms is never written. No existing library fits. bbolt maps its file, so a failing disk would end
// the very service that Spex only watches. Queues on disk hand out their elements one after the other, but an instance
// that cannot be sent must not hold up the others.
package spool
