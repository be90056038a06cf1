package eventlog

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func TestCounts(t *testing.T) {
	stray := func(id string) string { return named("concept:name A", "case:concept:name "+id) }
	for _, tc := range []struct {
		text string
		opts Options
		want string
	}{
		{"Orders\n\ncase,activity,note\n1,A,\"a\nb\"\n,,\n-,A,\n1,-,\ncase,activity,note\n1,__initialisation__,\n(6 rows)\n\n", Options{},
			"12 lines: 2 used, 3 of the header, 3 empty, 1 continuing a field, 1 without an instance, 1 without an activity, 1 of totals or remarks"},
		{threeCases, Options{Where: []Match{{Column: "activity", Value: "A"}}, SkipCases: 2}, "5 lines: 1 used, 1 of the header, 2 of instances that were not selected, 1 left out by --where"},
		{threeCases, Options{From: time.Date(2026, 3, 2, 0, 0, 0, 0, time.UTC), MaxCases: 1}, "5 lines: 1 used, 1 of the header, 3 of instances that were not selected"},
		{"case,activity,lifecycle\n1,A,start\n1,A,complete\n1,A,x,y\n", Options{Lifecycle: LifecycleComplete, SkipBadLines: true, Columns: Columns{Timestamp: NoColumn}}, "4 lines: 2 used, 1 of the header, 1 unreadable"},
		{"case,activity,lifecycle\n1,A,start\n1,A,complete\n", Options{Lifecycle: LifecycleComplete}, "3 lines: 1 used, 1 of the header, 1 left out by --lifecycle"},
		{bookOf(sheetXML(sheetRow(2, "case", "activity")+sheetRow(5, "1", "A")+`<row r="9"/>`), ""), Options{}, "5 rows: 1 used, 3 empty, 1 of the header"},
		{twoRecords + "\n{}\n", Options{}, "3 records: 2 used, 1 without an instance"},
		{xes(trace("1", "A 01", "B 02") + trace("2", "A 01") + "<trace><list><event/></list></trace>\n" + stray("2") + named("concept:name A")), Options{SkipCases: 1},
			"6 records: 2 used, 2 of instances that were not selected, 1 misplaced, 1 without an instance"},
	} {
		l, err := New(strings.NewReader(tc.text), "l", tc.opts)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := render(l); err != nil || l.Counts().String() != tc.want {
			t.Errorf("%.60q: got %v, %s, want %s", tc.text, err, l.Counts(), tc.want)
		}
	}
}

// An export without quoting has remarks with quotes, and other lines between its events. It is refused with the way out, or each
// event is read with its line; with --quotes none, always. The lines add up to those of the file.
func TestNoEventVanishes(t *testing.T) {
	remark := rapid.StringOfN(rapid.RuneFrom([]rune(`""x `)), 0, 4, -1)
	rapid.Check(t, func(t *rapid.T) {
		comma := rapid.SampledFrom([]string{"\t", ",", ";", "|"}).Draw(t, "delimiter")
		order := rapid.Permutation([]int{0, 1, 2, 3, 4}).Draw(t, "columns")
		var lines, want []string
		add := func(cells ...string) {
			row := make([]string, len(cells))
			for i, at := range order {
				row[i] = cells[at]
			}
			lines = append(lines, strings.Join(row, comma))
		}
		add("order_id", "event", "time", "remark", "item")
		for i := range rapid.IntRange(1, 8).Draw(t, "events") {
			add("1", fmt.Sprint("step", i), fmt.Sprintf("2026-03-02 09:%02d", i), remark.Draw(t, "remark"), remark.Draw(t, "item"))
			want = append(want, fmt.Sprintf("step%d@%d", i, len(lines)))
			if other := rapid.SampledFrom([]string{"-", "-", "-", "", "(3 rows)", lines[0], strings.Repeat(comma, 4)}).Draw(t, "other"); other != "-" {
				lines = append(lines, other)
			}
		}
		text := strings.Join(lines, "\n") + "\n"
		for _, quotes := range []Quotes{QuotesAuto, QuotesNone} {
			l, err := New(strings.NewReader(text), "l", Options{Quotes: quotes})
			got := ""
			if err == nil {
				got, err = render(l)
			}
			if err != nil && quotes == QuotesAuto && strings.Contains(err.Error(), "--quotes none") {
				continue
			}
			if err != nil || !slices.Equal(strings.Fields(got)[1:], want) || l.Counts().Read != len(lines) {
				t.Fatalf("--quotes %s: got %v, %s from\n%s", quotes, err, got, text)
			}
		}
	})
}

