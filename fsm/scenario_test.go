package fsm

import (
	"fmt"
	"strings"

	"github.com/spexio/spex/fsm/internal/machinetest"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

type (
	scenario = machinetest.Scenario
	args     = machinetest.Args
)

// describe returns everything in a result as text.
func describe(r Result) string {
	if r.Err != nil {
		return machinetest.Describe(r)
	}
	switch v := r.Value.(type) {
	case *StepResult:
		line := fmt.Sprintf("%s: %q --[%s]-> %q %s, %s, model %d, index %d", refText(v.Ref), v.From, v.Action, v.State, verdictText(v.Verdict), machinetest.SpecText(v.Spec), v.ModelVersion, v.Index)
		for _, flag := range []struct {
			set  bool
			text string
		}{{v.Duplicate, "duplicate"}, {v.Rejected, "rejected"}, {v.OffModel, "off the model"}} {
			if flag.set {
				line += ", " + flag.text
			}
		}
		line += judgementText(v.Judgement) + violationText(v.RunViolation)
		if v.Held != nil {
			line += ", " + heldText(v.Held)
		}
		return line + tookText(v.Released()) + observedText(v.Effect, v.Kind, v.Outcome, v.Judgement)
	case *EndHoldResult:
		return fmt.Sprintf("end of holds: %d lost%s", v.Lost, tookText(v.Took))
	case *DeleteResult:
		line := fmt.Sprintf("deleted=%t incarnation %d, index %d", v.Deleted, v.Incarnation, v.Index)
		if v.Duplicate {
			line += ", duplicate"
		}
		return line
	case *VerdictResult:
		return fmt.Sprintf("verdict on %s: first=%t%s", refText(v.Ref), v.First, judgementText(v.Judgement))
	case *ModeResult:
		line := fmt.Sprintf("changed=%t", v.Changed)
		for _, ref := range v.Settled {
			line += ", settled " + refText(ref)
		}
		return line
	case *TimeoutResult:
		return fmt.Sprintf("timeout of %s: fired=%t", refText(v.Ref), v.Fired)
	case *PruneResult:
		return fmt.Sprintf("prune of %s: pruned=%t", refText(v.Ref), v.Pruned)
	case *DropResult:
		return fmt.Sprintf("dropped=%t", v.Dropped)
	case []Move:
		return fmt.Sprintf("moved from version %d, stays=%q, unchecked=%t", v[0].From, v[0].Stays, v[0].Unchecked)
	default:
		return machinetest.Describe(r)
	}
}

// heldText describes a held step.
func heldText(h *HeldView) string {
	return fmt.Sprintf("held for %s from +%s until +%s", strings.Join(h.WaitsFor, ","), h.Time.Sub(base), h.Until.Sub(base))
}

func tookText(refs []StepRef) string {
	line := ""
	for _, ref := range refs {
		line += ", took " + refText(ref)
	}
	return line
}

func refText(r StepRef) string { return fmt.Sprintf("%s#%d/%d", r.ID, r.Incarnation, r.Seq) }

func verdictText(v typesv1.Verdict) string {
	return strings.ToLower(strings.TrimPrefix(v.String(), "VERDICT_"))
}

func judgementText(judgement *typesv1.Judgement) string {
	if judgement == nil {
		return ""
	}
	text := fmt.Sprintf(" (judged by model %d, pending %d", judgement.GetModelVersion(), judgement.GetPendingVersion())
	if w := judgement.GetWithPending(); w != 0 {
		text += ", with pending " + verdictText(w)
	}
	if judgement.GetCauseSeq() != 0 {
		text += fmt.Sprintf(", where %d led to %q", judgement.GetCauseSeq(), judgement.GetCauseState())
	}
	return text + ")"
}

func violationText(v *typesv1.RunViolation) string {
	if v == nil {
		return ""
	}
	kind := strings.ToLower(strings.TrimPrefix(v.GetKind().String(), "RUN_VIOLATION_KIND_"))
	return fmt.Sprintf(" [run %s at %d, found at %d: %s]", kind, v.GetSeq(), v.GetFoundSeq(), v.GetExplanation())
}
