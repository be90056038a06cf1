package local_test

import (
	"errors"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/client/local"
)

var recipe = regexp.MustCompile("(?s)^(.*?)\n.*```yaml\n(.*?)```\n.*```trace\n.*?\n(.*?)```\n\n> (.*?)(?:\n\n|$)")

func TestRecipes(t *testing.T) {
	page, err := os.ReadFile("../../docs/rules.md")
	_, first, _ := strings.Cut(string(page), "\n## ")
	first, _, _ = strings.Cut(first, "\n## ")
	_, recipes, _ := strings.Cut(string(page), "\n## Recipes\n")
	sections := append(strings.Split(recipes, "\n### ")[1:], first)
	if traces := strings.Count(string(page), "```trace"); len(sections) != traces {
		t.Fatalf("%d recipes for %d traces: %v", len(sections), traces, err)
	}
	for _, section := range sections {
		m := recipe.FindStringSubmatch(section)
		if m == nil {
			t.Fatalf("this lacks a specification, traces or a report:\n%s", section)
		}
		t.Run(m[1], func(t *testing.T) {
			for column, want := range []string{"", strings.TrimSpace(strings.ReplaceAll(m[4], "\n> ", " "))} {
				var trace [][]string
				for line := range strings.Lines(m[3]) {
					if words := strings.Fields(strings.Split(line, "|")[column]); len(words) > 0 {
						if !strings.Contains(words[0], ":") { // its time does not matter
							words = slices.Insert(words, 0, "09:00")
						}
						trace = append(trace, words)
					}
				}
				synctest.Test(t, func(t *testing.T) {
					if got := playRecipe(t, m[2], trace); got != want {
						t.Errorf("%v\ngot  %s\nwant %s", trace, got, want)
					}
				})
			}
		})
	}
}

// playRecipe plays a trace, waits an hour, and returns all explanations in the history.
func playRecipe(t *testing.T, document string, trace [][]string) string {
	waitUntil := func(clock string) {
		at, err := time.Parse(time.DateTime, "2026-03-14 "+clock+":00")
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Until(at))
	}
	waitUntil(trace[0][0])
	m, err := local.Open(t.Context(), local.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	applied, err := m.ApplyYAML(t.Context(), "recipe", []byte(document))
	if err != nil || len(applied.Warnings) > 0 {
		t.Fatal(applied, err)
	}
	if trace[0][1] != "init" {
		trace = append([][]string{{trace[0][0], "init"}}, trace...)
	}
	id := applied.Name + "-1"
	for _, words := range trace {
		waitUntil(words[0])
		data, state := map[string]string{}, ""
		for _, word := range words[2:] {
			if name, value, ok := strings.Cut(word, "="); ok {
				data[name] = value
			} else {
				state = word
			}
		}
		if words[1] == "init" {
			_, err = m.Init(t.Context(), applied.Name, id, client.WithMeta(data))
		} else {
			_, err = m.Transition(t.Context(), id, words[1], state, client.WithData(data))
		}
		if _, rejected := errors.AsType[*client.DeviationError](err); err != nil && !rejected {
			t.Fatal(err)
		}
	}
	time.Sleep(time.Hour)
	var said []string
	for step, err := range m.History(t.Context(), id) {
		if err != nil {
			t.Fatal(err)
		}
		said = append(said, step.Explanation)
		for _, f := range step.Findings {
			said = append(said, f.Explanation)
		}
	}
	return strings.Join(strings.Fields(strings.Join(slices.Compact(said), " ")), " ")
}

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
