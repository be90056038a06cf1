package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/tape"
	"github.com/spexio/spex/internal/verdict/timeline"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A recordedStep is a command that a shard has answered with a step, and its instance after the entry.
type recordedStep struct {
	command  *statev1.Command
	instance *judge.Instance
	spec     *judge.SpecVersionState
	before   recordBefore
}

// recordBefore is what was true of a record before an entry.
type recordBefore struct {
	inSegments bool
	// heir is the version to which its instance was due to move, or nil.
	heir *judge.SpecVersionState
}

// recordedCases are the cases that the kind of a command does not show.
var recordedCases = map[string]func(recordedStep) bool{
	"a swap of close steps":            func(s recordedStep) bool { return hasSwap(s.instance) },
	"a mark of a missing step":         func(s recordedStep) bool { return len(s.instance.Missing) > 0 },
	"a step during a rollout":          func(s recordedStep) bool { return s.spec.Definition.GetRollout() != nil },
	"a linked command":                 func(s recordedStep) bool { return s.command.GetNeedsLink() != 0 },
	"a step of an instance in pieces":  func(s recordedStep) bool { return s.before.inSegments },
	"a possible deviation":             func(s recordedStep) bool { return len(s.instance.Possible.GetDeviations()) > 0 },
	"an undecided fault":               func(s recordedStep) bool { return hasEvidence(s.instance, isUndecided) },
	"a step after a lost commit":       func(s recordedStep) bool { return slices.ContainsFunc(s.instance.Missing, isUndone) },
	"a deferred move to an heir":       func(s recordedStep) bool { return s.before.heir != nil && s.before.heir == s.spec },
	"a beginning with an action":       func(s recordedStep) bool { return hasEvidence(s.instance, hasRecordAction) },
	"a repeated state":                 func(s recordedStep) bool { return hasEvidence(s.instance, hasRepeats) },
	"a step that names its stream":     func(s recordedStep) bool { return hasEvidence(s.instance, hasStream) },
	"a mark of an awaited cause":       func(s recordedStep) bool { return slices.ContainsFunc(s.instance.Missing, isAwaited) },
	"values of a possible deviation":   func(s recordedStep) bool { return slices.ContainsFunc(s.instance.PossibleDeviations(), hasValues) },
	"a rule that is listed elsewhere":  func(s recordedStep) bool { return s.instance.Rules.GetListedElsewhere() != 0 },
	"a step after a cleared deviation": func(s recordedStep) bool { return s.spec.Cleared.Len() > 0 },
}

func hasSwap(in *judge.Instance) bool {
	for seq := in.Seq; seq > 0 && in.History.Has(seq); seq-- {
		if in.History.At(seq).Choice()&timeline.Overtaken != 0 {
			return true
		}
	}
	return false
}

// hasEvidence reports whether the rare evidence of some step in the history has a property.
func hasEvidence(in *judge.Instance, holds func(*statev1.RareEvidence) bool) bool {
	for seq := in.Seq; seq > 0 && in.History.Has(seq); seq-- {
		if holds(in.History.At(seq).Extra) {
			return true
		}
	}
	return false
}

func isUndecided(e *statev1.RareEvidence) bool     { return len(e.GetUndecided()) > 0 }
func hasRecordAction(e *statev1.RareEvidence) bool { return e.GetRecordAction() != "" }
func hasRepeats(e *statev1.RareEvidence) bool      { return len(e.GetRepeatedAt()) > 0 }
func hasStream(e *statev1.RareEvidence) bool       { return e.GetStream() != 0 }

func isUndone(mark *statev1.MissingStep) bool  { return mark.GetUndone() != nil }
func isAwaited(mark *statev1.MissingStep) bool { return mark.GetHeldFor() }

func hasValues(d *typesv1.PossibleDeviation) bool { return len(d.GetFindings()) > 0 }

func TestReleasedEntriesHaveTheRareCases(t *testing.T) {
	long.InGate(t)
	r, err := tape.Load(fmt.Sprintf("testdata/released/level-%d.gob.gz", feature.Released))
	if err != nil {
		t.Fatal(err)
	}
	steps := map[string]int{}
	for _, tp := range r.Tapes {
		if !tp.Catalog {
			countRecordedCases(t, tp, steps)
		}
	}
	t.Logf("steps by case: %v", steps)
	for name := range recordedCases {
		if steps[name] == 0 {
			t.Errorf("the recording of %s lacks %s: add a test that has one to those that .ci/record runs", r.Release, name)
		}
	}
}

// countRecordedCases plays the tape of a shard, and adds the steps of each case to steps. The shard has no cache, so unlike that of
// TestReleasedEntriesReachTheSameStates it cuts long instances into pieces. It must reach the same states with them.
func countRecordedCases(t *testing.T, tp tape.Tape, steps map[string]int) {
	s := NewShard()
	s.SetCacheBytes(0)
	if err := s.Restore(bytes.NewReader(tp.Start)); err != nil {
		t.Fatal(err)
	}
	for _, e := range tp.Entries {
		entry := &statev1.Entry{}
		if err := proto.Unmarshal(e.Data, entry); err != nil {
			t.Fatal(err)
		}
		before := make([]recordBefore, len(entry.Commands))
		for i, cmd := range entry.Commands {
			if rec := s.records.Peek(machine.KeyOf(identifierOf(cmd))); rec != nil {
				before[i] = recordBefore{inSegments: recordstore.HasSegments(rec), heir: s.lazyMigrator().dueSuccessor(rec)}
			}
		}
		results, err := s.Apply(e.Index, e.Data)
		if err != nil {
			t.Fatal(err)
		}
		if s.records.Format == recordstore.FormatWithSegments {
			if _, sum, err := s.StateHash(); err != nil || !bytes.HasPrefix(sum[:], e.State) {
				t.Fatalf("with pieces, entry %d of the test %s leads to another state than in the release: %v", e.Index, tp.Test, err)
			}
		}
		for i, res := range results {
			result, isStep := res.Value.(*StepResult)
			if !isStep {
				continue
			}
			in := s.records.Peek(result.Ref.Key).Instance()
			if in == nil {
				continue
			}
			for name, holds := range recordedCases {
				if holds(recordedStep{entry.Commands[i], in, s.judge.Spec(in.Spec), before[i]}) {
					steps[name]++
				}
			}
		}
	}
}
