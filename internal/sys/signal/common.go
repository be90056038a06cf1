package signal

import "time"

// UntilNext returns the time until the clock next shows a multiple of the period. Goroutines that sleep for that
// long wake together, which costs an idle process far less than waking for each of them.
func UntilNext(period time.Duration) time.Duration {
	return period - time.Duration(time.Now().UnixNano())%period
}
