// Package compile turns the expressions of rules into the programs that package rules runs, and finds likely mistakes in rules (Lint). A
// program is a list of instructions in postfix order. cel-go only parses the expressions: package rules defines the types and the
// arithmetic.
//
// Programs are stored with their specification. An expression must keep its program from one Spex release to the next, or an unchanged
// document would become a new version.
package compile

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"cel.dev/cel-go/common"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/parser"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Request is Specification for a message that is to be applied. If m leaves its model to the node, so does the result, until
// spec.ChooseModel.
func Request(m *typesv1.Specification) (*typesv1.Specification, error) {
	compiled, err := Specification(m)
	if err == nil && spec.LeavesModel(m) {
		spec.LeaveModel(compiled)
	}
	return compiled, err
}

// Specification validates a message, and returns the form that is stored: normalised, and with a program for each
// rule. It ignores the programs of m. The error is a *spec.FieldError.
func Specification(m *typesv1.Specification) (*typesv1.Specification, error) {
	s, err := spec.FromProto(m)
	if err != nil {
		return nil, err
	}
	code, err := programs(s)
	if err != nil {
		return nil, err
	}
	m = s.Proto()
	for i, r := range m.Rules {
		r.Program = code[i]
	}
	return m, nil
}

// Source returns a stored specification as users see it, without programs and without the two versions of a rollout. It does not
// change m, which may be nil.
func Source(m *typesv1.Specification) *typesv1.Specification {
	if len(m.GetRules()) > 0 || m.GetRollout() != nil {
		m = proto.CloneOf(m)
	}
	if r := m.GetRollout(); r != nil {
		r.From, r.To, r.FinishAfter = nil, nil, nil
	}
	for _, r := range m.GetRules() {
		r.Program = nil
	}
	return m
}

// Parse parses and validates the document of a specification like spec.Parse, and also checks that its rules compile. The error is a
// *spec.ParseError.
func Parse(filename string, data []byte) (*spec.Specification, error) {
	s, err := spec.Parse(filename, data)
	if err == nil {
		_, err = programs(s)
	}
	if problem, ok := errors.AsType[*spec.FieldError](err); ok {
		return nil, spec.Locate(filename, data, problem)
	}
	return s, err
}

// programs compiles the rules of a valid specification, and returns one program for each, in the same order.
func programs(s *spec.Specification) (list [][]*typesv1.Instruction, err error) {
	if len(s.Rules) == 0 {
		return nil, nil
	}
	actions := s.Actions()
	for i, r := range s.Rules {
		c := compiler{rule: r.Name, fields: s.Data, actions: actions, atInit: slices.Contains(r.Actions, spec.Initialisation)}
		if r.When != "" {
			if err := c.compile(fmt.Sprintf("rules[%d].when", i), r.When, boolean, `write a condition, such as state == "active"`); err != nil {
				return nil, err
			}
		}
		if r.Require != "" {
			err = c.compile(fmt.Sprintf("rules[%d].require", i), r.Require, boolean, "write a condition, such as data.amount > 0")
		} else if d, _ := spec.ParseDuration(r.Within); d > 0 {
			c.emit(constant(duration, r.Within))
		} else {
			err = c.compile(fmt.Sprintf("rules[%d].within", i), r.Within, duration, "write for example 5m, data.ttl or data.due - time")
		}
		if err != nil {
			return nil, err
		}
		if r.When != "" {
			c.emit(&typesv1.Instruction{Op: "when"})
		}
		list = append(list, c.code)
	}
	return list, nil
}

// compiler compiles the expressions of one rule into one program. It checks types while it appends instructions in postfix order:
// data.amount > 0 becomes data, const, >.
type compiler struct {
	// fields has the declared data fields of the specification, and actions all its actions.
	fields  map[string]dataType
	actions []string
	// atInit is set if the expression applies to the initialisation, which has no data.
	atInit bool

	// rule and path name the expression in errors.
	rule, path string
	// source is the text of the present expression, and info has the positions of its syntax nodes in that text.
	source string
	info   *ast.SourceInfo
	// code is the program so far. nodes counts the operands and operators of the present expression, for spec.MaxExpressionNodes.
	code  []*typesv1.Instruction
	nodes int
}

