package main

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/seed"
)

const ingestedSpec = `name: job
model: specification
data: {cost: number}
transitions:
  - {from: created, action: fetch, to: active}
  - {from: active, action: complete, to: completed}
rules:
  - {name: cheap, action: complete, require: data.cost <= 10}
`

const jobLines = `{"msg":"started"}
{"job":9007199254740993,"status":"created","new":true}
{"job":9007199254740992,"status":"active"}
{"job":9007199254740993,"status":"active"}
{"job":9007199254740993,"status":"active"}
panic: oops
{"job":9007199254740993,"status":"completed","cost":9.50}
{"job":9007199254740992,"status":"created"}
{"job":3}
`

func (s session) writeMapping(step string, keys ...string) {
	s.write("m.yaml", "name: jobs\nsource: {jsonl: {file: '-', state_dir: "+s.sh.env["SPEX_NAMESPACE"]+"-state}}\nsteps:\n  - {spec: job, when: has(e.job), id: e.job, "+step+"}\n"+
		strings.Join(keys, "\n"))
}

func TestIngest(t *testing.T) {
	sh := presentSession(t).sh
	rounds := long.Pick(1, 6)
	for name, test := range map[string]func(session){
		"lines": linesSession, "events": eventsSession, "discovery": discoverySession, "any discovery": func(s session) { anyDiscoverySession(s, rounds) },
	} {
		t.Run(name, func(t *testing.T) {
			sh.env["SPEX_NAMESPACE"] = strings.ReplaceAll(name, " ", "-")
			test(session{t, sh})
		})
	}
}

func linesSession(s session) {
	s.write("job.yaml", ingestedSpec)
	s.says("spec apply job.yaml", 0)
	s.writeMapping("state: e.status, begins: e.new, from: e.old, data: {cost: e.cost}")
	s.sh.stdin = jobLines
	s.says("ingest m.yaml --dry-run", 0, "stdin:2: job 9007199254740993: begins -> created", `-> completed data.cost="9.50"`, "9 records (1 without a step, 2 bad), 6 steps; nothing was sent")
	s.says("ingest m.yaml --dry-run -o json", 0, `{"place":"stdin:3","spec":"job","id":"9007199254740992","kind":"step"`)
	s.says("ingest m.yaml", 1, "steps 6 (3 taken, 2 began, 1 unchanged)", "4 ok, 1 forbidden", "place=stdin:6", "e.status is missing")
	s.says("instance get 9007199254740993", 0, "completed", "cost=9.50", "!forbidden")
	s.says("ingest m.yaml", 1, "steps 6 (6 already read)", "1 deviation open or back")
	s.sh.stdin += `{"job":4,"old":"active","status":"completed","cost":11}` + "\n" + `{"job":9007199254740993,"old":"created","status":"active"}`
	s.says("ingest m.yaml -o json", 1, `"already_read": 6`, `"adopted": 1`, `"deviations": 2`)
	s.says("instance get 4", 0, "broken cheap")
	s.sh.stdin = `{"task":1}`
	s.says("ingest m.yaml", 1, "no record became a step")
	s.sh.stdin = `{"job":5,"status":"created"}`
	s.says("ingest m.yaml", 1, "not everything was checked") // the bad records are still open
	s.sh.stdin = `{"job":6,"status":"created"}`
	s.says("ingest m.yaml --fail-on-unchecked=false", 0, "open") // the deviations are those of other runs
	s.sh.stdin = `{"task":1}`
	s.says("ingest m.yaml", 1, "the mapping matches nothing", "m.yaml:4: no record has matched has(e.job)")
	s.writeMapping("stat: e.status")
	s.says("ingest m.yaml", 3, `m.yaml:4:46: a step has no key "stat" (did you mean "state"?)`)
}

