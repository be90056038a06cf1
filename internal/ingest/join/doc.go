// Package join makes the steps that need more than one change of a row: those that follow keys, those that happen when something
// becomes true for a row, and the past that existing rows give an instance.
//
// # Keys as of the commit
//
// A query would find keys as they are now, and cost the database one for each change. So a Joiner keeps the columns that keys and
// their steps read, applies each transaction to these copies, and only then maps its changes.
//
// The copies are not stored. A start reads them from a snapshot, which is ahead of the changes that are still to come. It then reads
// those changes twice: first to undo them in the copies, and then to map them. That is why it needs the old values of updates.
//
// The copies lie in temporary files. To store them in Spex would take versions of each row, three replicas and a request for
// each change, and a dry run has no cluster. The price is REPLICA IDENTITY FULL on these tables, and one reading of them at
// each start.
//
// # Once
//
// A fact is sent when a transaction makes it true. If the old row is not known, it is sent whenever it is true. Either way it has a
// key, by which the instance takes it once.
//
// # The past
//
// While the existing rows are read, the facts of the snapshot are kept by instance, and each goes with the step that adopts its
// instance. An interrupted reading goes on in a later snapshot, and may have passed the row of an instance that has changed since.
// So each instance that has a step between both gets its past in a request of its own.
//
// # Order and identity
//
// Within a transaction, a fact has the place of the change that makes it true, but comes after the insertion of its instance's row. A row
// that gets another key and moves to another partition is a new row. While a gap is being closed, the facts of child rows are a part of the
// gap until their instance has got a state, and count in the totals.
package join
