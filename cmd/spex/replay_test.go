package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/logs"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// writeLog writes a log of cases c0, c1, ... whose events a0, a1, ... are spread
// over the file, and a specification that allows them.
func writeLog(t *testing.T, cases, events int) (log, spec string) {
	t.Helper()
	var rows, yaml strings.Builder
	rows.WriteString("case;activity;at\n")
	yaml.WriteString("name: p\ntransitions:\n")
	for e := range events {
		from := "start"
		if e > 0 {
			from = fmt.Sprintf("a%d", e-1)
		}
		fmt.Fprintf(&yaml, "  - [%s, a%d, a%d]\n", from, e, e)
		for c := range cases {
			// All events of a case have the same time: the order of the file decides.
			fmt.Fprintf(&rows, "c%d;a%d;2026-01-01T00:00:00Z\n", c, e)
		}
	}
	dir := t.TempDir()
	log, spec = filepath.Join(dir, "log.csv"), filepath.Join(dir, "p.yaml")
	for path, text := range map[string]string{log: rows.String(), spec: yaml.String()} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return log, spec
}

// mustRun runs a command, which must end with the given status.
func (s *shell) mustRun(t *testing.T, code int, args ...string) string {
	t.Helper()
	if got := s.run(t, args...); got != code {
		t.Fatalf("spex %s: exit %d, want %d\n%s", strings.Join(args, " "), got, code, s.stderr.String())
	}
	return s.stdout.String()
}

func replayArgs(log string, more ...string) []string {
	return append([]string{"replay", log, "--spec", "p", "--case", "case", "--activity", "activity", "--timestamp", "at", "-o", "json"}, more...)
}

func parseReplay(t *testing.T, out string) logs.ReplayJSON {
	t.Helper()
	var r logs.ReplayJSON
	if err := json.Unmarshal([]byte(out), &r); err != nil {
		t.Fatalf("%v in %q", err, out)
	}
	if sum := r.OK + r.DeviationStillEquivalent + r.DeviationNotEquivalent + r.Pending + r.Errors; sum != r.Events {
		t.Errorf("the counts give %d, events are %d: %+v", sum, r.Events, r)
	}
	return r
}

// historyOf returns the steps that a server has of an instance.
func historyOf(t *testing.T, s *server.Server, id string) []*spexv1.Step {
	t.Helper()
	resp, err := s.Node().GetHistory(t.Context(), &spexv1.GetHistoryRequest{Namespace: "default", Id: id, PageSize: 1000})
	if err != nil {
		t.Fatal(err)
	}
	return resp.GetSteps()
}

// refuseBatches returns a fault that lets refuse fail the n-th TransitionBatch (from 1) as a whole.
func refuseBatches(refuse func(n int64) error) fault {
	var batches atomic.Int64
	return func(req any, serve func() (any, error)) (any, error) {
		if _, ok := req.(*spexv1.TransitionBatchRequest); ok {
			if err := refuse(batches.Add(1)); err != nil {
				return nil, err
			}
		}
		return serve()
	}
}

// histories checks that every case was played completely, once and in order.
func histories(t *testing.T, at *server.Server, cases, events int) {
	t.Helper()
	list, err := at.Node().ListInstances(t.Context(), &spexv1.ListInstancesRequest{Namespace: "default", PageSize: 1000})
	if err != nil {
		t.Fatal(err)
	}
	if len(list.GetInstances()) != cases {
		t.Errorf("%d instances, want %d", len(list.GetInstances()), cases)
	}
	for _, in := range list.GetInstances() {
		id, steps := in.GetId(), historyOf(t, at, in.GetId())
		if len(steps) != events+1 {
			t.Errorf("%s has %d steps, want %d", id, len(steps), events+1)
			continue
		}
		for i, s := range steps[1:] {
			if want := fmt.Sprintf("a%d", i); s.GetAction() != want || s.GetSeq() != uint64(i+2) {
				t.Errorf("%s: step %d is %s with seq %d, want %s", id, i, s.GetAction(), s.GetSeq(), want)
			}
		}
	}
}

