package main

import (
	"github.com/spexio/spex/cmd/spex/cli"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func modelContentToJSON(m *spexv1.GetModelResponse) modelContentJSON {
	out := modelContentJSON{modelJSON: modelToJSON(m.GetInfo()), Relation: []activityJSON{}, Warnings: append([]string{}, m.GetWarnings()...)}
	for i, t := range m.GetTransitions() {
		row := activityJSON{transitionJSON: transitionToJSON(t), Minutes: []frequencyJSON{}, Hours: []frequencyJSON{}}
		if i < len(m.GetActivity()) {
			a := m.GetActivity()[i]
			row.Count, row.FirstTime, row.LastTime = a.GetCount(), timeJSON(a.GetFirstTime()), timeJSON(a.GetLastTime())
			row.Minutes, row.Hours = cli.MapSlice(a.GetMinutes(), frequencyToJSON), cli.MapSlice(a.GetHours(), frequencyToJSON)
		}
		out.Relation = append(out.Relation, row)
	}
	if c := m.GetCoverage(); c != nil {
		out.Coverage = &coverageJSON{Shown: int(c.GetSeen()), Total: int(c.GetTotal()), Missing: transitionsToJSON(c.GetUnseen())}
	}
	return out
}

func frequencyToJSON(f *spexv1.Frequency) frequencyJSON {
	return frequencyJSON{Time: timeJSON(f.GetTime()), Count: f.GetCount()}
}
