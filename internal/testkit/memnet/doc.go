// Package memnet is an in-memory network for tests. In a synctest bubble, a test that uses it takes
// no real time, and the load of the machine does not affect it: a timeout expires only when all
// goroutines wait, and never because one of them did not get a processor.
package memnet
