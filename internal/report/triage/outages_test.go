package triage

import (
	"fmt"
	"testing"
	"time"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestAnOutageNamesItsCause(t *testing.T) {
	now := time.Unix(1e9, 0)
	ago := func(seconds int) int64 { return now.Add(-time.Duration(seconds) * time.Second).UnixNano() }
	// The ages are those of the watermark, of begun_until, and of the last progress. A copy stands by for each relay.
	mark := func(spec, source string, until, begun, told int) *statev1.Watermark {
		return &statev1.Watermark{Spec: spec, Source: source, Until: ago(until), Time: ago(0), Progress: &typesv1.OutboxProgress{BegunUntil: ago(begun), Time: ago(told)}}
	}
	type marks = []*statev1.Watermark
	stopped, waiting := mark("x", "outbox.z", 600, 600, 600), mark("x", "outbox.a", 601, 1, 0)
	mapping := &statev1.Watermark{Spec: "x", Source: "log", Until: ago(600), Time: ago(600)}
	for name, tt := range map[string]struct {
		marks marks
		want  string
	}{
		"a short stop":                       {marks{mark("x", "outbox.z", 200, 200, 200)}, ""},
		"a new relay":                        {marks{{Spec: "x", Source: "outbox.z", CatchingUp: true, Time: ago(1)}}, ""},
		"a mapping":                          {marks{mapping, mark("x", "outbox.a", 1, 1, 0)}, ""},
		"rows wait for a mapping":            {marks{mapping, waiting}, "log[x]"},
		"rows wait for a relay":              {marks{waiting, stopped}, "outbox.z[x x]"},
		"rows wait to adopt":                 {marks{mark("x", "outbox.a", 601, 601, 0), stopped}, "outbox.z[x x]"},
		"rows wait for an open transaction":  {marks{waiting, mark("x", "outbox.z", 600, 600, 0)}, "outbox.z[x x]"},
		"rows hold up another specification": {marks{waiting, stopped, mark("y", "outbox.a", 601, 1, 0)}, "outbox.z[x x y]"},
		"unrelated sources":                  {marks{stopped, mark("y", "outbox.a", 300, 300, 0)}, "outbox.z[x]outbox.a[y]"},
		"two stopped relays":                 {marks{mark("x", "outbox.a", 300, 300, 300), stopped}, "outbox.a[x]outbox.z[x]"},
	} {
		all, got := OutboxesOf(tt.marks, func(_, _ string) bool { return false }, now), ""
		for _, o := range all.Outages {
			got += fmt.Sprint(o.Source, o.Specs)
		}
		waitsLong := ageOf(all.Until("x"), now) >= OutageAfter
		if got != tt.want || waitsLong != (got != "") {
			t.Errorf("%s: the outages are %q, want %q; findings wait long: %v", name, got, tt.want, waitsLong)
		}
	}
}
