package eventlog

import (
	"fmt"
	"testing"
)

// TestReadBeginAndMeta reads how cases begin, and the values that belong to whole cases.
func TestReadBeginAndMeta(t *testing.T) {
	withState := Columns{Case: "c", Activity: "a", Timestamp: "t", State: "s"}
	who := []Meta{{Column: "case:who"}, {Key: "where", Column: "city"}}
	const rows = `c,a,t,s,case:who,city
1,B,2024-01-03,b,,Ulm
1,__initialisation__,2024-01-01,new,ann,Bonn
1,A,2024-01-02,a,bob,
2,__initialisation__,2024-01-04,new,,
3,A,2024-01-05,a,cy,
4,__initialisation__,2024-01-07,,,
4,A,2024-01-06,a,,
`
	event := func(activity, state, day string) string {
		return fmt.Sprintf(`<event><string key="a" value="%s"/><string key="s" value="%s"/><date key="t" value="2024-01-%s"/></event>`, activity, state, day)
	}
	traces := xes(`<trace><string key="c" value="1"/>` + event("A", "a", "02") + event("__initialisation__", "new", "01") +
		`<string key="who" value="ann"/><string key="city" value="Ulm"/></trace>
<trace><string key="c" value="2"/>` + event("A", "a", "02") + `</trace>`)
	for _, tc := range []struct {
		name, text, file string
		opts             Options
		want             string
	}{
		{"the newest first, nothing but a beginning, none, a clock that was set back", rows, "l.csv", Options{Columns: withState, Meta: who},
			"1[where:Ulm who:ann]: (new@3 01) A>a@4 B>b@2\n2: (new@5 04)\n3[who:cy]: A>a@6\n4: (@7 07) A>a@8\n"},
		{"no column of the state", rows, "l.csv", Options{Columns: short, SkipCases: 1, MaxCases: 2}, "2: (@5 04)\n3: A@6\n"},
		{"XES", traces, "l.xes", Options{Columns: withState, Meta: who}, "1[where:Ulm who:ann]: (new@3 01) A>a@3\n2: A>a@4\n"},
		{"XES without states", xes(trace("1", "__initialisation__ 03", "A 04")), "l.xes", Options{}, "1: (@3 02) A@3\n"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got, err := read(tc.text, tc.file, tc.opts)
			if err != nil || got != tc.want {
				t.Errorf("got %v\n%s\nwant\n%s", err, got, tc.want)
			}
		})
	}
}
