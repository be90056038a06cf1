package nodelog

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestOneLineForManyLeaderships: a start that gives a node a thousand shards, one
// after the other, is one line of the log, and so is a later change.
func TestOneLineForManyLeaderships(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		l := NewLeadership(slog.New(slog.NewTextHandler(&out, nil)))
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { l.Run(ctx); close(done) }()
		for id := range uint32(1000) {
			l.Set(id+1, true)
			time.Sleep(settle / 100)
		}
		time.Sleep(2 * settle)
		l.Set(7, true) // it leads that already
		l.Set(8, false)
		l.Set(8, true) // restored before the log settles
		time.Sleep(2 * settle)
		for id := range uint32(998) {
			l.Set(id+3, false)
		}
		time.Sleep(2 * settle)
		cancel()
		<-done
		lines := strings.Split(strings.TrimSpace(out.String()), "\n")
		if len(lines) != 2 || !strings.Contains(lines[0], "count=1000") || !strings.Contains(lines[0], `and 968 more"`) || !strings.Contains(lines[1], `count=2 shards="1 2"`) {
			t.Errorf("the log is\n%s", out.String())
		}
	})
}
