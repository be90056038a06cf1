package kafka

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tidwall/gjson"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/verdict/timeline"
)

// changeOfTable returns a change in the topic of its table. The fields of origin are those of its source, or the ones that are added to it.
func changeOfTable(envelope, table, origin string) *kgo.Record {
	fields := gjson.Parse(fmt.Sprintf(`{"table":%q,%s}`, table, origin))
	r := rowChange("u", 1, "null", `{"id":1}`, strings.Trim(fields.Raw, "{}"))
	if id := fields.Get("transaction_id"); id.Exists() {
		r.Value = fmt.Appendf(r.Value[:len(r.Value)-1], `,"transaction":{"id":%s}}`, id.Raw)
	}
	if envelope == "flattened" {
		var row object
		row.raw("id", "1")
		row.raw("__op", `"u"`)
		for name, value := range fields.ForEach {
			row.raw("__"+strings.Replace(name.Str, "ts_", "source_ts_", 1), value.Raw)
		}
		r.Value = []byte(row.String())
	}
	r.Topic = "main.shop." + table
	return r
}

// orderInLog says what the records of two changes tell about their transactions.
func orderInLog(a, b source.Record) string {
	commit := func(r source.Record) timeline.Commit {
		p := r.LogPlace
		return timeline.Commit{Place: timeline.LogPlace{Log: p.GetLog(), Major: p.GetMajor(), Minor: p.GetMinor()}}
	}
	order, known := commit(a).CompareInLog(commit(b))
	switch {
	case a.Database == 0 && b.Database == 0 && a.LogPlace != nil:
		return "no place"
	case a.Database != b.Database:
		return "two databases"
	case a.LogPlace == nil:
		return "by time"
	case !known:
		return "two logs"
	}
	return []string{"before", "together", "after"}[order+1]
}

