package transport

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/shard"
)

// A slow request gets a line that says where its time went, and a flood of them one line each second.
func TestSlowRequests(t *testing.T) {
	var log bytes.Buffer
	s := &slowRequests{limit: time.Second, logger: slog.New(slog.NewTextHandler(&log, nil))}
	began := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	times := &shard.EntryTimes{Proposed: began.Add(700 * time.Millisecond), Took: 500 * time.Millisecond, Disk: 200 * time.Millisecond}
	spent := times.Since(began)
	if want := (callctx.Spent{Began: began, Queue: 700 * time.Millisecond, Disk: 200 * time.Millisecond, Quorum: 300 * time.Millisecond}); spent != want {
		t.Fatalf("the time went to %+v, want %+v", spent, want)
	}
	now := began.Add(2 * time.Second)
	s.report(now, "/m", 900*time.Millisecond, spent) // not slow
	s.report(now, "/m", 1500*time.Millisecond, spent, "shard", 3)
	for range 5 {
		s.report(now.Add(slowEvery/2), "/m", time.Minute, spent)
	}
	s.report(now.Add(slowEvery), "/m", 2*time.Second, callctx.Spent{})
	lines := strings.Split(strings.TrimSpace(log.String()), "\n")
	for i, want := range []string{
		"method=/m took=1.5s queue=700ms disk=200ms quorum=300ms verdict_and_rest=300ms more_since_last_line=0 shard=3",
		"method=/m took=2s queue=0s disk=0s quorum=0s verdict_and_rest=2s more_since_last_line=5",
	} {
		if len(lines) != 2 || !strings.HasSuffix(lines[i], want) {
			t.Errorf("line %d of the log is not %q:\n%s", i, want, log.String())
		}
	}
}

// The log names the trace of a slow call, so that its spans can be found.
func TestSlowRequestNamesItsTrace(t *testing.T) {
	for parent, want := range map[string]string{"": "more_since_last_line=0\n", "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01": "trace_id=0af7651916cd43dd8448eb211c80319c\n"} {
		var log bytes.Buffer
		s := &slowRequests{limit: time.Second, logger: slog.New(slog.NewTextHandler(&log, nil))}
		ctx, ended := s.watch(t.Context(), time.Now, "/m", time.Now().Add(-time.Minute))
		ended(callctx.WithTrace(ctx, callctx.Trace{Parent: parent}))
		if !strings.HasSuffix(log.String(), want) {
			t.Errorf("the log is %q, want it to end with %q", log.String(), want)
		}
	}
}
