package backup

import (
	"strings"
	"testing"
)

func TestWhichRestoreMarksInstances(t *testing.T) {
	for name, c := range map[string]struct {
		opts           RestoreOptions
		backup         uint32
		partial, marks bool
		// says is a part of the error or the warning.
		says string
	}{
		"by default":                  {backup: 11, marks: true},
		"a planned move":              {opts: RestoreOptions{NothingLost: true}, backup: 11},
		"an earlier release":          {backup: 10, says: "with --steps-lost"},
		"an earlier release, marked":  {opts: RestoreOptions{StepsLost: true}, backup: 10, marks: true},
		"an earlier release, partial": {backup: 10, partial: true, marks: true},
		"only the missing shards":     {opts: RestoreOptions{NothingLost: true}, backup: 11, partial: true, marks: true},
		"both options":                {opts: RestoreOptions{NothingLost: true, StepsLost: true}, backup: 11, says: "contradict"},
	} {
		var said string
		c.opts.Warn = func(text string) { said = text }
		marks, err := c.opts.marksInstances(&Manifest{FeatureLevel: c.backup}, c.partial)
		if err != nil {
			said = err.Error()
		}
		if marks != c.marks || !strings.Contains(said, c.says) || c.says == "" && said != "" {
			t.Errorf("%s: got %t and %q, want %t and %q", name, marks, said, c.marks, c.says)
		}
	}
}
