package postgres

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spexio/spex/internal/ingest/source"
)

func TestBadConfigurations(t *testing.T) {
	tables := []string{"t"}
	for want, c := range map[string]Config{
		"tables is empty":       {},
		"and not its value":     {Tables: tables, URLEnv: "postgres://u:sesame@127.0.0.1/db"},
		"a name has 1 to 63":    {Tables: tables, Slot: "Jobs"},
		"at most 63 bytes":      {Tables: tables, Publication: strings.Repeat("p", 64)},
		"DATABASE_URL is empty": {Tables: tables},
	} {
		_, err := New(c, source.Options{Name: "jobs", Getenv: func(string) string { return "" }})
		if text := fmt.Sprint(err); !strings.Contains(text, want) || strings.Contains(text, "sesame") {
			t.Errorf("%+v gives %v, want %q", c, err, want)
		}
	}
}

func TestMalformedURLsKeepTheirPassword(t *testing.T) {
	for _, url := range []string{
		"postgres://u:sesame@127.0.0.1:port/db",
		"postgres://u:open@sesame@127.0.0.1/db",
		"postgres://u:123/sesame@127.0.0.1/db",
		"postgres://u:123?sesame=@127.0.0.1/db",
		"postgres://u:123#sesame@127.0.0.1/db",
		"postgres://u:%sesame@127.0.0.1/db",
		"postgres://u:sesame",
		"postgres://u:sesame@[::1/db",
		"postgres://127.0.0.1/db?password=sesame&sslmode=perhaps",
		"postgres://127.0.0.1/db&password=sesame",
		"postgres://127.0.0.1/db?application_name=a;password%3Dsesame",
		`"postgres://u:sesame@127.0.0.1/db?sslmode=disable"`,
		"postgres:/u:sesame@127.0.0.1/db",
		"jdbc:postgresql://127.0.0.1/db?password=sesame",
		"host=127.0.0.1 password='sesame",
		"host=127.0.0.1 password=open sesame",
		"password=open sesame host=127.0.0.1",
		"host=127.0.0.1 user= password=sesame",
		"host=127.0.0.1;password=sesame",
		"Host=127.0.0.1;Password=sesame",
	} {
		if _, err := parseURL("URL", url); err == nil || strings.Contains(err.Error(), "sesame") {
			t.Errorf("%s gives %v", url, err)
		}
	}
	for _, url := range []string{"postgres://u:se%40s%2Fame@127.0.0.1/db?schema=public&timezone=CET", "host=127.0.0.1 password='se@s/ame'"} {
		c, err := parseURL("URL", url)
		if err != nil || c.Password != "se@s/ame" || c.RuntimeParams["schema"]+c.RuntimeParams["timezone"] != "" {
			t.Errorf("%s gives %+v, %v", url, c, err)
		}
	}
}

func TestTheNameOfASlotHoldsItsProgress(t *testing.T) {
	c, other := Config{Slot: strings.Repeat("s", 63)}, Config{Slot: strings.Repeat("s", 62)}
	for _, p := range []progress{{}, {16384, 16390, 64, 0}, {1<<32 - 1, 1<<32 - 1, 1<<32 - 1, 1<<64 - 1}} {
		name := c.nameOf(p)
		if got, ok := c.progressOf(name); !ok || got != p || !slotName.MatchString(name) {
			t.Errorf("%+v has the name %s, which gives %+v, %t", p, name, got, ok)
		}
		for _, foreign := range []string{other.nameOf(p), name + "_1", c.Slot, c.prefix(), "1_2_3_4"} {
			if _, ok := c.progressOf(foreign); ok {
				t.Errorf("%s counts as ours", foreign)
			}
		}
	}
}

func TestPositionsOrderTimelinesThenCommitsThenChanges(t *testing.T) {
	old := history{timeline: 1}
	promoted := history{timeline: 3, earlier: []timeline{{1, 1 << 24}, {2, 1 << 25}}}
	if old.position("s", 100, 1) != promoted.position("s", 100, 1) {
		t.Error("a change from before a failover has another position after it")
	}
	ascending := []source.Position{
		old.position("s", 1<<24-1, 0), old.position("s", 1<<24-1, 1<<32-1), old.position("s", 1<<24, 0), old.position("s", 1<<64-1, 0),
		promoted.position("s", 1<<24, 0), promoted.position("s", 1<<25, 0),
	}
	for i, p := range ascending[1:] {
		if q := ascending[i]; p.Offset < q.Offset || p.Offset == q.Offset && p.Index <= q.Index || p.Index >= 1<<56 {
			t.Errorf("%+v follows %+v", p, q)
		}
	}
}

func FuzzTextStaysText(f *testing.F) {
	for _, seed := range []string{"", `","x":"\`, "\x00\x1f\x7f", "é\xff", `{"a": 1}`, "{"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var got string
		b := appendValue(nil, 0, value{text: []byte(text)})
		if err := json.Unmarshal(b, &got); err != nil || got != strings.ToValidUTF8(text, "\uFFFD") {
			t.Errorf("%q becomes %s: %v", text, b, err)
		}
		if b := appendValue(nil, typeJSON, value{text: []byte(text)}); !json.Valid(b) || !utf8.Valid(b) {
			t.Errorf("the JSON %q becomes %s", text, b)
		}
	})
}
