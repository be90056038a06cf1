package kafka

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidwall/gjson"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/spexio/spex/internal/ingest/source"
)

// A reading opens the records of one partition. It passes its memory through a commit after each.
type reading struct {
	t    *testing.T
	open opener
	trail
	gaps []string
	log  strings.Builder
}

func newReading(t *testing.T, envelope string, o source.Options) *reading {
	r := &reading{t: t}
	r.gap = func(cause string, _ ...any) { r.gaps = append(r.gaps, cause) }
	o.Log = slog.New(slog.NewTextHandler(&r.log, nil))
	var err error
	r.open, err = newOpener(Config{Envelope: envelope, Types: map[string]string{"price": "Decimal(2)"}}, o)
	must(t, err)
	return r
}

// next returns the zero record if there is none.
func (r *reading) next(in *kgo.Record) source.Record {
	record, _ := r.open.record(in, &r.trail)
	r.memory = recall(r.memory.String(), time.Time{})
	return record
}

// expect compares a record, without _kafka, with JSON, with "" for none, or with "error: " and a part of its error.
func (r *reading) expect(in *kgo.Record, kind source.Kind, want string) source.Record {
	r.t.Helper()
	got := r.next(in)
	says, bad := strings.CutPrefix(want, "error: ")
	switch {
	case bad != (got.Err != nil), bad && !strings.Contains(got.Err.Error(), says), !bad && (want == "") != (got.JSON == ""):
	case !bad && want != "" && (sorted(r.t, got.JSON) != sorted(r.t, want) || got.Kind != kind):
	default:
		return got
	}
	r.t.Errorf("%s %s:\n got %+v\nwant %s, kind %d", in.Key, in.Value, got, want, kind)
	return got
}

func rowChange(op string, id int, before, after, origin string) *kgo.Record {
	return message(fmt.Sprintf(`{"id":%d}`, id), fmt.Sprintf(`{"op":%q,"before":%s,"after":%s,"source":{%s}}`, op, before, after, origin))
}

