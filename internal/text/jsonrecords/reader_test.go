package jsonrecords

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

// readAll writes each record as line@offset=value, and each error with its text.
func readAll(in io.Reader, o Options) string {
	var got []string
	for r := NewReader(in, o); ; {
		rec, err := r.Next()
		bad, isBad := errors.AsType[*Error](err)
		switch {
		case err == nil:
			got = append(got, fmt.Sprintf("%d@%d=%s", rec.Line, rec.Offset, rec.Value))
		case err == io.EOF:
			return strings.Join(got, "|")
		case isBad && !bad.Fatal:
			got = append(got, err.Error())
		default:
			return strings.Join(append(got, "fatal "+err.Error()), "|")
		}
	}
}

var inputs = []struct{ name, in, want string }{
	{"empty", " \n", ""},
	{"lines", bom + "{\"a\":1}\r\n\r\n {}", `1@3={"a":1}|3@15={}`},
	{"concatenated files", "{}\n" + bom + "{}\n", `1@0={}|2@6={}`},
	{"text between", "[INFO] up\n{}\n7\n", "line 1: the record is not JSON: invalid character 'I' looking for beginning of value|2@10={}|line 3: the record is a number, not a JSON object"},
	{"half a line", "{\"a\":\n{}", "line 1: the record is not JSON: unexpected end of JSON input|2@6={}"},
	{"zeros first", strings.Repeat("\x00", 99) + "{}", "1@99={}"},
	{"a zero between", "{}\n\x00{}", "1@0={}|2@4={}"},
	{"zeros between", "{}\n" + strings.Repeat("\x00", 70000) + "{}", "1@0={}|line 2: " + errZeros.Error() + "|2@70003={}"},
	{"zeros last", "{}\n" + strings.Repeat("\x00", 99), "1@0={}|line 2: " + errZeros.Error()},
	{"Latin-1", "{\"a\":\"\xe4\"}", "line 1: the record is not UTF-8"},
	{"deep", `{"a":` + strings.Repeat("[", 64) + strings.Repeat("]", 64) + "}", "line 1: the record is nested more than 64 deep"},
	{"longest line", "{" + strings.Repeat(" ", 198) + "}\r\n", "1@0={" + strings.Repeat(" ", 198) + "}"},
	{"long line", strings.Repeat("x", 201) + "\n{}", "line 1: the record has more than 200 bytes|2@202={}"},
	{"longer than the buffer", strings.Repeat("x", 70000) + "\n{}", "line 1: the record has more than 200 bytes|2@70001={}"},
	{"array", "[\n {\"a\":\"]\\\"}\"},\n null, {}\n]\n", `2@3={"a":"]\"}"}|line 3: the record is null, not a JSON object|3@24={}`},
	{"pages of arrays", "[{}][]\n[{}]", "1@1={}|2@8={}"},
	{"indented objects", "{\n}\n{\n}\n", "1@0={\n}|3@4={\n}"},
	{"cut array", "[{},", "1@1={}|fatal line 1: the array has no closing bracket: the input is cut off"},
	{"cut element", "[{\n", "fatal line 1: the record does not end: the input is cut off, or a quote or bracket is missing"},
	{"no comma", "[{} {}]", "1@1={}|fatal line 1: a comma or a closing bracket is missing after a record"},
	{"last comma", "[{},]", "1@1={}|fatal line 1: a record is missing before ']'"},
	{"long element", "[{" + strings.Repeat(" ", 200) + "}]", "fatal line 1: the record has more than 200 bytes"},
}

func TestReader(t *testing.T) {
	for _, c := range inputs {
		if got := readAll(strings.NewReader(c.in), Options{MaxBytes: 200}); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
	if got := readAll(strings.NewReader("[{}]\n{}"), Options{LinesOnly: true}); got != "line 1: the record is an array, not a JSON object|2@5={}" {
		t.Errorf("lines only: %s", got)
	}
	if got := readAll(io.MultiReader(strings.NewReader("{}\n{}"), iotest.ErrReader(io.ErrClosedPipe)), Options{}); got != "1@0={}|fatal "+io.ErrClosedPipe.Error() {
		t.Errorf("failing input: %s", got)
	}
}

func TestZerosCountAsTheRecordsThatFit(t *testing.T) {
	zeros := strings.Repeat("\x00", 3*minRecordBytes)
	for in, want := range map[string]int{
		zeros + "{}":                        3,
		`{"a":` + zeros + "1}":              5,
		`{"a":"` + zeros + `"}`:             5,
		`{"a":1}` + zeros:                   5,
		`{"a":1}{"a":` + zeros + "1}":       5,
		`{"a":` + "\x00\x00\x00" + `"a":1}`: 2,
		`{"a":` + strings.Repeat(zeros, DefaultMaxBytes/minRecordBytes): maxInZeros,
		`{"a":`: 0,
	} {
		r, got := NewReader(strings.NewReader("{}\n"+in+"\n{}"), Options{}), 0
		for _, err := r.Next(); err != io.EOF; _, err = r.Next() {
			if bad, ok := errors.AsType[*Error](err); ok {
				got += bad.MayHold
			}
		}
		if got != want {
			t.Errorf("%.80q may hold %d records, want %d", in, got, want)
		}
	}
}

func TestValue(t *testing.T) {
	v := Value(`{"id": 9007199254740993 , "a.b":"\u00e4\n", "a":{"b":null,"*":[1, {}],"c":{"d":true}}}`)
	var leaves []string
	for path, leaf := range v.Leaves() {
		leaves = append(leaves, string(path)+"="+leaf.Text())
	}
	if got := strings.Join(leaves, "|"); got != "id=9007199254740993|a.b=ä\n|a.b=|a.*=[1, {}]|a.c.d=true" {
		t.Errorf("leaves: %s", got)
	}
	for keys, want := range map[string]Kind{"id": Number, "a.b": String, "a b": Null, "a *": Array, "a c": Object, "a c d": Bool, "id x": Absent, "@this": Absent} {
		if got := v.Get(PathOf(strings.Fields(keys)...)).Kind(); got != want {
			t.Errorf("%s is %s, want %s", keys, got, want)
		}
	}
}

// FuzzReader checks that records are valid, stand where the reader says, and do not
// depend on how the input arrives.
func FuzzReader(f *testing.F) {
	for _, c := range inputs {
		f.Add(c.in[:min(len(c.in), 300)])
	}
	for _, c := range wrappedInputs {
		f.Add(c.in)
	}
	f.Fuzz(func(t *testing.T, in string) {
		o := Options{MaxBytes: 200}
		if whole, slowly := readAll(strings.NewReader(in), o), readAll(iotest.OneByteReader(strings.NewReader(in)), o); whole != slowly {
			t.Fatalf("at once: %s\nbyte by byte: %s", whole, slowly)
		}
		r := NewReader(strings.NewReader(in), o)
		for range len(in) {
			rec, err := r.Next()
			if err == nil && (rec.Value != "" && !json.Valid([]byte(rec.Value)) || rec.Text == "" || !strings.HasPrefix(in[rec.Offset:], rec.Text) || rec.Line != 1+strings.Count(in[:rec.Offset], "\n")) {
				t.Fatalf("%+v", rec)
			}
		}
	})
}