// Whichever cases and events are selected, each format accounts for the same events.
func TestSelectionsAddUp(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		table, records, traces, events := "case,concept:name,time\n", "", "", 0
		for id := range rapid.IntRange(1, 4).Draw(t, "cases") {
			var steps []string
			for day := rapid.IntRange(1, 3).Draw(t, "first day"); day <= 3; day++ {
				activity := rapid.SampledFrom([]string{"A", "B"}).Draw(t, "activity")
				table += fmt.Sprintf("%d,%s,2024-01-0%d\n", id, activity, day)
				records += fmt.Sprintf(`{"case":%d,"concept:name":%q,"time":"2024-01-0%d"}`+"\n", id, activity, day)
				steps, events = append(steps, fmt.Sprintf("%s 0%d", activity, day)), events+1
			}
			traces += trace(fmt.Sprint(id), steps...)
		}
		opts := Options{SkipCases: rapid.IntRange(0, 2).Draw(t, "skip"), MaxCases: rapid.IntRange(0, 2).Draw(t, "max")}
		if rapid.Bool().Draw(t, "from") {
			opts.From = time.Date(2024, 1, 1, 12, 0, 0, 0, time.UTC)
		}
		if strings.Contains(table, ",A,") && rapid.Bool().Draw(t, "where") {
			opts.Where = []Match{{Column: "concept:name", Value: "B", Not: true}}
		}
		first := ""
		for i, text := range []string{table, records, xes(traces)} {
			l, err := New(strings.NewReader(text), "l", opts)
			if err != nil {
				t.Fatal(err)
			}
			got, err := render(l)
			if got = withoutLines(got); i == 0 {
				first = got
			}
			counts := l.Counts()
			if read := []int{events + 1, events, events}[i]; err != nil || got != first || counts.Used != strings.Count(got, " ") || counts.Read != read && (i < 2 || opts.MaxCases == 0) {
				t.Fatalf("got %v, %s%s, want %sfrom\n%s", err, got, counts, first, text)
			}
		}
	})
}

func TestProgress(t *testing.T) {
	table := "case,activity\n" + strings.Repeat("1,A\n", 50_000)
	for name, data := range map[string]string{"l.csv": table, "l.csv.gz": gz(table), "l.zip": zipped("l.csv", table), "l.xlsx": bookOf(sheetXML(sheetRow(1, "case", "activity")+sheetRow(2, "1", "A")), "")} {
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, []byte(data), 0o600); err != nil {
			t.Fatal(err)
		}
		l, err := Open(path, Options{})
		if err != nil {
			t.Fatal(err)
		}
		if done, total := l.Progress(); (name == "l.csv" || name == "l.zip") && done >= total {
			t.Errorf("%s: %d of %d before it is read", name, done, total)
		}
		_, err = Summarize(l.Cases())
		if done, total := l.Progress(); err != nil || done != total || total == 0 {
			t.Errorf("%s: %v, %d of %d", name, err, done, total)
		}
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	}
}

// BenchmarkRead reads 100,000 events as `spex log info` does.
func BenchmarkRead(b *testing.B) {
	const events = 100_000
	for _, form := range []struct{ name, header, row string }{
		{"CSV", "id,order_id,event,created_at\n", "%d,order-%d,step %d,%s\n"},
		{"JSON", "", `{"id":%d,"order":{"id":"order-%d"},"event":"step %d","created_at":%q}` + "\n"},
	} {
		text := []byte(form.header)
		for i := range events {
			text = fmt.Appendf(text, form.row, i, i/5, i%5, time.Unix(1772442300+int64(i), 0).UTC().Format(time.RFC3339))
		}
		b.Run(form.name, func(b *testing.B) {
			b.SetBytes(int64(len(text)))
			b.ReportAllocs()
			for b.Loop() {
				l, err := New(bytes.NewReader(text), "l", Options{})
				if err != nil {
					b.Fatal(err)
				}
				if s, err := Summarize(l.Cases()); err != nil || s.Events != events {
					b.Fatal(s, err)
				}
			}
		})
	}
}
