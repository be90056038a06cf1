package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

var deviationIDs = regexp.MustCompile(`\b[0-9a-f]{10}\b`)

// A user of "model: specification" reads one noun for what is wrong, and nothing of learned models.
func TestSimpleProductHasOneWordForWrong(t *testing.T) {
	foreign := regexp.MustCompile(`(?i)model|seal|verdict|violat|finding|bisimil|equivalen|grade|still learning`)
	// Lines of specifications, and names of fields, kinds and columns, cannot change.
	literals := strings.NewReplacer("model: specification", "", "model: learned", "", "docs/models.md", "", "off_model", "", "\n  finding  ", "", "run_violation", "", "pruned, model_mode", "")
	sh := newShell(startServer(t))
	read := func(line string, status int) string {
		t.Helper()
		text := sh.mustRun(t, status, fields(line)...)
		if word := foreign.FindString(literals.Replace(text + sh.stderr.String())); word != "" {
			t.Errorf("spex %s says %q:\n%s%s", line, word, text, &sh.stderr)
		}
		return text
	}
	for _, command := range []string{"dev", "spec apply", "instance init", "instance transition", "instance get", "instance list", "deviations", "deviations mark", "watch", "log check"} {
		read(command+" --help", cli.ExitOK)
	}
	read("spec apply ../../docs/examples/sale.yaml", cli.ExitOK)
	read("instance init sale s", cli.ExitOK)
	read("instance transition s pay --data amount=100", cli.ExitOK)
	read("instance transition s refund --data amount=120", cli.ExitNo)
	read("instance transition s pay", cli.ExitNo)
	read("instance get s", cli.ExitOK)
	read("instance list", cli.ExitOK)
	read("watch --from oldest --kind initialised,rule_broken,deviation --limit 3", cli.ExitOK)
	read("log check ../../docs/examples/history.csv ../../docs/examples/order.yaml", cli.ExitNo)
	var details string
	for _, id := range deviationIDs.FindAllString(read("deviations", cli.ExitOK), -1) {
		details += read("deviations "+id, cli.ExitOK)
	}
	if strings.Count(details, "if the step is right: spex spec amend") != 1 || strings.Count(details, "if the rule is wrong") != 1 {
		t.Errorf("want advice for the forbidden step, and for the rule:\n%s", details)
	}

	const accept = "model accept sale 'paid --[pay]-> paid' --owner ann --reason fine"
	for _, flags := range []string{"", " --dry-run", " --dry-run --force"} {
		if read(accept+flags, cli.ExitNo); !strings.Contains(sh.stderr.String(), "needs --force") {
			t.Errorf("spex %s does not say what to do: %s", accept+flags, &sh.stderr)
		}
	}
	read(accept+" --force", cli.ExitOK)

	t.Chdir(t.TempDir())
	s := session{t, sh}
	s.write("job.yaml", "{name: job, model: specification, on_error: {deviation_not_equivalent: accept}, transitions: [[created, start, active]]}")
	s.write("jobs.log", `{"job":1,"status":"created"}`+"\n"+`{"job":2,"status":"active"}`+"\n")
	s.write("jobs.yaml", "{name: jobs, source: {jsonl: {file: jobs.log, state_dir: state}}, steps: [{spec: job, id: e.job, state: e.status}]}")
	read("spec apply job.yaml", cli.ExitOK)
	text := strings.Join(strings.Fields(read("ingest jobs.yaml", cli.ExitOK)), " ")
	for _, want := range []string{"checked 2 ok", "the beginning of an instance that had no record", "in 3 steps"} {
		if !strings.Contains(text, want) {
			t.Errorf("spex ingest does not say %q: %s", want, text)
		}
	}
	if text := read("instance transition 2 start active", cli.ExitOK); !strings.Contains(text, "on_error accepts forbidden steps") {
		t.Errorf("no note says why the step is not rejected:\n%s", text)
	}
}

func TestAdviceForALearnedModelRunsAsPrinted(t *testing.T) {
	sh, file := newShell(startServer(t)), filepath.Join(t.TempDir(), "door.yaml")
	if err := os.WriteFile(file, []byte("name: door\nmodel: learned\ntransitions:\n  - [shut, open, wide]\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	sh.mustRun(t, cli.ExitOK, "spec", "apply", file)
	for _, line := range []string{"instance init door d", "instance transition d open wide", "model seal door"} {
		sh.mustRun(t, cli.ExitOK, strings.Fields(line)...)
	}
	sh.mustRun(t, cli.ExitNo, "instance", "transition", "d", "kick", "wide")
	id := deviationIDs.FindString(sh.mustRun(t, cli.ExitOK, "deviations"))
	_, advice, _ := strings.Cut(sh.mustRun(t, cli.ExitOK, "deviations", id), "if the step is right: spex ")
	if out := sh.mustRun(t, cli.ExitOK, fields(strings.ReplaceAll(strings.TrimSpace(advice), `"`, "'"))...); advice == "" {
		t.Errorf("there is no advice: %s", out)
	}
}
