// Package postgres is the source of spex ingest that reads tables of PostgreSQL by logical
// replication: first the rows that exist, then every committed change.
//
// It runs no statement that changes the database, and keeps no state but its replication
// slot. While the existing rows are read, the slot's name says how far that has come (see
// progress); it gets its plain name when they are all stored. A snapshot that was
// interrupted goes on in three steps: export a new snapshot, hand over the changes up to
// it, and read the remaining pages from it. A row that an update moved to a page that has
// been read is among those changes.
//
// The slot is confirmed each second, also while the tables are idle, and a lag of 1 GB gets a
// warning. A connection that carries nothing for 30 seconds, while the server has no work for
// it, is opened again. An attached partition is noticed within five seconds, and the other
// gaps before a later change is handed over.
//
// A resumed snapshot goes on before its first bad row. After a gap or a TRUNCATE, no instance
// counts as deleted if the id of a bad row cannot be read, or if more than 100,000 rows are bad.
// A change is also incomplete if a column of it cannot be told from a neighbour that was dropped
// at about the same time.
//
// # Comparisons
//
// Comparing outlines gives suspicions. The session then exports a snapshot, and audits it: the census of the memo and the backlog say
// what its rows should be. That clears most suspicions before any change is judged. Then the session finishes the backlog, and has
// the instances compared with the rows. Only if their states cannot show which instances are wrong do all move to their rows.
//
// The changes of the backlog are judged as usual until one may follow a suspicion that stands. From there on they are in doubt: a
// verdict needs the old row, to which the instance moves first. The other changes are still handed over, since a joiner's copies
// need them, and so that they are counted.
//
// Without REPLICA IDENTITY FULL, an update or a deletion leaves the next audit only the checksum of the keys. A table that is replaced
// may then open a needless gap, and a widened foreign key is taken to have kept its values. If an unlogged table is rewritten again
// before its outline is read, only the states that still differ are found.
package postgres
