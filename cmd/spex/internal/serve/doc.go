// Package serve has the commands that run servers: spex server for one node, and spex dev for a cluster in one process.
package serve
