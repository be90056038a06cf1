// Package api checks requests and builds answers for both managers: the servers (cluster) and the
// manager in the caller's process (client/local). It also maps the reasons of errors to gRPC status
// codes. A rule that both managers follow belongs here, so that they cannot drift apart. The
// managers pass everything that differs between them as arguments: the package uses no network, no
// log and no storage.
//
// Its functions and types may be used by many goroutines at once.
package api
