// Command apiuses checks that programs written against a release still compile.
//
//	apiuses generate RELEASE_DIR > uses.go
//	apiuses check MODULE_DIR uses.go [EXCEPTIONS]
//
// The first form writes a Go file that uses everything that a module exports. The second compiles that file
// against another version of the module, and lists the uses that fail. Since the compiler decides, a
// declaration may move behind an alias or a forwarder.
//
// Each line of EXCEPTIONS is "name: reason", for a use that is known to fail. Empty lines and those that
// begin with # are ignored. An exception whose use does not fail is an error.
//
// The values of constants and struct literals without field names are not checked. Where a type cannot be
// written outside of the module, only the name of the declaration is.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
)

func main() {
	if err := run(os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(args []string, out io.Writer) error {
	switch {
	case len(args) == 2 && args[0] == "generate":
		return generate(args[1], out)
	case len(args) == 3 && args[0] == "check":
		return check(args[1], args[2], nil, out)
	case len(args) == 4 && args[0] == "check":
		exceptions, err := readExceptions(args[3])
		if err != nil {
			return err
		}
		return check(args[1], args[2], exceptions, out)
	}
	return errors.New("usage: apiuses generate RELEASE_DIR | apiuses check MODULE_DIR USES [EXCEPTIONS]")
}
