package query

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"cel.dev/cel-go/cel"
	celast "cel.dev/cel-go/common/ast"
	celcost "cel.dev/cel-go/common/cost"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/interpreter"

	"github.com/spexio/spex/internal/verdict/celduration"
	"github.com/spexio/spex/internal/verdict/sieve"
)

// Limits of an expression.
const (
	// MaxBytes bounds the text of an expression.
	MaxBytes = 4 << 10
	// MaxNodes bounds the number of operators, names and values in an expression.
	MaxNodes = 2000
	// MaxNesting bounds how deeply the parts of an expression are nested.
	MaxNesting = 40
	// MaxLoops bounds how deeply all, exists and exists_one are nested.
	MaxLoops = 2
	// MaxCost bounds the cost of one evaluation. A comparison costs about 1, a string 1 for
	// each 10 bytes that are read, and a pattern its size for each 4 bytes. An evaluation at
	// the limit takes some hundredths of a second.
	MaxCost = 100_000
)

// Instance has the values of one instance that an expression can use.
type Instance struct {
	ID          string
	Spec        string
	SpecVersion uint64
	State       string
	Seq         uint64
	Meta        map[string]string
	Created     time.Time
	Updated     time.Time
	// Age is the time since the last step, never below 0.
	Age time.Duration
	// EventTime is when the last step happened, and EventAge the time since then, never below 0. Without HasEventTime they are
	// Updated and Age.
	EventTime    time.Time
	EventAge     time.Duration
	HasEventTime bool
	OffModel     bool
	// Awaiting is the number of steps without a verdict.
	Awaiting uint32
	// Held is the number of steps that wait for the steps that they follow from.
	Held int
	// Terminal is set when neither the specification nor the model continues from the state.
	Terminal bool
	// Conformance is the worst one of the steps: "ok", "unchecked", "new", "pending", "unclear" or "forbidden".
	Conformance string
	// TimedOut is set from a timeout until the next step.
	TimedOut bool
	// Lost is the number of held steps that could not be applied.
	Lost int
	// BrokenRules, OverdueRules and UncheckedRules name the rules that a step broke, whose deadline the instance missed,
	// and that could not be checked.
	BrokenRules, OverdueRules, UncheckedRules []string
	// Overdue is set while a step has not come whose deadline has passed, by a rule or by a timeout.
	Overdue bool
	// OrderUnknown is set if the instance deviates only by event times that are too close to trust.
	OrderUnknown bool
	// LacksStep is set if the instance is not fully checked, since a step is missing or came too late.
	LacksStep bool
	// LostCommit is set if the database of an outbox has lost a step of the instance.
	LostCommit bool
	// StateUnknown is set while a missing step may have led the instance to another state.
	StateUnknown bool
	// ImpossibleTime is set if a step has opened or closed a deadline with an event time that cannot be true.
	ImpossibleTime bool
	// PossibleDeviations has the ids of the lines of its possible deviations.
	PossibleDeviations []string
}

// variable is a name that expressions can use.
type variable struct {
	name  string
	kind  *cel.Type
	value func(*Instance) ref.Val
}

