package main

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
)

func TestIngestFailsForAFaultThatTheServiceHasReportedToo(t *testing.T) {
	s := newLending(t, "rules: [{name: once, action: renew, require: count.renew == 0}]")
	t.Setenv("OTEL_SERVICE_NAME", "library")
	s.maps(`id: e.id, action: e.did, time: e.at, service: '"library"'`)
	c, err := client.Dial(t.Context(), client.Options{Addresses: []string{s.sh.env["SPEX_ADDR"]}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	at := func(hour int) client.StepOrInitOption {
		return client.WithEventTime(time.Date(2015, 6, 1, hour, 0, 0, 0, time.UTC))
	}
	for _, tt := range []struct {
		life   string
		status int
	}{
		{"forbidden lend discard", 1},
		{"broken lend renew renew", 1},
		{"correct lend renew return", 0}, // the deviations of the other books are still open
	} {
		words := strings.Fields(tt.life)
		if _, err := c.Init(t.Context(), "book", words[0], at(-1)); err != nil {
			t.Fatal(err)
		}
		for hour, action := range words[1:] {
			if _, err := c.Transition(t.Context(), words[0], action, "", at(hour)); err != nil && !errors.As(err, new(*client.DeviationError)) {
				t.Fatal(err)
			}
		}
		s.logs(tt.life)
		s.says("ingest m.yaml", tt.status, "!NOT CHECKED: Change what you report")
	}
}
