package order

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// evidence is what shows the order of the steps of an instance.
type evidence string

const (
	// byTimes: the clocks are right, or wrong by less than the tolerance.
	byTimes evidence = "times"
	// byCauses: the clocks are far apart, and a step names the one before it wherever the times mislead.
	byCauses evidence = "causes"
	// byVersions: the clocks are far apart or missing, and each step has the version of its row.
	byVersions evidence = "versions"
	// byCommits: two mappings read one database, and programs tell of some of the same events.
	byCommits evidence = "commits"
)

var allEvidence = []evidence{byTimes, byCauses, byVersions, byCommits}

// A design is a random specification. Its states form a cycle. The actions put and take keep the state, and close ends an instance.
// No story has the action audit: the play sends it last, and its rules always break, so that their findings show the totals.
type design struct {
	name      string
	evidence  evidence
	text      string
	states    []string
	moves     []move
	tolerance time.Duration
	// timed is set if it has deadlines or timeouts, and idle if it has a transition timeout.
	timed, idle bool
	// def is the first version.
	def     *typesv1.Specification
	checker *checker
}

type move struct{ from, action, to string }

// drawDesign makes a specification. It leaves the tolerance at its default unless ownTolerance is set.
func drawDesign(t testing.TB, d dice, name string, e evidence, ownTolerance bool) *design {
	g := &design{name: name, evidence: e, tolerance: time.Second}
	if ownTolerance {
		g.tolerance = pick(d, 200*time.Millisecond, 3*time.Second)
	}
	g.drawMoves(d)
	// The other reporters of byCommits could not know the state to which a forbidden loop leads.
	stays := e == byCommits || d.oneIn(2)
	g.text = fmt.Sprintf("name: %s\nmodel: specification\nhistory_limit: 1000\ndata: {n: number, k: text}\n", name)
	g.text += g.drawRules(d) + g.drawTimeouts(d) + g.transitions(stays)
	g.def = g.compile(t, "")
	g.checker = newChecker(t, g)
	return g
}

func (g *design) drawMoves(d dice) {
	for i := range d.between(2, 4) {
		g.states = append(g.states, fmt.Sprint("s", i))
	}
	last := len(g.states) - 1
	for i, state := range g.states {
		g.moves = append(g.moves, move{state, fmt.Sprint("m", i), g.states[(i+1)%len(g.states)]})
		if i > 0 && last > 1 && d.oneIn(2) {
			g.moves = append(g.moves, move{state, "back", g.states[i-1]})
		}
		if i == last || d.oneIn(2) {
			g.moves = append(g.moves, move{state, "take", state})
		}
		g.moves = append(g.moves, move{state, "put", state})
	}
}

// transitions writes the actions that keep the state with `in`, or else as loops.
func (g *design) transitions(stays bool) string {
	text, in := "transitions:\n", map[string][]string{}
	for _, m := range g.moves {
		if stays && m.from == m.to {
			in[m.action] = append(in[m.action], m.from)
			continue
		}
		text += fmt.Sprintf("  - [%s, %s, %s]\n", m.from, m.action, m.to)
	}
	if stays {
		for _, action := range []string{"put", "take"} {
			text += fmt.Sprintf("  - {action: %s, in: [%s]}\n", action, strings.Join(in[action], ", "))
		}
	}
	return text + fmt.Sprintf("  - [[%s], close, closed]\n  - [s0, audit, audited]\n", strings.Join(g.states, ", "))
}

// hasTrueTimes reports whether deadlines can be judged.
func (g *design) hasTrueTimes() bool { return g.evidence == byTimes || g.evidence == byCommits }

// drawLimit returns an odd number of seconds. The commits of a database are at even seconds, so no delay of a program decides a deadline.
func drawLimit(d dice) string { return pick(d, "3s", "5s", "9s") }

func (g *design) drawRules(d dice) string {
	list := []string{
		"{name: totals, action: audit, require: count.m0 + count.m1 + count.close + count.put + count.take + sum.put.n + sum.take.n < 0}",
		"{name: totals-by-key, action: audit, per: [k], require: count.put + count.take + sum.put.n + sum.take.n < 0}",
		"{name: latest, action: audit, require: count.put == 0 || last.put.n < 0}",
	}
	optional := []string{
		"{name: covered, action: take, " + pick(d, "", "per: [k], ") + "require: sum.take.n + data.n <= sum.put.n}",
		"{name: other, action: put, require: count.put == 0 || data.n != last.put.n}",
		"{name: earned, action: m1, require: count.m1 <= count.put}",
	}
	for _, rule := range optional {
		if d.oneIn(2) {
			list = append(list, rule)
		}
	}
	deadlines := []string{
		"{name: soon, action: m0, expect: [m1, close], within: " + drawLimit(d) + "}",
		"{name: repaid, action: take, per: [k], expect: put, within: " + drawLimit(d) + "}",
		"{name: alive, action: put, when: state == 's1', expect: [put, m1, close], within: " + drawLimit(d) + "}",
	}
	for _, rule := range deadlines {
		if g.hasTrueTimes() && d.oneIn(3) {
			list, g.timed = append(list, rule), true
		}
	}
	return "rules:\n  - " + strings.Join(list, "\n  - ") + "\n"
}

func (g *design) drawTimeouts(d dice) (text string) {
	if g.hasTrueTimes() && d.oneIn(3) {
		text, g.timed = "timeouts: {s1: "+drawLimit(d)+"}\n", true
	}
	if g.hasTrueTimes() && d.oneIn(3) {
		text, g.timed, g.idle = text+"transition_timeout: "+drawLimit(d)+"\n", true, true
	}
	return text
}

// compile returns the specification with more transitions.
func (g *design) compile(t testing.TB, more string) *typesv1.Specification {
	s, err := compile.Parse(g.name, []byte(g.text+more))
	if err != nil {
		t.Fatalf("%v in\n%s", err, g.text)
	}
	def, err := compile.Specification(s.Proto())
	if err != nil {
		t.Fatal(err)
	}
	if g.tolerance != time.Second {
		def.ClockTolerance = durationpb.New(g.tolerance)
	}
	return def
}

// version returns a later version, which judges all stories as the first does.
func (g *design) version(t testing.TB, n int) *typesv1.Specification {
	return g.compile(t, fmt.Sprintf("  - [s0, unused%d, abandoned]\n", n))
}

func (g *design) movesFrom(state string) []move {
	return slices.DeleteFunc(slices.Clone(g.moves), func(m move) bool { return m.from != state })
}
