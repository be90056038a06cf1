package hml

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/lts"
)

// written is the size up to which MCF writes the formula as a tree.
const written = 400

// MCF writes the formula as an mCRL2 state formula, the content of a .mcf file.
//
// mCRL2 has no names for parts of a formula. Therefore, if the formula would be long as a tree, MCF
// writes it as one fixed point variable with a number as its parameter. An even number stands for a
// part, and the odd number after it for the negation of this part, since a variable may not be
// negated. Each part refers only to parts with smaller numbers, so the least and the greatest fixed
// point are the same.
//
// mCRL2 reads the actions of an .aut file only together with their declarations. A comment has them, for a file
// that lts2pbes gets with --data: those of all names if names is a *lts.Alphabet, and otherwise those of the
// formula.
//
// Actions have the names that Identifier returns, and a comment states what each new one stands for. The system must
// have the same names when mCRL2 checks the formula on it.
func (f *Formula) MCF(names Names) string { return f.mcf(names, written) }

// mcf is MCF with another limit for writing the formula as a tree.
func (f *Formula) mcf(names Names, written uint64) string {
	m := &mcf{f: f, actions: map[lts.Label]string{}}
	var b strings.Builder
	m.nameActions(&b, names)
	if f.tree <= written {
		texts := make([]string, len(f.nodes))
		for i := range f.nodes {
			n := &f.nodes[i]
			if n.op == opNot {
				texts[i] = "!" + texts[n.after]
				continue
			}
			texts[i] = m.part(asserted, n, func(id int32) string { return texts[id] })
		}
		b.WriteString(texts[f.root()])
		b.WriteByte('\n')
		return b.String()
	}
	fmt.Fprintf(&b, "mu F(part: Nat = %d).\n", 2*f.root())
	for i := range f.nodes {
		n := &f.nodes[i]
		lead := "  || "
		if i == 0 {
			lead = "     "
		}
		fmt.Fprintf(&b, "%s(val(part == %d) && %s)\n", lead, 2*i, m.numbered(asserted, n, 0))
		fmt.Fprintf(&b, "  || (val(part == %d) && %s)\n", 2*i+1, m.numbered(denied, n, 1))
	}
	return b.String()
}

// mcf writes the parts of a formula for MCF.
type mcf struct {
	f       *Formula
	actions map[lts.Label]string
}

// reserved has the words of mCRL2 that cannot be names of actions.
var reserved = strings.Fields(`act allow block comm cons delay delta div dist end eqn exists false form forall glob hide
	if in inf init lambda map mod mu nu pbes proc rename sort struct sum sup tau true val var whr yaled
	condeq condsm eqinf eqninf nil pres res
	Bag Bool FBag FSet Int List Nat Pos Real Set`)

// nameActions decides how each action is written and writes a comment for each renamed action.
func (m *mcf) nameActions(b *strings.Builder, names Names) {
	var odd []lts.Label
	for i := range m.f.nodes {
		n := &m.f.nodes[i]
		if n.label == lts.Tau || m.actions[n.label] != "" {
			continue
		}
		name := names.Name(n.label)
		if m.actions[n.label] = Identifier(name); m.actions[n.label] != name {
			odd = append(odd, n.label)
		}
	}
	m.declare(b, names)
	slices.Sort(odd)
	for _, label := range odd {
		fmt.Fprintf(b, "%% %s stands for the action %s\n", m.actions[label], strconv.Quote(names.Name(label)))
	}
}

// maxDeclared bounds the actions that are declared although the formula does not have them.
const maxDeclared = 1000

// declare writes the declarations of actions as comments.
func (m *mcf) declare(b *strings.Builder, names Names) {
	texts := slices.Collect(maps.Values(m.actions))
	if all, ok := names.(interface{ Len() int }); ok && all.Len() <= maxDeclared {
		for l := lts.Tau + 1; int(l) < all.Len(); l++ {
			texts = append(texts, Identifier(names.Name(l)))
		}
	}
	plain, others := map[string]bool{}, map[string]bool{}
	for _, text := range texts {
		for action := range strings.SplitSeq(text, "|") {
			if id, _, hasArgs := strings.Cut(action, "("); hasArgs {
				others[id] = true
			} else {
				plain[id] = true
			}
		}
	}
	if len(plain) > 0 {
		fmt.Fprintf(b, "%% act %s;\n", strings.Join(slices.Sorted(maps.Keys(plain)), ", "))
	}
	for _, id := range slices.Sorted(maps.Keys(others)) {
		fmt.Fprintf(b, "%% declare %s too, with the sorts of its arguments\n", id)
	}
}

