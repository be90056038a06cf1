package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/spexio/spex/internal/testkit/seed"
)

const saleSpec = `name: sale
transitions:
  - [unpaid, pay, paid]
  - [paid, ship, shipped]
  - [[shipped, refunded], refund, refunded]
data: {back: number}
timeouts: {unpaid: 1000h}
rules:
  - {name: sent, action: pay, expect: ship, within: 1000h}
  - {name: covered, action: refund, require: sum.refund.back + data.back <= 100}
`

type saleRow struct {
	ID      int       `json:"id"`
	Status  string    `json:"status"`
	Back    int       `json:"back"`
	Note    int       `json:"note"`
	Updated time.Time `json:"updated"`
}

// saleTable makes the records that Debezium writes of a table, and counts by kind what the manual says is not checked in them.
type saleTable struct {
	random    *rand.Rand
	now       time.Time
	records   []*kgo.Record
	unchecked map[string]int
}

func (tb *saleTable) write(op string, before, after *saleRow, id int) {
	tb.now = tb.now.Add(time.Second)
	source := map[string]any{"connector": "postgresql", "table": "sales", "ts_ms": tb.now.UnixMilli(), "lsn": len(tb.records) + 1}
	value, _ := json.Marshal(map[string]any{"op": op, "before": before, "after": after, "source": source})
	tb.records = append(tb.records, &kgo.Record{Topic: "sales", Key: fmt.Appendf(nil, `{"id":%d}`, id), Value: value})
}

// live writes a correct life of a row, which may have begun before the topic, and may end at any time.
func (tb *saleTable) live(id int) {
	row, next := saleRow{ID: id, Status: "unpaid"}, []string{"paid", "shipped", "refunded"}
	update := func(change func()) {
		before := row
		change()
		row.Updated = tb.now
		tb.write("u", &before, &row, id)
	}
	if tb.random.IntN(5) == 0 {
		row.Status, next = "paid", next[2:]
		update(func() { row.Status = "shipped" })
		tb.unchecked["adoption"]++
	} else {
		tb.write("c", nil, &row, id)
	}
	for _, status := range next[:tb.random.IntN(len(next)+1)] {
		update(func() { row.Status, row.Back = status, 10 })
		if tb.random.IntN(2) == 0 {
			update(func() { row.Note++ })
		}
	}
	if row.Status == "refunded" && tb.random.IntN(2) == 0 {
		update(func() { row.Back += tb.random.IntN(2) })
		tb.unchecked["same_state"]++
	}
	if tb.random.IntN(2) == 0 {
		tb.write("d", &row, nil, id)
		if row.Status == "unpaid" || row.Status == "paid" {
			tb.unchecked["deleted_early"]++
		}
	}
}

// notChecked returns the counts of the entries under NOT CHECKED that fail the gate, by their reasons or kinds.
func (s session) notChecked() map[string]int {
	s.says("deviations", 0, "No deviations")
	s.says("deviations --summary -o json", 0)
	var summary struct {
		NotChecked []struct {
			Kind, Reason string
			Count        int
			Note         bool
		} `json:"blind_spots"`
	}
	if err := json.Unmarshal(s.sh.stdout.Bytes(), &summary); err != nil {
		s.Fatal(err)
	}
	counts := map[string]int{}
	for _, b := range summary.NotChecked {
		if !b.Note {
			counts[strings.TrimSpace(b.Kind+" "+b.Reason)] += b.Count
		}
	}
	return counts
}

