package mapping

import (
	"testing"

	"github.com/spexio/spex/internal/ingest/source"
)

func TestStepsWithAStateResyncAfterAGap(t *testing.T) {
	m, err := Parse("jobs.yaml", []byte(`
name: jobs
source: {kafka: {brokers: ["localhost:9092"], topics: [jobs]}}
steps:
  - {spec: job, id: e.id, state: e.state, begins: "true"}
  - {spec: run, id: e.run, action: e.state}
`))
	if err != nil {
		t.Fatal(err)
	}
	for _, gap := range []bool{false, true} {
		steps, err := m.NewMapper().Map(&source.Record{JSON: `{"id":1,"run":2,"state":"done"}`, EventID: "e1", AfterGap: gap})
		if err != nil || len(steps) != 2 || steps[0].Resync != gap || steps[0].Begins == gap || steps[0].RequestId != "jobs:e1" || steps[1].Resync {
			t.Errorf("with AfterGap %v the steps are %v (%v)", gap, steps, err)
		}
	}
}
