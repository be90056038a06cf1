package client

import (
	"bytes"
	"errors"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// The table decides every reason of the API, and the manual shows the same.
func TestEveryReasonIsDecided(t *testing.T) {
	page, err := os.ReadFile("../docs/cli/errors.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "\n## Asynchronous steps\n")
	words := map[fate]string{retryElsewhere: "waits", retryHere: "waits", awaitOperator: "waits until you fix the cause", refuse: "is refused"}
	for number, name := range typesv1.Reason_name {
		var shown []string
		for line := range strings.Lines(table) {
			if cells := strings.Split(line, " | "); len(cells) == 3 && strings.Contains(cells[0], "`"+strings.TrimPrefix(name, "REASON_")+"`") {
				shown = append(shown, cells[1])
			}
		}
		if want := words[reasons[typesv1.Reason(number)].fate]; want == "" || !slices.Equal(shown, []string{want}) {
			t.Errorf("%s: the code says %q, the manual %q", name, want, shown)
		}
	}
}

// Whatever the reason, also one of a later release, a step is stored in the end or is reported and kept.
func TestFateOfAWaitingStep(t *testing.T) {
	for _, number := range append(slices.Collect(maps.Keys(typesv1.Reason_name)), 9999) {
		r := typesv1.Reason(number)
		for _, dir := range []string{"", t.TempDir()} {
			synctest.Test(t, func(t *testing.T) {
				q := newRecord(t, Async{Dir: dir}, nil)
				defer q.end()
				check(t, q.add(t.Context(), q.call("x1", &Error{Reason: r, Message: "why"})))
				check(t, q.add(t.Context(), q.call("x2", nil)))
				time.Sleep(time.Minute)
				during := q.stats()
				q.call("x1", nil)
				check(t, q.flush(t.Context()))
				after := q.stats()
				if reasons[r].fate != refuse {
					if during.Waiting != 2 || !strings.Contains(during.WaitingFor, "why") || after.Stored != 2 || after.WaitingFor != "" || len(q.failed) > 0 {
						t.Errorf("%v: %+v, then %+v", r, during, after)
					}
				} else if len(q.failed) != 2 || after.Failed != 2 || dir != "" && refusedActions(t, dir) != "x1 x2" {
					t.Errorf("%v: reported %v, %+v", r, q.failed, after)
				}
			})
		}
	}
}

// Steps that wait in memory for an operator hold up neither callers nor Flush, and the log and Close tell of them.
func TestWaitingInMemory(t *testing.T) {
	withAndWithoutLinks(t, func(t *testing.T, noLinks bool) {
		net := newNet("a:1")
		defer net.stop()
		net.noLinks, net.node("a:1").script = noLinks, slices.Repeat([]fault{reason(typesv1.Reason_REASON_UNAUTHENTICATED)}, 1000)
		var log bytes.Buffer
		var closed atomic.Int64
		c := net.client(t, func(o *Options) {
			o.Logger = slog.New(slog.NewTextHandler(&log, nil))
			o.Async = Async{Buffer: 2, OnError: func(e *Event) {
				if errors.Is(e.Err, ErrClosed) {
					closed.Add(1)
				}
			}}
		}, "a:1")
		begun := time.Now()
		for _, want := range []error{nil, nil, ErrFull} {
			if err := c.TransitionAsync(t.Context(), "x", "pay", ""); err != want || time.Since(begun) > 0 {
				t.Errorf("%v after %v, want %v at once", err, time.Since(begun), want)
			}
		}
		if err := c.Flush(t.Context()); !errors.Is(err, ErrUnauthenticated) || c.AsyncStats().Waiting != 2 {
			t.Errorf("flush: %v, %+v", err, c.AsyncStats())
		}
		check(t, c.Close())
		if closed.Load() != 2 || strings.Count(log.String(), "UNAUTHENTICATED") != 1 {
			t.Errorf("%d steps were reported; the log: %s", closed.Load(), &log)
		}
	})
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
