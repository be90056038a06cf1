package spextest

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
)

// closeSteps is a test run whose steps arrive in a correct order, and are dated just the other way round.
type closeSteps struct{ t *testing.T }

func (s closeSteps) Run() int {
	ctx, now := s.t.Context(), time.Now()
	if _, err := Manager().Init(ctx, "plan", "p", client.WithEventTime(now.Add(-time.Minute))); err != nil {
		s.t.Error(err)
	}
	for i, action := range []string{"bill", "close"} {
		if _, err := Manager().Transition(ctx, "p", action, "", client.WithEventTime(now.Add(-time.Duration(i)*10*time.Millisecond))); err != nil {
			s.t.Error(err)
		}
	}
	return 0
}

func TestAPossibleDeviationIsPrintedAlsoIfItFailsNothing(t *testing.T) {
	file := filepath.Join(t.TempDir(), "plan.yaml")
	const text = "{name: plan, model: specification, transitions: [[active, bill, active], [active, close, closed]]}"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	for want, options := range [][]Option{{AllowUnchecked()}, nil} {
		var out bytes.Buffer
		code := Run(closeSteps{t}, append(options, Specs(file), Dir(t.TempDir()), Output(&out))...)
		printed := strings.Contains(out.String(), "plan: POSSIBLE DEVIATION: closed --[bill]-> closed (1 instance") &&
			strings.Contains(out.String(), "Synchronise the clocks")
		if code != want || !printed || strings.Contains(out.String(), "spextest.Known(") != (want == 1) {
			t.Errorf("status %d, want %d:\n%s", code, want, &out)
		}
	}
}
