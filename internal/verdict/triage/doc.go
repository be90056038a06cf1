// Package triage makes the one list of what is wrong, and of what was not checked. Every surface shows that list, and derives nothing.
//
// Shards deliver parts: what one of them has of one deviation in one version of a specification. List adds them up by id, and gives
// each deviation its state. Decide says whether a gate passes.
//
// A state is computed from the newest decision and from what has happened since, and is not stored. So "back" needs no write, and
// cannot be missed in a failover. What was not checked gets its id and its state in the same way.
package triage
