package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/cmd/spex/cli"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// listing returns a fault that answers with these deviations, up to the limit of the request.
func listing(deviations []*spexv1.DeviationInfo, overflow *spexv1.DeviationOverflow) fault {
	return func(req any, serve func() (any, error)) (any, error) {
		r, ok := req.(*spexv1.ListDeviationsRequest)
		if !ok {
			return serve()
		}
		n := min(len(deviations), int(r.GetLimit()))
		resp := &spexv1.ListDeviationsResponse{Deviations: deviations[:n], Truncated: n < len(deviations)}
		if overflow != nil {
			resp.Overflow, resp.Truncated, resp.OnlyOverflow = []*spexv1.DeviationOverflow{overflow}, true, true
		}
		return resp, nil
	}
}

// TestFailOnDeviationBeyondTheAnswer: the command fails when the server left deviations out of its
// answer, even if a review has rejected all those that it returned.
func TestFailOnDeviationBeyondTheAnswer(t *testing.T) {
	s := startServer(t)
	var deviations []*spexv1.DeviationInfo
	rejected := &spexv1.DeviationInfo{Spec: "order", SpecVersion: 1, Count: 1, Rejection: &spexv1.Rejection{Owner: "shop", Reason: "a bug"}}
	for i := range maxDeviations {
		d := proto.CloneOf(rejected)
		d.LastInstance = fmt.Sprint(i)
		deviations = append(deviations, d)
	}
	sh := newShell(withFault(t, s, listing(deviations, nil)))
	if code := sh.run(t, "deviations", "--limit", "1", "--fail-on-deviation"); code != 0 {
		t.Errorf("%d rejected deviations: exit %d: %s", maxDeviations, code, sh.stderr.String())
	}
	sh = newShell(withFault(t, s, listing(append(deviations, rejected), nil)))
	if code := sh.run(t, "deviations", "--limit", "1", "--fail-on-deviation"); code != cli.ExitNo || !strings.Contains(sh.stderr.String(), "--spec") {
		t.Errorf("one more than the server returns: exit %d: %s", code, sh.stderr.String())
	}
}

// TestDeviationsFitATerminal: the step comes first, and no line is longer than the terminal, except
// one with a step that is longer itself.
func TestDeviationsFitATerminal(t *testing.T) {
	long := strings.Repeat("a_state_with_a_long_name_", 4)
	at := jsonTime(time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC))
	list := []deviationJSON{
		{Spec: "order", Transition: transitionJSON{"注文済み", "支払う", "支払い済み"}, Conformance: "forbidden", Count: 12, FirstInstance: "o-1", FirstTime: at, LastInstance: "o-2", LastTime: at,
			Explanation: `Action "支払う" from state "注文済み" to "支払い済み" is not allowed: in that state specification "order" allows only "refund" and "ship".`},
		{Spec: "order", Transition: transitionJSON{long, "go", "b"}, Conformance: "forbidden", Count: 1, LastInstance: "o-3"},
		{Spec: "order", Transition: transitionJSON{"a\nforged row", "b\x1b[31m", "c"}, Conformance: "new", Count: 1, LastInstance: "o-4"},
	}
	late := deviationJSON{Spec: "order", Transition: transitionJSON{"a", "late", "b"}, Conformance: "forbidden", Count: 1, LastInstance: "o-5", LastTime: at,
		LastEventTime: jsonTime(time.Date(2026, 1, 1, 20, 30, 0, 0, time.UTC))}
	list = append(list, late)
	var b strings.Builder
	drawDeviations(&b, cli.Painter{Width: 80}, list, true, true)
	t.Log("\n" + b.String())
	begins := -1
	for i, line := range strings.Split(strings.TrimSpace(b.String()), "\n") {
		if cli.Columns(line) > 80 && !strings.HasPrefix(line, long) {
			t.Errorf("line %d takes %d columns: %s", i+1, cli.Columns(line), line)
		}
		if place := strings.Index(line, "order  "); place >= 0 && !strings.Contains(line, "STEP") {
			if place = cli.Columns(line[:place]); begins >= 0 && place != begins {
				t.Errorf("the columns of line %d begin elsewhere: %s", i+1, line)
			}
			begins = place
		}
	}
	for _, want := range []string{`a\nforged row --[b\x1b[31m]-> c`, "forbidden: ", "new: ", "2026-01-01 20:30:00Z", "the cluster received it at 2026-01-02 03:04:05Z"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("%q is not shown", want)
		}
	}
}

func TestWhatFailsABuild(t *testing.T) {
	// The clock of the shell begins in 1970.
	hoursAgo := func(n int64) *timestamppb.Timestamp { return &timestamppb.Timestamp{Seconds: -3600 * n} }
	review := &spexv1.Rejection{Time: hoursAgo(5)}
	s := startServer(t)
	for name, tc := range map[string]struct {
		deviation *spexv1.DeviationInfo
		overflow  *spexv1.DeviationOverflow
		flags     string
		code      int
		says      string
	}{
		"new":                  {deviation: &spexv1.DeviationInfo{Conformance: "new"}},
		"unclear":              {deviation: &spexv1.DeviationInfo{Conformance: "unclear", Allowed: true}, code: 1, says: "unclear: "},
		"beyond the limit":     {deviation: &spexv1.DeviationInfo{Conformance: "forbidden"}, flags: "--limit 1", code: 1, says: "forbidden: "},
		"rejected":             {deviation: &spexv1.DeviationInfo{Conformance: "forbidden", Rejection: review, LastStoredTime: hoursAgo(6)}},
		"back after a review":  {deviation: &spexv1.DeviationInfo{Conformance: "forbidden", Rejection: review, LastStoredTime: hoursAgo(4)}, code: 1, says: "again since that review"},
		"back, and unreviewed": {deviation: &spexv1.DeviationInfo{Conformance: "forbidden", Rejection: review, LastStoredTime: hoursAgo(4)}, flags: "--unreviewed", code: 1},
		"back long ago":        {deviation: &spexv1.DeviationInfo{Conformance: "forbidden", Rejection: review, LastStoredTime: hoursAgo(4)}, flags: "--since 2h"},
		"an old event arrives": {deviation: &spexv1.DeviationInfo{Conformance: "forbidden", LastTime: hoursAgo(9), LastStoredTime: hoursAgo(1)}, flags: "--since 2h", code: 1},
		"new overflow":         {overflow: &spexv1.DeviationOverflow{Steps: 3}, says: "3 steps, 0 forbidden"},
		"forbidden overflow":   {overflow: &spexv1.DeviationOverflow{Steps: 3, ForbiddenSteps: 2}, code: 1, says: "2 forbidden"},
		"unclear overflow":     {overflow: &spexv1.DeviationOverflow{Steps: 3, UnclearSteps: 1}, code: 1, says: "1 unclear"},
		"old overflow":         {overflow: &spexv1.DeviationOverflow{Steps: 3, ForbiddenSteps: 2, LastStoredTime: hoursAgo(4)}, flags: "--since 2h"},
	} {
		deviations := []*spexv1.DeviationInfo{{Conformance: "new", Count: 9}}
		if tc.deviation != nil {
			deviations = append(deviations, tc.deviation)
		}
		sh := newShell(withFault(t, s, listing(deviations, tc.overflow)))
		code := sh.run(t, fields("deviations --fail-on-deviation "+tc.flags)...)
		if said := sh.stdout.String() + sh.stderr.String(); code != tc.code || !strings.Contains(said, tc.says) {
			t.Errorf("%s: exit %d:\n%s", name, code, said)
		}
	}
}
