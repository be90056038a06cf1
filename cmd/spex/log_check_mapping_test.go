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
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/logs"
	"github.com/spexio/spex/internal/logs/logcheck"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/testkit/long"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestLogCheckTakesAMapping(t *testing.T) {
	long.InGate(t)
	t.Chdir(t.TempDir())
	s := session{t, newShell(nil)}
	s.sh.env["SPEX_NAMESPACE"] = "n"
	s.write("crate.yaml", crateSpec+"timeouts: {open: 1h}\n")
	const check = "log check m.yaml crate.yaml"
	s.crates(", follow: true", ", time: e.at", putLine("a", 3), sealLine("a", 3), putLine("b", 1))
	s.says(check, 0, "2 of 2 instances conform to crate", "3 records, 5 steps", "until 2020-01-01 00:01:00Z", "!source")
	s.says(check+" --until 2020-01-01T00:59:00Z -o json", 0, "No deviations in 7 steps of 2 instances", `"unchecked_gate": null`)
	s.says(check+" --until 2020-01-01T01:01:00Z", 1, `timeout in state "open" 1 1 b, crates.log:3`, "!source")
	if _, err := os.Stat("n-state"); err == nil {
		t.Error("the check has used the state_dir of the mapping")
	}
	s.crates("", "", putLine("a", 3), sealLine("a", 3), putLine("b", 251))
	s.says(check, 1, "NOT CHECKED", "bad record 1 1 b, crates.log:3", "No deviations")
	s.crates("", "", putLine("a", 3), sealLine("a", 3))
	s.says(check, 1, "4 steps without a time", "the mapping needs the key time")
	s.crates("", "")
	s.says(check, 1, "nothing was checked")

	s.says(check+" --case id", 2, "--case is for event logs")
	s.says(check+" --out crates.log", 2, "would replace crates.log")
	s.says(check+" --out crate.yaml", 2, "would replace crate.yaml")
	s.says("log check crate.yaml m.yaml", 2, "the mapping comes first")
	s.write("bill.yaml", billSpec)
	s.says("log check m.yaml bill.yaml", 2, `has steps of "crate", and the files specify "bill"`)
	s.write("m.yaml", "name: m\nsource: {kafka: {topics: [t]}}\nsteps: [{spec: crate, id: e.id, state: e.s}]")
	s.says(check, 2, "has no end")
}

const bookingSpec = `name: parcel
model: specification
transitions: [[new, book, booked], [booked, weigh, weighed], [weighed, send, sent], [booked, note, booked]]
`

// parcels writes a mapping with further keys for itself and for its step, and a file for each log. A log is a list of "ID ACTION MINUTE".
// A fourth word is the number of the record, and a line of one word is no JSON.
func (s session) parcels(keys, stepKeys string, logs ...string) {
	s.write("m.yaml", fmt.Sprintf(`name: parcels
source: {jsonl: {file: "*.log"}}
%s
steps: [{spec: parcel, id: e.id, action: e.do, time: e.at, begins: 'e.do == "book"'%s}]
`, keys, stepKeys))
	for i, log := range logs {
		text := ""
		for line := range strings.SplitSeq(log, ", ") {
			if w := strings.Fields(line + " 0"); len(w) > 2 {
				line = fmt.Sprintf(`{"id":%q,"do":%q,"at":"2020-01-01T10:%s:00Z","no":%s}`, w[0], w[1], w[2], w[3])
			}
			text += strings.Replace(line, "2020-01-01T10:@@", "2200-01-01T10:00", 1) + "\n"
		}
		s.write(fmt.Sprint(i+1, ".log"), text)
	}
}

