package accounts

import (
	"context"
	"slices"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// OfSource returns the counts in the request of a source. cmd is what the request does to the watermarks in the catalog.
func OfSource(catalog *catalog.Catalog, req *spexv1.SetWatermarkRequest, cmd *statev1.SetWatermarks) (counts []*statev1.CountedRecords) {
	for _, old := range cmd.GetRemove() {
		counts = append(counts, ofWatermarks(old, nil)...)
	}
	for _, next := range cmd.GetSet() {
		if _, refused := catalog.VersionForNew(next.GetNamespace(), next.GetSpec(), 0); refused != "" {
			continue
		}
		var old *statev1.Watermark
		for _, w := range catalog.Watermarks(next.GetNamespace(), next.GetSpec()) {
			if w.GetSource() == next.GetSource() {
				old = w
			}
		}
		counts = slices.Concat(counts, ofWatermarks(old, next), ofRecords(req, next.GetSpec()))
	}
	return counts
}

// OfEndedSource returns the counts of a request that sets no watermark, as that of a replay. Each count names its specification.
func OfEndedSource(ctx context.Context, catalog *catalog.Catalog, req *spexv1.SetWatermarkRequest) (counts []*statev1.CountedRecords, err error) {
	var specs []string
	for _, r := range req.GetRecords().GetCounts() {
		specs = append(specs, r.GetSpec())
	}
	slices.Sort(specs)
	for _, name := range slices.Compact(specs) {
		if !callctx.LimitsFrom(ctx).Allow(req.GetNamespace(), name) {
			return nil, refusal.Errorf(typesv1.Reason_REASON_PERMISSION_DENIED, "a count for the specification %q needs the role writer for it", name)
		}
		if _, refused := catalog.VersionForNew(req.GetNamespace(), name, 0); refused == "" {
			counts = append(counts, ofRecords(req, name)...)
		}
	}
	return counts, nil
}

// ofRecords returns the counts that the request of a source has for one of its specifications.
func ofRecords(req *spexv1.SetWatermarkRequest, spec string) (counts []*statev1.CountedRecords) {
	add := func(c *statev1.CountedRecords) {
		c.Namespace, c.Spec, c.Reporter = req.GetNamespace(), spec, ledger.Source(req.GetSource())
		counts = append(counts, c)
	}
	if inputs := req.GetRecords().GetReadAgain(); len(inputs) > 0 {
		add(&statev1.CountedRecords{Run: &statev1.RunCount{Run: req.GetRun()}, ReadAgain: inputs})
	}
	for _, r := range req.GetRecords().GetCounts() {
		if r.GetCount() == 0 || r.GetSpec() != "" && r.GetSpec() != spec {
			continue
		}
		outcome, input := ledger.OfRecords(r.GetReason()), r.GetInput()
		same := slices.IndexFunc(counts, func(c *statev1.CountedRecords) bool {
			return len(c.ReadAgain) == 0 && c.Outcome == int32(outcome) && c.Run.Input == input
		})
		if same >= 0 {
			counts[same].Run.Count += r.GetCount()
			if r.GetInstance() == "" {
				counts[same].Instance = ""
			}
			continue
		}
		run := &statev1.RunCount{Run: req.GetRun(), Input: input, Count: r.GetCount()}
		add(&statev1.CountedRecords{Outcome: int32(outcome), Run: run, Detail: r.GetDetail(), Instance: r.GetInstance()})
	}
	return counts
}

// ofWatermarks returns the counts that keep gaps and skipped records when a watermark replaces another one. Each may be nil. A
// watermark has only the counts of one run, and those from before feature.Accounts are in no ledger yet.
func ofWatermarks(old, next *statev1.Watermark) (counts []*statev1.CountedRecords) {
	newGaps := next.GetGaps() > 0 && (next.GetGaps() != old.GetGaps() || next.GetGapRun() != old.GetGapRun())
	newSkipped := next.GetSkipped() > 0 && (next.GetSkipped() != old.GetSkipped() || next.GetSkippedRun() != old.GetSkippedRun())
	if next != nil && !newGaps && !newSkipped {
		return nil
	}
	for _, w := range []*statev1.Watermark{old, next} {
		add := func(outcome ledger.Outcome, run, count uint64, at int64, detail string) {
			if count > 0 {
				counts = append(counts, &statev1.CountedRecords{
					Namespace: w.GetNamespace(), Spec: w.GetSpec(), Reporter: ledger.Source(w.GetSource()), Outcome: int32(outcome),
					Run: &statev1.RunCount{Run: run, Count: count}, Time: at, Detail: detail,
				})
			}
		}
		add(ledger.Gap, w.GetGapRun(), w.GetGaps(), w.GetGapTime(), w.GetGapReason())
		add(ledger.BadRecord, w.GetSkippedRun(), w.GetSkipped(), w.GetLostTime(), "")
	}
	return counts
}
