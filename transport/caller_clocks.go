package transport

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/spexio/spex/internal/wire/protocol"
)

// This file finds the callers whose clocks are wrong, from the times at which they say that they have sent their requests.
//
// A request that was sent after it has arrived proves that a clock is ahead. A request that seems old may only have been slow. But the
// delays of a hung node or a full queue vary, and the error of a clock does not. So a clock counts as behind once all requests of its caller
// have lagged by the same time for a while, or at once if it lags by more than a request can be under way.

const (
	// longestDelay is more than a request can be under way. TCP gives up after about 15 minutes.
	longestDelay = 30 * time.Minute
	// A smaller lag is that of a clock once steadyRequests requests in a row, over steadyFor, have had it, give or take jitter.
	steadyRequests, steadyFor, jitter = 3, 10 * time.Second, 100 * time.Millisecond
	// slowFor is how long the correction of a clock holds for requests that were slower than those it was found from.
	slowFor = time.Minute
	// maxCallerClocks bounds the callers that are remembered.
	maxCallerClocks = 4096
	// The log names a caller at most once in nameEvery, and logBurst callers at once and then one in logEvery.
	nameEvery, logBurst, logEvery = 10 * time.Minute, 10, 10 * time.Second
)

// A callerClock is a program, as far as a node can tell programs apart.
// Machines with one principal and one IP address are one caller, so a right clock among them keeps a slow one from being corrected.
type callerClock struct{ Principal, Host string }

// callerClocks remembers the callers whose clocks seem wrong. It is safe for concurrent use.
type callerClocks struct {
	log   *slog.Logger
	lines *rate.Limiter
	// any is set while suspects has an entry, so that right clocks need no lock.
	any atomic.Bool

	mu       sync.Mutex // guards the fields below
	suspects map[callerClock]*suspect
	// named has when the log last named a caller.
	named map[callerClock]time.Time
}

// suspect is a run of requests with the same lag, which is negative for a clock that is ahead.
type suspect struct {
	lag         time.Duration
	first, last time.Time
	requests    int
	// certain is set once no delay explains the lag.
	certain bool
}

// newCallerClocks returns callerClocks that name wrong clocks in a log.
func newCallerClocks(log *slog.Logger) *callerClocks {
	return &callerClocks{log: log, lines: rate.NewLimiter(rate.Every(logEvery), logBurst), suspects: map[callerClock]*suspect{}, named: map[callerClock]time.Time{}}
}

// Correction returns what must be added to the times of a request, which is 0 unless the caller's clock is certainly wrong. sent is by
// that clock, and arrived by the cluster's. The correction stays the same from request to request, so that it keeps the order of steps.
func (c *callerClocks) Correction(who callerClock, sent, arrived time.Time) time.Duration {
	lag := arrived.Sub(sent)
	right := lag.Abs() <= protocol.WrongClock
	if right && !c.any.Load() {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if right {
		delete(c.suspects, who)
		c.any.Store(len(c.suspects) > 0)
		return 0
	}
	s := c.suspects[who]
	if s == nil || !s.explains(lag, arrived) {
		if s == nil && len(c.suspects) >= maxCallerClocks {
			clear(c.suspects)
		}
		s = &suspect{lag: lag, first: arrived, last: arrived, requests: 1, certain: lag < 0 || lag > longestDelay}
		c.suspects[who] = s
		c.any.Store(true)
	}
	if !s.certain {
		return 0
	}
	c.nameLocked(who, s.lag, arrived, "Spex")
	return s.lag
}

// explains reports whether a request belongs to the run, and adds it if so.
func (s *suspect) explains(lag time.Duration, arrived time.Time) bool {
	slower := lag - s.lag
	if slower.Abs() > jitter {
		return s.certain && slower > 0 && max(slower, arrived.Sub(s.last)) < slowFor
	}
	s.last = arrived
	s.requests++
	if s.requests >= steadyRequests && arrived.Sub(s.first) >= steadyFor {
		s.certain = true
	}
	return true
}

// CorrectsItself names a caller that has found its own clock wrong.
func (c *callerClocks) CorrectsItself(who callerClock, correction time.Duration, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nameLocked(who, correction, now, "its client")
}

func (c *callerClocks) nameLocked(who callerClock, correction time.Duration, now time.Time, corrector string) {
	if last, named := c.named[who]; named && now.Sub(last) < nameEvery {
		return
	}
	if !c.lines.AllowN(now, 1) {
		return
	}
	if len(c.named) >= maxCallerClocks {
		clear(c.named)
	}
	c.named[who] = now
	c.log.Warn("the clock of a caller is wrong, so its event times are corrected: set its clock",
		"host", who.Host, "caller", who.Principal, "clock", protocol.ClockError(correction), "corrected_by", corrector)
}
