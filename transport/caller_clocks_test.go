package transport

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"
)

var start = time.Unix(1_700_000_000, 0)

func TestOnlyWrongClocksAreCorrected(t *testing.T) {
	const s, ms = time.Second, time.Millisecond
	// A request arrives at a time, seems to have taken lag, and must get a correction.
	type request struct{ at, lag, want time.Duration }
	for name, requests := range map[string][]request{
		"a right clock":          {{0, ms, 0}, {s, -900 * ms, 0}, {2 * s, 900 * ms, 0}},
		"ahead":                  {{0, -5 * s, -5 * s}, {s, -5*s + 30*ms, -5 * s}, {2 * s, -3 * s, -5 * s}},
		"far behind":             {{0, time.Hour, time.Hour}, {s, time.Hour + 9*s, time.Hour}},
		"a little behind":        {{0, 5 * s, 0}, {5 * s, 5*s + 20*ms, 0}, {10 * s, 5*s - 20*ms, 5 * s}, {11 * s, 9 * s, 5 * s}},
		"set right again":        {{0, time.Hour, time.Hour}, {s, ms, 0}, {2 * s, 20 * s, 0}},
		"set further back":       {{0, -time.Hour, -time.Hour}, {s, 2 * time.Hour, 2 * time.Hour}},
		"a node that hung":       {{0, 600 * s, 0}, {ms, 600 * s, 0}, {2 * ms, 600 * s, 0}, {3 * ms, 300 * s, 0}},
		"a node that hung twice": {{0, 5 * s, 0}, {ms, 5 * s, 0}, {s, ms, 0}, {20 * s, 5 * s, 0}},
		"a full queue":           {{0, 3 * s, 0}, {4 * s, 3*s + 400*ms, 0}, {8 * s, 3 * s, 0}, {12 * s, 3*s + 50*ms, 0}, {16 * s, 2 * s, 0}},
	} {
		var log strings.Builder
		c, corrected := newCallerClocks(slog.New(slog.NewTextHandler(&log, nil))), 0
		for i, r := range requests {
			arrived := start.Add(r.at)
			if got := c.Correction(callerClock{"shop", "10.0.0.7"}, arrived.Add(-r.lag), arrived); got != r.want {
				t.Errorf("%s: request %d gets %v, want %v", name, i, got, r.want)
			}
			if r.want != 0 {
				corrected = 1
			}
		}
		if strings.Count(log.String(), "host=10.0.0.7 caller=shop") != corrected {
			t.Errorf("%s: the log is %q", name, log.String())
		}
	}
}

func TestMemoryAndLogAreBounded(t *testing.T) {
	var log strings.Builder
	c := newCallerClocks(slog.New(slog.NewTextHandler(&log, nil)))
	for i := range 2*maxCallerClocks + 1 {
		c.Correction(callerClock{Host: fmt.Sprint(i)}, start.Add(time.Hour), start)
	}
	if lines := strings.Count(log.String(), "\n"); lines != logBurst || len(c.suspects) > maxCallerClocks {
		t.Errorf("%d lines, %d callers", lines, len(c.suspects))
	}
}
