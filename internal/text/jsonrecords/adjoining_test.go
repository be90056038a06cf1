package jsonrecords

import (
	"encoding/json"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

func recordsIn(in io.Reader, o Options) (all []Record) {
	o.LinesOnly = true
	for r := NewReader(in, o); ; {
		rec, err := r.Next()
		if err == io.EOF {
			return all
		}
		all = append(all, rec)
	}
}

func TestAdjoiningObjects(t *testing.T) {
	const object, n = `{"a":"}{\""}`, 10_000
	large := `{"a":"` + strings.Repeat("x", 200) + `"}`
	all := recordsIn(strings.NewReader(strings.Repeat(object, n)+large+object+"\n"+object), Options{MaxBytes: 100})
	if len(all) != n+3 {
		t.Fatalf("%d records", len(all))
	}
	for i, rec := range all {
		// Only the record in a line of its own has a position among those of earlier releases.
		if (rec.Value == object) == (i == n) || rec.Prefixed == (i == n+2) {
			t.Fatalf("record %d: %+v", i, rec)
		}
	}
	rest := recordsIn(strings.NewReader(object+"\n"+object), Options{AfterRecord: true})
	if !rest[0].Prefixed || rest[1].Prefixed {
		t.Errorf("behind a record: %+v", rest)
	}
}

// Records are valid, and do not depend on the pieces in which their input comes.
func FuzzShipped(f *testing.F) {
	for _, seed := range []string{
		`{"a":1}{"b":2} {"c":` + "\n{}\r\n", `t: [1.5, {"log":"{\"a\":1}"}]`, "2015-01-01T00:00:00Z\tt\t{}", `2015-01-01T00:00:00Z {a="b"} {"c":1}`,
		`{"message":"{\"log\":\"{}\\n\",\"stream\":\"stdout\",\"time\":\"t\"}"}`,
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		all := recordsIn(strings.NewReader(text), Options{})
		if slow := recordsIn(iotest.OneByteReader(strings.NewReader(text)), Options{}); !slices.Equal(all, slow) {
			t.Fatalf("at once %+v, byte by byte %+v", all, slow)
		}
		for _, rec := range all {
			v := rec.Value
			if field, ok := v.LineField(); ok {
				v, _, _ = v.Unpacked(field)
			}
			if v != "" && !json.Valid([]byte(v)) {
				t.Fatalf("%q is not JSON", v)
			}
		}
	})
}