func (c *compiler) compile(path, source string, want dataType, hint string) error {
	c.path, c.source, c.nodes = path, source, 0
	// Without macros, has is an ordinary call, and takes data["a b"] too.
	p, err := parser.NewParser(parser.EnableVariadicOperatorASTs(true), parser.EnablePrattParser(true))
	if err != nil {
		return err
	}
	tree, problems := p.Parse(common.NewTextSource(source))
	if list := problems.GetErrors(); len(list) > 0 {
		return c.syntax(list[0])
	}
	c.info = tree.SourceInfo()
	switch got, err := c.expression(tree.Expr()); {
	case err != nil:
		return err
	case got != want:
		return c.fail(hint, "is %s, not %s", typeNames[got], typeNames[want])
	case c.nodes > spec.MaxExpressionNodes:
		return &spec.FieldError{Field: path, Problem: fmt.Sprintf("of %q has %d operands and operators, the limit is %d", c.rule, c.nodes, spec.MaxExpressionNodes),
			Hint: "divide it into several rules", Kind: spec.Limit}
	}
	return nil
}

func (c *compiler) emit(in *typesv1.Instruction) {
	c.code = append(c.code, in)
	if c.nodes++; in.Op == "in" {
		c.nodes += len(in.Literals)
	}
}

func (c *compiler) fail(hint, format string, args ...any) error {
	return &spec.FieldError{Field: c.path, Problem: fmt.Sprintf("of %q ", c.rule) + fmt.Sprintf(format, args...), Hint: hint, Kind: spec.Malformed}
}

// quotedText matches the texts in an expression, which say nothing about its syntax.
var quotedText = regexp.MustCompile(`"(\\.|[^"\\])*"|'(\\.|[^'\\])*'`)

// syntaxHabits recognises syntax that people bring from other languages, such as "and" for &&, and has the hint for each syntax error.
var syntaxHabits = []struct {
	sign *regexp.Regexp
	hint string
}{
	{regexp.MustCompile(`(?i)(^|\s)(and|or|not)\s`), "write &&, || and ! for and, or and not"},
	{regexp.MustCompile(`[^=!<>]=[^=]|[=!]==|<>`), "compare with ==, !=, <= or >="},
	{regexp.MustCompile(`\b\d+(ms|[smhd])(\b|\d)`), durationHint},
	{regexp.MustCompile(`(^|[^.\d])\d{19,}($|[^.\d])`), "end a whole number of this size with .0"},
	{regexp.MustCompile(`\.\w*[^\x00-\x7f]|\.\pL\w* +\pL+\b *[=!<>.]`), `write other names than letters, digits and _ like count["mark paid"]`},
}

func (c *compiler) syntax(e *common.Error) error {
	hint, bare := languageHint, quotedText.ReplaceAllString(c.source, `""`)
	for _, h := range syntaxHabits {
		if h.sign.MatchString(bare) {
			hint = h.hint
			break
		}
	}
	source := []rune(c.source)
	switch at, ok := common.NewTextSource(c.source).LocationOffset(e.Location); {
	case !ok || at < 0:
		return c.fail(hint, "cannot be read: %s", e.Message)
	case int(at) >= len(source):
		return c.fail("complete it, and close all brackets", "ends too early")
	default:
		return c.fail(hint, "has a syntax error at %.30q", strings.TrimSpace(string(source[at:])))
	}
}

// show returns a subexpression as text for an error message, or "an expression" if it is too long or cannot be printed.
func (c *compiler) show(e ast.Expr) string {
	if written, ok := c.numeral(e); ok {
		return written
	}
	written, err := parser.Unparse(e, c.info, parser.WrapOnOperators())
	if err != nil || len(written) > 80 || strings.ContainsAny(written, "&|") { // Unparse drops the third operand of && and ||
		return "an expression"
	}
	return written
}
