// Package postgres is the source of spex ingest that reads tables of PostgreSQL by logical
// replication: first the rows that exist, then every committed change.
//
// It runs no statement that changes the database, and keeps no state but its replication
// slot. While the existing rows are read, the slot's name says how far that has come (see
// progress); it gets its plain name when they are all stored. A snapshot that was
// interrupted goes on in three steps: export a new snapshot, hand over the changes up to
// it, and read the remaining pages from it. A row that an update moved to a page that has
// been read is among those changes.
package postgres
