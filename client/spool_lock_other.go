//go:build !(darwin || dragonfly || freebsd || linux || netbsd || openbsd || windows)

package client

import (
	"errors"
	"io"
	"os"
)

// lockFile returns an error. Without a lock, two processes could use the same directory, and would
// send every call twice.
func lockFile(string) (io.Closer, error) {
	return nil, errors.New("this system has no file locks: leave Async.Dir empty")
}

// keepOwner has nothing to do on this system.
func keepOwner(string, os.FileInfo) error { return nil }
