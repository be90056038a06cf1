package guess

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/draft/invariant"
	"github.com/spexio/spex/internal/draft/mine"
	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// maxExtraSteps is the room that a mapping has beside the five steps that each table may need.
const maxExtraSteps = 256 - 5*maxNodes

// Guards are the rules of a plan, with the steps that they need.
type Guards struct {
	*Plan
	// All has one for each node with instances.
	All []*Guard
	// Answers has those to the questions that apply.
	Answers []Answer
	// NoRoom names what held, and is left out since a mapping cannot have more steps, or a step more fields.
	NoRoom []string
	// Spared counts the rules that held, and have not earned their place.
	Spared int

	extraSteps int
}

// A Guard is what is checked for the instances of a node.
type Guard struct {
	*Node
	// Hints has the rules and the timeouts. The judge has not seen them yet.
	Hints []mine.Hint
	// Openings has the changes of state that only existing rows speak for.
	Openings []Opening
	// Limits has the descriptions of the rules that say in which states amounts or rows may change.
	Limits []string
	// Untimed has the states in which an instance may be stuck unnoticed.
	Untimed []Untimed
	// BrieflyTimed has the states whose time limits were learned from a few hours or less.
	BrieflyTimed []string
	// OtherDueTimes has the columns for whose time rows may wait, and from which no proposed limit counts.
	OtherDueTimes []string
	// Lingering has an entry for each state for which a time limit was proposed.
	Lingering []Lingering
	// EarlyTimeouts has the states in which a timeout of earlier files accuses rows that are not due yet.
	EarlyTimeouts []string
	// NewDeadlines names those that an amendment has added. They start only with a row's next change.
	NewDeadlines []string
	// UpdatesRenew is set if an update that keeps the state and the due time can still renew the deadline of its row.
	UpdatesRenew bool
	// DeletedIn has the states in which a row may be deleted. It is nil for a child, unless its rows were deleted under a time limit.
	DeletedIn []string
	// Changes counts the beginnings and the changes of state that were watched.
	Changes int

	tallies    []*tally
	data, meta []*datum
	// compared has the columns that a rule relates to something else.
	compared []place
	// clock is nil unless instances leave a state.
	clock *clock
}

// An Answer is that to a question which a person would ask.
type Answer struct {
	Question string
	// Hints names the hints of the guard Of that answer it. Without any, Why says why.
	Of    *Guard
	Hints []string
	Why   string
}

// A Choice says from which instances the rules are learned, and which of them are wanted.
type Choice struct {
	Trace   *Trace
	HeldOut func(id string) bool
	// All keeps the rules that do not earn their place.
	All bool
}

// A proposal is a rule with what it needs of the mapping.
type proposal struct {
	mine.Hint
	tallies  []*tally
	data     []*datum
	compared []place
}

// A finding is an invariant of the instances of a guard, or of the single rows of a child.
type finding struct {
	*invariant.Invariant
	of     *Node
	gauges map[*invariant.Quantity]*gauge
	// question is empty unless the rule answers one, and so needs not earn its place.
	question string
	breach   breach
}

// Survey returns all that the rows show by themselves. Its mapping gives a Trace. Observe must have been called.
func (p *Plan) Survey() *Guards {
	return p.Guards(Choice{Trace: &Trace{}, HeldOut: func(string) bool { return false }, All: true})
}

