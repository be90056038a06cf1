package query

import (
	"testing"
	"time"

	"github.com/spexio/spex/internal/feature"
)

func TestDurationsTakeDays(t *testing.T) {
	in := &Instance{Age: 49 * time.Hour, Meta: map[string]string{"term": "2d"}}
	for _, c := range []struct {
		source  string
		matches bool
		level   uint32
		minAge  time.Duration
	}{
		{`age > duration("2d")`, true, feature.SelectByDays, 48 * time.Hour},
		{`age > duration("2d1h")`, false, feature.SelectByDays, 49 * time.Hour},
		{`event_age < duration("0.5d")`, true, feature.SelectByDays, 0},
		{`age > duration(meta.term)`, true, 0, 0},
		{`age > duration("48h")`, true, 0, 48 * time.Hour},
		{`age > duration("0")`, true, 0, 0},
	} {
		e, err := Compile(c.source)
		if err != nil {
			t.Fatalf("%s: %v", c.source, err)
		}
		if matches, _, err := e.Match(in); err != nil || matches != c.matches {
			t.Errorf("%s: %t, %v", c.source, matches, err)
		}
		if level, _ := e.Level(); level != c.level || e.needs.minAge != c.minAge {
			t.Errorf("%s needs level %d, and an age of %v", c.source, level, e.needs.minAge)
		}
	}
	if _, err := Compile(`age > duration("200000d")`); err == nil {
		t.Error("a duration of more than 292 years is taken")
	}
}