// multiAction reports whether mCRL2 can read a name as a multi-action.
func multiAction(name string) bool {
	for action := range strings.SplitSeq(name, "|") {
		id, args, hasArgs := strings.Cut(action, "(")
		if !identifier(id) || slices.Contains(reserved, id) || hasArgs && !arguments(args) {
			return false
		}
	}
	return true
}

// arguments reports whether s is the rest of a list of arguments, after the opening bracket:
// identifiers and numbers with commas and balanced brackets. The last bracket must close the list.
func arguments(s string) bool {
	for _, wrong := range []string{"(,", ",,", ",)", "()", ")("} {
		if strings.Contains("("+s, wrong) {
			return false
		}
	}
	open := 1
	for i, r := range s {
		switch word := identifier("_" + string(r)); {
		case open == 0, word && i > 0 && s[i-1] == ')', !word && !strings.ContainsRune("(,)", r):
			return false
		case r == '(':
			open++
		case r == ')':
			open--
		}
	}
	return open == 0
}

// side determines how a part is written: as it is, or as its negation. In a negation, every
// connective is replaced by its dual, and only the operands are negated.
type side struct {
	truth, and, open, shut, fixpoint string
	// internal is the modality for one internal step or none. In mCRL2, false* matches only the
	// empty sequence of actions.
	internal string
}

var (
	asserted = side{truth: "true", and: " && ", open: "<", shut: ">", fixpoint: "nu", internal: "<tau + false*>"}
	denied   = side{truth: "false", and: " || ", open: "[", shut: "]", fixpoint: "mu", internal: "[tau + false*]"}
)

// step returns the modality for an action: <action> if the part is written as it is, and [action]
// in a negation.
func (s side) step(action string) string { return s.open + action + s.shut }

// part writes a node that is not a negation. It calls of(id) to get the text of an operand, written
// on the same side.
func (m *mcf) part(s side, n *node, of func(int32) string) string {
	if n.op == opTrue {
		return s.truth
	}
	if n.op == opAnd {
		parts := make([]string, len(n.args))
		for i, a := range n.args {
			parts[i] = of(a)
		}
		return "(" + strings.Join(parts, s.and) + ")"
	}
	tau, action := n.label == lts.Tau, s.step(m.action(n))
	internals := s.step("tau*")
	switch {
	case n.op == opDiamond:
		return action + of(n.after)
	case n.op == opDiverge && n.after == yes:
		return "(" + s.fixpoint + " X. " + s.step("tau") + "X)"
	case n.op == opDiverge:
		return internals + "(" + s.fixpoint + " X. (" + s.step("tau") + "X" + s.and + of(n.after) + "))"
	case tau && (n.op == opWeak || n.before == yes):
		return internals + of(n.after)
	case n.op == opWeak:
		return internals + action + internals + of(n.after)
	case n.before == yes:
		return internals + action + of(n.after)
	case tau:
		action = s.internal
	}
	return internals + "(" + action + of(n.after) + s.and + of(n.before) + ")"
}

func (m *mcf) action(n *node) string {
	if n.label == lts.Tau {
		return "tau"
	}
	return m.actions[n.label]
}

// numbered writes the meaning of the fixed point variable for the number of a part or, if odd is 1,
// for the number of its negation.
func (m *mcf) numbered(s side, n *node, odd int32) string {
	if n.op == opNot {
		return reference(2*n.after + 1 - odd)
	}
	return m.part(s, n, func(id int32) string { return reference(2*id + odd) })
}

func reference(part int32) string {
	switch part {
	case 0:
		return "true"
	case 1:
		return "false"
	}
	return "F(" + strconv.Itoa(int(part)) + ")"
}