func TestLaterSnapshotsAreResyncsAndGaps(t *testing.T) {
	row := func(id int, mark string, lsn int) *kgo.Record {
		return rowChange("r", id, "null", "{}", fmt.Sprintf(`"table":"jobs","snapshot":%q,"lsn":%d`, mark, lsn))
	}
	update := rowChange("u", 1, "null", "{}", `"table":"jobs","snapshot":"false"`)
	nextDay := row(1, "incremental", 9)
	nextDay.Timestamp = nextDay.Timestamp.AddDate(0, 0, 1)
	for name, c := range map[string]struct {
		records []*kgo.Record
		// want has s, r or c for the kind of each record, and ! before it for a gap.
		want string
	}{
		"the first":            {[]*kgo.Record{row(1, "first", 1), row(2, "true", 1), row(1, "true", 1), row(3, "last", 1), update}, "ssssc"},
		"after changes":        {[]*kgo.Record{update, row(1, "true", 5), row(2, "true", 5), update, row(1, "true", 5)}, "c!rrc!r"},
		"after an interrupted": {[]*kgo.Record{row(1, "true", 1), row(2, "true", 2), row(1, "true", 2)}, "s!rr"},
		"by its first row":     {[]*kgo.Record{row(1, "first", 1), row(2, "first", 1)}, "s!r"},
		"after the last row":   {[]*kgo.Record{row(1, "last", 1), row(2, "true", 1)}, "s!r"},
		"without marks":        {[]*kgo.Record{row(1, "", 1), row(2, "", 2), row(1, "", 3), row(2, "", 4)}, "ss!rr"},
		"of another table":     {[]*kgo.Record{update, rowChange("r", 1, "null", "{}", `"table":"runs"`)}, "cs"},
		"incremental":          {[]*kgo.Record{row(1, "last", 1), row(1, "incremental", 2), update, row(2, "incremental", 3), nextDay}, "s!rcr!r"},
		"incremental at first": {[]*kgo.Record{row(1, "incremental", 2), update, row(2, "incremental", 3)}, "rcr"},
	} {
		r, got := newReading(t, "debezium", source.Options{}), ""
		for _, in := range c.records {
			kind := r.next(in).Kind
			got += strings.Repeat("!", len(r.gaps)) + map[source.Kind]string{source.Change: "c", source.Snapshot: "s", source.Resync: "r"}[kind]
			r.gaps = nil
		}
		if got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestDeleteWithOnlyAKeyHasNoDefaults(t *testing.T) {
	const postgres, whole = `"connector":"postgresql"`, `{"id":1,"order":7,"kind":"cart"}`
	schema := func(before string) *kgo.Record {
		return message(`{"id":1}`, `{"schema":{"fields":[{"field":"after","fields":[{"field":"kind","default":"cart"},{"field":"price","default":"F2Y=",
			"name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"}}]}]},"payload":{"op":"d","before":`+before+`}}`)
	}
	deletion := func(before string) *kgo.Record { return rowChange("d", 1, before, "null", postgres) }
	for name, c := range map[string]struct {
		earlier, delete *kgo.Record
		want            string
		warns           bool
	}{
		"defaults in the schema":    {nil, schema(`{"id":1,"kind":"cart","price":"F2Y=","n":0}`), `{"id":1}`, false},
		"other values":              {nil, schema(`{"id":1,"kind":"sale","n":0}`), `{"id":1,"kind":"sale","n":0}`, false},
		"updates have no old row":   {rowChange("u", 1, "null", whole, postgres), deletion(`{"id":1,"order":0,"kind":"cart"}`), `{"id":1}`, false},
		"updates have the old key":  {rowChange("u", 1, `{"id":1}`, whole, postgres), deletion(`{"id":1,"kind":"cart"}`), `{"id":1}`, false},
		"an index is the identity":  {rowChange("u", 1, "null", whole, postgres), deletion(whole), `{"id":1,"order":7}`, false},
		"updates have the old row":  {rowChange("u", 1, whole, whole, postgres), deletion(`{"id":1,"order":0,"kind":"cart","note":""}`), `{"id":1,"order":0,"kind":"cart","note":""}`, false},
		"MySQL logs whole rows":     {nil, rowChange("d", 1, `{"id":1,"kind":"cart","note":""}`, "null", `"connector":"mysql"`), `{"id":1,"kind":"cart","note":""}`, false},
		"only an empty text tells":  {nil, deletion(`{"id":1,"kind":"","n":0,"state":"new"}`), `{"id":1,"state":"new"}`, true},
		"nothing tells of defaults": {nil, deletion(whole), whole, true},
	} {
		r := newReading(t, "debezium", source.Options{IDFields: [][]string{{"after", "order"}, {"after", "id"}}})
		if c.earlier != nil {
			r.next(c.earlier)
		}
		got := r.next(c.delete)
		if before := gjson.Get(got.JSON, "before").Raw; before != c.want || strings.Contains(r.log.String(), "REPLICA IDENTITY FULL") != c.warns {
			t.Errorf("%s: got %s (%v), want %s; the log has %q", name, before, got.Err, c.want, &r.log)
		}
	}
}

func TestDeletesOfMongoDB(t *testing.T) {
	const origin = `"source":{"connector":"mongodb"}`
	for _, c := range []struct{ reads, inKey, want string }{
		{"$oid", `{"$oid": "596e275826f08b2730779e1f"}`, `{"$oid":"596e275826f08b2730779e1f"}`},
		{"", `"1234"`, `"1234"`},
		{"", `1234`, `1234`},
		{"$numberLong", `1234`, `{"$numberLong":"1234"}`},
		{"$binary", `{"$binary": {"base64": "a2Fma2E=", "subType": "04"}}`, `{"$binary":"a2Fma2E=","$type":"04"}`},
	} {
		r := newReading(t, "debezium", source.Options{IDFields: [][]string{{"after", "_id", c.reads}}})
		r.expect(message(fmt.Sprintf(`{"schema":{},"payload":{"id":%q}}`, c.inKey), `{"op":"d","before":null,`+origin+`}`),
			source.Delete, `{"op":"d","before":{"_id":`+c.want+`},"after":null,`+origin+`}`)
	}
	r := newReading(t, "debezium", source.Options{})
	r.expect(message(`{"id":"1"}`, `{"op":"d","before":"{\"_id\":1,\"n\":0}",`+origin+`}`), source.Delete, `{"op":"d","before":{"_id":1,"n":0},"after":null,`+origin+`}`)
	r.expect(message(`{"id":"1"}`, `{"op":"u","after":null,`+origin+`}`), 0, "error: change_streams_update_full")
	id := func(more string) string {
		return r.next(rowChange("u", 1, "null", `"{}"`, `"connector":"mongodb","ts_ms":1000,`+more)).EventID
	}
	if first := id(`"ord":1`); first == "" || first != id(`"ord":1`) || first == id(`"ord":2`) || id(`"ord":1,"txnNumber":3`) != "" {
		t.Error("the time in the oplog must identify a change, except in a transaction")
	}
}

func TestFlattenedRows(t *testing.T) {
	const key = `{"id":1}`
	r := newReading(t, "flattened", source.Options{})
	r.expect(message(key, `{"id":1,"price":"F2Y=","__op":"r"}`), source.Snapshot, `{"id":1,"price":59.90,"__op":"r"}`)
	r.expect(message(key, `{"id":1}`, "__op=u"), source.Change, `{"id":1}`)
	r.expect(message(key, `{"id":1}`, `__op="r"`), source.Resync, `{"id":1}`)
	if r.log.Len() > 0 {
		t.Errorf("the log has %s", &r.log)
	}
	r.expect(message(key, `{"schema":{"fields":[{"field":"day","name":"io.debezium.time.Date"}]},"payload":{"day":1}}`), source.Change, `{"day":"1970-01-02"}`)
	if !strings.Contains(r.log.String(), "add op to add.fields") {
		t.Error("nothing warns of rows without an op")
	}
	// rewrite-with-tombstone, and then tombstone
	r.expect(message(key, `{"id":1,"state":"","__deleted":"true"}`), source.Delete, `{"id":1,"__deleted":"true"}`)
	r.expect(message(key, ""), 0, "")
	r.expect(message(key, `{"id":1,"__deleted":"false"}`), source.Change, `{"id":1,"__deleted":"false"}`)
	r.expect(message(key, `{"schema":{},"payload":null}`), source.Delete, key)
	r.expect(message(key, ""), 0, "")
	r.expect(message(`{"id":2}`, ""), source.Delete, `{"id":2}`)
	r.expect(message("", ""), 0, "error: names no row")
	r.expect(message("", "", "__op=t"), source.Truncate, "{}")
	r.expect(rowChange("c", 1, "null", "{}", ""), 0, "error: set envelope: debezium")

	first, again := r.next(message(key, `{"id":1,"__lsn":5,"__ts_ms":8,"__source_ts_ms":7}`)), r.next(message(key, `{"id":1,"__lsn":5,"__ts_ms":9}`))
	if first.Time.UnixMilli() != 7 || first.EventID == "" || first.EventID != again.EventID || r.next(message(key, `{"id":1,"__file":"f"}`)).EventID != "" {
		t.Errorf("a change is %+v, and its repetition %+v", first, again)
	}

	r = newReading(t, "flattened", source.Options{IDFields: [][]string{{"_id"}}})
	r.expect(message(`{"id":"596e"}`, ""), source.Delete, `{"_id":"596e"}`)
}

func TestFlattenedDeleteStaysInItsTable(t *testing.T) {
	r := newReading(t, "flattened", source.Options{Fields: [][]string{{"__table"}}})
	r.expect(message(`{"id":1}`, ""), 0, "")
	r.expect(message(`{"id":1}`, `{"id":1,"__table":"jobs"}`), source.Change, `{"id":1,"__table":"jobs","source":{"table":"jobs"}}`)
	r.expect(message(`{"id":1}`, ""), source.Delete, `{"id":1,"__table":"jobs","source":{"table":"jobs"}}`)
	r.expect(message(`{"id":1}`, `{"source":"web","__table":"runs"}`), source.Change, `{"source":"web","__table":"runs"}`)
	r.expect(message(`{"id":1}`, ""), 0, "error: no __table")
	r.expect(message(`{"id":1}`, "", "__table=runs"), source.Delete, `{"id":1,"__table":"runs","source":{"table":"runs"}}`)
}

func TestGTIDsIdentifyChangesOnEveryServer(t *testing.T) {
	// The second transaction gives the row the same values twice.
	changes := []struct{ transaction, from, to int }{{1, 0, 1}, {2, 1, 2}, {2, 2, 1}, {2, 1, 2}}
	for _, gtid := range []string{"0b5a7a3e-1111-11ef-8000-0242ac110002:%d", "0-1-%d"} {
		r := newReading(t, "debezium", source.Options{})
		ids := func(file string, start, skip int) (ids []string) {
			for i, c := range changes[skip:] {
				origin := fmt.Sprintf(`"gtid":"`+gtid+`","file":%q,"pos":%d,"row":0,"ts_ms":2000`, c.transaction, file, start+skip+i)
				ids = append(ids, r.next(rowChange("u", 1, fmt.Sprintf(`{"n":%d}`, c.from), fmt.Sprintf(`{"n":%d}`, c.to), origin)).EventID)
			}
			return ids
		}
		first := ids("bin.1", 100, 0)
		if len(slices.Compact(slices.Sorted(slices.Values(first)))) != len(changes) {
			t.Errorf("changes share an id: %v", first)
		}
		for _, again := range [][]string{ids("bin.1", 100, 3), ids("bin.1", 900, 1), ids("other.7", 50, 1), ids("other.8", 50, 0)} {
			if !slices.Equal(again, first[len(first)-len(again):]) {
				t.Errorf("%v come again as %v", first, again)
			}
		}
		r.memory = recall("", time.UnixMilli(2001))
		if got := ids("bin.1", 100, 0)[0]; got != "48d47e1853979729c8ad77f437c5ca37" {
			t.Errorf("a change from before the upgrade has the id %s, and not the one that 5a22e39 gave it", got)
		}
	}
}

func TestColumnThatIsGoneIsAGap(t *testing.T) {
	needs := []source.Need{{Column: "kind"}, {Column: "state", Old: true}, {Column: "never"}, {Table: "runs", Column: "cost"}}
	const jobs, whole = `"table":"jobs"`, `{"kind":"a","state":1,"cost":1}`
	r := newReading(t, "debezium", source.Options{Needs: needs})
	expect := func(in *kgo.Record, says string) {
		t.Helper()
		if got := r.next(in); got.JSON == "" || len(r.gaps) != min(len(says), 1) || !strings.Contains(strings.Join(r.gaps, ""), says) {
			t.Errorf("%s is %+v with the gaps %q, want %q", in.Value, got, r.gaps, says)
		}
		r.gaps = nil
	}
	expect(rowChange("u", 1, whole, whole, jobs), "")
	expect(rowChange("c", 2, "null", `{"kind":null}`, jobs), "")
	expect(rowChange("u", 2, whole, `{"kind":"__debezium_unavailable_value"}`, jobs), "")
	expect(rowChange("d", 2, `{"id":2}`, "null", jobs), "")
	expect(rowChange("c", 1, "null", `{}`, `"table":"other"`), "")
	expect(rowChange("c", 1, "null", `{"sort":"a"}`, jobs), `the table jobs no longer have the column "kind"`)
	expect(rowChange("c", 1, "null", `{"sort":"a"}`, jobs), "")
	expect(rowChange("u", 1, "null", whole, jobs), `the old value of the column "state"`)
	expect(rowChange("c", 1, "null", `"{\"kind\":1}"`, `"connector":"mongodb"`), "")
	expect(rowChange("c", 1, "null", `"{}"`, `"connector":"mongodb"`), "")

	restart := func(needs ...source.Need) {
		m := r.memory
		r = newReading(t, "debezium", source.Options{Needs: needs})
		r.memory = m
	}
	restart(needs...)
	expect(rowChange("c", 1, "null", `{}`, jobs), `"kind"`)
	restart(source.Need{Column: "kind", Optional: true})
	expect(rowChange("c", 1, "null", `{}`, jobs), `"kind"`)
	restart(source.Need{Column: "kind", Optional: true})
	expect(rowChange("c", 1, "null", `{}`, jobs), "")

	r = newReading(t, "flattened", source.Options{Fields: [][]string{{"kind"}}})
	expect(message("", whole), "")
	expect(message("", `{}`), `the topic jobs no longer have the column "kind"`)
}

func TestMemoryFitsACommit(t *testing.T) {
	var m memory
	for i := range 2 * maxTables {
		m.keep(table{Source: fmt.Sprintf(`{"table":"tenant_%d"}`, i)})
	}
	if kept := recall(m.String(), time.Time{}); len(m.Tables) != maxTables || len(m.String()) > maxMemoryBytes || len(kept.Tables) == 0 || !kept.Past {
		t.Errorf("%d tables are committed as %s", len(m.Tables), m)
	}
}

func TestOnlyExactCommitsNameTheirDatabase(t *testing.T) {
	const postgres = `"connector":"postgresql","name":"main","ts_ms":1700000000123,`
	for _, tc := range []struct {
		op, origin string
		want       uint32
	}{
		{"c", postgres + `"ts_us":1700000000123456,"db":"shop","table":"orders"`, source.DatabaseOf("main", "shop")},
		{"u", postgres + `"ts_us":1700000000123456,"db":"shop","table":"refunds"`, source.DatabaseOf("main", "shop")},
		{"c", postgres + `"ts_us":1700000000123456,"db":"bank","table":"orders"`, source.DatabaseOf("main", "bank")},
		{"r", postgres + `"ts_us":1700000000123456,"db":"shop","table":"orders"`, 0},
		{"c", postgres + `"db":"shop","table":"orders"`, 0},
		{"c", `"connector":"mysql","name":"main","ts_us":1700000000000000,"db":"shop","table":"orders"`, 0},
	} {
		got := newReading(t, "debezium", source.Options{}).next(rowChange(tc.op, 1, "null", `{"id":1}`, tc.origin))
		if got.JSON == "" || got.Database != tc.want {
			t.Errorf("%s %s: got %+v, want the database %d", tc.op, tc.origin, got, tc.want)
		}
	}
}
