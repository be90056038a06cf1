package mine

import (
	"fmt"
	"testing"
)

// Each step names its operator, and those from the start on repeat the machine.
func TestAClosingStepKeepsTheFieldThatItBrings(t *testing.T) {
	builds := func(cases int, lacking string) string {
		return logOf(cases, "operator machine ended_at", func(s *story) {
			values := map[string]string{}
			step := func(action string) {
				values["operator"] = fmt.Sprint("o", s.IntN(99))
				delete(values, lacking)
				s.step(action, action+"ed", 0, "operator", values["operator"], "machine", values["machine"], "ended_at", values["ended_at"])
			}
			step("request")
			values["machine"] = fmt.Sprint("m", s.IntN(99))
			step("start")
			values["ended_at"] = fmt.Sprintf("2026-03-01T09:%02d:00Z", s.IntN(60))
			step([]string{"fail", "pass", "pass"}[s.n%3])
		})
	}
	d := mined(t, builds(150, ""))
	has(t, d.Rules, "-has(data.operator)", "-has(data.machine)")
	for lacking, want := range map[string]int{"": 0, "operator": 0, "ended_at": 3} {
		if n := deviationsOf(t, d, builds(3, lacking)); n != want {
			t.Errorf("builds without %q give %d deviations", lacking, n)
		}
	}
}

func TestAClosingStepNeedsItsAmountButNotItsSign(t *testing.T) {
	d := mined(t, logOf(100, "pages", func(s *story) {
		s.step("scan", "open", 0)
		s.step("file", "filed", 0, "pages", 1+s.IntN(900))
	}))
	has(t, d.Rules, "file: has(data.pages)", "-data.pages > 0")
}
