package logcheck

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/safetext"
	"github.com/spexio/spex/internal/verdict/rules/compile"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const door = `name: door
model: specification
transitions: [[shut, open, ajar], [ajar, close, shut], [shut, lock, locked], [locked, unlock, shut]]`

type fataler interface{ Fatal(...any) }

// jobFor returns the job for a log of actions.
func jobFor(t fataler, rows string, each func(*Result) error) Job {
	return jobOf(t, door, "case,activity,time\n"+rows, Options{Mode: ActionsAlone, Complete: true}, each)
}

// jobOf returns the job for a table, whose unreadable lines it passes over. The log is complete until the end of 2015.
func jobOf(t fataler, specification, table string, opts Options, each func(*Result) error) Job {
	s, err := spec.Parse("spec.yaml", []byte(specification))
	if err != nil {
		t.Fatal(err)
	}
	def, err := compile.Specification(s.Proto())
	if err != nil {
		t.Fatal(err)
	}
	log, err := eventlog.New(strings.NewReader(table), "log.csv", eventlog.Options{SkipBadLines: true})
	if err != nil {
		t.Fatal(err)
	}
	r, err := NewReading(def, log, opts)
	if err != nil {
		t.Fatal(err)
	}
	return Job{Reading: r, Cases: r.Cases(), End: func() time.Time { return time.Date(2016, 1, 1, 0, 0, 0, 0, time.UTC) }, Each: each}
}

// manyCases returns more cases than one batch, or the sample, has. Every third one deviates.
func manyCases() string {
	var rows strings.Builder
	for i := range sampleEvents {
		fmt.Fprintf(&rows, "c%d,open,2015-03-01\nc%[1]d,%s,2015-03-02\n", i, []string{"lock", "close", "close"}[i%3])
	}
	return rows.String()
}

// Known variants change no result, and the results have the order of the log.
func TestResultsOfManyCases(t *testing.T) {
	var results [2][]Result
	for i, draws := range []bool{false, true} {
		job := jobFor(t, manyCases(), func(res *Result) error { results[i] = append(results[i], *res); return nil })
		job.Draws = draws
		s, err := job.Run(t.Context())
		if err != nil || s.Cases != sampleEvents || s.Deviating != (sampleEvents+2)/3 || len(s.Groups) != 1 || s.Groups[0].Cases != s.Deviating {
			t.Fatalf("%+v, %v", s, err)
		}
		if opened := s.traffic[spec.Transition{From: "shut", Action: "open", To: "ajar"}]; draws && opened != sampleEvents {
			t.Errorf("the picture would show %d steps", opened)
		}
	}
	if !reflect.DeepEqual(results[0], results[1]) {
		t.Error("the results differ")
	}
	for i, res := range results[0] {
		if (len(res.Findings) == 1 && res.Findings[0].Line == 2*i+3) != (i%3 == 0) {
			t.Fatalf("case %d: %+v", i, res)
		}
	}
}

func TestRunEndsEarly(t *testing.T) {
	full := errors.New("the disk is full")
	if _, err := jobFor(t, manyCases(), func(*Result) error { return full }).Run(t.Context()); !errors.Is(err, full) {
		t.Errorf("got %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if _, err := jobFor(t, manyCases(), func(*Result) error { cancel(); return nil }).Run(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

func TestKindsOfFindingsAreBounded(t *testing.T) {
	var rows strings.Builder
	for i := range maxGroups + 5 {
		fmt.Fprintf(&rows, "c%d,a%[1]d,\n", i)
	}
	s, err := jobFor(t, rows.String(), func(*Result) error { return nil }).Run(t.Context())
	if err != nil || len(s.Groups) != maxGroups || s.Ungrouped != 5 || s.Findings[Forbidden] != maxGroups+5 {
		t.Fatalf("%d groups and %d more findings, %v", len(s.Groups), s.Ungrouped, err)
	}
}

func TestCellsStayText(t *testing.T) {
	for cell, want := range map[string]string{
		"": "", "o-1": "o-1", "a=b": "a=b", "=1": "'=1", "+1": "'+1", "-1": "'-1", "@a": "'@a", " =1": " '=1", "＝1": "'＝1",
		"a;=1": "a;'=1", `a;"=1`: `a;"'=1`, "a\t+1\n-1": "a\t'+1\n'-1",
	} {
		if got := safetext.Cell(cell); got != want {
			t.Errorf("%q becomes %q, want %q", cell, got, want)
		}
	}
}
