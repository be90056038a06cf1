package safefile

import (
	"errors"
	"io"
)

// This file lets one holder at a time lock a file, until it closes the lock or its process ends.
//
// Builds of different releases share directories, so the kind of lock must not change: flock on Unix, and
// a file that is open without sharing on Windows.

var (
	// ErrLocked means that another process, or another caller in this process, has the lock.
	ErrLocked = errors.New("the file is locked")
	// ErrNoLocks is the error of every Lock on a system that this package has no lock for.
	ErrNoLocks = errors.New("this system has no file locks")
)

// Lock creates the file if there is none, and locks it. It does not wait: the error wraps ErrLocked if
// somebody else has the lock. Close releases it. Lock may be called concurrently.
func Lock(path string) (io.Closer, error) { return lockFile(path) }
