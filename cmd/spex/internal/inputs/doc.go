// Package inputs reads what several families of commands take on their command line: files of specifications, and the
// flags for a log.
package inputs
