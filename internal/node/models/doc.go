// Package models carries a model through its life, from the specification that is applied to the version that is
// retired, for a node of a cluster and for the manager in process.
package models
