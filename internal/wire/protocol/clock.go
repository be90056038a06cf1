package protocol

import "time"

// These headers let the clock of a caller be compared with the cluster's.
const (
	// SentAtHeader has the caller's clock when it sent a request with steps, in RFC 3339.
	SentAtHeader = "spex-sent-at"
	// TimeHeader, in the response to GetVersion, has the cluster's clock in RFC 3339.
	TimeHeader = "spex-time"
	// CorrectionHeader, in a request for GetVersion, has the duration that the caller has begun to add to its wrong clock.
	CorrectionHeader = "spex-clock-correction"
)

// WrongClock is by how much the clock of a caller must differ from the cluster's to be corrected.
const WrongClock = time.Second

// ClockError says how a clock is wrong that needs a correction, as in "5m0s behind the cluster's".
func ClockError(correction time.Duration) string {
	by := correction.Abs().Round(100 * time.Millisecond).String()
	if correction > 0 {
		return by + " behind the cluster's"
	}
	return by + " ahead of the cluster's"
}
