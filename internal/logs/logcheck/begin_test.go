package logcheck

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/spec"
)

// The actions of these specifications are called like their targets, as in a diagram without labels.
func TestFirstRowNamesTheInitialState(t *testing.T) {
	for _, tt := range []struct {
		transitions, rows string
		deviating         int64
	}{
		{"[new, paid, paid]", "new paid", 0},
		{"[new, paid, paid]", "paid", 0},
		{"[new, paid, paid]", "new paid new", 1},
		{"[new, paid, paid], [paid, new, new]", "new paid new", 0},
		{"[new, paid, paid], [paid, sent, sent]", "new sent", 1},
		{"[start, paid, paid]", "start paid", 1},
	} {
		s, err := spec.Parse("order.yaml", []byte("name: order\nmodel: specification\ntransitions: ["+tt.transitions+"]"))
		if err != nil {
			t.Fatal(err)
		}
		rows := "case,activity,time\n"
		for i, name := range strings.Fields(tt.rows) {
			rows += fmt.Sprintf("c,%s,2015-03-0%d\n", name, i+1)
		}
		log, err := eventlog.New(strings.NewReader(rows), "log.csv", eventlog.Options{})
		if err != nil {
			t.Fatal(err)
		}
		r, err := NewReading(s.Proto(), log, Options{})
		if err != nil {
			t.Fatal(err)
		}
		job := Job{Reading: r, Cases: r.Cases(), End: func() time.Time { return time.Time{} }, Each: func(*Result) error { return nil }}
		if got, err := job.Run(t.Context()); err != nil || got.Cases != 1 || got.Deviating != tt.deviating {
			t.Errorf("%s with the rows %s: %+v, %v", tt.transitions, tt.rows, got, err)
		}
	}
}
