package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/api"
	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/cmd/spex/internal/logs"
	"github.com/spexio/spex/internal/testkit/long"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestLogCheckTakesAMapping(t *testing.T) {
	t.Chdir(t.TempDir())
	s := session{t, newShell(nil)}
	s.sh.env["SPEX_NAMESPACE"] = "n"
	s.write("crate.yaml", crateSpec+"timeouts: {open: 1h}\n")
	const check = "log check m.yaml crate.yaml"
	s.crates(", follow: true", ", time: e.at", putLine("a", 3), sealLine("a", 3), putLine("b", 1))
	s.says(check, 1, "3 records, 5 steps", "give --until")
	s.says(check+" --until 2020-01-01T00:59:00Z --fail-on-unchecked -o json", 0, "No deviations in 7 steps of 2 instances", `"unchecked_gate": null`)
	s.says(check+" --until 2020-01-01T01:01:00Z", 1, "1 deviation", "!give --until")
	if _, err := os.Stat("n-state"); err == nil {
		t.Error("the check has used the state_dir of the mapping")
	}
	s.crates("", "", putLine("a", 3), sealLine("a", 3), putLine("b", 251))
	s.says(check+" --fail-on-unchecked", 1, "NOT CHECKED", "crates.log:3 is refused whole", "No deviations")
	s.crates("", "")
	s.says(check, 1, "nothing was checked")

	s.says(check+" --case id", 2, "--case is for event logs")
	s.says("log check crate.yaml m.yaml", 2, "the mapping comes first")
	s.write("bill.yaml", billSpec)
	s.says("log check m.yaml bill.yaml", 2, `has steps of "crate", and the files specify "bill"`)
	s.write("m.yaml", "name: m\nsource: {kafka: {topics: [t]}}\nsteps: [{spec: crate, id: e.id, state: e.s}]")
	s.says(check, 2, "has no end")
}

// For random specifications and records, log check lists what a server lists after ingest, where the oracle checks it. That also
// holds if the same records come as the elements of lists.
func TestLogCheckOfAMappingFindsWhatIngestFinds(t *testing.T) {
	cluster := startLoneNode(t)
	for i := range long.Pick(1, 4) {
		seed := *waysSeed + i
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			p := &trip{T: t, dice: dice{rand.New(rand.NewPCG(uint64(seed), 1))}, workflows: drawWorkflows(seed, 25), dir: t.TempDir()}
			p.namespace = fmt.Sprint("seed-", seed)
			p.use(cluster)
			p.backfill(seed%2 == 0)
			want := p.listedByServer()
			if got := p.listedByLogCheck(); !maps.Equal(got, want) {
				t.Errorf("log check lists\n%v\nthe server lists\n%v", got, want)
			}
			p.packIntoLists()
			if got := p.listedByLogCheck(); !maps.Equal(got, want) {
				t.Errorf("with lists, log check lists\n%v\nthe server lists\n%v", got, want)
			}
		})
	}
}

// listedByServer counts the deviations, what was not checked, and the checked steps.
func (p *trip) listedByServer() map[string]uint64 {
	list, err := p.client.FindDeviations(p.Context(), &spexv1.ListDeviationsRequest{OnlyList: true, WithEnded: true, Limit: api.MaxDeviations})
	p.must(err)
	counts := map[string]uint64{}
	for _, d := range list.GetList() {
		counts[d.GetId()] = d.GetCount()
	}
	for _, b := range list.GetBlindSpots() {
		counts[b.GetSpec()+" "+b.GetKind()+" "+b.GetRule()] += b.GetCount()
	}
	for _, c := range list.GetChecked() {
		counts[c.GetSpec()] = c.GetSteps()
	}
	return counts
}

// listedByLogCheck is listedByServer for the files that backfill has written. They must have a deviation.
func (p *trip) listedByLogCheck() map[string]uint64 {
	args := []string{"log", "check", "-o", "json", p.path("mapping.yaml"), p.write("note.yaml", noteSpec)}
	for _, w := range p.workflows {
		args = append(args, p.write(w.name+".yaml", w.yaml()))
	}
	out, err := p.try(p.Context(), args, cli.ExitNo)
	p.must(err)
	var result logs.LogCheckJSON
	p.must(json.Unmarshal(out, &result))
	counts := map[string]uint64{}
	for _, d := range result.Deviations {
		counts[d.ID] = d.Count
	}
	for _, b := range result.Summary.BlindSpots {
		counts[b.Spec+" "+b.Kind+" "+b.Rule] += b.Count
	}
	for _, c := range result.Summary.Checked {
		counts[c.Spec] = c.Steps
	}
	return counts
}

// packIntoLists rewrites those files, so that each record is an element. Two steps of a mapping take a list one after the other, so
// no list has two records of one instance.
func (p *trip) packIntoLists() {
	log, err := os.ReadFile(p.path("app.log"))
	p.must(err)
	var packed string
	var ids, elements []string
	end := func() {
		packed += `{"list":[` + strings.Join(elements, ",") + "]}\n"
		ids, elements = nil, nil
	}
	for line := range strings.Lines(string(log)) {
		var r struct{ ID string }
		p.must(json.Unmarshal([]byte(line), &r))
		if slices.Contains(ids, r.ID) || p.oneIn(8) {
			end()
		}
		ids, elements = append(ids, r.ID), append(elements, strings.TrimSpace(line))
	}
	end()
	p.write("app.log", packed)
	text, err := os.ReadFile(p.path("mapping.yaml"))
	p.must(err)
	head, steps, _ := strings.Cut(string(text), "steps:")
	steps = regexp.MustCompile(`\be\.`).ReplaceAllString(steps, "item.")
	p.write("mapping.yaml", head+"steps:"+strings.ReplaceAll(steps, "- {", "- {each: e.list, "))
}
