package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// listing returns a fault that answers with the list of these deviations of the specification order. It takes up to api.MaxDeviations.
func listing(deviations []*spexv1.DeviationInfo, overflow *spexv1.DeviationOverflow) fault {
	definition := &typesv1.Specification{Name: "order", FirstModel: typesv1.FirstModel_FIRST_MODEL_SPECIFICATION}
	return func(req any, serve func() (any, error)) (any, error) {
		r, ok := req.(*spexv1.ListDeviationsRequest)
		if !ok {
			return serve()
		}
		in := triage.ListInput{
			Steps: cli.MapSlice(deviations[:min(len(deviations), api.MaxDeviations)], proto.CloneOf),
			Specs: map[string]triage.Spec{"order": {Versions: []*triage.Version{{Number: 1, Definition: definition, Applied: serverEpoch}}}},
		}
		if len(deviations) > api.MaxDeviations {
			in.BlindSpots = []*spexv1.BlindSpot{{Kind: triage.Truncated}}
		}
		if overflow != nil {
			in.Overflow = []*spexv1.DeviationOverflow{proto.CloneOf(overflow)}
		}
		resp := &spexv1.ListDeviationsResponse{Truncated: len(in.BlindSpots) > 0}
		api.SetOverflow(resp, in.Overflow)
		triage.List(resp, r, in, serverEpoch)
		return resp, nil
	}
}

func serverWithOrders(t *testing.T) *server.Server {
	s := startServer(t)
	sh := newShell(s)
	sh.stdin = "name: order\nmodel: specification\ntransitions: [[new, pay, paid]]\n"
	sh.mustRun(t, cli.ExitOK, "spec", "apply", "-")
	return s
}

// TestFailOnDeviationBeyondTheAnswer: the command fails when the server left deviations out of its
// answer, even if a review has rejected all those that it returned.
func TestFailOnDeviationBeyondTheAnswer(t *testing.T) {
	long.InGate(t)
	s := serverWithOrders(t)
	var deviations []*spexv1.DeviationInfo
	rejected := &spexv1.DeviationInfo{Spec: "order", SpecVersion: 1, Count: 1, Rejection: &spexv1.Rejection{Owner: "shop", Reason: "a bug"}}
	for i := range api.MaxDeviations {
		d := proto.CloneOf(rejected)
		d.Transition = &typesv1.Transition{Action: fmt.Sprint(i)}
		deviations = append(deviations, d)
	}
	sh := newShell(withFault(t, s, listing(deviations, nil)))
	if code := sh.run(t, "deviations", "--limit", "1", "--fail-on-deviation", "--fail-on-unchecked=false"); code != 0 {
		t.Errorf("%d rejected deviations: exit %d: %s", api.MaxDeviations, code, sh.stderr.String())
	}
	sh = newShell(withFault(t, s, listing(append(deviations, rejected), nil)))
	if code := sh.run(t, "deviations", "--limit", "1", "--fail-on-deviation"); code != cli.ExitNo || !strings.Contains(sh.stderr.String(), "one specification at a time") {
		t.Errorf("one more than the server returns: exit %d: %s", code, sh.stderr.String())
	}
}

func TestWhatFailsABuild(t *testing.T) {
	hoursAgo := func(n time.Duration) *timestamppb.Timestamp { return timestamppb.New(serverEpoch.Add(-n * time.Hour)) }
	review := &spexv1.Rejection{Time: hoursAgo(5)}
	s := serverWithOrders(t)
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
		"back after a review":  {deviation: &spexv1.DeviationInfo{Conformance: "forbidden", Rejection: review, LastStoredTime: hoursAgo(4)}, code: 1, says: "again since it was marked fixed"},
		"back, and unreviewed": {deviation: &spexv1.DeviationInfo{Conformance: "forbidden", Rejection: review, LastStoredTime: hoursAgo(4)}, flags: "--unreviewed", code: 1},
		"back long ago":        {deviation: &spexv1.DeviationInfo{Conformance: "forbidden", Rejection: review, LastStoredTime: hoursAgo(4)}, flags: "--since 2026-02-03T02:00:00Z"},
		"an old event arrives": {deviation: &spexv1.DeviationInfo{Conformance: "forbidden", LastTime: hoursAgo(9), LastStoredTime: hoursAgo(1)}, flags: "--since 2026-02-03T02:00:00Z", code: 1},
		"new overflow":         {overflow: &spexv1.DeviationOverflow{Steps: 3}, says: "3 steps, 0 forbidden"},
		"forbidden overflow":   {overflow: &spexv1.DeviationOverflow{Steps: 3, ForbiddenSteps: 2}, code: 1, says: "2 forbidden"},
		"unclear overflow":     {overflow: &spexv1.DeviationOverflow{Steps: 3, UnclearSteps: 1}, code: 1, says: "1 unclear"},
		"old overflow":         {overflow: &spexv1.DeviationOverflow{Steps: 3, ForbiddenSteps: 2, LastStoredTime: hoursAgo(4)}, flags: "--since 2026-02-03T02:00:00Z"},
	} {
		deviations := []*spexv1.DeviationInfo{{Spec: "order", Conformance: "new", Count: 9, Transition: &typesv1.Transition{Action: "first"}}}
		if tc.deviation != nil {
			tc.deviation.Spec, tc.deviation.Count, tc.deviation.Transition = "order", 1, &typesv1.Transition{Action: "second"}
			deviations = append(deviations, tc.deviation)
		}
		sh := newShell(withFault(t, s, listing(deviations, tc.overflow)))
		code := sh.run(t, fields("deviations --fail-on-deviation --fail-on-unchecked=false "+tc.flags)...)
		if said := sh.stdout.String() + sh.stderr.String(); code != tc.code || !strings.Contains(said, tc.says) {
			t.Errorf("%s: exit %d:\n%s", name, code, said)
		}
	}
}

func TestSearchAndSortDeviations(t *testing.T) {
	s := serverWithOrders(t)
	sh := newShell(s)
	for i, action := range []string{"steal", "steal", "lose"} {
		id := fmt.Sprint("o-", i)
		sh.mustRun(t, cli.ExitOK, "instance", "init", "order", id)
		sh.run(t, "instance", "transition", id, action)
	}
	// listed returns the actions in the list. No filter may make the gate pass.
	listed := func(flags ...string) (ids []string, actions string) {
		sh := newShell(s)
		sh.mustRun(t, cli.ExitNo, append([]string{"deviations", "-o", "json", "--fail-on-deviation"}, flags...)...)
		var list []struct {
			ID         string
			Transition struct{ Action string }
		}
		if err := json.Unmarshal(sh.stdout.Bytes(), &list); err != nil {
			t.Fatal(err)
		}
		for _, d := range list {
			ids = append(ids, d.ID)
			actions += " " + d.Transition.Action
		}
		return ids, strings.TrimSpace(actions)
	}
	ids, _ := listed()
	sh.mustRun(t, cli.ExitOK, "deviations", "assign", "web", ids[0])
	for flag, want := range map[string]string{
		"--search=LOS": "lose", "--search=nothing": "", "--owner=web": "steal", "--unassigned": "lose", "--sort=last": "lose steal", "--sort=count": "steal lose",
	} {
		if _, got := listed(flag); got != want {
			t.Errorf("%s lists %q, want %q", flag, got, want)
		}
	}
	for _, flags := range []string{"--sort=best", "--owner=web --unassigned", "--search=" + strings.Repeat("a", 257), "--owner=" + strings.Repeat("a", 257)} {
		sh.mustRun(t, cli.ExitUsage, strings.Fields("deviations "+flags)...)
	}
}
