// Package logs has the commands that check event logs: spex log without a server, and spex replay on a cluster.
package logs
