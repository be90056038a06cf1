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
		s.says("ingest m.yaml --fail-on-deviation", 1, "--[complete]-> created", "!--[create]")
	}
}
