package mapping

import (
	"strings"
	"testing"
	"time"
)

func TestDelayAndClockSkewTakeTheSameDurations(t *testing.T) {
	parse := func(setting string) (*Mapping, error) {
		return Parse("m.yaml", []byte("name: m\nsource: {jsonl: {file: f}}\nsteps: [{spec: job, id: e.id, state: e.s}]\n"+setting))
	}
	for text, want := range map[string]time.Duration{"0s": 0, "90s": 90 * time.Second, "2d": 48 * time.Hour} {
		m, err := parse("delay: " + text + "\nclock_skew: " + text)
		if err != nil || m.Delay != want || m.ClockSkew.Any != want+time.Millisecond {
			t.Errorf("%s: %+v, %v", text, m, err)
		}
	}
	for _, setting := range []string{"delay: soon", "delay: -1s", "clock_skew: soon", "clock_skew: -1s"} {
		if _, err := parse(setting); err == nil || !strings.Contains(err.Error(), "which is no duration") {
			t.Errorf("%s: %v", setting, err)
		}
	}
}
