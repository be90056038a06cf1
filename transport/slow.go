package transport

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/spexio/spex/internal/wire/callctx"
)

// DefaultSlowRequest is how long a request may take before the log says where its time went.
const DefaultSlowRequest = time.Second

// slowEvery is the shortest time between two lines about slow requests.
const slowEvery = time.Second

// slowRequests logs where the time of slow requests went, in at most one line each second.
type slowRequests struct {
	// limit is the time from which on a request is slow; 0 means never.
	limit  time.Duration
	logger *slog.Logger

	mu   sync.Mutex // guards the fields below
	last time.Time
	// more counts the slow requests since the last line.
	more int
}

// report logs a request if it was slow. rest is the time that the log entry did not take, such as that for the
// verdict.
func (s *slowRequests) report(now time.Time, method string, took time.Duration, spent callctx.Spent, attrs ...any) {
	if s.limit <= 0 || took < s.limit {
		return
	}
	s.mu.Lock()
	if !s.last.IsZero() && now.Sub(s.last) < slowEvery {
		s.more++
		s.mu.Unlock()
		return
	}
	more := s.more
	s.last, s.more = now, 0
	s.mu.Unlock()
	rest := max(took-spent.Queue-spent.Disk-spent.Quorum, 0)
	s.logger.Warn("a request was slow", append([]any{"method", method, "took", rounded(took), "queue", rounded(spent.Queue),
		"disk", rounded(spent.Disk), "quorum", rounded(spent.Quorum), "verdict_and_rest", rounded(rest), "more_since_last_line", more}, attrs...)...)
}

// traceAttrs names the trace of a call in the log, if it has one.
func traceAttrs(ctx context.Context) []any {
	if id := callctx.TraceFrom(ctx).ID(); id != "" {
		return []any{"trace_id", id}
	}
	return nil
}

func rounded(d time.Duration) time.Duration { return d.Round(100 * time.Microsecond) }

// watch returns a context for an ordinary call, and a function that reports the call when it has ended.
// The function gets the context in which the call ended up.
func (s *slowRequests) watch(ctx context.Context, now func() time.Time, method string, start time.Time) (context.Context, func(context.Context)) {
	if s.limit <= 0 {
		return ctx, func(context.Context) {}
	}
	e := &callctx.Entries{}
	return callctx.WithEntries(ctx, e), func(ctx context.Context) {
		if end := now(); end.Sub(start) >= s.limit {
			s.report(end, method, end.Sub(start), e.Most(), traceAttrs(ctx)...)
		}
	}
}
