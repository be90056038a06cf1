package accounts

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/wire/callctx"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// lossesPerCommand keeps a command of stray losses within a log entry, and maxSourceBytes bounds the name of the source in each.
	lossesPerCommand, maxSourceBytes = 64, 512
	// maxLead is how far in the future a stray loss may end.
	maxLead = 5 * time.Minute
)

// StrayLosses returns the commands for those dropped steps that name no instance. Each may be of any specification that it allows, and
// that the caller of ctx may write.
func StrayLosses(ctx context.Context, catalog *catalog.Catalog, dropped *spexv1.DroppedSteps, now time.Time) (parts []*statev1.StrayLosses) {
	namespace := dropped.GetNamespace()
	stray := slices.DeleteFunc(slices.Clone(dropped.GetSteps()), func(m *spexv1.MissingStep) bool { return m == nil || m.Id != "" })
	if len(stray) == 0 {
		return nil
	}
	for _, v := range catalog.Specs(namespace) {
		if !callctx.LimitsFrom(ctx).Allow(namespace, v.Key.Name) {
			continue
		}
		var list []*statev1.StrayLoss
		for _, m := range stray {
			if len(m.Specs) == 0 || slices.Contains(m.Specs, v.Key.Name) {
				list = append(list, strayLossOf(m, now))
			}
		}
		for part := range slices.Chunk(list, lossesPerCommand) {
			parts = append(parts, &statev1.StrayLosses{Namespace: namespace, Spec: v.Key.Name, List: part})
		}
	}
	return parts
}

// strayLossOf converts a missing step without an instance, and leaves out what is malformed.
func strayLossOf(m *spexv1.MissingStep, now time.Time) *statev1.StrayLoss {
	loss := &statev1.StrayLoss{Reason: missingstep.Dropped, Steps: m.Count, MayLower: m.HasNegative, Again: m.Again}
	if m.Reason == missingstep.Skipped || m.Reason == missingstep.Gap {
		loss.Reason = m.Reason
	}
	if m.Action == spec.Initialisation || spec.CheckAction("action", m.Action) == nil {
		loss.Action = m.Action
	}
	if len(m.Position.GetSource()) <= maxSourceBytes {
		loss.Position = m.Position
	}
	if m.Count == 0 && m.Until == nil && m.Action+m.RequestId != "" {
		loss.Steps = 1
	}
	latest := now.Add(maxLead).UnixNano()
	loss.From, loss.Until = min(nanosOf(m.EventTime), latest), min(nanosOf(m.Until), latest)
	if loss.Steps == 1 && m.Until == nil {
		loss.Until = loss.From
	}
	if loss.Until != 0 {
		loss.From = min(loss.From, loss.Until)
	}
	name := cmp.Or(m.RequestId, fmt.Sprintln(m.Action, nanosOf(m.EventTime)))
	loss.Id = max(xxhash.Sum64String(name), 1)
	return loss
}

// nanosOf returns a time in Unix nanoseconds, or 0 if it is nil or no possible time of a step.
func nanosOf(at *timestamppb.Timestamp) int64 {
	if at.IsValid() && at.Seconds > 0 && at.AsTime().Before(time.Unix(0, math.MaxInt64)) {
		return at.AsTime().UnixNano()
	}
	return 0
}
