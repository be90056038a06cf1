package main

import "testing"

// An action that was tried too early, and left its instance in the initial state, is no record of a creation.
func TestAFirstActionThatStaysInTheInitialStateIsJudged(t *testing.T) {
	s := presentSession(t)
	s.write("job.yaml", ingestedSpec)
	for namespace, begins := range map[string]string{"told": `, begins: "true"`, "untold": ""} {
		s.sh.env["SPEX_NAMESPACE"] = namespace
		s.says("spec apply job.yaml", 0)
		s.writeMapping("action: e.did, state: e.status" + begins)
		s.sh.stdin = `{"job":1,"did":"create","status":"created"}` + "\n" + `{"job":2,"did":"complete","status":"created"}`
		s.says("ingest m.yaml", 1, "--[complete]-> created", "!--[create]")
	}
}

// The record of a final state may have opened a deadline, which no step can meet any more.
func TestADeadlineThatAnAdoptingStateMayHaveOpenedIsUnchecked(t *testing.T) {
	s := presentSession(t)
	s.write("job.yaml", `name: job
model: specification
transitions: [[created, fetch, active], [active, fail, ended], [active, complete, ended], [active, warn, active]]
rules: [{name: warned, action: fail, expect: warn, within: 1h}]
`)
	s.says("spec apply job.yaml", 0)
	s.writeMapping("state: e.status")
	s.sh.stdin = `{"job":1,"status":"ended"}`
	s.says("ingest m.yaml", 1, "1 instance adopted")
}
