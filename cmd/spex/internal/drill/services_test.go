package drill

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/internal/drill"
)

// shop stands for two services with their agents. A step is under way when a fault begins, and another follows when it is undone.
type shop struct {
	calls []string
	steps uint64
	// silent is the fault after which no step comes, and failing the call that fails.
	silent, failing string
	broken          func()
}

func (*shop) Nodes() []string     { return nil }
func (*shop) Services() []string  { return []string{"a", "b"} }
func (*shop) Proof(string) string { return "" }

func (s *shop) call(text string) error {
	if s.calls = append(s.calls, text); text == s.failing {
		return errors.New("no such process")
	}
	return nil
}

func (s *shop) Break(_ context.Context, name string, kind drill.FaultKind) error {
	s.steps++
	s.broken()
	return s.call(string(kind) + " " + name)
}

func (s *shop) Mend(ctx context.Context, name string, kind drill.FaultKind) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if string(kind)+" "+name != s.silent {
		s.steps++
	}
	return s.call("undo " + string(kind) + " " + name)
}

func TestDrillWithoutLoad(t *testing.T) {
	for name, c := range map[string]struct {
		shop      shop
		duration  time.Duration
		gates     gates
		interrupt bool
		faults    int // 0: any number
		want      string
	}{
		"passes":                  {faults: 4},
		"a deviation":             {gates: gates{deviation: errors.New("1 deviation")}, want: "1 deviation"},
		"no step after one fault": {shop: shop{silent: "pause b"}, faults: 4, want: "nothing was checked after 1 of 4 faults"},
		"a slow start":            {shop: shop{silent: "kill b"}, gates: gates{deviation: errors.New("1 deviation")}, want: "1 deviation, and nothing was checked after 1 of 4 faults"},
		"a blind spot":            {gates: gates{unchecked: errors.New("a race")}, want: "a race"},
		"a fault fails":           {shop: shop{failing: "kill a"}, want: "kill of a: no such process"},
		"a fault stays":           {shop: shop{failing: "undo kill a"}, want: "undo the fault: no such process"},
		"no time for a fault":     {duration: time.Second, want: "no fault was made"},
		"time for one fault":      {duration: 6 * time.Second, faults: 1},
		"an interrupt":            {interrupt: true, faults: 1, want: "was interrupted"},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			s, start := &c.shop, time.Now()
			s.broken = func() {
				if c.interrupt {
					cancel()
				}
			}
			d := &serviceDrill{
				breaker: s, now: func() time.Duration { return time.Since(start) }, steps: func() (uint64, error) { return s.steps, nil }, tell: func(drill.Fault) {},
				flags: &drillFlags{faults: []string{"kill", "pause"}, count: 4, hold: 5 * time.Second, settle: 5 * time.Second, duration: c.duration, gate: wholeGate},
			}
			report := &drill.Report{Deviations: &drill.Deviations{}}
			err := d.conclude(report, &c.gates, cmp.Or(d.run(ctx), interruption(ctx)))
			if (err != nil) != (c.want != "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s: %v, want %q", name, err, c.want)
			}
			if c.faults != 0 && len(d.faults) != c.faults || len(s.calls) != 2*len(d.faults) || len(slices.Compact(slices.Sorted(slices.Values(s.calls)))) != len(s.calls) {
				t.Errorf("%s: %q, want each fault once, and undone", name, s.calls)
			}
			if i := slices.Index(s.calls, s.failing); i >= 0 && (i < len(s.calls)-2 || report.Incomplete == "") {
				t.Errorf("%s: %q, incomplete %q; want an end after the fault that failed", name, s.calls, report.Incomplete)
			}
		})
	}
}
