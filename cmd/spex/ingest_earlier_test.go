package main

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/testkit/long"
)

const twoStepSpec = `name: job
model: specification
transitions:
  - {from: created, action: fetch, to: active}
  - {from: active, action: complete, to: completed}
`

// statusLines turns "1.1:created 1.1:active" into JSON Lines.
func statusLines(events string) (lines string) {
	for event := range strings.FieldsSeq(events) {
		id, status, _ := strings.Cut(event, ":")
		lines += fmt.Sprintf(`{"job":%s,"status":%q}`+"\n", id, status)
	}
	return lines
}

func TestSetUpsOfEarlierReleases(t *testing.T) {
	long.InGate(t)
	sh := presentSession(t).sh
	for name, test := range map[string]func(session){
		"filter": filterSession, "ids": numberIDSession, "logs": numberIDLogSession,
	} {
		t.Run(name, func(t *testing.T) {
			sh.env["SPEX_NAMESPACE"] = name
			s := session{t, sh}
			s.write("job.yaml", twoStepSpec)
			s.says("spec apply job.yaml", 0)
			s.writeMapping("state: e.status")
			test(s)
		})
	}
}

func filterSession(s session) {
	s.write("m.yaml", `name: jobs
source: {jsonl: {file: '-', state_dir: state}}
steps: [{spec: job, when: 'e.status in ["created", "active"]', id: e.job, state: e.status}]`)
	const gate = "ingest m.yaml"
	s.sh.stdin = statusLines("1:created 1:viewed 1:active")
	s.says(gate+" --ignore viewed", 0, "1 without a step")
	s.sh.stdin = statusLines("2:created 2:viewed 2:running")
	s.says(gate+" --ignore any", 0, "2 without a step")
	s.sh.stdin = statusLines("3:created 3:viewed 3:running")
	s.says(gate+" --ignore viewed", 1, "1 with an unknown value", "--ignore any")

	s.says("deviations", 0)
	line := regexp.MustCompile(`\b[0-9a-f]{10}\b`).FindString(s.sh.stdout.String())
	s.says("deviations instances "+line, 3, "'spex deviations "+line+"' shows it")
	s.says("deviations "+line, 0, "no step of its mapping knows")
	s.says("deviations mark fixed "+line, 0)
	s.sh.stdin = statusLines("4:created 4:viewed")
	s.says(gate, 1)
	s.says("deviations mark known --owner us --note filter "+line, 0)
	s.sh.stdin = statusLines("5:created 5:viewed")
	s.says(gate, 0, "1 with an unknown value")
	s.sh.stdin = statusLines("6:created 6:viewed") + "oops\n"
	s.says(gate, 1, "1 bad", "skipped records")
}

func (s session) ingestStatuses(events, flags string, texts ...string) {
	s.Helper()
	s.sh.stdin = statusLines(events)
	s.says("ingest m.yaml --fail-on-deviation=false "+flags, 0, texts...)
}

func numberIDSession(s session) {
	s.ingestStatuses("1.1:created 1.1:active 1.10:created", "", "2 ok, 1 forbidden", "1.10 names the instance 1.1: give --number-ids")
	s.ingestStatuses("2.0:created 3.00:created", "", "3.00 names the instance 3: give --number-ids")
	s.ingestStatuses("4.1:created 4.1:active 4.10:created", "--number-ids value", "2 ok, 1 forbidden", "!the number")
	s.ingestStatuses("5.10:created 5.1:created 5:created 5.00:created", "--number-ids written", "4 began", "!the number")
	s.ingestStatuses("5.10:active", "", "!the number")
	s.says("instance get 5.10", 0, "state active")

	s.sh.stdin = statusLines("1.1:created 1.1:active 1.10:created")
	s.says("spec discover m.yaml", 0, "give --number-ids", "to: created")
	s.says("spec discover m.yaml --number-ids written", 0, "!give --number-ids", "!to: created")

	s.write("m.yaml", "name: jobs\nsource: {jsonl: {file: '-'}}\nsteps: [{spec: job, id: string(e.job), state: e.status}]")
	s.ingestStatuses("1.10:created", "--dry-run", "reads the number 1.10 without its last zeros")
}

func numberIDLogSession(s session) {
	const log = " l.jsonl --case job --activity status "
	const check, replay = "log check" + log + "job.yaml -o json ", "replay" + log + "--spec job -o json "
	for _, ids := range [][2]string{{"1.1", "1.10"}, {"1.10", "1.1"}, {"1.10", "1.100"}, {"1", "1.00"}, {"1500", "15e2"}} {
		s.write("l.jsonl", statusLines(fmt.Sprintf("%s:created %[1]s:active %s:created %[2]s:active", ids[0], ids[1])))
		note := fmt.Sprintf("the ids %s (line 1) and %s (line 3) were read as one instance: give --number-ids", ids[0], ids[1])
		s.says("log info"+log, 0, note)
		s.says(check, 1, `"cases": 1`, `"`+note)
		s.says(check+"--number-ids value", 1, `"cases": 1`, "!give --number-ids")
		s.says(check+"--number-ids written", 0, `"cases": 2`, "!give --number-ids")
	}
	s.says(check+"--number-ids text", 2, "written or value")

	s.write("l.jsonl", statusLines("3.10:created 3.10:active"))
	s.says(check, 0, "!give --number-ids")
	s.says(replay+"--prefix a", 0, `"the id a3.10 (line 1) names the instance a3.1,`, "give --number-ids", "!as one instance")
	s.says(replay+"--prefix b --number-ids value", 0, "!give --number-ids")
	s.says(replay+"--prefix b --number-ids written", 0, "!give --number-ids")
	for _, id := range []string{"a3.1", "b3.1", "b3.10"} {
		s.says("instance get "+id, 0, "state active")
	}
}
