package eventlog

import (
	"fmt"
	"strings"
	"testing"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// valuesOf returns the metadata, the data and the notes of a log. Without fields, it reads all columns.
func valuesOf(t *testing.T, text string, fields ...Field) (out string) {
	t.Helper()
	l, err := New(strings.NewReader(text), "log", Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if len(fields) == 0 {
		l.ReadAllFields()
	} else {
		l.Declare(fields)
	}
	for c, err := range l.Cases() {
		if err != nil {
			t.Fatal(err)
		}
		out += fmt.Sprint(c.Meta)
		for _, e := range c.Events {
			out += fmt.Sprint(l.Named(e.Data).Map())
		}
	}
	return strings.ReplaceAll(out, "map", "") + strings.Join(l.Notes(), "\n")
}

func TestOneCellHasOneValue(t *testing.T) {
	text := Field{Name: "v", OfEvent: true, OfCase: true}
	number := Field{Name: "v", OfEvent: true, OfCase: true, Type: typesv1.DataType_DATA_TYPE_NUMBER}
	compared := Field{Name: "v", OfEvent: true, Literals: []string{"N/A"}}
	const head = "case,activity,v\n"
	const attribute = `<string key="v" value=" x&#10;y"/>`
	for _, tc := range []struct {
		name, log string
		field     Field
		want      string
	}{
		{"line break", head + "c,a,\"x\r\ny\"\n", text, "[v:x y][v:x y]"},
		{"no-break space", head + "c,a,x\u00a0y\n", text, "[v:x y][v:x y]"},
		{"tab in JSON", `{"case":"c","activity":"a","v":"x\ty"}`, text, "[v:x y][v:x y]"},
		{"XES", `<log><trace><string key="concept:name" value="c"/>` + attribute + `<event><string key="concept:name" value="a"/>` + attribute + `</event></trace></log>`, text, "[v:x y][v:x y]"},
		{"R", head + "c,a,NA\nc,b,5\n", number, "[v:5][][v:5]"},
		{"SAS", head + "c,a,.\nc,b,5\n", number, "[v:5][][v:5]"},
		{"Kibana", head + "c,a,-\nc,b,5\n", number, "[v:5][][v:5]"},
		{"accounting", head + "c,a,(12.50)\n", number, "[v:-12.50][v:-12.50]"},
		{"text that an activity lacks", head + "c,a,NA\nc,b,DHL\nd,a,NA\nd,b,NA\n", text, "[v:DHL][][v:DHL][][][]"},
		{"North America", head + "c,a,NA\nc,tax,NA\nd,a,EU\n", text, "[v:NA][v:NA][v:NA][v:EU]"},
		{"beside empty cells", head + "c,a,-\nc,b,+\nc,c,\n", text, "[v:-][v:-][v:+][]"},
		{"named by a rule", head + "c,a,N/A\nc,b,yes\n", compared, "[][v:N/A][v:yes]"},
	} {
		if got := valuesOf(t, tc.log, tc.field); !strings.HasPrefix(got, tc.want) {
			t.Errorf("%s: got %s, want %s", tc.name, got, tc.want)
		}
	}
}

func TestEveryColumnIsReadOrNamed(t *testing.T) {
	long := strings.Repeat("x", 100)
	for header, name := range map[string]string{"\"Unit\r\nprice\"": "Unit price", "Unit\u00a0price": "Unit price", long: long} {
		log := "case,activity," + header + "\nc,a,5\n"
		for _, got := range []string{valuesOf(t, log), valuesOf(t, log, Field{Name: name, OfEvent: true})} {
			if !strings.Contains(got, "["+name+":5]") {
				t.Errorf("%q: %s", header, got)
			}
		}
	}
	for _, log := range []string{
		"case,activity," + strings.Repeat(long, 3) + "\nc,a,5\n",
		"case,activity,v,v\nc,a,5,6\n",
		`<log><trace><string key="concept:name" value="c"/><event><string key="concept:name" value="a"/><int key="` + long + `" value="5"/></event></trace></log>`,
	} {
		if got := valuesOf(t, log); !strings.Contains(got, "was not searched for rules") {
			t.Errorf("%q: %s", log, got)
		}
	}
}
