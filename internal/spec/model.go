package spec

import (
	"cmp"

	"google.golang.org/protobuf/proto"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A specification that names no model is its own model, unless the version that it replaces is learned. So only the node that applies it
// can choose, and a specification has two messages:
//
//   - Proto is the stored form. It always has on_missing_model, and has first_model unless the model is learned.
//   - Request is the form to apply. It has neither field if the node is to choose.
//
// So whoever applies a stored form gets its model. Go clients up to v0.8.0 send that form.

const (
	ownModel     = typesv1.FirstModel_FIRST_MODEL_SPECIFICATION
	learnedModel = typesv1.FirstModel_FIRST_MODEL_LEARNED
)

func (s *Specification) normalizeModel() {
	s.OnMissingModel = cmp.Or(s.OnMissingModel, typesv1.OnMissingModel_ON_MISSING_MODEL_LEARN)
	switch {
	case s.FirstModel != typesv1.FirstModel_FIRST_MODEL_UNSPECIFIED:
	case s.OnMissingModel == typesv1.OnMissingModel_ON_MISSING_MODEL_REJECT: // only a learned model can be missing
		s.FirstModel = learnedModel
	default:
		s.FirstModel, s.ModelByDefault = ownModel, true
	}
}

// Replacing returns the specification as a cluster stores it whose newest version is newest, which may be nil.
func (s *Specification) Replacing(newest *typesv1.Specification) *Specification {
	if !s.ModelByDefault || !isLearned(newest) {
		return s
	}
	learned := *s
	learned.FirstModel, learned.ModelByDefault = learnedModel, false
	return &learned
}

func isLearned(stored *typesv1.Specification) bool {
	return stored != nil && stored.FirstModel != ownModel
}

// Request is like Proto, but returns the message that applies the specification.
func (s *Specification) Request() *typesv1.Specification {
	m := s.Proto()
	if s.ModelByDefault {
		LeaveModel(m)
	}
	return m
}

// LeaveModel makes a message leave the choice of its model to the node.
func LeaveModel(m *typesv1.Specification) {
	m.FirstModel, m.OnMissingModel = typesv1.FirstModel_FIRST_MODEL_UNSPECIFIED, typesv1.OnMissingModel_ON_MISSING_MODEL_UNSPECIFIED
}

// LeavesModel reports whether a request leaves the choice of its model to the node.
func LeavesModel(m *typesv1.Specification) bool {
	return m != nil && m.FirstModel == typesv1.FirstModel_FIRST_MODEL_UNSPECIFIED && m.OnMissingModel == typesv1.OnMissingModel_ON_MISSING_MODEL_UNSPECIFIED
}

// ChooseModel returns the stored form of a compiled request that replaces newest, which may be nil. It does not change m. The error is a
// *FieldError, for a request that is valid only with a learned model.
func ChooseModel(m, newest *typesv1.Specification) (*typesv1.Specification, error) {
	if !LeavesModel(m) {
		return m, nil
	}
	m = proto.CloneOf(m)
	m.OnMissingModel = typesv1.OnMissingModel_ON_MISSING_MODEL_LEARN
	if isLearned(newest) {
		return m, nil
	}
	m.FirstModel = ownModel
	_, err := FromProto(m)
	return m, err
}
