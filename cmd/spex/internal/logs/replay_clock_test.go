package logs

import (
	"os"
	"testing"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/logs/eventlog"
)

// The first cases of a large XES file are played before its last ones are read.
func TestEndOfAnXESFileIsKnownBeforeItsCases(t *testing.T) {
	t.Chdir(t.TempDir())
	const xes = `<log><trace><event><string key="concept:name" value="a"/><date key="time:timestamp" value="2015-03-01T00:00:00Z"/></event></trace></log>`
	if err := os.WriteFile("log.xes", []byte(xes), 0o600); err != nil {
		t.Fatal(err)
	}
	log, err := eventlog.Open("log.xes", eventlog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	for now, want := range map[int]int{2020: 2015, 2010: 2010} { // no log ends in the future
		c := logClock{wanted: true}
		a := &cli.App{Now: func() time.Time { return time.Date(now, 1, 1, 0, 0, 0, 0, time.UTC) }}
		err := c.prepare(t.Context(), a, log, "log.xes", &stepFlags{})
		if c.see(eventlog.Case{}, true); err != nil || c.end.Year() != want {
			t.Errorf("in %d the log ends at %v, %v", now, c.end, err)
		}
	}
}