func TestChangesHaveTheOrderOfTheirLog(t *testing.T) {
	const (
		at   = `"ts_ms":1700000000000,`
		shop = at + `"name":"main","db":"shop",`
		one  = `"gtid":"3e11fa47-71ca-11e1-9e33-c80aa9429562:`
	)
	binlog := func(server int, file string, pos int) string {
		return fmt.Sprintf(`"server_id":%d,"file":%q,"pos":%d,"row":0`, server, file, pos)
	}
	for _, tt := range []struct{ name, both, a, b, want string }{
		{"a binary log", shop + `"gtid":null,`, binlog(1, "binlog.000002", 900), binlog(1, "binlog.000002", 1000), "before"},
		{"rotated", shop, binlog(1, "a.b.999999", 900), binlog(1, "a.b.1000000", 157), "before"},
		{"another server", shop, binlog(1, "binlog.000009", 900), binlog(2, "binlog.000001", 157), "two logs"},
		{"other files", shop, binlog(1, "a.000009", 900), binlog(1, "b.000001", 157), "two logs"},
		{"two schemas", at + `"name":"main",`, `"db":"a",` + binlog(1, "b.1", 9), `"db":"b",` + binlog(1, "b.1", 8), "after"},
		{"two connectors", at, `"name":"a",` + binlog(1, "b.1", 9), `"name":"b",` + binlog(1, "b.1", 8), "two databases"},
		{"named by the topics", at, binlog(1, "b.1", 9), binlog(1, "b.1", 10), "before"},
		{"one transaction", shop + `"transaction_id":"file=b.1,pos=4",`, binlog(1, "b.1", 9), binlog(1, "b.1", 10), "together"},
		{"MySQL", shop, one + `9",` + binlog(1, "b.7", 9), one + `10",` + binlog(1, "b.1", 9), "before"},
		{"MySQL, one transaction", shop, one + `9",` + binlog(1, "b.1", 9), one + `9",` + binlog(1, "b.1", 10), "together"},
		{"MySQL, a failover", shop, one + `9"`, `"gtid":"4e11fa47-71ca-11e1-9e33-c80aa9429562:1"`, "two logs"},
		{"MySQL, a group", shop, one + `1000001","server_id":2`, one + `9","server_id":1`, "two logs"},
		{"MySQL, a tag", shop, one + `9"`, one + `batch:1"`, "two logs"},
		{"MariaDB, a failover", shop, `"gtid":"0-2-9",` + binlog(2, "b.7", 9), `"gtid":"0-1-10",` + binlog(1, "b.1", 9), "before"},
		{"MariaDB, one transaction", shop, `"gtid":"0-1-9",` + binlog(1, "b.1", 9), `"gtid":"0-1-9",` + binlog(1, "b.1", 10), "together"},
		{"MariaDB, two domains", shop, `"gtid":"0-1-9"`, `"gtid":"1-1-10"`, "two logs"},
		{"PostgreSQL", shop + `"ts_us":1700000000000001,`, `"lsn":9`, `"lsn":10`, "by time"},
		{"PostgreSQL without ts_us", shop, `"lsn":30,"sequence":"[\"9\",\"30\"]"`, `"lsn":20,"sequence":"[\"40\",\"20\"]"`, "before"},
		{"PostgreSQL, one transaction", shop, `"lsn":30,"sequence":"[\"9\",\"30\"]"`, `"lsn":31,"sequence":"[\"9\",\"31\"]"`, "together"},
		{"PostgreSQL with lsn alone", shop, `"lsn":9`, `"lsn":10`, "no place"},
		{"SQL Server", shop, `"commit_lsn":"00000027:00000758:00ff"`, `"commit_lsn":"00000027:0000075a:0001"`, "before"},
		{"SQL Server, the next file", shop, `"commit_lsn":"0000002a:00000010:0001"`, `"commit_lsn":"00000029:00000758:0005"`, "after"},
		{"SQL Server, together", shop + `"commit_lsn":"00000027:00000758:0005",`, `"event_serial_no":1`, `"event_serial_no":2`, "together"},
		{"MongoDB", shop, `"ord":9`, `"ord":10`, "before"},
		{"MongoDB, the next second", `"name":"main",`, at + `"ord":9`, `"ts_ms":1700000001000,"ord":1`, "before"},
		{"no time", `"name":"main",`, binlog(1, "b.1", 9), binlog(1, "b.1", 10), "no place"},
		{"no position", shop, `"file":"b.1"`, `"file":"b.1"`, "no place"},
		{"malformed", shop, `"gtid":"0-1"`, `"commit_lsn":"NULL"`, "no place"},
		{"another connector", shop, `"scn":"9"`, `"scn":"10"`, "no place"},
	} {
		for _, envelope := range []string{"debezium", "flattened"} {
			a := newReading(t, envelope, source.Options{}).next(changeOfTable(envelope, "orders", tt.both+tt.a))
			b := newReading(t, envelope, source.Options{}).next(changeOfTable(envelope, "payments", tt.both+tt.b))
			if got := orderInLog(a, b); got != tt.want || a.JSON == "" || b.JSON == "" {
				t.Errorf("%s, %s: got %q, want %q, of\n%+v\n%+v", tt.name, envelope, got, tt.want, a, b)
			}
		}
	}
}

func TestRowsWithoutAnOrder(t *testing.T) {
	const origin = `"ts_ms":1700000000000,"gtid":"0-1-9"`
	renamed := changeOfTable("flattened", "orders", origin)
	renamed.Topic = "orders.events.v1"
	if got := newReading(t, "flattened", source.Options{}).next(renamed); got.Database != 0 || got.LogPlace == nil {
		t.Errorf("nothing names the server of %+v", got)
	}
	existing := rowChange("r", 1, "null", `{"id":1}`, `"name":"main",`+origin)
	if got := newReading(t, "debezium", source.Options{}).next(existing); got.Database != 0 || got.LogPlace != nil {
		t.Errorf("the row of a snapshot is no change: %+v", got)
	}
}