// Guards finds the rules. Observe must have been called.
func (p *Plan) Guards(c Choice) *Guards {
	gs := &Guards{Plan: p}
	for _, n := range where(p.Nodes, (*Node).HasInstances) {
		g := &Guard{Node: n, meta: n.traits("")}
		gs.All = append(gs.All, g)
		u := c.Trace.usageOf(n, c.HeldOut)
		if main := n.main(); main != nil {
			g.need(n.dataOf(main, rowAction)...)
		}
		findings := gs.findings(g, c.HeldOut)
		limits := slices.Concat(n.counterLimits(u, c.HeldOut), n.editLimits(u, c.HeldOut))
		for _, t := range p.baseTallies(n) {
			limits = append(limits, t.rowLimits(u, c.HeldOut)...)
			if c.All || p.isForced(t.of) {
				g.addTally(t)
			}
		}
		all := len(joinFindings(findings)) + len(joinLimits(p.withLateRows(n, u, c.HeldOut, limits)))
		if !c.All {
			findings, limits = p.shortlist(n, u, findings, limits)
		}
		limits = p.withLateRows(n, u, c.HeldOut, limits)
		gs.Spared += max(0, all-len(joinFindings(findings))-len(joinLimits(limits)))
		for _, f := range joinFindings(findings) {
			gs.add(g, f.rule(g), f.question)
		}
		for _, l := range joinLimits(limits) {
			rule := l.rule(n)
			if gs.add(g, rule, "") {
				g.Limits = append(g.Limits, rule.Description+".")
			}
		}
		for _, child := range where(p.Nodes, n.owns) {
			gs.addShared(g, child)
		}
		gs.addWaits(g, u, c.HeldOut)
		g.Openings = n.openings(u, cmp.Or(g.clock, &clock{}).stamp)
		g.addTraits()
		g.settle(u)
	}
	return gs
}

// owns reports whether the rows of a child can be steps of the instances of a node.
func (n *Node) owns(child *Node) bool {
	return child.owner() == n && !child.passage && len(child.Table.Key) > 0
}

func (g *Guard) settle(u usage) {
	for _, count := range u.entered {
		g.Changes += count
	}
	isTimed := func(state string) bool {
		return slices.Contains(u.waitingStates(), state) && !slices.ContainsFunc(g.Untimed, func(o Untimed) bool { return o.State == state })
	}
	// The deletion of a child's row is a matter of its owner, but ingest lists one that ends a time limit.
	if g.Parent != nil && slices.ContainsFunc(u.deletedIn, isTimed) {
		g.DeletedIn = where(u.states, func(state string) bool { return !isTimed(state) || slices.Contains(u.deletedIn, state) })
	}
	if g.Parent == nil {
		g.DeletedIn = append([]string{}, where(u.states, func(state string) bool {
			return u.isFinal(state) || isCalledOff(state) || slices.Contains(u.deletedIn, state)
		})...)
	}
}

// findings returns the invariants of a guard, the answers first. It notes the questions without an answer.
func (gs *Guards) findings(g *Guard, heldOut func(string) bool) (all []finding) {
	hasRules := func(child *Node) bool { return g.owns(child) && !child.HasInstances() && child.measured != nil }
	for _, of := range append([]*Node{g.Node}, where(gs.Nodes, hasRules)...) {
		answers, found, gauges := of.measured.invariants(heldOut)
		questions := map[*invariant.Invariant]string{}
		for _, a := range answers {
			if of.Parent != nil && a.Question != invariant.RefundsWithin { // each payment may bound its own refunds
				continue
			}
			questions[a.Invariant] = string(a.Question)
			if gs.answerTo(string(a.Question)) == nil {
				gs.Answers = append(gs.Answers, Answer{Question: string(a.Question), Why: a.Why})
			}
		}
		atEntry := of.atEntry(heldOut)
		for _, v := range found {
			f := finding{Invariant: v, of: of, gauges: gauges, question: questions[v]}
			f.holdAgainstEntries(atEntry)
			all = append(all, f)
		}
	}
	isAnswer := func(f finding) bool { return f.question != "" }
	return append(where(all, isAnswer), where(all, func(f finding) bool { return !isAnswer(f) })...)
}

func (gs *Guards) answerTo(question string) *Answer {
	if i := slices.IndexFunc(gs.Answers, func(a Answer) bool { return a.Question == question }); i >= 0 {
		return &gs.Answers[i]
	}
	return nil
}

