package triage

import (
	"fmt"

	"github.com/spexio/spex/internal/text/wording"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// droppedSteps adds up the steps that the shards have dropped. A shard gives all that it has dropped as the total,
// and those that were read again since as the count: after a split, these may be on different shards.
func (f Findings) droppedSteps(spec string, req *spexv1.ListDeviationsRequest) (list []*spexv1.BlindSpot) {
	for _, k := range [...]struct{ kind, text string }{
		{OutOfOrder, "Ingest has dropped %s that came after later ones or had a used position: put the records in order, and see 'spex ingest --read-again'."},
		{TooLate, "Spex has not checked %s that arrived too late to be put in order: send steps sooner, and give each an event time."},
		{DataDiffers, "A service and a source have told of %s with different data. Spex has checked the values of only one of them: let both send the same."},
		{MaybeErased, "Ingest has dropped %s that may be of erased instances."},
		{MaybeRepeated, "Ingest has dropped %s whose rows may have counted before: set REPLICA IDENTITY FULL on their table."},
		{NeverBegun, "Ingest has skipped %s of instances that no source has begun or adopted: give the mapping a state, or begins."},
	} {
		var all, mended uint64
		var newest *spexv1.Occurrence
		for _, b := range f.BlindSpots {
			if b.Kind != k.kind || b.Spec != spec {
				continue
			}
			if all, mended = all+b.Total, mended+b.Count; newest == nil || nanos(b.Example.GetTime()) > nanos(newest.GetTime()) {
				newest = b.Example
			}
		}
		if all > mended && nanos(newest.GetTime()) >= nanos(req.GetSince()) {
			list = append(list, &spexv1.BlindSpot{Kind: k.kind, Spec: spec, Count: all - mended, Example: newest, Text: fmt.Sprintf(k.text, wording.Count(all-mended, "step"))})
		}
	}
	return list
}

// orderUnknown adds up the instances whose order is unknown, from parts like those of droppedSteps.
func (f Findings) orderUnknown(spec string) []*spexv1.BlindSpot {
	var all, known uint64
	for _, b := range f.BlindSpots {
		if b.Kind == OrderUnknown && b.Spec == spec {
			all, known = all+b.Total, known+b.Count
		}
	}
	if all <= known {
		return nil
	}
	text := fmt.Sprintf("The order of steps is unknown for %s: their event times make a deviation, but are closer than clock_tolerance, "+
		"lie before the beginning, or come from a clock that may be slow. Check your clocks, lower clock_tolerance if they agree, give the beginning an event time, "+
		"or let each step name its cause with 'after'.", wording.Count(all-known, "instance"))
	return []*spexv1.BlindSpot{{Kind: OrderUnknown, Spec: spec, Count: all - known, Where: "order_unknown", Text: text}}
}
