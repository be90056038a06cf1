package query

import (
	"testing"
	"time"
)

func TestDurationsTakeDays(t *testing.T) {
	in := &Instance{Age: 49 * time.Hour, Meta: map[string]string{"term": "2d"}}
	for _, c := range []struct {
		source  string
		matches bool
		minAge  time.Duration
	}{
		{`age > duration("2d")`, true, 48 * time.Hour},
		{`age > duration("2d1h")`, false, 49 * time.Hour},
		{`event_age < duration("0.5d")`, true, 0},
		{`age > duration(meta.term)`, true, 0},
		{`age > duration("48h")`, true, 48 * time.Hour},
		{`age > duration("0")`, true, 0},
	} {
		e, err := Compile(c.source)
		if err != nil {
			t.Fatalf("%s: %v", c.source, err)
		}
		if matches, _, err := e.Match(in); err != nil || matches != c.matches {
			t.Errorf("%s: %t, %v", c.source, matches, err)
		}
		if e.needs.minAge != c.minAge {
			t.Errorf("%s needs an age of %v", c.source, e.needs.minAge)
		}
	}
	if _, err := Compile(`age > duration("200000d")`); err == nil {
		t.Error("a duration of more than 292 years is taken")
	}
}