// shortlist returns the rules of a short draft: the earners, what a closing step sets, and the amounts that freeze. A damage changes
// one value, so it cannot show the worth of a rule against several wrong values that agree with each other.
func (p *Plan) shortlist(n *Node, u usage, findings []finding, limits []*limit) ([]finding, []*limit) {
	keptFindings, keptLimits := p.earners(n, u, findings, limits)
	closing := where(findings, func(f finding) bool {
		return f.Closing && !slices.ContainsFunc(keptFindings, func(kept finding) bool { return kept.Invariant == f.Invariant })
	})
	freezing := where(without(limits, keptLimits), n.freezesAmount)
	return append(keptFindings, closing...), append(keptLimits, freezing...)
}

// earners returns the answers, and the other rules that earn their place.
func (p *Plan) earners(n *Node, u usage, findings []finding, limits []*limit) (keptFindings []finding, keptLimits []*limit) {
	becomesComment := func(f finding) bool { return f.Refuted && f.question != "" || f.IsShownWrong && !f.Habit }
	keptFindings = where(findings, becomesComment)
	findings = where(findings, func(f finding) bool { return !f.Refuted && !f.Habit })
	var checks []check
	given := 0
	for _, f := range findings {
		checks = append(checks, f.isBrokenBy)
		if f.question != "" {
			given++
		}
	}
	for _, l := range limits {
		checks = append(checks, l.isBrokenBy)
	}
	for _, i := range earners(checks, given, p.damages(n, u, n.measured.lives(checks))) {
		if i < len(findings) {
			keptFindings = append(keptFindings, findings[i])
		} else {
			keptLimits = append(keptLimits, limits[i-len(findings)])
		}
	}
	return keptFindings, keptLimits
}

// isBrokenBy is a check.
func (f finding) isBrokenBy(before, now *family) bool {
	breaks := func(from string, rows *family) bool {
		return f.IsBrokenBy(from, rows.state, func(q *invariant.Quantity) float64 { return f.gauges[q].read(rows) })
	}
	switch {
	case !f.of.HasInstances():
		return slices.ContainsFunc(now.below[f.of], func(row *stored) bool { return breaks("", &family{head: row}) })
	case before == nil:
		return breaks("", now)
	}
	return breaks(before.state, now)
}

// joinFindings applies invariant.Join, which keeps the first invariant of each rule in its place.
func joinFindings(all []finding) (joined []finding) {
	var invariants []*invariant.Invariant
	for _, f := range all {
		invariants = append(invariants, f.Invariant)
	}
	rules, firsts := invariant.Join(invariants)
	for i, v := range rules {
		f := all[firsts[i]]
		f.Invariant = v
		joined = append(joined, f)
	}
	return joined
}

func (f finding) rule(g *Guard) proposal {
	p := proposal{Hint: hintFor(f.Invariant)}
	p.Name = cmp.Or(invariant.Question(f.question).RuleName(), p.Name)
	f.breach.addTo(&p.Hint, "The rows that it needs were created after it had entered its state.")
	if f.of != g.Node {
		p.tallies = where(g.measured.tallies, func(t *tally) bool { return t.of == f.of && t.isBase() })
		p.Name = f.of.Name + "-" + p.Name
		p.Actions = []string{p.tallies[0].add()}
	}
	for _, q := range f.Quantities() {
		gauge := f.gauges[q]
		if gauge.tally != nil && !slices.Contains(p.tallies, gauge.tally) {
			p.tallies = append(p.tallies, gauge.tally)
		}
		for _, d := range gauge.data {
			p.data = append(p.data, d)
			if f.Compares(q) {
				p.compared = append(p.compared, place{d.of, d.columns[0]})
			}
		}
	}
	// The mapping gives each instance its row first, but a specification cannot know that.
	if slices.ContainsFunc(p.data, func(d *datum) bool { return d.action == rowAction }) {
		p.When = strings.TrimPrefix(p.When+" && "+field("count", rowAction)+" > 0", " && ")
	}
	return p
}

