// Package server assembles one node. It locks the data directory, opens the listeners and starts
// gossip. Package bootstrap then finds the cluster. Last, the server opens the node of package
// cluster and connects it to package transport.
package server
