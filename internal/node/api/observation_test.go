package api

import (
	"strings"
	"testing"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/testkit/filled"
	"github.com/spexio/spex/internal/wire/protocol"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestFieldsOfAnObservationMustGoTogether(t *testing.T) {
	at := &typesv1.Position{Source: "log"}
	for says, r := range map[string]*spexv1.TransitionRequest{
		"and so is to_state":             {Adopt: true, Spec: "job"},
		"resync is set together":         {Snapshot: true, Resync: true, ToState: "on", Spec: "job"},
		"together with adopt":            {Adopt: true, SkipUnknown: true, ToState: "on", Spec: "job"},
		"empty although snapshot is set": {Snapshot: true, Spec: "job"},
		"together with expected_seq":     {ToState: "on", Position: at, ExpectedSeq: 2},
	} {
		r.Id, r.RequestId = "x", "r"
		if err := CheckTransition(r, nil); err == nil || !strings.Contains(strings.ReplaceAll(err.Error(), ": ", " "), says) {
			t.Errorf("got %v, want %q", err, says)
		}
	}
}

// The test follows the schema: no field of an observation may reach a shard below its feature level, or get lost on its way there.
func TestEveryFieldOfAnObservationNeedsItsLevel(t *testing.T) {
	fields := (&spexv1.TransitionRequest{}).ProtoReflect().Descriptor().Fields()
	for i := fields.ByName("from_state").Index(); i < fields.Len(); i++ {
		r := &spexv1.TransitionRequest{Action: "go", ToState: "on"}
		if name := fields.Get(i).Name(); name == "sender" || name == "trace_id" || name == "transaction" {
			continue // see TestProvenanceIsDroppedBelowItsLevel
		}
		if name := fields.Get(i).Name(); name == "version" || name == "process" {
			continue // see TestVersionAndProcessNeedTheirLevel
		}
		filled.Field(r, fields.Get(i), "text")
		level := uint32(feature.Rules)
		if r.Reading != nil {
			level = feature.SeveralStreams // that of its newest field
		} else if r.Past != nil {
			level = feature.FinalAction // that of its newest field
		} else if protocol.AboutRows(r) {
			level = feature.Past
		}
		below, from := CheckStep(catalog.Cluster{FeatureLevel: level - 1}, r), CheckStep(catalog.Cluster{FeatureLevel: level}, r)
		if refusal.ReasonOf(below) != typesv1.Reason_REASON_FEATURE_LEVEL || from != nil || StepCommand(r, nil).GetStep().GetObservation() == nil {
			t.Errorf("%s: %v below the level, %v from it on", fields.Get(i).Name(), below, from)
		}
	}
}

func TestProvenanceIsDroppedBelowItsLevel(t *testing.T) {
	for _, r := range []*spexv1.TransitionRequest{{Sender: &typesv1.Sender{Release: "1"}}, {TraceId: "t"}, {Transaction: &typesv1.Transaction{Id: "7"}}} {
		r.Action, r.ToState = "go", "on"
		for _, level := range []uint32{feature.Senders, feature.Senders - 1} {
			err := CheckStep(catalog.Cluster{FeatureLevel: level}, r)
			stamp := StepCommand(r, nil).GetStep().GetStamp()
			if err != nil || (stamp != "") != (level == feature.Senders) {
				t.Errorf("level %d: stamp %q, %v", level, stamp, err)
			}
		}
	}
}

func TestAReadingNeedsTheLevelOfItsFields(t *testing.T) {
	for reading, level := range map[*typesv1.Reading]uint32{
		{Mapping: 1}:                  feature.Readings,
		{Mapping: 1, Database: 7}:     feature.Order,
		{Mapping: 1, CommitTime: 7}:   feature.Order,
		{Mapping: 1, RowTime: 7}:      feature.Proof,
		{Mapping: 1, FallbackTime: 7}: feature.Proof,
		{Mapping: 1, Outbox: 7}:       feature.LostCommits,
		{Mapping: 1, Round: 7}:        feature.LostCommits,
		{Mapping: 1, OtherSources: 1}: feature.LostCommits,
		{Mapping: 1, Deletion: true}:  feature.Purges,
		{FinishedIn: []string{"a"}}:   feature.Purges,
		{Mapping: 1, Skipped: true}:   feature.AllHoles,
	} {
		r := &spexv1.TransitionRequest{Action: "go", Reading: reading}
		below, from := CheckStep(catalog.Cluster{FeatureLevel: level - 1}, r), CheckStep(catalog.Cluster{FeatureLevel: level}, r)
		if refusal.ReasonOf(below) != typesv1.Reason_REASON_FEATURE_LEVEL || from != nil {
			t.Errorf("%v: %v below the level, %v from it on", reading, below, from)
		}
	}
}

func TestAPastNeedsTheLevelOfItsFields(t *testing.T) {
	for past, level := range map[*typesv1.Past]uint32{{More: true}: feature.Past, {FinalAction: "commit"}: feature.FinalAction} {
		r := &spexv1.TransitionRequest{Action: "go", Past: past}
		below, from := CheckStep(catalog.Cluster{FeatureLevel: level - 1}, r), CheckStep(catalog.Cluster{FeatureLevel: level}, r)
		if refusal.ReasonOf(below) != typesv1.Reason_REASON_FEATURE_LEVEL || from != nil {
			t.Errorf("%v: %v below the level, %v from it on", past, below, from)
		}
	}
}
