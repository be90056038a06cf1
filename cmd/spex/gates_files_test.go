package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/logs"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/testkit/long"
)

const tillSpec = `name: till
data: {sum: number}
transitions: [[unpaid, pay, paid], [paid, refund, paid], [paid, ship, shipped]]
rules:
  - {name: covered, action: refund, require: sum.refund.sum + data.sum <= sum.pay.sum}
  - {name: soon, action: pay, expect: ship, within: 20000d}
`

// tills writes events such as "a pay 5" as till.csv and till.log, an hour apart, with their specification and a mapping. The mapping has a
// second specification, for which there is no event.
func (s session) tills(source string, events ...string) {
	table, lines := "case,action,sum,time\n", ""
	for hour, event := range events {
		f, at := strings.Split(event, " "), fmt.Sprintf("2020-01-01T%02d:00:00Z", hour)
		table += strings.Join(append(f, at), ",") + "\n"
		lines += fmt.Sprintf(`{"id":%q,"did":%q,"sum":%q,"at":%q}`+"\n", f[0], f[1], f[2], at)
	}
	s.write("till.csv", table)
	s.write("till.log", lines)
	s.write("till.yaml", tillSpec)
	s.write("quiet.yaml", "{name: quiet, transitions: [[a, b, c]]}")
	s.write("m.yaml", "name: tills\nsource: {jsonl: {state_dir: state, "+source+`}}
steps:
  - {spec: till, id: e.id, action: e.did, time: e.at, data: {sum: e.sum}, begins: 'e.did == "pay"'}
  - {spec: quiet, id: e.id, action: e.did, when: has(e.other)}
`)
}

// failingIDs returns the sorted ids of the entries under NOT CHECKED that fail the gate.
func failingIDs(v view.VerdictJSON) (ids []string) {
	for _, b := range v.BlindSpots {
		if !b.Note {
			ids = append(ids, b.ID)
		}
	}
	return slices.Sorted(slices.Values(ids))
}

func TestAFileIsJudgedWithoutOptions(t *testing.T) {
	long.InGate(t)
	sh := presentSession(t).sh
	for name, c := range map[string]struct {
		events []string
		// adopt is the option for a table that begins in the middle.
		adopt string
		// entries is how many fail the gate, and proved whether one is a deviation.
		entries int
		proved  bool
	}{
		"a-rule-without-a-case-and-an-open-deadline": {events: []string{"a pay 5", "b pay 5", "a ship "}},
		"a-forbidden-step":                           {events: []string{"a pay 5", "a ship ", "a ship "}, entries: 1, proved: true},
		"a-missing-value":                            {events: []string{"a pay 5", "a refund "}, entries: 1},
		"an-adoption":                                {events: []string{"a refund 5", "b pay 5"}, adopt: " --adopt", entries: 1},
		"an-adoption-and-a-missing-value":            {events: []string{"a refund 5", "b pay 5", "b refund "}, adopt: " --adopt", entries: 2},
	} {
		t.Run(name, func(t *testing.T) {
			s, status, statusOfProved := session{t, sh}, min(c.entries, cli.ExitNo), cli.ExitOK
			if c.proved {
				statusOfProved = cli.ExitNo
			}
			s.tills("file: till.log", c.events...)
			for stored, checked := range map[string]string{
				"replay till.csv --spec till" + c.adopt: "log check till.csv till.yaml" + c.adopt,
				"ingest m.yaml":                         "log check m.yaml till.yaml quiet.yaml",
			} {
				sh.env["SPEX_NAMESPACE"] = name + "-" + stored[:6]
				s.says("spec apply till.yaml quiet.yaml", 0)
				s.says(stored+" -o json", status)
				inCluster := map[string]bool{}
				for _, spec := range decodeOutput[struct{ Specs []view.StandingJSON }](s).Specs {
					if spec.Spec != "till" {
						continue
					}
					if (spec.Gate != nil) != (status != 0) {
						t.Errorf("%s has the status %d, and the gate %v", stored, status, spec.Gate)
					}
					for _, id := range failingIDs(spec.VerdictJSON) {
						inCluster[id] = true
					}
					for _, d := range spec.Worst {
						inCluster[d.ID] = true
					}
				}
				ids := slices.Sorted(maps.Keys(inCluster))
				if len(ids) != c.entries {
					t.Fatalf("the cluster has the entries %v", ids)
				}
				s.says("deviations", 0)
				s.says("deviations --fail-on-deviation", status)
				for _, command := range []string{stored, checked} {
					s.says(command, status, ids...)
					s.says(command+" --fail-on-unchecked=false", statusOfProved)
					s.says(command+" --fail-on-deviation=false", 0)
				}
				s.says(checked+" --known 0000000000", status, "nothing that can be known under --known 0000000000")
				for i := range ids { // one id hides no other
					want := cli.ExitNo
					if i == len(ids)-1 {
						want = cli.ExitOK
					}
					s.says(checked+" --known "+strings.Join(ids[:i+1], ","), want, ids[i]+" known", "!nothing that can be known")
					s.says(checked+" -o json --known "+strings.Join(ids[:i+1], ","), want)
					if gate := decodeOutput[logs.LogCheckJSON](s).Summary.Gate; (gate != nil) != (want != 0) {
						t.Errorf("the status is %d, and the gate %v", want, gate)
					}
				}
			}
		})
	}
}