func TestChangesOfRowsAreCheckedOrListed(t *testing.T) {
	const states = `{spec: sale, id: e.after.id, state: e.after.status, begins: 'e.op == "c"', data: {back: e.after.back}`
	const refunds = `{spec: sale, id: e.after.id, action: '"refund"', data: {back: e.after.back},
      when: 'e.op == "u" && e.before.status == "refunded" && e.before.note == e.after.note'}`
	server := startServerOn(t, newServerClock(time.Now()))
	table := &saleTable{random: rand.New(rand.NewPCG(seed.First(), 1)), now: time.Now().Add(-time.Hour), unchecked: map[string]int{}}
	for id := range 200 {
		table.live(id)
	}
	emptied := &saleTable{now: table.now}
	emptied.write("c", nil, &saleRow{Status: "unpaid"}, 0)
	emptied.write("t", nil, nil, 0)
	moved, shipped := &saleTable{now: table.now}, &saleRow{Status: "shipped"}
	moved.write("r", nil, shipped, 0)
	moved.write("c", nil, &saleRow{ID: 1, Status: "unpaid"}, 1)
	moved.write("d", shipped, nil, 0)
	moved.write("c", nil, shipped, 0)
	for name, c := range map[string]struct {
		mapping string
		table   *saleTable
		want    map[string]int
	}{
		"defaults": {"steps: [" + states + "}]", table, table.unchecked},
		"said":     {"unknown: adopt\nsteps: [" + states + ", forget_in: [unpaid, paid, shipped, refunded]}, " + refunds + "]", table, nil},
		"emptied":  {"steps: [" + states + "}]", emptied, map[string]int{"source_lost emptied": 1}},
		"moved":    {"steps: [" + states + "}]", moved, map[string]int{"adoption": 1}},
		"let-move": {"unknown: adopt\nsteps: [" + states + "}]", moved, nil},
		"kept":     {"on_delete: skip\nsteps: [" + states + "}]", emptied, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			s := session{t, newShell(server)}
			s.sh.env["SPEX_NAMESPACE"] = name
			s.write("sale.yaml", saleSpec)
			s.says("spec apply sale.yaml", 0)
			s.ingestTopics(c.table.records, []string{"sales"}, func(broker string) {
				s.write("m.yaml", fmt.Sprintf("name: m\nsource: {kafka: {brokers: [%q], topics: [sales], envelope: debezium}}\n%s\n", broker, c.mapping))
			})
			if got := s.notChecked(); !maps.Equal(got, c.want) {
				t.Errorf("not checked: %v, want %v", got, c.want)
			}
		})
	}
}

func TestLinesAreCheckedOrListed(t *testing.T) {
	const steps, timed = `steps: [{spec: sale, id: e.id, state: e.is, begins: 'e.is == "unpaid"', data: {back: "60"}`, ", time: e.at}]"
	server := startServerOn(t, newServerClock(time.Now()))
	start := func(t *testing.T, mapping string, lines ...string) session {
		t.Chdir(t.TempDir())
		s := session{t, newShell(server)}
		s.sh.env["SPEX_NAMESPACE"], s.sh.env["XDG_STATE_HOME"] = strings.ReplaceAll(strings.ToLower(t.Name()), "/", "-"), t.TempDir()
		s.write("sale.yaml", saleSpec)
		s.says("spec apply sale.yaml", 0)
		s.write("m.yaml", "name: m\nsource: {jsonl: {file: a.log}}\n"+mapping)
		var log strings.Builder
		for _, line := range lines {
			words := strings.Fields(line)
			fmt.Fprintf(&log, `{"id":%q,"is":%q,"at":"2025-01-01T00:%s:00Z"}`+"\n", words[0], words[1], words[2])
		}
		s.write("a.log", log.String())
		return s
	}
	t.Run("untimed", func(t *testing.T) {
		s := start(t, steps+"}]", "a unpaid 01", "a paid 02", "a shipped 03")
		s.says("ingest m.yaml", 1, "has no times for deadlines", "3 records")
		s.write("m.yaml", "name: m\nsource: {jsonl: {file: a.log}}\n"+steps+timed)
		s.says("ingest m.yaml --read-again", 0)
	})
	t.Run("repeated", func(t *testing.T) {
		s := start(t, steps+timed, "a unpaid 01", "a paid 02", "a paid 03", "a shipped 04", "a refunded 05", "a refunded 06")
		s.says("ingest m.yaml", 1, "1 step with a repeated state")
		s.says("deviations --summary -o json", 0, `repeated \"refunded\", and may have been \"refund\"`)
	})
	t.Run("adopted", func(t *testing.T) {
		s := start(t, steps+timed, "a shipped 01", "a refunded 02")
		s.says("ingest m.yaml", 1, "1 instance adopted")
		s.write("m.yaml", "name: m\nunknown: adopt\nsource: {jsonl: {file: a.log}}\n"+steps+timed)
		s.says("ingest m.yaml --read-again", 0)
	})
	t.Run("no-creation", func(t *testing.T) {
		s := start(t, "steps: [{spec: sale, id: e.id, state: e.is, begins: true"+timed, "a paid 01", "a shipped 02")
		s.says("ingest m.yaml", 1, "possible deviation", "Send the action of each step")
		s.says("deviations", 0, "No deviations")
		s.write("m.yaml", "name: m\nsource: {jsonl: {file: a.log}}\n"+
			`steps: [{spec: sale, id: e.id, state: e.is, action: '{"paid": "pay", "shipped": "ship"}[e.is]', begins: true`+timed)
		s.says("ingest m.yaml --read-again", 0)
	})
	t.Run("begun-late", func(t *testing.T) {
		start(t, steps+timed, "a shipped 03", "a unpaid 01", "a paid 02").says("ingest m.yaml", 0)
	})
}
