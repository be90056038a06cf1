package mapping

import (
	"testing"

	"github.com/spexio/spex/internal/ingest/source"
)

func TestAStepTakesItsSenderFromItsRecord(t *testing.T) {
	const trace = "0123456789abcdef0123456789abcdef"
	const plain = "name: m\nsource: {postgres: {tables: [jobs]}}\nsteps:\n- spec: job\n  table: jobs\n  id: e.after.id\n  state: e.after.s\n"
	m := parsed(t, plain+"  service: e.after.absent\n  release: e.after.v\n  replica: e.after.object\n  trace_id: e.after.parent\n")
	row := `{"op":"u","after":{"id":1,"s":"a","v":"2.10","object":{},"parent":"00-` + trace + `-0123456789abcdef-01"},"source":{"schema":"public","table":"jobs"}}`
	steps, err := m.NewMapper().Map(&source.Record{JSON: row})
	if err != nil || len(steps) != 1 {
		t.Fatalf("%v, %v", steps, err)
	}
	if got := steps[0]; got.Sender.GetRelease() != "2.10" || got.Sender.GetService() != "" || got.TraceId != trace {
		t.Errorf("got %v", got)
	}
	if m.Checksum != parsed(t, plain).Checksum {
		t.Error("the mapping counts as edited")
	}
}