var variables = []variable{
	{"id", cel.StringType, func(i *Instance) ref.Val { return types.String(i.ID) }},
	{"spec", cel.StringType, func(i *Instance) ref.Val { return types.String(i.Spec) }},
	// Unsigned numbers would need literals like 5u, so these numbers are signed: none of them
	// comes near 2^63.
	{"spec_version", cel.IntType, func(i *Instance) ref.Val { return types.Int(i.SpecVersion) }},
	{"state", cel.StringType, func(i *Instance) ref.Val { return types.String(i.State) }},
	{"seq", cel.IntType, func(i *Instance) ref.Val { return types.Int(i.Seq) }},
	{"meta", cel.MapType(cel.StringType, cel.StringType), func(i *Instance) ref.Val {
		return types.NewStringStringMap(types.DefaultTypeAdapter, i.Meta)
	}},
	{"created", cel.TimestampType, func(i *Instance) ref.Val { return types.Timestamp{Time: i.Created} }},
	{"updated", cel.TimestampType, func(i *Instance) ref.Val { return types.Timestamp{Time: i.Updated} }},
	{"age", cel.DurationType, func(i *Instance) ref.Val { return types.Duration{Duration: i.Age} }},
	{"event_time", cel.TimestampType, func(i *Instance) ref.Val { return types.Timestamp{Time: i.EventTime} }},
	{"event_age", cel.DurationType, func(i *Instance) ref.Val { return types.Duration{Duration: i.EventAge} }},
	{"has_event_time", cel.BoolType, func(i *Instance) ref.Val { return types.Bool(i.HasEventTime) }},
	{"conformance", cel.StringType, func(i *Instance) ref.Val { return types.String(i.Conformance) }},
	{"timed_out", cel.BoolType, func(i *Instance) ref.Val { return types.Bool(i.TimedOut) }},
	{"overdue", cel.BoolType, func(i *Instance) ref.Val { return types.Bool(i.Overdue) }},
	{"broken_rules", cel.ListType(cel.StringType), func(i *Instance) ref.Val { return listOf(i.BrokenRules) }},
	{"overdue_rules", cel.ListType(cel.StringType), func(i *Instance) ref.Val { return listOf(i.OverdueRules) }},
	{"unchecked_rules", cel.ListType(cel.StringType), func(i *Instance) ref.Val { return listOf(i.UncheckedRules) }},
	{"order_unknown", cel.BoolType, func(i *Instance) ref.Val { return types.Bool(i.OrderUnknown) }},
	{"lacks_step", cel.BoolType, func(i *Instance) ref.Val { return types.Bool(i.LacksStep) }},
	{"lost_commit", cel.BoolType, func(i *Instance) ref.Val { return types.Bool(i.LostCommit) }},
	{"state_unknown", cel.BoolType, func(i *Instance) ref.Val { return types.Bool(i.StateUnknown) }},
	{"possible_deviations", cel.ListType(cel.StringType), func(i *Instance) ref.Val { return listOf(i.PossibleDeviations) }},
	{"impossible_time", cel.BoolType, func(i *Instance) ref.Val { return types.Bool(i.ImpossibleTime) }},
	{"lost", cel.IntType, func(i *Instance) ref.Val { return types.Int(i.Lost) }},
	{"off_model", cel.BoolType, func(i *Instance) ref.Val { return types.Bool(i.OffModel) }},
	{"awaiting", cel.IntType, func(i *Instance) ref.Val { return types.Int(i.Awaiting) }},
	{"held", cel.IntType, func(i *Instance) ref.Val { return types.Int(i.Held) }},
	{"terminal", cel.BoolType, func(i *Instance) ref.Val { return types.Bool(i.Terminal) }},
}

func listOf(names []string) ref.Val { return types.NewStringList(types.DefaultTypeAdapter, names) }

// Names lists the names that an expression can use.
func Names() []string {
	names := make([]string, len(variables))
	for i, v := range variables {
		names[i] = v.name
	}
	return names
}

// Expression is a compiled expression. It may be used concurrently.
type Expression struct {
	source  string
	program cel.Program
	needs   needs
	tests   *[]sieve.Test // a pointer keeps the type comparable
	// onlyTests is set if each part of the expression has one of tests.
	onlyTests bool
}

// environment is created once, since that takes milliseconds. It is immutable.
var environment = sync.OnceValues(func() (*cel.Env, error) {
	options := []cel.EnvOption{
		// The macros map and filter are left out: they build lists, whose cost is not counted in
		// full.
		cel.ClearMacros(),
		cel.Macros(cel.HasMacro, cel.AllMacro, cel.ExistsMacro, cel.ExistsOneMacro),
		cel.ParserExpressionSizeLimit(MaxBytes), cel.ParserRecursionLimit(MaxNesting), cel.ParserErrorRecoveryLimit(4),
		cel.ExpressionNodeLimit(MaxNodes),
		cel.DefaultUTCTimeZone(true), celduration.Option(),
		cel.ASTValidators(cel.ValidateDurationLiterals(), cel.ValidateTimestampLiterals(),
			cel.ValidateHomogeneousAggregateLiterals(), cel.ValidateComprehensionNestingLimit(MaxLoops)),
	}
	for _, v := range variables {
		options = append(options, cel.Variable(v.name, v.kind))
	}
	return cel.NewEnv(options...)
})

