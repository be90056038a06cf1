package api

import (
	"errors"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// TestNewFieldsNeedTheirFeatureLevel: nodes of an earlier release would stop at an entry with them.
func TestNewFieldsNeedTheirFeatureLevel(t *testing.T) {
	for _, tt := range []struct {
		spec  *typesv1.Specification
		since uint32
	}{
		{&typesv1.Specification{}, 0},
		{&typesv1.Specification{FirstModel: typesv1.FirstModel_FIRST_MODEL_SPECIFICATION}, 2},
		{&typesv1.Specification{ErrorPolicy: &typesv1.ErrorPolicy{CoverageGap: typesv1.ErrorAction_ERROR_ACTION_ACCEPT}}, 2},
		{&typesv1.Specification{Parts: []*typesv1.SpecificationPart{{Name: "p"}}}, 3},
		{&typesv1.Specification{CauseTimeout: durationpb.New(time.Minute)}, 3},
		{&typesv1.Specification{CauseTimeout: durationpb.New(time.Minute), FirstModel: typesv1.FirstModel_FIRST_MODEL_SPECIFICATION}, 3},
		{&typesv1.Specification{Rules: []*typesv1.Rule{{Program: []*typesv1.Instruction{{Op: "when"}}}}}, 9},
		{&typesv1.Specification{Rules: []*typesv1.Rule{{Program: []*typesv1.Instruction{{Op: "state"}}}}}, 9},
		{&typesv1.Specification{Stays: []*typesv1.Stay{{}}}, 9},
		{&typesv1.Specification{Parts: []*typesv1.SpecificationPart{{Stays: []*typesv1.Stay{{}}}}}, 9},
		{&typesv1.Specification{ClockTolerance: durationpb.New(time.Minute)}, 10},
		{&typesv1.Specification{ArrivalOrder: true}, 10},
		{&typesv1.Specification{ExactTimes: true}, 12},
	} {
		for level := range uint32(feature.Newest + 1) {
			err := CheckFeatures(catalog.Cluster{FeatureLevel: level}, tt.spec)
			if refused := refusal.ReasonOf(err) == typesv1.Reason_REASON_FEATURE_LEVEL; refused != (level < tt.since) || !refused && err != nil {
				t.Errorf("%v at level %d: %v", tt.spec, level, err)
			}
		}
	}
}

// TestFieldsOfANewerReleaseAreRefused: what a server cannot read it must not leave out.
func TestFieldsOfANewerReleaseAreRefused(t *testing.T) {
	unknown := protowire.AppendVarint(protowire.AppendTag(nil, 1023, protowire.VarintType), 1)
	known, root, policy := &typesv1.Specification{Name: "o"}, &typesv1.Specification{Name: "o"}, &typesv1.Specification{Name: "o", ErrorPolicy: &typesv1.ErrorPolicy{}}
	part := &typesv1.Specification{Name: "o", Parts: []*typesv1.SpecificationPart{{Name: "p"}}}
	part.GetParts()[0].ProtoReflect().SetUnknown(unknown)
	root.ProtoReflect().SetUnknown(unknown)
	policy.GetErrorPolicy().ProtoReflect().SetUnknown(unknown)
	if err := CheckKnown(known); err != nil {
		t.Error(err)
	}
	for _, s := range []*typesv1.Specification{root, policy, part} {
		var e *refusal.Error
		if err := CheckKnown(s); !errors.As(err, &e) || e.Reason != typesv1.Reason_REASON_FEATURE_LEVEL {
			t.Errorf("got %v", err)
		}
	}
}
