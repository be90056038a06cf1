package protocol

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/spexio/spex/internal/spec"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

type texts = map[string]string

func long(n int) string { return strings.Repeat("x", n) }

// numbered returns the fields from fFIRST to fLAST, and more.
func numbered(first, last int, more texts) texts {
	fields := texts{}
	for i := first; i <= last; i++ {
		fields[fmt.Sprintf("f%02d", i)] = "1"
	}
	maps.Copy(fields, more)
	return fields
}

func TestFit(t *testing.T) {
	const key = "__dropped__"
	for name, tt := range map[string]struct {
		data, want        texts
		unusable, dropped []string
	}{
		"all bytes":     {data: texts{"a": long(1023)}, want: texts{"a": long(1023)}},
		"all fields":    {data: numbered(1, 16, nil), want: numbered(1, 16, nil)},
		"the largest":   {data: texts{"a": long(500), "b": long(600)}, want: texts{"a": long(500), key: "b"}, dropped: []string{"data.b"}},
		"room for key":  {data: texts{"a": long(1020), "b": "\xff"}, want: texts{key: "a,b"}, dropped: []string{"data.a", "data.b"}},
		"too many":      {data: numbered(1, 17, nil), want: numbered(3, 17, texts{key: "f01,f02"}), dropped: []string{"data.f01", "data.f02"}},
		"no name":       {data: texts{"": "1", "a": "1"}, want: texts{"a": "1", key: "*"}, dropped: []string{"data."}},
		"a comma":       {unusable: []string{"a,b"}, want: texts{key: "*"}, dropped: []string{"data.a,b"}},
		"a long name":   {unusable: []string{long(129)}, want: texts{key: "*"}, dropped: []string{"data." + long(129)}},
		"earlier names": {data: texts{key: "c,a"}, unusable: []string{"b", "a"}, want: texts{key: "a,b,c"}, dropped: []string{"data.a", "data.b"}},
		"earlier star":  {data: texts{key: "*"}, unusable: []string{"b"}, want: texts{key: "*"}, dropped: []string{"data.b"}},
	} {
		step := &spexv1.TransitionRequest{Data: tt.data}
		dropped := FitFields(step, tt.unusable...)
		if !maps.Equal(step.Data, tt.want) || !slices.Equal(dropped, tt.dropped) {
			t.Errorf("%s: kept %q and dropped %q, want %q and %q", name, step.Data, dropped, tt.want, tt.dropped)
		}
	}
}

func TestEveryFieldIsKeptOrNamed(t *testing.T) {
	text := rapid.OneOf(rapid.StringMatching("[a-z]{1,3}"), rapid.Map(rapid.IntRange(0, 3000), long), rapid.SampledFrom([]string{"\xff", "\n", "a,b"}))
	rapid.Check(t, func(t *rapid.T) {
		given := rapid.MapOfN(text, text, 0, 80).Draw(t, "fields")
		before := maps.Clone(given)
		step := &spexv1.TransitionRequest{Data: given, Meta: given}
		dropped := FitFields(step)
		if spec.CheckData(step.Data) != nil || spec.CheckMeta(step.Meta) != nil || !maps.Equal(given, before) {
			t.Fatalf("the step %v is refused, or the caller's map has changed", step)
		}
		for prefix, kept := range map[string]texts{"data.": step.Data, "meta.": step.Meta} {
			for name := range given {
				_, isKept := kept[name]
				isNamed := slices.Contains(dropped, prefix+name) && spec.LeftOutCovers(kept[spec.LeftOutKey], name)
				if isKept == isNamed {
					t.Fatalf("%s%q: kept %v, named %v", prefix, name, isKept, isNamed)
				}
			}
		}
	})
}

func TestAnOrdinaryStepAllocatesNothing(t *testing.T) {
	step := &spexv1.TransitionRequest{Data: numbered(1, 16, nil), Meta: numbered(1, 64, nil)}
	if n := testing.AllocsPerRun(10, func() { FitFields(step) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
