// Package metrics shows Prometheus what a node knows about itself.
//
// A scrape reads the state of this node, and asks the leaders of its groups how far they are. It costs
// nothing between scrapes. Labels have no names of instances, since each value of a label is a time series
// of its own, and tokens appear by their ids, since the port is open to all.
package metrics