func TestLogCheckSortsTheRecordsOfAMapping(t *testing.T) {
	long.InGate(t)
	const clean = "!NOT CHECKED"
	zeros := strings.Repeat("\x00", 70)
	for _, c := range []struct {
		name, spec, keys, stepKeys string
		logs                       []string
		status                     int
		says                       []string
	}{
		{name: "newest first, with equal times", logs: []string{"a send 30, a weigh 10, a book 10"}},
		{name: "any order in two files", logs: []string{"a send 50, b weigh 21, a book 00", "b send 40, a weigh 20, b book 01"}},
		{name: "a fault in two files", logs: []string{"a weigh 20, b send 40", "a book 00, b book 01"}, status: 1,
			says: []string{"1 of 2 instances conform", "booked --[send]-> sent 1 1 b, 1.log:2", "deviations in 1 of 2 instances"}},
		{name: "equal times in two files", logs: []string{"a book 00, a send 10", "a weigh 10"}, status: 1, says: []string{"!DEVIATION"}},
		{name: "a beginning with an equal time", logs: []string{"a weigh 10", "a book 10"}, status: 1, says: []string{"!DEVIATION"}},
		{name: "equal times in a file without order", logs: []string{"a send 10, a book 00, a weigh 10"}, status: 1, says: []string{"!DEVIATION"}},
		{name: "equal times in a sorted file", logs: []string{"a book 00, a send 10, a weigh 10"}, status: 1, says: []string{"!DEVIATION"}},
		{name: "a copy counts once", logs: []string{"a weigh 10, a book 00", "a weigh 10, a book 00, a send 20"}},
		{name: "an event counts once", stepKeys: ", event_id: e.no", logs: []string{"a weigh 10 2, a book 00 1, a weigh 10 2"}},
		{name: "positions before times", stepKeys: ", position: e.no", logs: []string{"a send 10 3, a weigh 30 2, a book 00 1"},
			says: []string{"in 4 steps"}},
		{name: "clocks that differ", logs: []string{"a book 00, a weigh 11, a send 10"}, status: 1, says: []string{"possible", "!DEVIATION"}},
		{name: "clocks cannot differ so much", logs: []string{"a book 00, a weigh 16, a send 10"}, status: 1, says: []string{"a, 1.log:3"}},
		{name: "a creation that was retried", logs: []string{"a weigh 01, a send 02, a book 00, b book 03, b weigh 04"}},
		{name: "clocks in two lines", logs: []string{"a book 01, a weigh 00"}, status: 1, says: []string{"!DEVIATION"}},
		{name: "a step before the creation", logs: []string{"a weigh 00, a book 01"}, status: 1, says: []string{"a, 1.log:"}},
		{name: "four equal times in two files", spec: "rules: [{name: noted, action: send, require: count.note > 0}]",
			logs: []string{"a weigh 10, a send 10", "a book 10, a note 10"}, status: 1, says: []string{"!DEVIATION"}},
		{name: "any skew", keys: "clock_skew: any", logs: []string{"a book 00, a weigh 30, a send 10"}, says: []string{"in 4 steps"}},
		{name: "more than the skew", keys: "clock_skew: 1m", logs: []string{"a send 30, a weigh 10, a book 00"}},
		{name: "adopted", keys: "unknown: adopt", logs: []string{"a send 10"}, says: []string{"adopted 1 instance", clean}},
		{name: "a timeout that is over", spec: "transition_timeout: 5m", logs: []string{"a send 31, a weigh 30, a book 00"}, status: 1,
			says: []string{`timeout in state "booked" 1 1 a, 1.log:3`}},
		{name: "a time in the future is not the end", spec: "transition_timeout: 5m", logs: []string{"a book 00, b book @@"}, status: 1,
			says: []string{"until 2020-01-01 10:00", "!DEVIATION"}},
		{name: "zeros in place of a step", logs: []string{"a book 00, " + zeros + ", a send 20"}, status: 1,
			says: []string{"zero bytes", "possible", "!DEVIATION"}},
		{name: "zeros in a log without a fault", logs: []string{"a book 00, " + zeros + ", a weigh 20"}, status: 1, says: []string{"zero bytes"}},
		{name: "zeros after a fault", logs: []string{"a book 00, a send 20, b book 30, " + zeros}, status: 1, says: []string{"DEVIATION"}},
		{name: "zeros at the start", logs: []string{zeros + ", a book 00, a weigh 20"}, says: []string{clean}},
		{name: "a short history", spec: "history_limit: 1", logs: []string{"a book 00, a send 01, a send 02"}, status: 1,
			says: []string{"a, 1.log:2"}},
		{name: "bad records", logs: []string{"a book 00, a weigh xx, a send 20, torn"}, status: 1,
			says: []string{"0 of 1 instance", "bad record 2 1 a, 1.log:2", "booked --[send]-> sent 1 1 a, 1.log:3", "!DEVIATION"}},
		{name: "no time in another file", logs: []string{"a book 00, a send 20", "a weigh xx"}, status: 1, says: []string{"possible", "!DEVIATION"}},
		{name: "no time, newest first", logs: []string{"a send 20, a weigh xx, a book 00"}, status: 1, says: []string{"possible", "!DEVIATION"}},
		{name: "no time, too late to excuse", logs: []string{"a book 00, a send 20, a weigh xx"}, status: 1, says: []string{"a, 1.log:2"}},
		{name: "no time, and another fault", logs: []string{"a book 00, a weigh 01, a book 20", "a send xx"}, status: 1,
			says: []string{"a, 1.log:3"}},
		{name: "an unknown value", stepKeys: `, when: 'e.do in ["book", "weigh"]'`, logs: []string{"a book 00, a lose 01"},
			status: 1, says: []string{"unknown value 1 1 a, 1.log:2"}},
		{name: "skipped", keys: "unknown: skip", logs: []string{"a book 00, b send 01"}, says: []string{"unknown instance 1 1 b, 1.log:2"}},
		{name: "held", keys: "unknown: hold", logs: []string{"a book 00, b send 01"}, status: 1,
			says: []string{"step that waits 1 1 b, 1.log:2"}},
		{name: "held until its cause", stepKeys: `, event_id: e.no, after: 'e.do == "send" ? "2" : ""'`,
			logs:   []string{"a book 00 1, a send 01 3, a weigh 02 2, b book 00 1, b send 01 3"},
			status: 1, says: []string{"step that waits 1 1 b, 1.log:5"}},
		{name: "dropped", stepKeys: ", position: e.no", logs: []string{"a book 00 1, a weigh 01 2, a send 02 2"}, status: 1,
			says: []string{"out of order 1 1 a, 1.log:3"}},
		{name: "refused", stepKeys: ", event_id: e.no", logs: []string{"a book 00 1, a weigh 01 1"}, status: 1,
			says: []string{"refused step 1 1 a, 1.log:2"}},
		{name: "a rule that never ran", spec: "rules: [{name: once, action: send, require: count.send == 0}]", logs: []string{"a book 00"},
			says: []string{`rule "once" has not run`}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			s := session{t, newShell(nil)}
			s.write("parcel.yaml", bookingSpec+c.spec)
			s.parcels(c.keys, c.stepKeys, c.logs...)
			s.says("log check m.yaml parcel.yaml", c.status, append(c.says, "!cluster", "!spex ingest", "!mark", "!level=")...)
		})
	}
}

