package spextest

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spexio/spex/client"
)

// parcel is a test run that takes these steps of one instance, each an action and a state.
type parcel struct {
	t    *testing.T
	list [][2]string
	errs []error
}

func (s *parcel) Run() int {
	m, ctx := Manager(), context.Background()
	if _, err := m.Init(ctx, "parcel", "p-1"); err != nil {
		s.t.Error(err)
	}
	for _, step := range s.list {
		_, err := m.Transition(ctx, "p-1", step[0], step[1])
		s.errs = append(s.errs, err)
	}
	return 0
}

// TestChecked: with model: specification a forbidden step returns an error at once and fails
// the run, even when the code under test ignores the error. Steps that no test took do not fail
// the run.
func TestChecked(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "parcel.yaml")
	const text = "name: parcel\nmodel: specification\ntransitions:\n  - {from: new, action: ship, to: shipped}\n  - {from: shipped, action: lose, to: lost}\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	models := filepath.Join(dir, "models")
	for _, tc := range []struct {
		name, report, model string
		list                [][2]string
		forbidden           int // which step, from 1
	}{
		{"a part", "the specification allows all that the tests did, 2 transitions\n  the tests have shown 1 of 2 transitions of the specification; missing:\n    shipped --[lose]-> lost\n", "ship", [][2]string{{"ship", "shipped"}}, 0},
		{"all", "the specification allows all that the tests did, 3 transitions\n", "lose", [][2]string{{"ship", "shipped"}, {"lose", "lost"}}, 0},
		{"forbidden", "DEVIATION: forbidden: new --[lose]-> lost", "lose", [][2]string{{"lose", "lost"}}, 1},
		{"a wrong state with the same future", `to "lost", not to "found"`, "-> lost", [][2]string{{"ship", "shipped"}, {"lose", "found"}}, 2},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var out bytes.Buffer
			run := &parcel{t: t, list: tc.list}
			code := Run(run, Specs(file), Dir(models), Output(&out), func(c *config) { c.partial = func() string { return "" } })
			if fails := tc.forbidden > 0; (code != 0) != fails || !strings.Contains(out.String(), tc.report) {
				t.Errorf("status %d:\n%s", code, out.String())
			}
			if text := out.String(); strings.Count(text, `Action "lose"`) != min(tc.forbidden, 1) || strings.Contains(strings.ToLower(text), "equivalent") {
				t.Errorf("want each forbidden step once, and no word of learned models:\n%s", text)
			}
			for i, err := range run.errs {
				if errors.Is(err, client.ErrDeviationNotEquivalent) != (i+1 == tc.forbidden) {
					t.Errorf("step %d: %v", i+1, err)
				}
			}
			if got, err := os.ReadFile(filepath.Join(models, "parcel.spex")); err != nil || !strings.Contains(string(got), tc.model) {
				t.Errorf("the model is %s, %v", got, err)
			}
		})
	}
}

func TestForbiddenStepThatOnErrorAcceptsIsPrinted(t *testing.T) {
	file := filepath.Join(t.TempDir(), "parcel.yaml")
	const text = "{name: parcel, model: specification, on_error: {deviation_not_equivalent: accept}, transitions: [[new, ship, shipped]]}"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	code := Run(&parcel{t: t, list: [][2]string{{"lose", "lost"}}}, Specs(file), Output(&out), func(c *config) { c.partial = func() string { return "" } })
	if code != 1 || strings.Count(out.String(), "DEVIATION: forbidden: new --[lose]-> lost") != 1 {
		t.Errorf("status %d:\n%s", code, &out)
	}
}
