package guard

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/internal/auth"
)

// auditLog is written by a guard's timers and read by the test.
type auditLog struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *auditLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

// records returns what a guard has written to its log since the last call.
func records(out *auditLog) []string {
	synctest.Wait()
	out.mu.Lock()
	defer out.mu.Unlock()
	text := strings.TrimSuffix(out.text.String(), "\n")
	out.text.Reset()
	if text == "" {
		return nil
	}
	return strings.Split(text, "\n")
}

func startGuard(t *testing.T, mode Mode) (g *Guard, out *auditLog, stop func()) {
	t.Helper()
	out = &auditLog{}
	g, err := New(Config{Mode: mode, Holders: &book{}, Logger: slog.New(slog.NewTextHandler(out, nil))})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	go g.Run(ctx)
	return g, out, stop
}

// A lone deletion is in the log at once, and many make few records. A server that stops records the last ones too.
func TestDeletionsAreRecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, out, stop := startGuard(t, Off)
		defer stop()
		c, err := g.Identify(t.Context(), watch)
		if err != nil {
			t.Fatal(err)
		}
		c.Deleted("shop", "order-1")
		if got := records(out); len(got) != 1 || !strings.Contains(got[0], "audit=true principal=anonymous") || !strings.Contains(got[0], "namespace=shop deleted=1 instances=[order-1]") {
			t.Errorf("one deletion: %q", got)
		}
		for i := range 1000 {
			c.Deleted("shop", fmt.Sprint("order-", i))
		}
		if got := records(out); len(got) != 0 {
			t.Errorf("the log is flooded: %q", got)
		}
		time.Sleep(2 * recordEvery)
		if got := records(out); len(got) != 1 || !strings.Contains(got[0], "deleted=1000 ") || !strings.Contains(got[0], " order-49]") {
			t.Errorf("many deletions: %q", got)
		}
		c.Deleted("shop", "one")
		c.Deleted("shop", "two")
		stop()
		synctest.Wait()
		c.Deleted("shop", "three")
		if got := strings.Join(records(out), "\n"); !strings.Contains(got, "two") || !strings.Contains(got, "three") {
			t.Errorf("at the end: %q", got)
		}
	})
}

// What a caller repeated in the last seconds before a server stops is in the log too.
func TestLastRefusalsAreRecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, out, stop := startGuard(t, On)
		defer stop()
		time.Sleep(recordEvery + recheck)
		stranger, _ := auth.NewToken([auth.RandomBytes]byte{9})
		for range 5 {
			_, _ = g.Identify(callWith(stranger), watch)
		}
		records(out)
		stop()
		if got := records(out); len(got) != 1 || !strings.Contains(got[0], "times=4") {
			t.Errorf("got %q", got)
		}
	})
}
