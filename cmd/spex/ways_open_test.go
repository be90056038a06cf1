package main

// The way of TestEveryWayInFindsTheSame for records that leave their order or some steps open.

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/verdict/conformance"
)

const shopSpec = "name: shop\ntransitions: [[unpaid, pay, paid], [paid, ship, shipped], [shipped, deliver, delivered]]\n"

// openRecords has the instance, the action and the hour of each record, or a line that is cut. Each id begins with its verdict.
var openRecords = []string{
	"ok pay 1", "ok ship 2", "ok deliver 2",
	"doubted-tie pay 3", "doubted-tie deliver 4", "doubted-tie ship 4",
	"accused-tie pay 5", "accused-tie pay 5",
	"accused-order pay 6", "accused-order deliver 7", "accused-order ship 8",
	"doubted-cut pay 10", "cut", "doubted-cut deliver 12",
	"old ship 13", "old deliver 14",
	"accused-old ship 15", "accused-old ship 16",
}

// openFile takes these records by each way. All must accuse the same instances, and pass none that is in doubt.
func (p *trip) openFile() {
	var lines strings.Builder
	for _, r := range openRecords {
		id, action, hour := "", "", 0
		if _, err := fmt.Sscan(r, &id, &action, &hour); err != nil {
			lines.WriteString(`{"id":"doubted-cut","act` + "\n")
			continue
		}
		fmt.Fprintf(&lines, `{"id":%q,"action":%q,"time":%q}`+"\n", id, action, timeOfHour(hour).Format(time.RFC3339))
	}
	log, spec := p.write("shop.jsonl", lines.String()), p.write("shop.yaml", shopSpec)
	mapping := p.write("mapping.yaml", fmt.Sprintf("name: shop\nsource: {jsonl: {file: %q, state_dir: %q}}\nsteps:\n  - %s\n",
		log, p.path("state"), `{spec: shop, id: '"ingest/" + e.id', action: e.action, time: e.time}`))
	flags := strings.Fields("--case id --activity action --actions-only --timestamp time --skip-bad-lines")
	p.spex("spec", "apply", spec)
	p.finds(slices.Concat([]string{"replay", log, "--spec", "shop", "--prefix", "replay/"}, flags)...)
	p.finds("ingest", mapping)
	p.postOpenRecords()
	got := map[string]string{}
	for in, err := range p.client.List(p.Context(), client.ListFilter{}) {
		p.must(err)
		got[in.GetId()] = map[string]string{conformance.Forbidden: "accused", conformance.Unchecked: "doubted"}[in.GetConformance()]
	}
	p.finds(slices.Concat([]string{"log", "check", log, spec, "--out", p.path("found.csv")}, flags)...)
	for _, row := range (session{T: p.T}).rows(p.path("found.csv")) {
		id := "check/" + row["case"]
		got[id] = cmp.Or(map[string]string{"forbidden": "accused"}[row["finding"]], got[id], "doubted")
	}
	for _, way := range []string{"check/", "replay/", "ingest/", "http/"} {
		for _, id := range []string{"ok", "doubted-tie", "accused-tie", "accused-order", "doubted-cut", "accused-old"} {
			want, _, _ := strings.Cut(id, "-")
			if found := cmp.Or(got[way+id], "ok"); found != want && way+id != "http/doubted-cut" {
				p.Errorf("%s%s is %s", way, id, found)
			}
		}
		if got[way+"old"] == "accused" {
			p.Errorf("%sold is accused", way)
		}
	}
}

// postOpenRecords sends the records over HTTP, which has no lines to cut.
func (p *trip) postOpenRecords() {
	for _, r := range openRecords {
		id, action, hour := "", "", 0
		if _, err := fmt.Sscan(r, &id, &action, &hour); err != nil || id == "doubted-cut" {
			continue
		}
		body := fmt.Sprintf(`{"transitions":[{"namespace":%q,"spec":"shop","id":%q,"adopt":true,"action":%q,"event_time":%q}]}`,
			p.namespace, "http/"+id, action, timeOfHour(hour).Format(time.RFC3339))
		resp, err := http.Post("http://"+p.server.HTTPAddr()+"/v1/transitions:batch", "application/json", strings.NewReader(body))
		p.must(err)
		p.must(resp.Body.Close())
		if resp.StatusCode != http.StatusOK {
			p.Fatalf("%s: %s", body, resp.Status)
		}
	}
}