// An event that is written twice counts once, and one that overtakes its cause waits for it.
func eventsSession(s session) {
	s.write("job.yaml", ingestedSpec)
	s.says("spec apply job.yaml", 0)
	s.writeMapping("action: e.did, begins: e.new, event_id: e.event, after: e.cause, data: {cost: e.cost}")
	s.sh.stdin = `{"job":1,"event":"a","did":"create","new":true}
{"job":1,"event":"c","cause":"b","did":"complete","cost":1}
{"job":1,"event":"b","cause":"a","did":"fetch"}
{"job":1,"event":"b","cause":"a","did":"fetch"}
{"job":1,"event":"b","did":"complete"}`
	s.says("ingest m.yaml", 1, "1 began, 1 already read, 1 refused", "place=stdin:5")
	s.says("instance get 1", 0, "state completed", "!forbidden")
}

func discoverySession(s session) {
	s.writeMapping("state: e.status, begins: e.new")
	s.sh.stdin = jobLines + `{"job":5,"status":"archived"}` + "\n" + `{"job":9007199254740992,"status":"active"}`
	s.says("spec discover m.yaml --case job", 2, "--case is for event logs")
	s.says("spec discover m.yaml --name order", 2, `a specification of the mapping: "job"`)
	s.says("spec discover m.yaml --out m.yaml", 2, "the mapping itself")
	s.says("spec discover m.yaml", 0, "transitions: - {from: created, action: active, to: active} # seen 2 times", "to: completed} # seen once", "to: archived} # not seen")
	s.writeMapping("state: e.status, begins: e.new, data: {cost: e.cost}, meta: {budget: e.budget}")
	s.sh.stdin = ""
	for job := range 100 {
		s.sh.stdin += fmt.Sprintf(`{"job":%d,"status":"created","new":true,"budget":%d}`+"\n"+`{"job":%[1]d,"status":"done","cost":%[3]d}`+"\n", job, job+1, job+1+job/99)
	}
	s.says("spec discover m.yaml --all-rules", 0, "2 rules, 0 timeouts", "has(data.cost) && data.cost > 0", "!left out")
	s.says("spec discover m.yaml --rules --out job.yaml", 0, "2 rules, 0 timeouts", "left out 1 rule that would add little: --all-rules",
		"expect about 1% of instances to be flagged", "done-cost-adds-up has 1 exception, first 99")
	s.says("spec apply job.yaml", 0)
	s.says("ingest m.yaml", 1, "done-cost-adds-up")
	s.sh.stdin = ""
	s.says("spec discover m.yaml", 3, "no step of job was seen")
	s.write("followed.yaml", "name: jobs\nsource: {jsonl: {file: jobs.log, follow: true}}\nsteps: [{spec: job, id: e.job, state: e.status}]")
	s.write("jobs.log", "")
	s.says("spec discover followed.yaml --for 1ms", 3, "watching for 1ms", "no step of job was seen")
}

// Whatever the records say, what is discovered in them applies, and then none of them deviates.
func anyDiscoverySession(s session, rounds int) {
	steps := []string{
		"state: e.status", "action: e.did", "state: e.status, action: e.did", "state: e.status, from: e.old",
		"state: e.status, begins: e.new", "action: e.did, begins: e.new", "state: e.status, action: e.did, from: e.old, begins: e.new",
	}
	for seed := range seed.Range(rounds * len(steps)) {
		r := rand.New(rand.NewPCG(seed, 0))
		states, lines := map[int]string{}, ""
		for range 5 + r.IntN(30) {
			job, status := r.IntN(8), []string{"start", "a b", "*", "true", "x: #y"}[r.IntN(5)]
			old, known := states[job]
			lines += fmt.Sprintf(`{"job":%d,"old":%q,"status":%q,"did":"do-%d","new":%t}`+"\n", job, old, status, r.IntN(4), r.IntN(10) < 1 || !known && r.IntN(2) == 0)
			states[job] = status
		}
		// The gate fails if all records only adopt their instances.
		lines += `{"job":8,"old":"","status":"start","did":"do-0","new":false}` + "\n"
		lines += `{"job":8,"old":"start","status":"true","did":"do-1","new":false}` + "\n"
		s.sh.stdin, s.sh.env["SPEX_NAMESPACE"] = lines, fmt.Sprint("seed-", seed)
		s.writeMapping(steps[seed%uint64(len(steps))], "unknown: adopt")
		s.says("spec discover m.yaml --out job.yaml", 0)
		s.says("spec apply job.yaml", 0)
		s.says("ingest m.yaml", 0, "!refused", "!bad")
	}
}
