// Package compare has the commands that compare and convert files of transition systems, without a server: spex check,
// spex diff and spex lts.
package compare
