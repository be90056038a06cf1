// Package spec holds specifications: a labelled transition system together with
// the rules for the instances that follow it (timeouts, pruning, what to do about
// deviations). It reads and writes them as YAML and as protobuf messages, checks
// names and limits, and looks for likely mistakes.
//
// Values are plain data. Nothing here is safe for concurrent mutation; reading a
// Specification from many goroutines is safe.
package spec

import (
	"cmp"
	"fmt"
	"time"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Transition is one element of a transition relation. It is comparable and is
// used for models too; a model's initialisation has an empty From and the action
// Initialisation.
type Transition struct {
	From, Action, To string
}

// String returns the transition in the form for users.
func (t Transition) String() string {
	from := t.From
	if from == "" && t.Action == Initialisation {
		from = "nil"
	}
	return from + " --[" + t.Action + "]-> " + t.To
}

// PrunableKind selects the implementation states in which an instance may be pruned.
type PrunableKind int

const (
	// PrunableNone forbids pruning; it is the default.
	PrunableNone PrunableKind = iota
	// PrunableAll allows pruning in every state.
	PrunableAll
	// PrunableTerminal allows pruning in terminal states.
	PrunableTerminal
	// PrunableList allows pruning in the states that are listed.
	PrunableList
)

// Prunable selects the implementation states in which an instance may be pruned.
type Prunable struct {
	Kind PrunableKind
	// States are the states of PrunableList, in the order of their declaration;
	// nil for every other kind. They are states of the implementation, which need
	// not be states of the specification.
	States []string
}

// Policy states which deviations and timeouts Spex marks as rejected. It stores a rejected step
// nevertheless. Unspecified fields mean the defaults, which Normalize sets.
type Policy struct {
	// DeviationStillEquivalent applies to deviations to which neither DeviationNotEquivalent nor
	// CoverageGap applies. The default is accept.
	DeviationStillEquivalent typesv1.ErrorAction
	// DeviationNotEquivalent applies to steps that the specification forbids. The default is
	// reject.
	DeviationNotEquivalent typesv1.ErrorAction
	// TransitionTimeout applies to timeouts of instances. The default is reject.
	TransitionTimeout typesv1.ErrorAction
	// CoverageGap applies to steps that the specification allows and the model has not seen. The
	// default is the value of DeviationStillEquivalent.
	CoverageGap typesv1.ErrorAction
}

// DefaultPolicy returns the policy of a specification that has none.
func DefaultPolicy() Policy {
	return Policy{
		DeviationStillEquivalent: typesv1.ErrorAction_ERROR_ACTION_ACCEPT,
		DeviationNotEquivalent:   typesv1.ErrorAction_ERROR_ACTION_REJECT,
		TransitionTimeout:        typesv1.ErrorAction_ERROR_ACTION_REJECT,
		CoverageGap:              typesv1.ErrorAction_ERROR_ACTION_ACCEPT,
	}
}

// Specification is a labelled transition system with the rules for its instances. Parse and
// FromProto return it normalised and valid. Code that builds one itself must call Normalize and
// Validate.
type Specification struct {
	// Name identifies the specification in its namespace.
	Name string
	// InitialState is the state in which the specification begins. If it is empty, Normalize sets
	// it to the source of the first transition, so it stays empty only without transitions.
	InitialState string
	// Transitions are in the order of their declaration, without duplicates.
	Transitions []Transition
	// Parts run side by side. With parts, Transitions and InitialState are those of all parts
	// together: Normalize computes them if they are not given. The name of a combined state
	// consists of the states of the parts, joined by ", ". Parts is empty for a specification
	// that is written as one system.
	Parts []Part
	// CauseTimeout is how long a step waits for the steps that it follows from; 0 means DefaultCauseTimeout.
	CauseTimeout time.Duration
	// TransitionTimeout is how long an instance may stay in a state; 0 means forever.
	TransitionTimeout time.Duration
	// TimeoutInTerminalStates also enables timeouts in states that no step of the implementation
	// model leaves. Without it, an instance may stay in such a state forever.
	TimeoutInTerminalStates bool
	// PruneTimeout is how old the last step of an instance must be before it may be pruned; 0 means never.
	PruneTimeout time.Duration
	// Prunable selects the states in which an instance may be pruned.
	Prunable Prunable
	// OnMissingModel states what happens when there is no model yet; unspecified means learn.
	OnMissingModel typesv1.OnMissingModel
	// FirstModel states what the model begins with. The default is the specification itself.
	FirstModel typesv1.FirstModel
	// ModelByDefault is set by Normalize if nobody has named a model. A cluster then keeps a learned one: see Request.
	ModelByDefault bool
	// Policy states which deviations and timeouts are rejected.
	Policy Policy
	// HistoryLimit is how many steps of an instance are kept; 0 means DefaultHistoryLimit.
	HistoryLimit uint32
	// Description is for people.
	Description string
	// Timeouts has how long an instance may stay in a state, from the step that entered it; 0 means forever. For these states it
	// replaces TransitionTimeout.
	Timeouts map[string]time.Duration
	// Data has the types of the fields that rules read, of steps and of metadata.
	Data map[string]typesv1.DataType
	// Rules are in the order of their declaration.
	Rules []Rule
	// RulePolicy is on_error.rule, for steps that break a rule and for deadlines of rules that pass. The default is reject, which
	// Normalize writes as 0.
	RulePolicy typesv1.ErrorAction
	// Stays are the actions that keep the state. Normalize puts their loops at the end of Transitions. With parts, each part has
	// its own.
	Stays []Stay
	// ClockTolerance is how far the clocks of the programs that report one instance may differ. The default is
	// DefaultClockTolerance, which Normalize writes as 0.
	ClockTolerance time.Duration
	// ArrivalOrder is clock_tolerance: any. Steps are then judged in the order in which they arrive, whatever their event times.
	// ClockTolerance must be 0 with it.
	ArrivalOrder bool
	// ExactTimes is event_times: exact. The programs take the event time of a step while they hold its row, so Spex does not swap
	// close steps. ArrivalOrder must be false with it.
	ExactTimes bool
}

// Normalize replaces every value that means "the default" by the default itself, so that two
// specifications with the same meaning are equal.
func (s *Specification) Normalize() {
	s.normalizeParts()
	s.normalizeRules()
	s.InitialState, s.Transitions = normalizeSystem(s.InitialState, s.Transitions, s.Stays)
	if len(s.Transitions) == 0 {
		s.Transitions = nil
	}
	if s.Prunable.Kind != PrunableList {
		s.Prunable.States = nil
	}
	s.normalizeModel()
	def := DefaultPolicy()
	for _, f := range []struct{ field, def *typesv1.ErrorAction }{
		{&s.Policy.DeviationStillEquivalent, &def.DeviationStillEquivalent},
		{&s.Policy.DeviationNotEquivalent, &def.DeviationNotEquivalent},
		{&s.Policy.TransitionTimeout, &def.TransitionTimeout},
	} {
		if *f.field == typesv1.ErrorAction_ERROR_ACTION_UNSPECIFIED {
			*f.field = *f.def
		}
	}
	if s.Policy.CoverageGap == typesv1.ErrorAction_ERROR_ACTION_UNSPECIFIED {
		s.Policy.CoverageGap = s.Policy.DeviationStillEquivalent
	}
	if s.HistoryLimit == 0 {
		s.HistoryLimit = DefaultHistoryLimit
	}
	if s.CauseTimeout == 0 {
		s.CauseTimeout = DefaultCauseTimeout
	}
	if s.ClockTolerance == DefaultClockTolerance && !s.ArrivalOrder {
		s.ClockTolerance = 0
	}
}

// Validate checks every field against its form and limit. The error is a
// *FieldError for the first field that is wrong.
func (s *Specification) Validate() error {
	if err := CheckSpecName("name", s.Name); err != nil {
		return err
	}
	if err := s.validateParts(); err != nil {
		return err
	}
	if len(s.Transitions) > MaxTransitions {
		return &FieldError{Field: "transitions", Problem: fmt.Sprintf("are %d, the limit is %d", len(s.Transitions), MaxTransitions),
			Hint: "split the specification", Kind: Limit}
	}
	if s.InitialState != "" {
		if err := CheckState("initial_state", s.InitialState); err != nil {
			return err
		}
	} else if len(s.Transitions) > 0 {
		return &FieldError{Field: "initial_state", Problem: "is empty", Hint: "name the state in which instances begin", Kind: Malformed}
	}
	if err := checkTransitions("transitions", s.Transitions); err != nil {
		return err
	}
	return cmp.Or(checkStays("stays", s.InitialState, s.Transitions, s.Stays), s.validateSettings(), checkLongText("description", s.Description), s.validateTimeouts(), s.validateData(), s.validateRules())
}

// checkTransitions checks each transition of a list, and that the list does not repeat any.
func checkTransitions(field string, list []Transition) error {
	seen := make(map[Transition]int, len(list))
	for i, t := range list {
		at := fmt.Sprintf("%s[%d]", field, i)
		if err := checkTransition(at, t); err != nil {
			return err
		}
		if first, dup := seen[t]; dup {
			return &FieldError{Field: at, Problem: fmt.Sprintf("repeats transitions[%d] (%s)", first, t), Hint: "remove one of them", Kind: Malformed}
		}
		seen[t] = i
	}
	return nil
}

// checkTransition checks the three names of a transition of a specification.
func checkTransition(field string, t Transition) error {
	if err := CheckState(field+".from", t.From); err != nil {
		return err
	}
	if err := CheckAction(field+".action", t.Action); err != nil {
		return err
	}
	return CheckState(field+".to", t.To)
}

// validateSettings checks the fields that apply to all states and steps.
func (s *Specification) validateSettings() error {
	for _, d := range []struct {
		field string
		value time.Duration
	}{{"transition_timeout", s.TransitionTimeout}, {"prune_timeout", s.PruneTimeout}} {
		if d.value < 0 {
			return &FieldError{Field: d.field, Problem: fmt.Sprintf("is %v", d.value), Hint: "give a positive duration, or infinity", Kind: Malformed}
		}
	}
	if s.CauseTimeout != 0 {
		if err := checkCauseTimeout(s.CauseTimeout); err != nil {
			return err
		}
	}
	if err := cmp.Or(s.validateClockTolerance(), s.validateEventTimes()); err != nil {
		return err
	}
	if err := s.Prunable.validate(); err != nil {
		return err
	}
	if _, ok := typesv1.OnMissingModel_name[int32(s.OnMissingModel)]; !ok {
		return &FieldError{Field: "on_missing_model", Problem: fmt.Sprintf("has the unknown value %d", s.OnMissingModel), Hint: "use learn or reject", Kind: Malformed}
	}
	if _, ok := typesv1.FirstModel_name[int32(s.FirstModel)]; !ok {
		return &FieldError{Field: "model", Problem: fmt.Sprintf("has the unknown value %d", s.FirstModel), Hint: "use specification or learned", Kind: Malformed}
	}
	if s.FirstModel == ownModel && len(s.Transitions) == 0 {
		return malformed("transitions", "are missing, so every step would be forbidden", "add transitions, or write model: learned")
	}
	for _, a := range []struct {
		field string
		value typesv1.ErrorAction
	}{
		{"on_error.deviation_still_equivalent", s.Policy.DeviationStillEquivalent},
		{"on_error.deviation_not_equivalent", s.Policy.DeviationNotEquivalent},
		{"on_error.transition_timeout", s.Policy.TransitionTimeout},
		{"on_error.coverage_gap", s.Policy.CoverageGap},
		{"on_error.rule", s.RulePolicy},
	} {
		if _, ok := typesv1.ErrorAction_name[int32(a.value)]; !ok {
			return &FieldError{Field: a.field, Problem: fmt.Sprintf("has the unknown value %d", a.value), Hint: "use accept or reject", Kind: Malformed}
		}
	}
	if s.HistoryLimit > MaxHistoryLimit {
		return &FieldError{Field: "history_limit", Problem: fmt.Sprintf("is %d, the limit is %d", s.HistoryLimit, MaxHistoryLimit),
			Hint: "keep fewer steps; count and sequence numbers go on in any case", Kind: Limit}
	}
	return nil
}

const causeTimeoutHint = "give the time that a step waits for the steps that it follows from, for example 30m or 2d"

// checkCauseTimeout checks a cause_timeout that the specification gives. It must be finite, since a
// held step must be taken at some time.
func checkCauseTimeout(d time.Duration) error {
	const field = "cause_timeout"
	switch {
	case d == 0:
		return &FieldError{Field: field, Problem: "is " + infinity, Hint: causeTimeoutHint, Kind: Malformed}
	case d < 0:
		return &FieldError{Field: field, Problem: fmt.Sprintf("is %v", d), Hint: causeTimeoutHint, Kind: Malformed}
	case d > MaxCauseTimeout:
		return &FieldError{Field: field, Problem: fmt.Sprintf("is %s, the limit is %s", formatDuration(d), formatDuration(MaxCauseTimeout)), Hint: causeTimeoutHint, Kind: Limit}
	}
	return nil
}

// validate checks the kind and the listed states.
func (p Prunable) validate() error {
	const field = "prunable_states"
	if p.Kind < PrunableNone || p.Kind > PrunableList {
		return &FieldError{Field: field, Problem: fmt.Sprintf("has the unknown kind %d", p.Kind), Hint: "use none, all, terminal or a list", Kind: Malformed}
	}
	if p.Kind != PrunableList {
		if len(p.States) > 0 {
			return &FieldError{Field: field, Problem: "lists states together with a keyword", Hint: "use none, all, terminal or a list", Kind: Malformed}
		}
		return nil
	}
	if len(p.States) == 0 {
		return &FieldError{Field: field, Problem: "is an empty list", Hint: "write none", Kind: Malformed}
	}
	if len(p.States) > MaxTransitions {
		return &FieldError{Field: field, Problem: fmt.Sprintf("lists %d states, the limit is %d", len(p.States), MaxTransitions), Hint: "use all or terminal", Kind: Limit}
	}
	seen := make(map[string]bool, len(p.States))
	for i, v := range p.States {
		if err := CheckState(fmt.Sprintf("%s[%d]", field, i), v); err != nil {
			return err
		}
		if seen[v] {
			return &FieldError{Field: fmt.Sprintf("%s[%d]", field, i), Problem: fmt.Sprintf("repeats %s", quote(v)), Hint: "remove one of them", Kind: Malformed}
		}
		seen[v] = true
	}
	return nil
}

// States returns all states in the order of their first mention: the initial
// state first when no transition names it, then transition by transition.
func (s *Specification) States() []string {
	var states []string
	seen := make(map[string]bool, len(s.Transitions)+1)
	add := func(v string) {
		if v != "" && !seen[v] {
			seen[v] = true
			states = append(states, v)
		}
	}
	if !s.mentions(s.InitialState) {
		add(s.InitialState)
	}
	for _, t := range s.Transitions {
		add(t.From)
		add(t.To)
	}
	return states
}

// mentions reports whether a transition starts or ends in the state.
func (s *Specification) mentions(state string) bool {
	for _, t := range s.Transitions {
		if t.From == state || t.To == state {
			return true
		}
	}
	return false
}

// Terminal returns the states that none of the Moves leaves, in the order of States.
func (s *Specification) Terminal() []string {
	busy := make(map[string]bool, len(s.Transitions))
	for _, t := range s.Moves() {
		busy[t.From] = true
	}
	var terminal []string
	for _, v := range s.States() {
		if !busy[v] {
			terminal = append(terminal, v)
		}
	}
	return terminal
}
