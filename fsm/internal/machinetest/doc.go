// Package machinetest has what the tests of the shard and of the catalog share. Only tests import it.
//
//   - EntryLog feeds a state machine with entries, and Dump, Hash and Body let a test compare states.
//   - RunScenarios runs tests that are written as text, with a command or a query in each line.
//   - The functions whose names end in Command build commands, and DrawCatalogCommand draws a random command.
//   - Order is the specification that most tests use, and FormCluster brings a catalog to the state in which most tests begin.
//
// The package imports neither fsm nor the catalog, so that the tests inside those packages can import it. It reaches a state machine
// through the interface Machine. Its types are not safe for concurrent use.
package machinetest
