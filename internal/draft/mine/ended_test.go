package mine

import (
	"slices"
	"testing"
	"time"

	"github.com/spexio/spex/internal/testkit/long"
)

// claims tells of claims that are inspected, a few after two days. Of the last 90, those that skip end without that.
func claims(reopened int, skips func(n int) bool) func(*story) {
	return func(s *story) {
		s.step("file", "open", 0)
		if s.n%3 == 0 {
			s.step("note", "", time.Minute)
		}
		if s.n < 310 || !skips(s.n) {
			if s.n%40 == 2 {
				s.at = s.at.Add(48 * time.Hour)
			}
			s.step("inspect", "", 10*time.Minute)
		}
		outcome := []string{"pay", "refuse", "pass on"}[s.n%3]
		s.step(outcome, "done", 10*time.Minute)
		if s.n < reopened {
			s.step("reopen", "open", time.Hour)
			s.step("inspect", "", time.Minute)
			s.step(outcome, "done", time.Minute)
		}
	}
}

func TestYoungInstancesThatEndedRefuteADeadline(t *testing.T) {
	long.InGate(t)
	const deadline = "file: inspect within 7d"
	for _, reopened := range []int{0, 1, 40} {
		has(t, mined(t, logOf(400, "none", claims(reopened, func(int) bool { return false }))).Rules, deadline)
		has(t, mined(t, logOf(400, "none", claims(reopened, func(n int) bool { return n%2 == 0 }))).Rules, "-file: inspect within")

		d := mined(t, logOf(400, "none", claims(reopened, func(n int) bool { return n == 397 })))
		has(t, d.Others, deadline+" !c397")
		says(t, d, `"c397" has ended with "refuse"`)
	}
}

// The parcels from the 300th on rest at the depot: for longer than any did before, but not for as long as the limit.
func TestYoungInstancesThatStayRefuteATimeout(t *testing.T) {
	parcels := func(resting int) *Draft {
		return mined(t, logOf(400, "none", func(s *story) {
			s.step("scan", "depot", 0)
			if s.n%40 == 2 {
				s.at = s.at.Add(36 * time.Hour)
			}
			if s.n < 300 || s.n >= 300+resting {
				s.step("load", "van", 10*time.Minute)
			}
		}))
	}
	has(t, parcels(1).Timeouts, "in depot: 120h0m0s")
	has(t, parcels(6).Others, "in depot: 120h0m0s !c300 !c301 !c302 !c303 !c304 !c305")
	has(t, everything(parcels(50)), "-in depot", "-within")
}

func TestAReopenedInstanceHidesNoExit(t *testing.T) {
	d := mined(t, logOf(400, "case:class", func(s *story) {
		s.step("post", "posted", 0, "case:class", []string{"first", "second"}[s.n%2])
		switch {
		case s.n == 1:
			s.step("recall", "recalled", time.Minute)
			s.step("resend", "posted", time.Minute)
		case s.n%8 == 3:
			return
		case s.n%8 == 5:
			s.step("recall", "recalled", time.Minute)
			return
		}
		s.step("deliver", "delivered", time.Hour)
		if s.n == 7 {
			s.step("deliver", "", time.Minute)
		}
	}))
	if !slices.ContainsFunc(d.Rules, func(r Rule) bool { return slices.Equal(r.Expect, []string{"deliver", "recall"}) }) {
		t.Error("no deadline is met by a recall")
	}
}
