package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/testkit/long"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/spextest"
)

const scaleSpec = `name: scale
model: specification
data: {kilos: number}
transitions: [[ready, weigh, used], [used, weigh, used]]
rules: [{name: light, action: weigh, require: data.kilos <= 30}]
`

// weighing is a step. It has no data if its kilos are empty.
type weighing struct{ id, kilos string }

// situation has what happens after the instance "a" has begun.
type situation struct {
	steps []weighing
	// fails has d if --fail-on-deviation fails, and u if --fail-on-unchecked does.
	fails string
	// except has the callers that are meant to answer otherwise.
	except map[string]string
}

// elsewhere stands for an answer that does not come from the list of deviations.
const elsewhere = "-"

var situations = map[string]situation{
	"healthy":           {steps: []weighing{{"a", "1"}, {"a", "2"}}},
	"a broken rule":     {[]weighing{{"a", "1"}, {"a", "31"}}, "d", map[string]string{"spextest": "du", "drill": elsewhere}},
	"an unchecked rule": {steps: []weighing{{"a", "1"}, {"a", ""}}, fails: "u"},
	// A replay begins the instance of every case, so it has no wrong ids.
	"one transition refused":   {[]weighing{{"a", "1"}, {"a", "2"}, {"wrong", "1"}}, "u", map[string]string{"replay": ""}},
	"every transition refused": {[]weighing{{"wrong", "1"}}, "du", map[string]string{"replay": ""}},
	"only beginnings":          {nil, "", map[string]string{"dev": "du", "drill": "du", "spextest": elsewhere}},
}

func (s situation) play(t *testing.T, m client.Manager) {
	if _, err := m.Init(t.Context(), "scale", "a"); err != nil {
		t.Error(err)
	}
	for _, w := range s.steps {
		data := map[string]string{}
		if w.kilos != "" {
			data["kilos"] = w.kilos
		}
		_, err := m.Transition(t.Context(), w.id, "weigh", "used", client.WithData(data))
		if isTemporary(err) { // a refusal is for the gate to notice
			t.Error(err)
		}
	}
}

func (s situation) playAt(t *testing.T, addr string) {
	c, err := client.Dial(t.Context(), client.Options{Addresses: []string{addr}})
	if err != nil {
		t.Error(err)
		return
	}
	defer c.Close()
	s.play(t, c)
}

// gateRun is one caller with one gate in one situation.
type gateRun struct {
	*depot
	situation
	name, gate string
}

// otherHalfOff returns the flag that leaves only r.gate on.
func (r gateRun) otherHalfOff() string {
	return map[string]string{"--fail-on-deviation": "--fail-on-unchecked=false", "--fail-on-unchecked": "--fail-on-deviation=false"}[r.gate]
}

// serve starts a server with the specification, and returns its address.
func (r gateRun) serve() string {
	s := startServer(r.t)
	r.sh = newShell(s)
	r.apply(scaleSpec)
	return s.Addr()
}

type testsFunc func()

func (f testsFunc) Run() int {
	f()
	return 0
}

