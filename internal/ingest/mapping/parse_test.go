package mapping

import (
	"errors"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/jsonrecords"
)

const valid = `name: jobs
source:
  jsonl: {file: "-"}
steps:
  - spec: job
    id: e.id
    state: e.status
`

// mistakes has a part of valid, what stands in its place, and the error.
var mistakes = [][3]string{
	{valid, "# nothing", `m.yaml: the file is empty`},
	{valid, "- a", `m.yaml:1:1: a mapping must have keys and values`},
	{valid, valid + "---\n" + valid, `m.yaml:8:1: the file has a second document`},
	{"name: jobs\n", "", `m.yaml:1:1: name is missing`},
	{"jobs", "My Jobs", `m.yaml:1:7: the name "My Jobs" is not valid (use 1 to 48`},
	{"steps:", "rules:", `m.yaml:4:1: a mapping has no key "rules" (did you mean "steps"?)`},
	{"steps:", "unknown: adpot\nsteps:", `m.yaml:4:10: unknown cannot be "adpot" (did you mean "adopt"?)`},
	{"steps:", "on_delete: {}\nsteps:", `m.yaml:4:12: on_delete has neither action nor state`},
	{"steps:", "on_delete: {action: __initialisation__}\nsteps:", `m.yaml:4:21: action is the reserved name`},
	{"jsonl:", "json:", `m.yaml:3:3: source has no key "json" (did you mean "jsonl"?)`},
	{` {file: "-"}`, "", `m.yaml:3:3: jsonl has no settings`},
	{`"-"`, `"-", folow: true`, `m.yaml:3:22: jsonl has no key "folow" (did you mean "follow"?)`},
	{`"-"`, `a, follow: always`, `m.yaml:3:28: follow must be true or false`},
	{`"-"`, `a, max_line_bytes: 1MB`, `m.yaml:3:36: max_line_bytes must be a whole number`},
	{`"-"`, `[a, b]`, `m.yaml:3: cannot unmarshal`},
	{"- spec", "  spec", `m.yaml:5:5: steps must be a list`},
	{"    id: e.id\n", "", `m.yaml:5:5: the step has no id`},
	{"    state: e.status\n", "", `m.yaml:5:5: the step has neither state nor action`},
	{"state:", "id:", `m.yaml:7:5: a step has the key "id" twice (the first is in line 6)`},
	{"name:", "time_zone: Mars/Olympus\nname:", `time_zone: "Mars/Olympus" is not known`},
	{"name:", "decimal_mark: dot\nname:", `decimal_mark: give point for`},
	{"state:", "colour:", `m.yaml:7:5: a step has no key "colour" (its keys are spec, table, when, once, each, id,`},
	{" e.status", "", `m.yaml:7:11: state is empty`},
	{"e.status", "status", `m.yaml:7:12: state: unknown name "status" (write e.status for the field of the record, or '"status"' for the text)`},
	{"e.status", "e.status.lowerAsci()", `m.yaml:7:12: state: there is no function "lowerAsci" (did you mean "lowerAscii"?)`},
	{"e.status", "e.@status", `write a field with special characters as e["@timestamp"]`},
	{"e.status", "e", `m.yaml:7:12: state: the value is of type map(string, dyn)`},
	{"e.status", `e.a ? "x" : "y"`, `m.yaml:7: mapping values are not allowed in this context (this is not well-formed YAML; check the indentation, and put single quotes`},
	{"    id", "\tid", `indent with spaces`},
	{"name: ", "name:\u00a0", `no-break spaces`},
	{"e.status", "e.s\n    when: e.a = 1", `(compare with ==)`},
	{"e.status", "e.s\n    when: e.a and e.b", `(write && for and`},
	{"e.status", "e.s\n    when: !e.a", `m.yaml:8:11: when is no text for YAML (put single quotes`},
	{"e.status", "e.s\n    when: ! e.a", `m.yaml:8:11: when is no text for YAML (put single quotes`},
	{"e.status", "e.s\n    when: 1 + 1", `m.yaml:8:11: when: the value is of type int, and must be true or false`},
	{"e.status", "e.s\n    data: {sum: e.a +}", `m.yaml:8:17: data.sum: Syntax error`},
	{"e.status", "e.s\n    data: {a: 1,b: 1,c: 1,d: 1,e: 1,f: 1,g: 1,h: 1,i: 1,j: 1,k: 1,l: 1,m: 1,n: 1,o: 1,p: 1,q: 1}", `data has more than 16 fields`},
	{"e.status", strings.Repeat("e.a+", 1100) + "1", `exceeds limit`},
	{"steps:\n", "steps:\n" + strings.Repeat("  - {}\n", MaxSteps), `steps has 257 elements, the limit is 256`},
	{"steps:", strings.Repeat("\n", MaxBytes), `the file is larger than`},
}

func TestMistakes(t *testing.T) {
	for _, m := range mistakes {
		if _, err := Parse("m.yaml", []byte(strings.Replace(valid, m[0], m[1], 1))); err == nil || !strings.Contains(err.Error(), m[2]) {
			t.Errorf("%.60q: got %v, want %s", m[1], err, m[2])
		}
	}
}

func TestMistakeOfTheSourceHasItsLine(t *testing.T) {
	m, err := Parse("m.yaml", []byte(strings.Replace(valid, `"-"`, `"-", follow: true`, 1)))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := m.Open(source.Options{}); err == nil || !strings.HasPrefix(err.Error(), "m.yaml:2: standard input") {
		t.Error(err)
	}
}

func TestMappingAsWindowsSavesIt(t *testing.T) {
	text := []byte{0xff, 0xfe}
	for _, c := range []byte(strings.ReplaceAll("---\n"+valid+"---\n", "\n", "\r\n")) {
		text = append(text, c, 0)
	}
	if m, err := Parse("m.yaml", text); err != nil || m.Steps[0].state.String() != "e.status" {
		t.Error(m, err)
	}
}

func FuzzParse(f *testing.F) {
	f.Add(valid, `{"id":1,"status":"a"}`)
	f.Add(valid, `{"id":"1,"status":"a"}`)
	f.Add("name: &a [*a]\nsource: *a", "{}")
	for _, m := range mistakes[:20] {
		f.Add(strings.Replace(valid, m[0], m[1], 1), "{}")
	}
	f.Fuzz(func(t *testing.T, text, record string) {
		m, err := Parse("m.yaml", []byte(text))
		if _, placed := errors.AsType[*spec.ParseError](err); err != nil && !placed {
			t.Fatalf("%v names no file", err)
		} else if err != nil {
			return
		}
		object, err := jsonrecords.Parse(record) // as each source does
		steps, _ := m.NewMapper().Map(&source.Record{JSON: string(object), Err: err})
		for _, s := range steps {
			if err := spec.CheckIdentifier("id", s.Id); err != nil {
				t.Fatal(err)
			}
		}
	})
}
