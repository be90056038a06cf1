//go:build !linux

package procstat

import (
	"errors"
	"fmt"
	"time"
)

// ProcessorTime returns an error: only Linux has the files that it would read.
func ProcessorTime(int) (time.Duration, error) {
	return 0, fmt.Errorf("read the processor time of a process: %w", errors.ErrUnsupported)
}

// Listeners finds no process: only Linux has the files that it would read.
func Listeners([]string) []int { return nil }