func TestStepsWithoutATimeCanBeKnown(t *testing.T) {
	t.Chdir(t.TempDir())
	s := session{t, newShell(nil)}
	s.tills("file: till.log", "a pay 5", "a ship ")
	s.write("till.yaml", tillSpec[:strings.Index(tillSpec, "rules:")]+"transition_timeout: 1d")
	const check = "log check till.csv till.yaml --timestamp none"
	s.says(check+" -o json", 1, `"gate": "not everything was checked: 2 steps without a time"`)
	id := failingIDs(decodeOutput[logs.LogCheckJSON](s).Summary)[0]
	s.says(check, 1, "2 steps without a time - - - "+id)
	s.says(check+" --known "+id, 0, id+" known", "known: 2 steps without a time", "!nothing that can be known")
}

func TestOnlyAnIngestWithAnEndMustReachIt(t *testing.T) {
	long.InGate(t)
	server := presentSession(t)
	for name, c := range map[string]struct {
		source, flags string
		status        int
	}{
		"following":        {"file: till.log, follow: true", "", cli.ExitOK},
		"following-judged": {"file: till.log, follow: true", " --fail-on-deviation", cli.ExitNo},
		"finite":           {`file: "-"`, "", cli.ExitFailed},
		"finite-unjudged":  {`file: "-"`, " --fail-on-deviation=false", cli.ExitOK},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			s := session{t, server.sh}
			s.sh.env["SPEX_NAMESPACE"] = name
			s.tills(c.source, "a pay 5", "a ship ", "a ship ")
			s.says("spec apply till.yaml quiet.yaml", 0)
			lines, err := os.ReadFile("till.log")
			if err != nil {
				t.Fatal(err)
			}
			endless, w := io.Pipe()
			defer w.Close()
			var out strings.Builder
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			env, status := maps.Clone(s.sh.env), make(chan int, 1)
			a := &cli.App{
				Stdin: io.MultiReader(bytes.NewReader(lines), endless), Stdout: &out, Stderr: t.Output(),
				Env: func(k string) string { return env[k] }, Now: time.Now,
			}
			go func() { status <- run(ctx, a, fields("ingest m.yaml"+c.flags)) }()
			for s.sh.run(t, "instance", "get", "a", "-o", "json"); !strings.Contains(s.sh.stdout.String(), `"seq": 4`) && len(status) == 0; {
				time.Sleep(10 * time.Millisecond)
				s.sh.run(t, "instance", "get", "a", "-o", "json")
			}
			stop()
			if got := <-status; got != c.status {
				t.Errorf("exit %d, want %d\n%s", got, c.status, &out)
			}
		})
	}
}
