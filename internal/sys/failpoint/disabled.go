//go:build !failpoints

package failpoint

import (
	"log/slog"
	"time"
)

// Enabled reports whether this build acts at failpoints.
const Enabled = false

// Load reads the settings for failpoints from the environment and activates them. It must
// be called before anything else runs. The error names the wrong entry. In a build without
// failpoints it does nothing.
func Load(*slog.Logger) error { return nil }

// Hit marks a place where a test can end or delay the process. In a build without
// failpoints it does nothing.
func Hit(string) {}

// Error is like Hit, but a test can also make it return an error. In a build without
// failpoints it returns nil.
func Error(string) error { return nil }

// Clock returns the clock that a test sets. In a build without failpoints it returns nil.
func Clock() func() time.Time { return nil }
