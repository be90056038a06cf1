//go:build !unix

package filesys

import "math"

// OpenFiles returns the limit of this process. This system has none that matters.
func OpenFiles() Limit { return math.MaxInt32 }