// A plain mapping changes neither the findings of a file nor their lines.
func TestLogCheckHasOneReport(t *testing.T) {
	t.Chdir(t.TempDir())
	s := session{t, newShell(nil)}
	s.write("parcel.yaml", bookingSpec+"rules: [{name: soon, action: weigh, expect: send, within: 10m}]")
	s.parcels("", "", "c weigh 45, b weigh 12, a send 11, c book 02, b book 01, a book 00")
	// The clock of the test is before the log, and would be its end.
	const columns = " --case id --activity do --timestamp at --actions-only --until 2020-01-01T10:45:00Z"
	s.says("log check 1.log parcel.yaml --out direct.csv"+columns, 1, "1 of 3 instances conform")
	s.says("log check m.yaml parcel.yaml --out mapped.csv", 1, "1 of 3 instances conform")
	rows := func(name string) []string {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		return slices.Sorted(strings.Lines(strings.NewReplacer(",1.log,parcel\n", "\n", ",file,spec\n", "\n").Replace(string(text))))
	}
	if direct, mapped := rows("direct.csv"), rows("mapped.csv"); len(direct) != 3 || !slices.Equal(direct, mapped) {
		t.Errorf("the log has the findings\n%s\nand through the mapping\n%s", direct, mapped)
	}
	s.says("log check m.yaml parcel.yaml -o json", 1, `"deviating_cases": 2`, `"events": 6`, `"file": "1.log"`,
		`"mapping": "parcels"`, `"records": 6`)
}

// For random specifications and records, log check lists what a server lists after ingest, where the oracle checks it. That also
// holds if the same records come as the elements of lists.
func TestLogCheckOfAMappingFindsWhatIngestFinds(t *testing.T) {
	long.InGate(t)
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
	list, err := p.client.FindDeviations(p.Context(), &spexv1.ListDeviationsRequest{OnlyList: true, Limit: api.MaxDeviations})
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

// listedByLogCheck is listedByServer for the files that backfill has written. They must have a deviation. The server lets the deadlines
// after the last record pass, and log check does so only up to --until.
func (p *trip) listedByLogCheck() map[string]uint64 {
	until := timeOfHour(lastHour).Format(time.RFC3339)
	args := []string{"log", "check", "-o", "json", "--until", until, p.path("mapping.yaml"), p.write("note.yaml", noteSpec)}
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
	found := map[string]uint64{}
	for _, g := range result.Findings {
		if logcheck.Kind(g.Finding).Deviates() && g.Line > 0 {
			found[g.ID] += uint64(g.Count)
		}
	}
	if !maps.Equal(found, counts) {
		p.Errorf("the findings with a line are\n%v\nthe deviations are\n%v", found, counts)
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
