package watch

import (
	"slices"
	"testing"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TestDeviationReader: a drill counts each deviation once, and no step that the
// specification allows.
func TestDeviationReader(t *testing.T) {
	read := NewDeviationReader()
	var got []string
	for _, r := range []*spexv1.Report{
		{Seq: 1, Kind: typesv1.ReportKind_REPORT_KIND_RUN_VIOLATION, RunViolation: &typesv1.RunViolation{}, Conformance: "forbidden", Explanation: "it was paid before"},
		// The same step, once it is judged.
		{Seq: 1, Kind: typesv1.ReportKind_REPORT_KIND_DEVIATION, Conformance: "forbidden", Judgement: &typesv1.Judgement{Verdict: typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT}},
		// New, and allowed.
		{Seq: 2, Kind: typesv1.ReportKind_REPORT_KIND_DEVIATION, Conformance: "new", Allowed: true, Judgement: &typesv1.Judgement{Verdict: typesv1.Verdict_VERDICT_DEVIATION_STILL_EQUIVALENT}},
		{Seq: 3, Kind: typesv1.ReportKind_REPORT_KIND_TIMEOUT, State: "paid"},
		{Seq: 4, Kind: client.ReportDeviation, Conformance: "forbidden", Origin: &typesv1.Origin{Seq: 1, Deviates: true}},
		{Seq: 5, Kind: client.ReportRunViolation, Conformance: "forbidden", AlsoDeviation: true},
	} {
		r.Shard, r.Namespace, r.Spec, r.Instance = 1, "shop", "order", "o-1"
		if r.State == "" {
			r.Transition = &typesv1.Transition{From: "paid", Action: "pay", To: "paid"}
		}
		if d, ok := read(client.Report{Report: r}); ok {
			got = append(got, d.Instance+" "+d.What+": "+d.Why)
		}
	}
	if want := []string{"o-1 paid --[pay]-> paid  forbidden: it was paid before", "o-1 still in paid: "}; !slices.Equal(got, want) {
		t.Errorf("it read %q, want %q", got, want)
	}
}
