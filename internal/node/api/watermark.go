package api

import (
	"cmp"
	"fmt"

	"github.com/spexio/spex/internal/spec"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const maxSourceSpecs, maxRecordCounts = 256, 1024

// MaxSourceReasonBytes bounds each text in which a source says why it waits or had a gap.
const MaxSourceReasonBytes = 1024

// CheckWatermark checks a SetWatermark request in the same way as CheckInit.
func CheckWatermark(r *spexv1.SetWatermarkRequest) error {
	var c checks
	c.namespace(&r.Namespace)
	c.source(r.Source, r.Specs)
	c.moment("read_until", r.ReadUntil)
	c.remark("waits_for", cmp.Or(r.WaitsFor, "nothing"), MaxSourceReasonBytes, "")
	c.remark("gap_reason", cmp.Or(r.GapReason, "none"), MaxSourceReasonBytes, "")
	c.remark("unread", cmp.Or(r.Unread, "nothing"), MaxSourceReasonBytes, "")
	c.records(r.Records)
	c.sourceSpecs("delivered.specs", r.Delivered.GetSpecs())
	return c.err
}

// records checks the counts of a source. It removes a malformed instance, which may be the very fault of its record.
func (c *checks) records(r *spexv1.SourceRecords) {
	if n := max(len(r.GetCounts()), len(r.GetReadAgain())); n > maxRecordCounts {
		c.add(OverLimit("records", fmt.Sprintf("has a list of %d, the limit is %d", n, maxRecordCounts), "count several inputs as input 0"))
	}
	for _, count := range r.GetCounts() {
		c.remark("records.counts.detail", cmp.Or(count.Detail, "none"), MaxSourceReasonBytes, "")
		if spec.CheckIdentifier("instance", count.Instance) != nil {
			count.Instance = ""
		}
	}
}

// source checks the name of a source, and the specifications that it has steps for.
func (c *checks) source(name string, specs []string) {
	c.add(spec.CheckSource("source", name))
	c.sourceSpecs("specs", specs)
}

func (c *checks) sourceSpecs(field string, specs []string) {
	if len(specs) > maxSourceSpecs {
		c.add(OverLimit(field, fmt.Sprintf("are %d, the limit is %d", len(specs), maxSourceSpecs), "divide the source"))
	}
	for _, name := range specs {
		c.add(spec.CheckSpecName(field, name))
	}
}
