package protocol

import (
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/model"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	ok    = typesv1.Verdict_VERDICT_OK
	still = typesv1.Verdict_VERDICT_DEVIATION_STILL_EQUIVALENT
	not   = typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT
)

func TestResponsesOfOlderServers(t *testing.T) {
	proved := &typesv1.RunViolation{Seq: 3, FoundSeq: 4, Explanation: "run"}
	for name, tc := range map[string]struct {
		verdict   typesv1.Verdict
		allowed   bool
		reason    string
		grade     string
		rule      model.Rule
		run       *typesv1.RunViolation
		seq       uint64
		want, why string
	}{
		"known":                            {verdict: ok, want: "ok"},
		"learned, forbidden by the run":    {verdict: ok, run: proved, seq: 3, want: "forbidden", why: "run"},
		"the step at which that was found": {verdict: ok, run: proved, seq: 4, want: "forbidden", why: "run"},
		"a later step":                     {verdict: ok, run: proved, seq: 5, want: "ok"},
		"the model has gaps":               {verdict: not, allowed: true, reason: model.ReasonBaselineNotEquivalent, want: "new", why: "judged"},
		"before allowed: gaps only":        {verdict: not, reason: model.ReasonBaselineNotEquivalent, grade: "COVERAGE_GAP", rule: model.RuleF, want: "new", why: "judged"},
		"before allowed: not reached":      {verdict: not, reason: model.ReasonBaselineNotEquivalent, grade: "COVERAGE_GAP", rule: model.RuleE0, want: "unclear", why: "judged"},
		"before allowed: a bug before":     {verdict: not, reason: model.ReasonBaselineNotEquivalent, grade: "EXTRA_BEHAVIOUR", rule: model.RuleF, want: "unclear", why: "judged"},
		"equivalent with it":               {verdict: still, reason: model.ReasonAllowed, want: "new", why: "judged"},
		"allowed alone, not in its run":    {verdict: still, allowed: true, reason: model.ReasonAllowed, run: proved, seq: 3, want: "forbidden", why: "run"},
		"the model does not reach it":      {verdict: still, allowed: true, reason: model.ReasonUnreachableSource, want: "unclear", why: "judged"},
		"forbidden":                        {verdict: not, reason: model.ReasonActionNotEnabled, run: proved, seq: 3, want: "forbidden", why: "judged"},
		"a part forbids it":                {verdict: still, reason: model.ReasonActionNotEnabled, want: "forbidden", why: "judged"},
		"not judged yet":                   {verdict: typesv1.Verdict_VERDICT_PENDING, want: "pending", why: "The step is stored and not judged yet."},
		"forgotten":                        {},
	} {
		r := &spexv1.StepResponse{Verdict: tc.verdict, Allowed: tc.allowed, RunViolation: tc.run, Seq: tc.seq}
		if tc.reason != "" {
			r.Judgement = &typesv1.Judgement{Verdict: tc.verdict, Reason: tc.reason, Grade: tc.grade, Rule: string(tc.rule), Explanation: "judged"}
		}
		FillConformance(&spexv1.TransitionBatchResponse{Results: []*spexv1.TransitionResult{{}, {Outcome: &spexv1.TransitionResult_Response{Response: r}}}})
		if r.Conformance != tc.want || r.Explanation != tc.why || r.Allowed != (tc.want == "new") {
			t.Errorf("%s: %v, want %q and %q", name, r, tc.want, tc.why)
		}
	}
}

func TestReadsOfOlderServers(t *testing.T) {
	run := &typesv1.RunViolation{Explanation: "run"}
	instances := []*spexv1.Instance{{}, {Awaiting: 1}, {OffModel: true}, {OffModel: true, RunViolation: run}}
	FillConformance(&spexv1.ListInstancesResponse{Instances: instances})
	for i, want := range []string{"ok", "pending", "", "forbidden"} {
		if instances[i].Conformance != want {
			t.Errorf("%v, want %q", instances[i], want)
		}
	}
	h := &spexv1.GetHistoryResponse{Steps: []*spexv1.Step{{Verdict: ok, RunViolation: run}}}
	if FillConformance(h); h.Steps[0].Conformance != "forbidden" {
		t.Error(h)
	}
	d := &spexv1.DeviationInfo{Verdict: still, Allowed: true, LastTime: &timestamppb.Timestamp{Seconds: 7}, Joint: &typesv1.JointJudgement{Joint: true, Explanation: "joint"}}
	FillConformance(&spexv1.ListDeviationsResponse{Deviations: []*spexv1.DeviationInfo{d}})
	if d.Conformance != "forbidden" || d.Explanation != "joint" || d.Allowed || d.LastStoredTime.GetSeconds() != 7 {
		t.Error(d)
	}
	w := &spexv1.WatchResponse{Reports: []*spexv1.Report{{RunViolation: run}, {Kind: typesv1.ReportKind_REPORT_KIND_TIMEOUT}, {Kind: typesv1.ReportKind_REPORT_KIND_LOST_STEP}}}
	if FillConformance(w); w.Reports[0].Conformance != "forbidden" || w.Reports[1].Conformance != "" || w.Reports[2].Explanation == "" {
		t.Error(w)
	}
}

func TestConformanceOfTheServerStays(t *testing.T) {
	run := &typesv1.RunViolation{}
	for _, m := range []proto.Message{
		&spexv1.StepResponse{Conformance: "ok", RunViolation: run}, &spexv1.Step{Conformance: "ok", RunViolation: run}, (*spexv1.StepResponse)(nil),
		&spexv1.Instance{Conformance: "ok", RunViolation: run}, &spexv1.DeviationInfo{Conformance: "new", RunViolation: run}, &spexv1.Report{Conformance: "new", RunViolation: run},
	} {
		before := proto.Clone(m)
		if FillConformance(m); !proto.Equal(m, before) {
			t.Errorf("%v became %v", before, m)
		}
	}
}
