package clock

import (
	"fmt"
	"time"
)

// maxLogAhead is how far the time of a log may be ahead of the cluster's clock. Leaders whose clocks are trusted differ by less.
const maxLogAhead = 30 * time.Second

// LogAhead returns how far the time of a log is ahead of now, the cluster's time, and 0 if clock skew explains that.
// A log gets ahead when most clocks are set forward and then back. Its time stands still until the clocks reach it.
func LogAhead(log, now time.Time) time.Duration {
	if by := log.Sub(now); by > maxLogAhead {
		return by
	}
	return 0
}

// LogAlarm says what follows from a log that is ahead by a duration, and what to do.
func LogAlarm(by time.Duration) string {
	return fmt.Sprintf("the time in its Raft log is %s ahead of the cluster's clock: no deadline passes, nothing is pruned, and writes may fail with OUTCOME_UNKNOWN; "+
		"if the clocks are right, wait that long, or take a backup and restore it into a new cluster with `spex restore --reset-time`", by.Round(time.Second))
}