// Lost answers, and servers that refuse for a while, must not lose, double or reorder a step. A second
// run changes nothing.
func TestReplaySurvivesLostBatches(t *testing.T) {
	long.InGate(t)
	const cases, events = 40, 150 // more events than one batch has
	log, yaml := writeLog(t, cases, events)
	s := startServer(t)
	sh := newShell(withFault(t, s, refuseBatches(func(n int64) error {
		switch n % 5 {
		case 0:
			return refusal(codes.Unavailable, typesv1.Reason_REASON_NO_LEADER, "no leader")
		case 1:
			return status.Error(codes.Unavailable, "connection lost")
		}
		return nil
	})))
	sh.mustRun(t, cli.ExitOK, "spec", "apply", yaml)
	r := parseReplay(t, sh.mustRun(t, cli.ExitOK, replayArgs(log, "--concurrency", "16")...))
	if r.Cases != cases || r.Events != cases*events || r.OK != r.Events || r.Errors != 0 {
		t.Errorf("summary %+v", r)
	}
	if r.Retries == 0 {
		t.Error("no retries are reported")
	}
	histories(t, s, cases, events)

	sh = newShell(s)
	again := parseReplay(t, sh.mustRun(t, cli.ExitOK, replayArgs(log)...))
	if again.OK != r.OK || again.Cases != r.Cases {
		t.Errorf("the second run reports %+v, the first %+v", again, r)
	}
	histories(t, s, cases, events)
}

// A refused case stops at the refused step. The other cases continue, and the counts stay exact.
func TestReplayCountsRefusedCases(t *testing.T) {
	log, yaml := writeLog(t, 4, 3)
	sh := newShell(startServer(t))
	sh.mustRun(t, cli.ExitOK, "spec", "apply", yaml)
	sh.mustRun(t, cli.ExitOK, "instance", "init", "p", "c1")
	out := sh.mustRun(t, cli.ExitFailed, replayArgs(log)...)
	r := parseReplay(t, out)
	if r.Cases != 4 || r.Events != 12 || r.OK != 9 || r.Errors != 3 {
		t.Errorf("summary %+v", r)
	}
	for _, want := range []string{`"c1" is in use by another instance; use --prefix`, "3 steps not recorded"} {
		if !strings.Contains(sh.stderr.String(), want) {
			t.Errorf("stderr lacks %q:\n%s", want, sh.stderr.String())
		}
	}
	if strings.Contains(sh.stderr.String(), "c2") {
		t.Errorf("stderr complains about a good case:\n%s", sh.stderr.String())
	}
}

// A step of another writer in the middle of a case is found by expected_seq.
func TestReplayNamesTheEventThatIsRefused(t *testing.T) {
	log, yaml := writeLog(t, 1, 3)
	sh := newShell(startServer(t))
	sh.mustRun(t, cli.ExitOK, "spec", "apply", yaml)
	shorter, _ := writeLog(t, 1, 2)
	sh.mustRun(t, cli.ExitOK, replayArgs(shorter)...)
	// Another writer takes the place of the last step.
	sh.mustRun(t, cli.ExitOK, "instance", "transition", "c0", "a2", "a2")
	r := parseReplay(t, sh.mustRun(t, cli.ExitFailed, replayArgs(log)...))
	if r.OK != 2 || r.Errors != 1 {
		t.Errorf("summary %+v", r)
	}
	if !strings.Contains(sh.stderr.String(), `instance "c0" stopped at step 4 (line 4)`) {
		t.Errorf("stderr:\n%s", sh.stderr.String())
	}
}

