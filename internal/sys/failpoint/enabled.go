//go:build failpoints

package failpoint

import (
	"log/slog"
	"os"
	"sync/atomic"
	"time"
)

// Enabled reports whether this build acts at failpoints.
const Enabled = true

// active has the failpoints that the environment names; it is nil if there are none.
var active atomic.Pointer[table]

// wall is the clock that EnvClock sets; it is nil if the process uses the machine's clock.
var wall atomic.Pointer[wallClock]

// Load reads the settings for failpoints from the environment and activates them. It must
// be called before anything else runs. The error names the wrong entry.
func Load(logger *slog.Logger) error {
	t, err := newTable(os.Getenv)
	if err != nil {
		return err
	}
	var clock *wallClock
	if file := os.Getenv(EnvClock); file != "" {
		if clock, err = newWallClock(file, time.Now, os.Stderr); err != nil {
			return err
		}
	}
	armed := "none"
	if t != nil {
		armed = t.String()
	}
	logger.Error("FAILPOINTS ARE COMPILED IN: this build is for crash tests, never for data that matters", "armed", armed)
	active.Store(t)
	wall.Store(clock)
	return nil
}

// Clock returns the clock that EnvClock sets, or nil if this process uses the machine's
// clock. It is safe for concurrent use.
func Clock() func() time.Time {
	if c := wall.Load(); c != nil {
		return c.Now
	}
	return nil
}

// Hit marks a place where a test can end or delay the process. It is safe for
// concurrent use.
func Hit(name string) {
	if t := active.Load(); t != nil {
		_ = t.hit(name) // only fallible places can get an error, and they call Error instead of Hit
	}
}

// Error is like Hit, but a test can also make it return an error, which wraps ErrInjected.
func Error(name string) error {
	if t := active.Load(); t != nil {
		return t.hit(name)
	}
	return nil
}
