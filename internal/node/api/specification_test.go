package api

import (
	"errors"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A node that does not know an operation would stop at an entry with it.
func TestARuleNeedsTheLevelOfItsOperations(t *testing.T) {
	for op, since := range feature.Operations() {
		s := &typesv1.Specification{Rules: []*typesv1.Rule{{Program: []*typesv1.Instruction{{Op: op}}}}}
		below, from := CheckFeatures(catalog.Cluster{FeatureLevel: since - 1}, s), CheckFeatures(catalog.Cluster{FeatureLevel: since}, s)
		if refusal.ReasonOf(below) != typesv1.Reason_REASON_FEATURE_LEVEL || from != nil {
			t.Errorf("%s: %v below its level, %v from it on", op, below, from)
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
