package view

import (
	"cmp"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// ConformanceCell returns a conformance for a column of a table.
func ConformanceCell(c string) cli.Cell {
	switch c {
	case client.ConformanceOK:
		return cli.Cell{Text: c, Style: cli.Good}
	case client.ConformanceForbidden:
		return cli.Cell{Text: c, Style: cli.Bad}
	}
	return cli.Cell{Text: cmp.Or(c, "unknown"), Style: cli.Warn}
}

// OutcomeJSON says whether a step was fine.
type OutcomeJSON struct {
	Conformance string      `json:"conformance"`
	Explanation string      `json:"explanation"` // why, human-readable; empty for `ok`
	Origin      *originJSON `json:"origin"`      // null unless an earlier step explains why this one is forbidden
}

// originJSON is the earlier step of an instance that explains a forbidden one.
type originJSON struct {
	Seq        uint64         `json:"seq"`
	Transition TransitionJSON `json:"transition"` // the earlier step
	Deviates   bool           `json:"deviates"`   // it is a deviation, under which the forbidden step is counted; false if it was accepted
}

// outcomeMessage is a response to a step, a step of a history, or a report.
type outcomeMessage interface {
	GetConformance() string
	GetExplanation() string
	GetOrigin() *typesv1.Origin
}

// OutcomeToJSON returns whether the step of a message was fine.
func OutcomeToJSON(m outcomeMessage) OutcomeJSON {
	out := OutcomeJSON{Conformance: m.GetConformance(), Explanation: m.GetExplanation()}
	if o := m.GetOrigin(); o != nil {
		out.Origin = &originJSON{Seq: o.GetSeq(), Transition: TransitionToJSON(o.GetTransition()), Deviates: o.GetDeviates()}
	}
	return out
}

// Consequence reports whether the step counts under an earlier deviation.
func (o OutcomeJSON) Consequence() bool { return o.Origin != nil && o.Origin.Deviates }

// Happened returns when a step happened according to its program, or when the cluster stored it if the program gave no time.
func Happened(event, stored JSONTime) time.Time {
	if t := time.Time(event); !t.IsZero() {
		return t
	}
	return time.Time(stored)
}

// ShowArrival says when the cluster received a step, or found that a deadline was missed. It is empty if that is about when it happened.
func ShowArrival(event, stored JSONTime, missedDeadline bool) string {
	if stored.Time().Sub(Happened(event, stored)).Abs() < time.Minute {
		return ""
	}
	if missedDeadline {
		return "the cluster found it at " + cli.ShowSecond(stored.Time())
	}
	return "the cluster received it at " + cli.ShowSecond(stored.Time())
}
