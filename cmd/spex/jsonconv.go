package main

import (
	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/cmd/spex/look"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func deviationToJSON(d *spexv1.DeviationInfo) deviationJSON {
	return deviationJSON{
		Spec:           d.GetSpec(),
		SpecVersion:    d.GetSpecVersion(),
		Transition:     view.TransitionToJSON(d.GetTransition()),
		Verdict:        view.VerdictName(d.GetVerdict()),
		Reason:         d.GetReason(),
		Explanation:    d.GetExplanation(),
		Grade:          cli.Optional(d.GetGrade()),
		Count:          d.GetCount(),
		FirstInstance:  d.GetFirstInstance(),
		FirstTime:      view.TimeJSON(d.GetFirstTime()),
		LastInstance:   d.GetLastInstance(),
		LastTime:       view.TimeJSON(d.GetLastTime()),
		FirstEventTime: view.TimeJSON(d.GetFirstEventTime()),
		LastEventTime:  view.TimeJSON(d.GetLastEventTime()),
		Joint:          view.JointToJSON(d.GetJoint()),
		Rejection:      rejectionToJSON(d.GetRejection()),
		RunViolation:   view.RunViolationToJSON(d.GetRunViolation()),
		Allowed:        d.GetAllowed(),
		Conformance:    d.GetConformance(),
		LastStoredTime: view.TimeJSON(d.GetLastStoredTime()),
		Consequences:   look.Consequences(d),
	}
}
