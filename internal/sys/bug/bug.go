// Package bug marks the failures of a replica that neither its data nor its machine has caused, so that nobody blames the disk.
// Package panics has the bugs that fail only a request.
package bug

import (
	"errors"
	"fmt"
	"runtime/debug"
)

// Err is wrapped by each such failure. Tests and drills fail when they find its words in a log. panics.Message has them too.
var Err = errors.New("this is a bug in Spex")

// Catch turns a panic during some work into an Err with the stack. It works only as the deferred call itself.
func Catch(err *error, work string) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("%w: report it with this stack, and restart the node: panic in %s: %v\n%s", Err, work, p, debug.Stack())
	}
}
