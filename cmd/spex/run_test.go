package main

import (
	"strings"
	"testing"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/cli"
	oldserver "github.com/spexio/spex/internal/conformance/fill"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// ofOlderServer completes a message as the client does.
func ofOlderServer[M any](m M) M {
	oldserver.Message(m)
	return m
}

// The text output also has run violations and joint deviations.
func TestRunViolationsAreShown(t *testing.T) {
	v := &typesv1.RunViolation{Kind: typesv1.RunViolationKind_RUN_VIOLATION_KIND_FORBIDDEN, Seq: 3, FoundSeq: 3, Explanation: "it does not allow \"evil\"."}
	joint := &typesv1.JointJudgement{Joint: true, Verdict: typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT, Explanation: "not with a, b.", With: []*typesv1.Transition{{From: "s"}}}
	var p cli.Painter
	draw := map[string]func(*strings.Builder){
		"why   it does not": func(b *strings.Builder) {
			drawStepResult(b, p, stepResultToJSON(ofOlderServer(&spexv1.StepResponse{Id: "o1", Seq: 3, RunViolation: v})))
		},
		"conformance  forbidden": func(b *strings.Builder) {
			drawInstance(b, p, instanceHistoryJSON{instanceJSON: instanceToJSON(ofOlderServer(&spexv1.Instance{RunViolation: v}))}, 0)
		},
		"not with a, b.": func(b *strings.Builder) {
			drawDeviations(b, p, []deviationJSON{deviationToJSON(ofOlderServer(&spexv1.DeviationInfo{Joint: joint}))}, true, false)
		},
		"run_violation  ": func(b *strings.Builder) {
			drawEvent(b, p, reportToEvent(client.Report{Report: ofOlderServer(&spexv1.Report{Kind: client.ReportRunViolation, Transition: &typesv1.Transition{}, RunViolation: v})}))
		},
	}
	for want, f := range draw {
		var b strings.Builder
		if f(&b); !strings.Contains(b.String(), want) {
			t.Errorf("%q lacks %q", b.String(), want)
		}
	}
	if j := jointToJSON(joint); len(j.With) != 1 || j.Verdict != "deviation_not_equivalent" {
		t.Errorf("%+v", j)
	}
	if j := runViolationToJSON(v); j.Kind != "FORBIDDEN" {
		t.Errorf("%+v", j)
	}
}
