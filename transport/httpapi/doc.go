// Package httpapi serves the public API over HTTP with JSON, for programs without gRPC. Generated
// code (proto/gateway) translates most calls, with the paths in proto/gateway.yaml. Handlers in
// this package read and write specifications, models and the stream of steps, because over HTTP
// people send files.
//
// A request becomes a call of the node's own gRPC server, over a connection that the caller of New
// provides. So deadlines, authentication, limits, metrics and errors are the same as for gRPC
// clients. This package adds only what HTTP needs: statuses, bounded bodies, protection from slow
// peers, probes, and the descriptions at /openapi.json and /openapi3.json.
package httpapi
