package model

import (
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// ModelContentToJSON converts a model with its transitions, which may be nil.
func ModelContentToJSON(m *spexv1.GetModelResponse) modelContentJSON {
	out := modelContentJSON{ModelJSON: view.ModelToJSON(m.GetInfo()), Relation: []activityJSON{}, Warnings: append([]string{}, m.GetWarnings()...)}
	for i, t := range m.GetTransitions() {
		row := activityJSON{TransitionJSON: view.TransitionToJSON(t), Minutes: []frequencyJSON{}, Hours: []frequencyJSON{}}
		if i < len(m.GetActivity()) {
			a := m.GetActivity()[i]
			row.Count, row.FirstTime, row.LastTime = a.GetCount(), view.TimeJSON(a.GetFirstTime()), view.TimeJSON(a.GetLastTime())
			row.Minutes, row.Hours = cli.MapSlice(a.GetMinutes(), frequencyToJSON), cli.MapSlice(a.GetHours(), frequencyToJSON)
		}
		out.Relation = append(out.Relation, row)
	}
	if c := m.GetCoverage(); c != nil {
		out.Coverage = &view.CoverageJSON{Shown: int(c.GetSeen()), Total: int(c.GetTotal()), Missing: view.TransitionsToJSON(c.GetUnseen())}
	}
	return out
}

func frequencyToJSON(f *spexv1.Frequency) frequencyJSON {
	return frequencyJSON{Time: view.TimeJSON(f.GetTime()), Count: f.GetCount()}
}