// Compile checks an expression and prepares it for evaluation. An *Error states what is wrong
// with the expression; any other error is a fault of this package.
func Compile(source string) (*Expression, error) {
	if len(source) > MaxBytes {
		return nil, &Error{Problem: fmt.Sprintf("the expression is %d bytes long, and the limit is %d", len(source), MaxBytes), Limit: true}
	}
	if strings.TrimSpace(source) == "" {
		return nil, &Error{Line: 1, Column: 1, Problem: `the expression is empty: write true to select every instance`}
	}
	env, err := environment()
	if err != nil {
		return nil, fmt.Errorf("query: %w", err)
	}
	checked, issues := env.Compile(source)
	if err := issues.Err(); err != nil {
		return nil, failure(issues)
	}
	native := checked.NativeRep()
	if kind := checked.OutputType(); !kind.IsExactType(cel.BoolType) {
		return nil, &Error{Line: 1, Column: 1, Problem: fmt.Sprintf("the expression is of type %s, and must be of type bool: compare it with something", kind)}
	}
	sizes, err := patterns(native)
	if err != nil {
		return nil, err
	}
	cost := func(args []ref.Val, _ ref.Val) *uint64 { return matchCost(sizes, args) }
	program, err := env.Program(checked, cel.EvalOptions(cel.OptOptimize), cel.CostLimit(MaxCost), cel.CostTrackerOptions(
		celcost.OverloadTracker(overloads.Matches, cost), celcost.OverloadTracker(overloads.MatchesString, cost)))
	if err != nil {
		// Only one error is possible here: a constant part of the expression has no value, such
		// as 1/0.
		return nil, &Error{Line: 1, Column: 1, Problem: err.Error()}
	}
	tree := native.Expr()
	tests := metaTests(tree)
	onlyTests := len(tests) == len(partsOf(tree))
	return &Expression{source: source, program: program, needs: needsOf(tree), tests: &tests, onlyTests: onlyTests}, nil
}

// MetaTests returns tests of the metadata. The expression is false for an instance that fails one. The caller must not change them.
func (e *Expression) MetaTests() []sieve.Test { return *e.tests }

// position returns where a part of the expression begins, counted from 1.
func position(tree *celast.AST, id int64) (line, column int) {
	at := tree.SourceInfo().GetStartLocation(id)
	return max(at.Line(), 1), max(at.Column()+1, 1)
}

// String returns the text of the expression.
func (e *Expression) String() string { return e.source }

// ErrCost is the error of an evaluation that would cost more than MaxCost.
var ErrCost = errors.New("evaluating the expression for one instance costs too much: use fewer or shorter patterns and loops")

// Match reports whether an instance matches the expression, and the cost of the evaluation,
// which is at least 1. The error is ErrCost, or states why the expression has no value for the
// instance, for example because its meta lacks a key.
func (e *Expression) Match(in *Instance) (matches bool, cost uint64, err error) {
	value, details, err := e.program.Eval((*activation)(in))
	cost = 1
	if c := details.ActualCost(); c != nil {
		cost += *c
	}
	var cancelled interpreter.EvalCancelledError
	if errors.As(err, &cancelled) {
		return false, MaxCost, ErrCost
	}
	if err != nil {
		return false, cost, err
	}
	b, ok := value.(types.Bool)
	if !ok {
		return false, cost, fmt.Errorf("the expression has a value of type %s, not bool", value.Type().TypeName())
	}
	return bool(b), cost, nil
}

// activation resolves the names that an evaluation uses.
type activation Instance

// ResolveName implements cel.Activation.
func (a *activation) ResolveName(name string) (any, bool) {
	for i := range variables {
		if variables[i].name == name {
			return variables[i].value((*Instance)(a)), true
		}
	}
	return nil, false
}

// Parent implements cel.Activation.
func (a *activation) Parent() cel.Activation { return nil }
