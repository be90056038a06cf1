package spec

import (
	"cmp"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// FromProto converts a stored message, sets the defaults and validates the result. It does not keep
// the message. The error is a *FieldError.
func FromProto(m *typesv1.Specification) (*Specification, error) {
	return fromProto(m, cmp.Or(m.GetFirstModel(), learnedModel))
}

// FromRequest is FromProto for a message that is to be applied, which may leave its model to the node.
func FromRequest(m *typesv1.Specification) (*Specification, error) {
	if LeavesModel(m) {
		return fromProto(m, typesv1.FirstModel_FIRST_MODEL_UNSPECIFIED)
	}
	return FromProto(m)
}

func fromProto(m *typesv1.Specification, model typesv1.FirstModel) (*Specification, error) {
	if m == nil {
		return nil, &FieldError{Field: "specification", Problem: "is missing", Hint: "send a specification", Kind: Malformed}
	}
	s := &Specification{
		Name:           m.GetName(),
		Description:    m.GetDescription(),
		InitialState:   m.GetInitialState(),
		OnMissingModel: m.GetOnMissingModel(),
		FirstModel:     model,
		Policy: Policy{
			DeviationStillEquivalent: m.GetErrorPolicy().GetDeviationStillEquivalent(),
			DeviationNotEquivalent:   m.GetErrorPolicy().GetDeviationNotEquivalent(),
			TransitionTimeout:        m.GetErrorPolicy().GetTransitionTimeout(),
			CoverageGap:              m.GetErrorPolicy().GetCoverageGap(),
		},
		RulePolicy:              m.GetErrorPolicy().GetRule(),
		HistoryLimit:            m.GetHistoryLimit(),
		TimeoutInTerminalStates: m.GetTimeoutInTerminalStates(),
		Transitions:             fromTransitions(m.GetTransitions()),
		Stays:                   fromStays(m.GetStays()),
		ArrivalOrder:            m.GetArrivalOrder(),
		ExactTimes:              m.GetExactTimes(),
	}
	for _, p := range m.GetParts() {
		s.Parts = append(s.Parts, Part{Name: p.GetName(), InitialState: p.GetInitialState(), Transitions: fromTransitions(p.GetTransitions()), Stays: fromStays(p.GetStays())})
	}
	var err error
	if s.CauseTimeout, err = fromDuration("cause_timeout", m.GetCauseTimeout(), formatDuration(DefaultCauseTimeout)); err != nil {
		return nil, err
	}
	if s.ClockTolerance, err = fromDuration("clock_tolerance", m.GetClockTolerance(), formatDuration(DefaultClockTolerance)); err != nil {
		return nil, err
	}
	if s.TransitionTimeout, err = fromDuration("transition_timeout", m.GetTransitionTimeout(), "never"); err != nil {
		return nil, err
	}
	if s.PruneTimeout, err = fromDuration("prune_timeout", m.GetPruneTimeout(), "never"); err != nil {
		return nil, err
	}
	if s.Prunable, err = prunableFromProto(m.GetPrunableStates()); err != nil {
		return nil, err
	}
	if err := s.rulesFromProto(m); err != nil {
		return nil, err
	}
	s.Normalize()
	if err := s.Validate(); err != nil {
		return nil, err
	}
	return s, nil
}

func fromTransitions(list []*typesv1.Transition) []Transition {
	if len(list) == 0 {
		return nil
	}
	out := make([]Transition, len(list))
	for i, t := range list {
		out[i] = Transition{From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo()}
	}
	return out
}

func toTransitions(list []Transition) []*typesv1.Transition {
	var out []*typesv1.Transition
	for _, t := range list {
		out = append(out, &typesv1.Transition{From: t.From, Action: t.Action, To: t.To})
	}
	return out
}

// fromDuration converts a positive duration; a missing one is 0. The parameter absent is for the
// hint of an error: it describes what happens without the field.
func fromDuration(field string, d *durationpb.Duration, absent string) (time.Duration, error) {
	if d == nil {
		return 0, nil
	}
	v := d.AsDuration()
	if err := d.CheckValid(); err != nil || v <= 0 || v.Truncate(time.Second) != time.Duration(d.GetSeconds())*time.Second {
		return 0, &FieldError{Field: field, Problem: fmt.Sprintf("is %ds and %dns, which is not a positive duration below 292 years", d.GetSeconds(), d.GetNanos()),
			Hint: "leave it out for " + absent, Kind: Malformed}
	}
	return v, nil
}

func prunableFromProto(p *typesv1.PrunableStates) (Prunable, error) {
	kinds := map[typesv1.PrunableStates_Kind]PrunableKind{
		typesv1.PrunableStates_KIND_UNSPECIFIED: PrunableNone,
		typesv1.PrunableStates_KIND_NONE:        PrunableNone,
		typesv1.PrunableStates_KIND_ALL:         PrunableAll,
		typesv1.PrunableStates_KIND_TERMINAL:    PrunableTerminal,
		typesv1.PrunableStates_KIND_LIST:        PrunableList,
	}
	kind, ok := kinds[p.GetKind()]
	if !ok {
		return Prunable{}, &FieldError{Field: "prunable_states", Problem: fmt.Sprintf("has the unknown kind %d", p.GetKind()),
			Hint: "use none, all, terminal or a list", Kind: Malformed}
	}
	out := Prunable{Kind: kind, States: append([]string(nil), p.GetStates()...)}
	return out, out.validate()
}

// Proto converts the specification to its stored form, which shares no memory with it. To apply it, send Request.
func (s *Specification) Proto() *typesv1.Specification {
	m := &typesv1.Specification{
		Name:           s.Name,
		Description:    s.Description,
		InitialState:   s.InitialState,
		OnMissingModel: s.OnMissingModel,
		ErrorPolicy: &typesv1.ErrorPolicy{
			Rule:                     s.RulePolicy,
			DeviationStillEquivalent: s.Policy.DeviationStillEquivalent,
			DeviationNotEquivalent:   s.Policy.DeviationNotEquivalent,
			TransitionTimeout:        s.Policy.TransitionTimeout,
		},
		HistoryLimit:            s.HistoryLimit,
		TimeoutInTerminalStates: s.TimeoutInTerminalStates,
		Transitions:             toTransitions(s.Transitions),
		Stays:                   toStays(s.Stays),
		ArrivalOrder:            s.ArrivalOrder,
		ExactTimes:              s.ExactTimes,
		PrunableStates:          &typesv1.PrunableStates{States: append([]string(nil), s.Prunable.States...)},
	}
	// Leave out defaults of fields that an earlier release did not know. Then the message of a
	// specification is the same as the one that the earlier release stored.
	if s.FirstModel != learnedModel {
		m.FirstModel = s.FirstModel
	}
	if s.Policy.CoverageGap != s.Policy.DeviationStillEquivalent {
		m.ErrorPolicy.CoverageGap = s.Policy.CoverageGap
	}
	s.rulesToProto(m)
	if s.CauseTimeout > 0 && s.CauseTimeout != DefaultCauseTimeout {
		m.CauseTimeout = durationpb.New(s.CauseTimeout)
	}
	if s.ClockTolerance > 0 && s.ClockTolerance != DefaultClockTolerance {
		m.ClockTolerance = durationpb.New(s.ClockTolerance)
	}
	for _, p := range s.Parts {
		m.Parts = append(m.Parts, &typesv1.SpecificationPart{Name: p.Name, InitialState: p.InitialState, Transitions: toTransitions(p.Transitions), Stays: toStays(p.Stays)})
	}
	if s.TransitionTimeout > 0 {
		m.TransitionTimeout = durationpb.New(s.TransitionTimeout)
	}
	if s.PruneTimeout > 0 {
		m.PruneTimeout = durationpb.New(s.PruneTimeout)
	}
	switch s.Prunable.Kind {
	case PrunableAll:
		m.PrunableStates.Kind = typesv1.PrunableStates_KIND_ALL
	case PrunableTerminal:
		m.PrunableStates.Kind = typesv1.PrunableStates_KIND_TERMINAL
	case PrunableList:
		m.PrunableStates.Kind = typesv1.PrunableStates_KIND_LIST
	default:
		m.PrunableStates.Kind = typesv1.PrunableStates_KIND_NONE
	}
	return m
}
