// Package watch has the command spex watch, which prints the reports of a cluster as they come.
package watch
