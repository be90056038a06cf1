// Package httpapi serves the public API over HTTP with JSON, for programs without gRPC. Generated
// code (proto/gateway) translates most calls, with the paths in proto/gateway.yaml. Handlers in
// this package read and write specifications, models and the stream of steps, because over HTTP
// people send files.
//
// A request becomes a call of the node's own gRPC server, over a connection that the caller of New
// provides. So deadlines, authentication, limits, metrics and errors are the same as for gRPC
// clients. This package adds only what HTTP needs: statuses, bounded bodies, protection from slow
// peers, probes, and the descriptions at /openapi.json and /openapi3.json.
//
// The in-process mode of grpc-gateway is not used, because it skips the interceptors and has no streams. The generated handlers
// have a package of their own, so that programs with the Go client link no HTTP server. OpenAPI 3.0 is converted from 2.0, which
// the stable generator writes. HTTP has its own listener, off by default: it has its own timeouts and probes, and most clusters
// have no HTTP clients. Browsers cannot write for pages of other origins, or any web page could write to a server on its
// reader's machine.
package httpapi
