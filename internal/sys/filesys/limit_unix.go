//go:build unix

package filesys

import (
	"math"
	"syscall"
)

// OpenFiles returns the limit of this process. At its start, Go has raised the soft limit to the hard one.
func OpenFiles() Limit {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return math.MaxInt32
	}
	return Limit(min(limit.Cur, math.MaxInt32))
}
