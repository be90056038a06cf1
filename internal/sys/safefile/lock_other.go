//go:build !(darwin || dragonfly || freebsd || linux || netbsd || openbsd || windows)

package safefile

import "io"

// lockFile returns an error. Without a lock, two processes could use the same directory.
func lockFile(string) (io.Closer, error) {
	return nil, ErrNoLocks
}
