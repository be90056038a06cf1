// Package serve has the commands that run servers: spex server for one node, and spex dev for a cluster in one process.
// It also has spex notify, which tests their notifications.
package serve
