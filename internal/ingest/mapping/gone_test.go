package mapping

import (
	"fmt"
	"testing"

	"github.com/spexio/spex/internal/ingest/source"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestWhatBecomesOfGoneEntities(t *testing.T) {
	const rows = "{spec: job, id: e.after.id, state: e.after.state"
	at := func(source string, major, minor uint64) *typesv1.Position {
		return &typesv1.Position{Source: source, Major: major, Minor: minor}
	}
	stale := []*typesv1.Position{at("m/t", 5, 1<<8+255)}
	for _, c := range []struct {
		name, onDelete, steps string
		gap                   bool
		positions             []*typesv1.Position
		want                  string
	}{
		{"without a record since", "forget", rows + "}", true, stale, "forget"},
		{"with one", "forget", rows + "}", true, []*typesv1.Position{at("m/t", 5, 2<<8)}, ""},
		{"reported by a program", "forget", rows + "}", true, nil, ""},
		{"also of another table", "forget", rows + "}", true, append(stale, at("m/u", 1, 0)), ""},
		{"of another database before", "forget", rows + "}", true, []*typesv1.Position{at("m/former", 9, 0), stale[0]}, "forget"},
		{"of another database since", "forget", rows + "}", true, []*typesv1.Position{stale[0], at("m/former", 9, 0)}, ""},
		{"only of another database", "forget", rows + "}", true, []*typesv1.Position{at("m/former", 9, 0)}, ""},
		{"deletions are skipped", "skip", rows + "}", false, stale, ""},
		{"truncated with an action", "{action: drop}", rows + "}", false, stale, "drop>"},
		{"no action is judged after a gap", "{action: drop}", rows + "}", true, stale, "forget"},
		{"a state needs no verdict", "{action: drop, state: gone}", rows + "}", true, stale, "resync>gone"},
		{"deleted earlier", "{state: open}", rows + "}", false, stale, ""},
		{"a condition on the row", "forget", rows + `, when: e.after.shop == 1}`, true, stale, "forget"},
		{"a condition on the change", "forget", rows + `, when: e.op == "c"}`, true, stale, ""},
		{"rows have no step", "forget", "{spec: job, id: e.after.id, action: e.after.event}", true, stale, ""},
		{"but they can be truncated", "forget", "{spec: job, id: e.after.id, action: e.after.event}", false, stale, "forget"},
	} {
		m, err := Parse("m.yaml", fmt.Appendf(nil, "{name: m, source: {postgres: {tables: [t]}}, on_delete: %s, steps: [%s]}", c.onDelete, c.steps))
		if err != nil {
			t.Fatal(err)
		}
		gone := source.Gone{Before: []source.Position{{Stream: "t", Offset: 5, Index: 2}}, Gap: c.gap, Former: func(stream string) bool { return stream == "former" }}
		swept, _ := m.Swept("job", gone)
		got := ""
		switch step := m.StepOfGone(&spexv1.Instance{Spec: "job", State: "open", Positions: c.positions}, gone); {
		case step == nil || !swept:
		case step.Forget:
			got = "forget"
		case step.Resync:
			got = "resync>" + step.ToState
		default:
			got = step.Action + ">" + step.ToState
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}
