// Package spec has the commands of spex spec, which apply, read, check and discover specifications.
package spec
