// Package pgtest runs throwaway PostgreSQL servers on Linux, for tests and benchmarks.
//
// It takes the programs from $SPEX_POSTGRES_BIN, or else the newest of Debian's, or else
// those in the path. For root it runs them as nobody.
package pgtest
