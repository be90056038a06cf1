package main

import "testing"

const observedJob = `name: job
model: specification
timeouts: {active: 15m}
transitions:
  - {from: created, action: fetch, to: active}
  - {from: active, action: complete, to: completed}
`

func TestCommandsForARunningSystem(t *testing.T) {
	s := presentSession(t)
	s.write("job.yaml", observedJob)
	s.says("spec apply job.yaml", 0)
	s.says("instance init job early --state active", 1, "forbidden", "spex instance adopt")
	s.says("instance adopt job j active --meta queue=mail", 0, "j ok", "1: adopted in active")
	s.says("instance adopt job j completed", 0, "unchanged", "active, since step 1")
	s.says("instance adopt job typo actve", 1, "forbidden", `Did you mean "active"?`)
	s.says("instance get j", 0, "adopted", "meta queue mail", "deadline", "!no longer kept")

	s.says("instance transition j '' completed --position db:1:7.2 --global-position", 0, "active --[complete]-> completed (action inferred)")
	s.says("instance transition j '' active --position db:1:7", 0, "already read")
	s.says("instance transition j '' active -o json", 1, `"effect": "step"`, `"kind": "inferred"`, `"reason": "NO_TRANSITION"`)
	s.says("instance transition j fetch --from-state created", 1, "forbidden", `was in state "active"`)
	s.says("instance adopt job j created --resync", 0, "active -> created (found after a gap)")
	s.says("instance get j", 0, "(adopted)", "complete (inferred)", "(no action leads here)", "(missed steps)", "(found after a gap)", "read to db:1:7.2")
	s.says("instance get j -o json", 0, `"adopted": true`, `"source": "db:1"`, `"global": true`, `"kind": "missed"`, `"kind": "reported"`)
	s.says("deviations", 0, "completed changes to active", "Nothing leads", "active --(missed steps)-> created")
	s.says("model accept job 'completed --[__unknown__]-> active' --owner ann --reason reopened --force", 0)

	s.says("instance transition k '' active --from-state completed --adopt job", 0, "k ok", `adopted in completed first`)
	s.says("instance transition none '' active --skip-unknown", 0, "skipped")
	s.says("instance transition j ''", 2, "give STATE")
	s.says("instance transition j fetch --position 7", 2, "outbox:1207")
	s.says("instance transition j fetch --global-position", 2, "--position")
	s.says("instance transition j fetch --adopt job --skip-unknown", 2, "one of them")
}
