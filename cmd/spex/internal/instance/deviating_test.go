package instance

import (
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The conformance is about the steps that came. An instance with which something else is wrong must not read like a correct one.
func TestOnlyACorrectInstanceReadsAsOK(t *testing.T) {
	for _, tc := range []struct {
		instance *spexv1.Instance
		reads    string
		overdue  bool
	}{
		{&spexv1.Instance{Expected: []*spexv1.Expectation{{Rule: "soon"}}}, "ok", false},
		{&spexv1.Instance{TimedOut: true}, "ok, but overdue", true},
		{&spexv1.Instance{OverdueRules: []string{"soon"}, Expected: []*spexv1.Expectation{{Rule: "soon", Overdue: true}}}, "ok, but overdue", true},
		{&spexv1.Instance{OverdueRules: []string{"soon"}}, "ok, but was late", false},
		{&spexv1.Instance{BrokenRules: []string{"once"}}, "ok, but broke a rule", false},
	} {
		tc.instance.Conformance = "ok"
		i := InstanceToJSON(tc.instance)
		if i.Conformance != "ok" || i.Overdue != tc.overdue || i.Deviating != (tc.reads != "ok") {
			t.Errorf("%v has the JSON %+v", tc.instance, i)
		}
		var get, list strings.Builder
		drawInstance(&get, cli.Painter{}, InstanceHistoryJSON{InstanceJSON: i}, 0)
		l := newInstanceList(&cli.App{Stdout: &list, Env: func(string) string { return "" }}, 0)
		if err := l.add(i); err != nil {
			t.Fatal(err)
		}
		if err := l.end(false); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(get.String(), " "+tc.reads+"\n") || !strings.Contains(list.String(), " "+tc.reads) {
			t.Errorf("want %q in:\n%s\n%s", tc.reads, &get, &list)
		}
	}
}