// add gives a guard a rule, which may answer a question, if the mapping has room for it.
func (gs *Guards) add(g *Guard, p proposal, question string) bool {
	steps := len(where(p.tallies, func(t *tally) bool { return !t.isBase() && !g.has(t) }))
	if gs.extraSteps+steps > maxExtraSteps || !g.fits(p.data...) {
		gs.NoRoom = append(gs.NoRoom, p.Name)
		return false
	}
	gs.extraSteps += steps
	for _, t := range p.tallies {
		g.addTally(t)
	}
	g.need(p.data...)
	g.compared = append(g.compared, p.compared...)
	for _, d := range p.data {
		if p.Fields == nil {
			p.Fields = map[string]typesv1.DataType{}
		}
		p.Fields[d.name] = d.kind
	}
	p.Name = g.freeName(p.Name)
	g.Hints = append(g.Hints, p.Hint)
	if a := gs.answerTo(question); a != nil && (a.Of == nil || a.Of == g) {
		a.Of = g
		a.Hints = append(a.Hints, p.Name)
	}
	return true
}

func (g *Guard) has(t *tally) bool {
	return slices.ContainsFunc(g.tallies, func(o *tally) bool { return o.name == t.name })
}

// addTally sends the chief amount of the rows in any case, so that people see it.
func (g *Guard) addTally(t *tally) {
	if g.has(t) {
		return
	}
	g.tallies = append(g.tallies, t)
	if main := t.of.main(); main != nil && t.isBase() {
		g.need(t.of.dataOf(main, t.add())...)
	}
}

func (g *Guard) need(data ...*datum) {
	for _, d := range data {
		if !slices.ContainsFunc(g.data, func(o *datum) bool { return o.action == d.action && o.name == d.name }) {
			g.data = append(g.data, d)
		}
	}
}

// fits reports whether the steps have room for some fields.
func (g *Guard) fits(data ...*datum) bool {
	with := &Guard{data: slices.Clone(g.data)}
	with.need(data...)
	return !slices.ContainsFunc(data, func(d *datum) bool { return len(with.dataOf(d.action)) > spec.MaxDataFields })
}

func hintFor(v *invariant.Invariant) mine.Hint {
	h := mine.Hint{Rule: mine.Rule{Rule: v.Rule()}, Needs: 1}
	h.Actions = []string{commitAction}
	if v.Entry != "" { // only the judge knows whether the state is the last thing that its transaction writes
		h.Actions = []string{v.Entry}
	}
	if v.Refuted {
		h.Needs = math.MaxInt
	}
	return h
}

func (g *Guard) freeName(name string) string {
	const maxBytes = 120
	name = strings.ToLower(strings.NewReplacer("_", "-", " ", "-").Replace(name))
	return unique(strings.ToValidUTF8(name[:min(len(name), maxBytes)], ""), "-", func(name string) bool {
		return slices.ContainsFunc(g.Hints, func(o mine.Hint) bool { return o.Name == name })
	})
}

// addShared forbids the rows of a child that differ from their parent in a column such as the currency.
func (gs *Guards) addShared(g *Guard, child *Node) {
	for _, column := range child.sharedColumns() {
		t := &tally{owner: g.Node, of: child, name: child.Name + "_with_other_" + plain(column), differsIn: column}
		t.kind = "with another " + column
		rule := spec.Rule{
			Name: child.Name + "-same-" + column, Actions: []string{commitAction},
			Require:     field("count", t.add()) + " - " + field("count", t.remove()) + " == 0",
			Description: fmt.Sprintf("Each row of %s has the %s of its %s", child.Table.Name, column, child.Parent.Name),
		}
		gs.add(g, proposal{Hint: mine.Hint{Rule: mine.Rule{Rule: rule}}, tallies: []*tally{t}}, "")
	}
}
