package logcheck

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
	"pgregory.net/rapid"

	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/safetext"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const door = `name: door
model: specification
transitions: [[shut, open, ajar], [ajar, close, shut], [shut, lock, locked], [locked, unlock, shut]]`

type fataler interface{ Fatal(...any) }

// jobFor returns the job for a log of actions.
func jobFor(t fataler, rows string, each func(*Result) error) Job {
	s, err := spec.Parse("door.yaml", []byte(door))
	if err != nil {
		t.Fatal(err)
	}
	log, err := eventlog.New(strings.NewReader("case,activity,time\n"+rows), "log.csv", eventlog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	r, err := NewReading(s.Proto(), log, Options{Mode: ActionsAlone})
	if err != nil {
		t.Fatal(err)
	}
	return Job{Reading: r, Cases: r.Cases(), End: func() time.Time { return time.Time{} }, Each: each}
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

// In a case whose events have one time, the findings are marked just if some order is allowed.
func TestMarksAgreeWithAllOrders(t *testing.T) {
	check := func(t *rapid.T, actions []string) (res Result) {
		rows := "c," + strings.Join(actions, ",2015-03-01 09:00\nc,") + ",2015-03-01 09:00\n"
		if _, err := jobFor(t, rows, func(r *Result) error { res = *r; return nil }).Run(t.Context()); err != nil {
			t.Fatal(err)
		}
		return res
	}
	next := map[string]string{"shut open": "ajar", "ajar close": "shut", "shut lock": "locked", "locked unlock": "shut"}
	var allowed func(state string, rest []string) bool
	allowed = func(state string, rest []string) bool {
		for i, action := range rest {
			if to := next[state+" "+action]; to != "" && allowed(to, slices.Delete(slices.Clone(rest), i, i+1)) {
				return true
			}
		}
		return len(rest) == 0
	}
	rapid.Check(t, func(t *rapid.T) {
		actions := rapid.SliceOfN(rapid.SampledFrom([]string{"open", "close", "lock", "unlock"}), 1, 6).Draw(t, "actions")
		for _, f := range check(t, actions).Findings {
			if f.Tied != allowed("shut", actions) {
				t.Fatalf("%+v", f)
			}
		}
	})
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
