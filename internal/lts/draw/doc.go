// Package draw places the states and transitions of a system on a plane, and writes the
// result as SVG.
//
// Layout puts the nodes on rows, with the way that is used most straight down. Boxes and
// labels never overlap, and lines pass beside them. The same graph gives the same drawing on
// every machine: limits count work, not time. A graph that is too large for them gets a
// simpler drawing, in which the longest lines are straight and have no labels.
//
// The functions may be called concurrently. They start no goroutines.
package draw
