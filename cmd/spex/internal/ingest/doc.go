// Package ingest has the command spex ingest, which turns the records of a running system into steps, and spex outbox.
package ingest
