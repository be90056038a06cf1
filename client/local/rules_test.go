package local_test

import (
	"strings"
	"testing"

	"github.com/spexio/spex/client/local"
)

func TestApplyingRules(t *testing.T) {
	const head = "name: s\ntransitions: [[a, go, b], [b, stop, c]]\n"
	m, err := local.Open(t.Context(), local.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	if _, err := m.ApplyYAML(t.Context(), "s", []byte(head+"timeouts: {a: 1m, b: 1h}\nrules: [{name: r, action: go, expect: stop, within: 1m}]")); err != nil {
		t.Fatal(err)
	}
	stored, _, err := m.GetSpecification(t.Context(), "s", 0)
	if err != nil || stored.Rules[0].Program != nil {
		t.Fatal(stored, err)
	}
	if again, err := m.ApplySpecification(t.Context(), stored); err != nil || again.Changed || len(again.Changes) > 0 {
		t.Fatal(again, err)
	}
	next, err := m.ApplyYAML(t.Context(), "s", []byte(head+"timeouts: {a: none, b: 1h}\ndata: {k: text}\nrules: [{name: r, action: go, per: k, require: has(data.k)}]"))
	want := `+ field "k": text
- rule "r": go expects stop within 1m
+ rule "r": go, per k, requires has(data.k)
- timeout in "a": 1m
+ timeout in "a": none`
	if err != nil || strings.Join(next.Changes, "\n") != want || len(next.Warnings) != 1 {
		t.Error(next, err)
	}
}
