package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/testkit/long"
)

const rentalSpec = `name: rental
model: specification
transitions: [[new, book, booked], [booked, return, returned]]
data: {price: number, due: time, used: duration}
rules:
  - {name: cheap, action: return, require: '!has(data.price) || data.price <= 1000.3'}
  - {name: in-time, action: return, require: '!has(data.due) || time <= data.due'}
  - {name: short, action: return, require: '!has(data.used) || data.used <= duration("1h")'}
`

// A record gets the same verdict from log check and from ingest.
func TestValuesGetOneVerdict(t *testing.T) {
	long.InGate(t)
	sh := presentSession(t).sh
	root := session{t, sh}
	root.write("rental.yaml", rentalSpec)
	for i, c := range []struct{ field, flags, keys, broken string }{
		{field: `"price":"1.000,31 €"`, broken: "cheap"},
		{field: `"price":"1.200"`, flags: "--decimal-mark comma", keys: "decimal_mark: comma", broken: "cheap"},
		{field: `"price":1000.3000000000001`},
		{field: `"due":1746352799000`, broken: "in-time"},
		{field: `"due":"2025-05-04 07:00"`, flags: "--time-zone America/Chicago", keys: "time_zone: America/Chicago"},
		{field: `"due":"0001-01-01T00:00:00Z"`},
		{field: `"used":"01:00:01"`, broken: "short"},
	} {
		t.Run(c.field, func(t *testing.T) {
			s := session{t, sh}
			sh.env["SPEX_NAMESPACE"] = fmt.Sprint("values-", i)
			s.says("spec apply rental.yaml", 0)
			s.write("rentals.jsonl", `{"case":7,"action":"book","time":"2025-05-04T09:00:00Z"}`+"\n"+`{"case":7.0,"action":"return","time":"2025-05-04 12:00:00 +0200",`+c.field+"}\n")
			s.write("m.yaml", "name: m\nsource: {jsonl: {file: rentals.jsonl, state_dir: state}}\n"+c.keys+`
steps:
  - {spec: rental, id: e.case, action: e.action, begins: e.action == "book", time: e.time, data: {price: e.price, due: e.due, used: e.used}}`)
			status, verdicts := 0, "2 ok"
			if c.broken != "" {
				status, verdicts = 1, "1 ok, 1 forbidden"
			}
			s.says(strings.TrimSpace("log check rentals.jsonl rental.yaml "+c.flags), status, c.broken)
			s.says("ingest m.yaml", status, "checked "+verdicts, c.broken)
		})
	}
	root.write("m.yaml", "name: m\nsource: {jsonl: {file: rentals.jsonl}}\nsteps: [{spec: rental, id: e.case, action: '\"retrun\"', data: {used: e.used}}]")
	root.says("ingest m.yaml --dry-run --spec rental.yaml", 0, `data.used="1h0m1s"`, `has no action \"retrun\"`)
	root.says("ingest m.yaml --spec rental.yaml", 2, "--spec is for --dry-run")
}