// gateCallers return their exit status.
var gateCallers = map[string]func(r gateRun) int{
	"deviations": func(r gateRun) int {
		r.playAt(r.t, r.serve())
		return r.sh.run(r.t, "deviations", r.gate, r.otherHalfOff())
	},
	"ingest": func(r gateRun) int {
		r.serve()
		// Ingest would adopt an unknown instance, so the wrong id is that of another specification.
		r.apply("name: other\nmodel: learned\ntransitions: [[a, b, c]]")
		r.spex("instance", "init", "other", "wrong")
		r.sh.stdin = `{"id": "a"}`
		for _, w := range r.steps {
			r.sh.stdin += fmt.Sprintf("\n"+`{"id": %q, "kilos": %q}`, w.id, w.kilos)
		}
		const mapping = `name: scales
source: {jsonl: {file: "-"}}
steps:
  - {spec: scale, id: e.id, when: "!has(e.kilos)", state: '"ready"', begins: "true"}
  - {spec: scale, id: e.id, when: has(e.kilos), action: '"weigh"', data: {kilos: e.kilos}}
`
		return r.sh.run(r.t, "ingest", r.file("mapping.yaml", mapping), r.gate, r.otherHalfOff())
	},
	"replay": func(r gateRun) int {
		r.serve()
		log := "case,action,state,kilos\n"
		for _, w := range r.steps {
			log += w.id + ",weigh,used," + w.kilos + "\n"
		}
		if len(r.steps) == 0 {
			log = "case,state\na,ready\n"
		}
		return r.sh.run(r.t, "replay", r.file("log.csv", log), "--spec", "scale", r.gate, r.otherHalfOff())
	},
	"drill": func(r gateRun) int {
		addr := r.serve()
		agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			if req.URL.Path == "/v1/mend" {
				r.playAt(r.t, addr)
			}
			_ = json.NewEncoder(w).Encode(map[string]any{"faults": []string{"kill"}, "limit_ns": time.Hour, "sees": true, "process": "1"})
		}))
		defer agent.Close()
		other := map[string]string{"--fail-on-deviation": "--fail-on-unchecked=false", "--fail-on-unchecked": "--fail-on-deviation=false"}
		return r.sh.run(r.t, "drill", "--no-load", "--agent", "scales="+agent.URL, "--token-file", r.file("token", strings.Repeat("t", 40)),
			"--faults=kill", "--count=1", "--hold=1ms", "--settle=1ms", r.gate, other[r.gate])
	},
	"dev": func(r gateRun) int {
		other := map[string]string{"--fail-on-deviation": "--fail-on-unchecked=false", "--fail-on-unchecked": "--fail-on-deviation=false"}
		return r.sh.run(r.t, "dev", "--spec", r.file("scale.yaml", scaleSpec), other[r.gate], r.gate,
			"--", os.Args[0], "-test.run=^TestEveryGateInEverySituation$", "-gates.play", r.name)
	},
	"spextest": func(r gateRun) int {
		opts := []spextest.Option{spextest.Specs(r.file("scale.yaml", scaleSpec)), spextest.Output(&r.sh.stdout)}
		if r.gate == "--fail-on-deviation" {
			opts = append(opts, spextest.AllowUnchecked())
		}
		return spextest.Run(testsFunc(func() { r.play(r.t, spextest.Manager()) }), opts...)
	},
}

var gatesPlay = flag.String("gates.play", "", "makes TestEveryGateInEverySituation the command of spex dev that plays this situation")

func TestEveryGateInEverySituation(t *testing.T) {
	long.InGate(t)
	if *gatesPlay != "" {
		situations[*gatesPlay].playAt(t, os.Getenv("SPEX_ADDR"))
		return
	}
	gates := []string{"deviation", "unchecked"}[:long.Pick(1, 2)]
	for name, s := range situations {
		for caller, call := range gateCallers {
			fails, differs := s.except[caller]
			if !differs {
				fails = s.fails
			}
			if fails == elsewhere {
				continue
			}
			for _, gate := range gates {
				t.Run(name+"/"+caller+"/"+gate, func(t *testing.T) {
					if caller != "spextest" { // a process has one run at a time
						t.Parallel()
					}
					want := cli.ExitOK
					if strings.Contains(fails, gate[:1]) {
						want = cli.ExitNo
					}
					r := gateRun{&depot{t: t, dir: t.TempDir(), sh: newShell(nil)}, s, name, "--fail-on-" + gate}
					if got := call(r); got != want {
						t.Errorf("exit %d, want %d\n%s%s", got, want, &r.sh.stdout, &r.sh.stderr)
					}
				})
			}
		}
	}
}

// The source may have a forbidden step that it has not delivered.
func TestAGateNoticesAMappingThatHasJustStopped(t *testing.T) {
	t.Parallel()
	clock := newServerClock(serverEpoch)
	clock.steady = true
	s := rollingShop{t, newShell(startServerOn(t, clock))}
	s.with(saleShips).says(cli.ExitOK, "spec apply -")
	s.takes("a", "init", "pay")
	s.says(cli.ExitOK, "deviations --fail-on-deviation")
	mark := &spexv1.SetWatermarkRequest{Source: "log", Specs: []string{"sale"}, ReadUntil: timestamppb.New(clock.now())}
	s.must(s.client().SetWatermark(t.Context(), mark))
	clock.skipped.Add(int64(8 * time.Second)) // the list names a source after ten
	s.says(cli.ExitNo, "deviations --fail-on-deviation", `source "log" is behind or stopped`)
}
