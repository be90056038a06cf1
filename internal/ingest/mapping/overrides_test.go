package mapping

import (
	"fmt"
	"slices"
	"testing"
	"time"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func mappingOfRows(t *testing.T, from string) *Mapping {
	t.Helper()
	m, err := Parse("m.yaml", []byte("name: m\nsource: {"+from+`}
steps:
  - spec: job
    when: e.after.kind == "Big" && e.after.kind != "test"
    id: e.after.id
    state: e.after.status
    data: {cost: 'e.after.cost.replace("$", "")', tax: e.after.tax}`))
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func TestOverridesReachTheirSource(t *testing.T) {
	topics := mappingOfRows(t, "kafka: {brokers: ['127.0.0.1:1'], topics: [t], envelope: debezium, max_stall: 1h}")
	database := mappingOfRows(t, "postgres: {tables: [t]}")
	stall, values := Overrides{MaxStall: time.Second}, Overrides{Values: "printed", Ignore: []string{"Small"}}
	if err := topics.Override(Overrides{}); err != nil || topics.Source.Kafka.MaxStall != time.Hour {
		t.Errorf("without a flag: %v, %+v", err, topics.Source.Kafka)
	}
	if err := topics.Override(stall); err != nil || topics.Source.Kafka.MaxStall != time.Second {
		t.Errorf("%v, %+v", err, topics.Source.Kafka)
	}
	if err := database.Override(values); err != nil || database.Source.Postgres.Values != "printed" {
		t.Errorf("%v, %+v", err, database.Source.Postgres)
	}
	if !slices.Contains(database.IgnoredKeys(), KeyOf("ignore", database.Steps[0].Table, "Small")) {
		t.Error("an ignored value does not clear its line")
	}
	if topics.Override(values) == nil || database.Override(stall) == nil {
		t.Error("a flag for another source is accepted")
	}
}

func TestWhatAMappingExpectsOfAColumn(t *testing.T) {
	p := mappingOfRows(t, "postgres: {tables: [t]}").NewMapper()
	p.Declare("job", &typesv1.Specification{FirstModel: typesv1.FirstModel_FIRST_MODEL_SPECIFICATION, Transitions: []*typesv1.Transition{{From: "New", Action: "pay", To: "Paid"}}})
	for column, want := range map[string]string{"kind": "{[Big] false}", "status": "{[New Paid] false}", "cost": "{[] true}", "tax": "{[] false}"} {
		if got := fmt.Sprint(p.Expected("t", column)); got != want {
			t.Errorf("%s: %s, want %s", column, got, want)
		}
	}
}
