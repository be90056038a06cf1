//go:build e2e && linux

package postgres

import (
	"strings"
	"testing"
)

func TestARecordKnowsItsWholeTransaction(t *testing.T) {
	f := newFixture(t, shared, plainTable+"insert into t values (1, 'a');"+published)
	f.start()
	f.settle()
	f.sql("update t set state = 'b'; insert into t values (2, 'a'), (3, 'a')")
	id := f.sql("select xmin from t where id = 1")
	f.sql("insert into t select n, repeat('x', 1000) from generate_series(4, 503) n")
	await(t, "all records", func() bool { return len(f.taken()) == 504 })
	records := f.taken()
	if got := records[1].Transaction; got.ID != id || got.Changes != "t: 1 update; t: 2 inserts" {
		t.Errorf("transaction %s: %+v", id, got)
	}
	if got := records[503].Transaction; got != records[4].Transaction || !strings.HasSuffix(got.Changes, "inserts; perhaps more") {
		t.Errorf("a large transaction: %+v", got)
	}
}