// If the cluster stops answering, the replay ends within the time limit of a request.
func TestReplayGivesUpWhenTheClusterStaysAway(t *testing.T) {
	log, yaml := writeLog(t, 20, 2)
	s := startServer(t)
	sh := newShell(withFault(t, s, refuseBatches(func(n int64) error {
		if n > 4 {
			return refusal(codes.Unavailable, typesv1.Reason_REASON_NO_LEADER, "no leader")
		}
		return nil
	})))
	sh.mustRun(t, cli.ExitOK, "spec", "apply", yaml)
	out := sh.timeOut(t, "no leader", replayArgs(log, "--concurrency", "2")...)
	if out != "" {
		t.Errorf("a summary of a broken replay: %s", out)
	}
	if !strings.Contains(sh.stderr.String(), "run the same command again") || !strings.Contains(sh.stderr.String(), "no leader") {
		t.Errorf("stderr:\n%s", sh.stderr.String())
	}
	sh = newShell(s)
	r := parseReplay(t, sh.mustRun(t, cli.ExitOK, replayArgs(log)...))
	if r.OK != 40 {
		t.Errorf("summary after going on %+v", r)
	}
	histories(t, s, 20, 2)
}

// Verdicts that stay pending are counted as pending, and never twice.
func TestReplayPendingVerdicts(t *testing.T) {
	long.InGate(t)
	log, yaml := writeLog(t, 3, 2)
	sh := newShell(withFault(t, startServer(t), slowJudge(3)))
	text, err := os.ReadFile(yaml)
	if err != nil {
		t.Fatal(err)
	}
	sh.stdin = "model: learned\n" + string(text)
	sh.mustRun(t, cli.ExitOK, "spec", "apply", "-")
	sh.mustRun(t, cli.ExitOK, "instance", "init", "p", "teacher")
	sh.mustRun(t, cli.ExitOK, "model", "seal", "p")
	r := parseReplay(t, sh.mustRun(t, cli.ExitOK, replayArgs(log)...))
	if r.Pending != 0 || r.DeviationStillEquivalent+r.DeviationNotEquivalent != 6 {
		t.Errorf("summary %+v", r)
	}
	// The steps are new, which on_error accepts. They are not pending any more.
	if r := parseReplay(t, sh.mustRun(t, cli.ExitOK, replayArgs(log)...)); r.Events != 6 {
		t.Errorf("summary %+v", r)
	}
	// Each case begins with the second action, which is forbidden. The gate waits for these verdicts.
	if err := os.WriteFile(log, []byte("case;activity;at\nw0;a1;2026-01-01T00:00:00Z\nw1;a1;2026-01-01T00:00:00Z\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	r = parseReplay(t, sh.mustRun(t, cli.ExitNo, append(replayArgs(log), "--complete")...))
	if r.Pending != 0 || r.Conformance.Forbidden != 2 || !strings.Contains(sh.stderr.String(), "1 deviation open or back") {
		t.Errorf("summary %+v\n%s", r, sh.stderr.String())
	}
}

func TestReplayAndIngestWarnIfTheyCannotReadTheDeviations(t *testing.T) {
	log, yaml := writeLog(t, 1, 1)
	mapping := filepath.Join(t.TempDir(), "mapping.yaml")
	text := "name: m\nsource: {jsonl: {file: \"-\"}}\nsteps:\n  - {spec: p, id: e.id, state: '\"start\"', begins: \"true\"}\n"
	if err := os.WriteFile(mapping, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	sh := newShell(withFault(t, startServer(t), func(req any, serve func() (any, error)) (any, error) {
		if _, ok := req.(*spexv1.ListDeviationsRequest); ok {
			return nil, status.Error(codes.PermissionDenied, "not for you")
		}
		return serve()
	}))
	sh.mustRun(t, cli.ExitOK, "spec", "apply", yaml)
	for _, args := range [][]string{replayArgs(log), {"replay", log, "--spec", "p", "--case", "case", "--activity", "activity", "--timestamp", "at"}, {"ingest", mapping, "-o", "json"}, {"ingest", mapping}} {
		sh.stdin = `{"id": "ingested"}`
		for gate, want := range map[string]int{"true": cli.ExitFailed, "false": cli.ExitOK} {
			sh.mustRun(t, want, append(args, "--fail-on-deviation="+gate)...)
			if strings.Count(sh.stderr.String(), "could not read the deviations of p") != 1 {
				t.Errorf("%v says on stderr: %s", args, sh.stderr.String())
			}
		}
	}
}
