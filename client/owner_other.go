//go:build !(darwin || dragonfly || freebsd || linux || netbsd || openbsd)

package client

import "os"

// keepOwner has nothing to do on this system.
func keepOwner(string, os.FileInfo) error { return nil }
