package model

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/testkit/long"
)

func TestForbiddenSteps(t *testing.T) {
	const hidden = "s0 tau s1, s1 a s2, s0 b s2"
	for _, tc := range []struct {
		name, spec, model string
		// want has one line for each: the transition, the violation, and a part of the explanation.
		want []string
	}{
		{"exactly it", cycle, "init s0, " + cycle, nil},
		{"a part of it", cycle, "init s0, s0 a s1", nil},
		{"nothing", cycle, "", nil},
		{"other names", cycle, "init one, one a two, two b three, three tau three, three c one", nil},
		{"an action that it does not have", cycle, "init s0, s0 a s1, s0 evil s1, s1 b s2", []string{
			`s0 --[evil]-> s1|FORBIDDEN|At its start specification "S" does not allow "evil": it allows only "a" there.`}},
		{"what follows is not looked at", cycle, "init s0, s0 evil s7, s7 evil s8", []string{`s0 --[evil]-> s7|FORBIDDEN|At its start`}},
		{"what follows is reached otherwise", cycle, "init s0, s0 evil s7, s0 a s7, s7 evil s8", []string{
			`s0 --[evil]-> s7|FORBIDDEN|At its start`, `s7 --[evil]-> s8|FORBIDDEN|After "a" specification "S" does not allow "evil": it allows only "b"`}},
		{"what cannot be reached", cycle, "init s0, s0 a s1, s8 evil s9", nil},
		{"the wrong target shows later", cycle, "init s0, s0 a s0, s1 b s2", []string{`s0 --[a]-> s0|FORBIDDEN|After "a" specification "S" does not allow "a"`}},
		{"the specification's own steps are right", cycle, "init s0, s0 a s0, " + cycle, []string{`s0 --[a]-> s0|FORBIDDEN|After "a" specification "S" does not allow "a"`}},
		{"the wrong target shows at another step", cycle, "init s0, s0 a s2, " + cycle, []string{
			`s0 --[a]-> s2|FORBIDDEN|Action "a" from state "s0" to "s2" leads to the wrong state. After "a" specification "S" does not allow "c": it allows only "b" there.`}},
		{"two steps to the same wrong state", cycle, "init s0, s0 a s2, s0 a new, new tau s2, " + cycle, []string{
			`new --[__internal__]-> s2|FORBIDDEN|leads to the wrong state`, `s0 --[a]-> s2|FORBIDDEN|leads to the wrong state`}},
		{"after a long run", "0 a 1, 1 a 2, 2 a 3, 3 a 4, 4 a 5, 5 b 6, 6 c 7", "init 0, 0 a 1, 1 a 2, 2 a 3, 3 a 4, 4 a 5, 5 b 6, 6 evil 7", []string{
			`6 --[evil]-> 7|FORBIDDEN|After 6 steps, the last of them "a", then "a", then "a", then "a", then "b",`}},
		{"the internal choice was not made", hidden, "init s0, s0 a s2", []string{`s0 --[a]-> s2|NOT_EQUIVALENT|only after an internal step`}},
		{"the stronger violation counts", hidden + ", s2 c s0", "init s0, s0 a s2, s0 b s2, s2 c s0, s2 a s2", []string{
			`s0 --[a]-> s2|NOT_EQUIVALENT|`, `s2 --[a]-> s2|FORBIDDEN|After "b"`}},
		{"a specification without steps", "", "init x, x a y", []string{`x --[a]-> y|FORBIDDEN|no further action`}},

		{"begins in the wrong place", cycle, "init s1, s1 b s2", []string{
			`nil --[__initialisation__]-> s1|FORBIDDEN|Instances begin in state "s1", but specification "S" begins in "s0" and does not allow there what they do next.`}},
		{"begins at a name of the specification, and is right", arrow, "init s1, s1 a s0", nil},
		{"begins elsewhere and does nothing", cycle, "init s1", nil},
		{"begins elsewhere with what is wrong everywhere", cycle, "init s1, s1 evil s2", []string{`s1 --[evil]-> s2|FORBIDDEN|`}},
		{"begins under another name with a wrong step", cycle, "init x, x b y", []string{`x --[b]-> y|FORBIDDEN|`}},
		{"two starts", cycle, "init s1, init s0, s1 b s2, s0 a s1", []string{`nil --[__initialisation__]-> s1|FORBIDDEN|`}},
		{"two starts, where either is right", point, "init s0, init a, a a a, s0 a s0", []string{
			`nil --[__initialisation__]-> a|NOT_EQUIVALENT|Instances begin in state "a" too, but specification "S" begins in "s0" only.`}},
		{"two starts of other names", cycle, "init x, init y, y a z", []string{
			`nil --[__initialisation__]-> x|NOT_EQUIVALENT|Instances begin in state "x" too, but a model has exactly one initial state, and "y" is kept.`}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s, all := specification(t, "S", tc.spec), steps(t, tc.model)
			got, complete := ForbiddenSteps(s, all, -1)
			if !complete || len(got) != len(tc.want) {
				t.Fatalf("complete %v, got %+v, want %v", complete, got, tc.want)
			}
			for i, want := range tc.want {
				w := strings.Split(want, "|")
				if got[i].Transition.String() != w[0] || got[i].Violation.String() != w[1] || !strings.Contains(got[i].Explanation, w[2]) {
					t.Errorf("got %v %v %s\nwant %s", got[i].Transition, got[i].Violation, got[i].Explanation, want)
				}
			}
			slices.Reverse(all)
			if again, _ := ForbiddenSteps(s, all, -1); !slices.Equal(again, got) {
				t.Errorf("the order of the model matters: %+v\n%+v", got, again)
			}
		})
	}
}

func TestForbiddenStepsAreBounded(t *testing.T) {
	s, all := specification(t, "S", cycle), steps(t, "init s0, init s1, s0 x s1, s0 y s1, s0 a s1, s1 z s1, s1 b s2")
	whole, _ := ForbiddenSteps(s, all, -1)
	if len(whole) != 4 || !slices.IsSortedFunc(whole, func(a, b ForbiddenStep) int { return Compare(a.Transition, b.Transition) }) {
		t.Fatalf("got %+v", whole)
	}
	for limit := range 6 {
		got, complete := ForbiddenSteps(s, all, limit)
		if want := whole[:min(limit, 4)]; complete != (limit >= 4) || !slices.Equal(got, want) {
			t.Errorf("limit %d: complete %v, got %+v", limit, complete, got)
		}
	}
	for name, spoil := range map[string]func(*runLimits){
		"pairs":  func(l *runLimits) { l.pairs = 1 },
		"steps":  func(l *runLimits) { l.steps = 3 },
		"places": func(l *runLimits) { l.places = 2 },
	} {
		limits := defaultRunLimits
		spoil(&limits)
		got, complete := forbidden(s, all, limits)
		if complete {
			t.Errorf("%s: said to be complete", name)
		}
		for _, f := range got {
			if !slices.Contains(whole, f) {
				t.Errorf("%s: %+v is not forbidden", name, f)
			}
		}
	}
}

// walk is a random run of a model from its first initialisation, which must be the only one.
func walk(r *rand.Rand, list []Transition, most int) (run []Transition, actions []string) {
	i := slices.IndexFunc(list, isInit)
	if i < 0 {
		return nil, nil
	}
	state := list[i].To
	for range most {
		var next []Transition
		for _, t := range list {
			if t.From == state && !isInit(t) {
				next = append(next, t)
			}
		}
		if len(next) == 0 {
			break
		}
		t := next[r.IntN(len(next))]
		run, actions, state = append(run, t), append(actions, t.Action), t.To
	}
	return run, actions
}

// The steps that are found are those at which Follow first reports a violation, no more and no less.
func TestForbiddenStepsAreThoseOfFollow(t *testing.T) {
	long.InGate(t)
	r := rand.New(rand.NewPCG(5, 1))
	tally := map[string]int{}
	for range 2000 {
		y := drawTiny(r)
		for range r.IntN(3) {
			y.model = append(y.model, edge{r.IntN(y.modelStates), r.IntN(tinyLabels), r.IntN(y.modelStates)})
		}
		s, list := y.specification(), y.transitions()
		fs := NewFrontiers(s)
		found, complete := ForbiddenSteps(s, list, -1)
		if !complete {
			t.Fatalf("incomplete: %+v", y)
		}
		// Each has a run that shows it, of steps that the model has.
		search := newRunSearch(fs, list, defaultRunLimits)
		start, starts := search.chooseStart(s)
		search.searchRuns(start)
		if start == "" && len(search.proofs) > 0 || len(found) != len(search.proofs)+len(starts) {
			t.Fatalf("found %+v, and by one search %+v", found, search.proofs)
		}
		for i, p := range search.proofs {
			actions := replay(t, search, start, p)
			got := fs.Follow(fs.Start(), actions)
			if got.Violation != p.violation || got.At != len(actions)-1 || p.step != i || !slices.ContainsFunc(found, func(f ForbiddenStep) bool {
				return f.Transition == search.list[i] && f.Violation == p.violation
			}) {
				t.Fatalf("%v is no proof of %v: %+v", actions, search.list[i], got)
			}
			tally[p.violation.String()]++
		}
		// Whatever Follow reports first is among them, and without them nothing is left to report.
		initials, rest := without(list, starts), without(list, found)
		for range 10 {
			run, actions := walk(r, initials, 12)
			f := fs.Start()
			for i, action := range actions {
				if f = fs.Step(f, action); f.Violation() == NoViolation {
					continue
				}
				if !slices.ContainsFunc(found, func(f ForbiddenStep) bool { return f.Transition == run[i] }) {
					t.Fatalf("%v after %v is not found: %+v", run[i], actions[:i], y)
				}
				break
			}
			if _, actions = walk(r, rest, 12); fs.Follow(fs.Start(), actions).Violation != NoViolation {
				t.Fatalf("%v is still there: %+v", actions, y)
			}
		}
		if equivalent, _ := NewChecker(s, list).Equivalent(); equivalent {
			tally["equivalent"]++
			if len(found) > 0 {
				t.Fatalf("the model is equivalent, found %+v: %+v", found, y)
			}
		}
	}
	for _, kind := range []string{"FORBIDDEN", "NOT_EQUIVALENT", "equivalent"} {
		if tally[kind] < 50 {
			t.Errorf("few examples of %s: %v", kind, tally)
		}
	}
}

// replay gives the actions of a proof, whose steps must follow each other.
func replay(t *testing.T, search *runSearch, start string, p proof) []string {
	t.Helper()
	state, actions := start, []string{}
	for _, step := range search.run(p, len(search.nodes)+1) {
		if search.list[step].From != state {
			t.Fatalf("%v is no run", search.run(p, len(search.nodes)+1))
		}
		state, actions = search.list[step].To, append(actions, search.list[step].Action)
	}
	return actions
}

// ownModel returns a random part of a specification's own transitions, with its initialisation, and
// the given number of random steps between its states and a new one.
func ownModel(r *rand.Rand, y *tiny, s *spec.Specification, others int) []Transition {
	own := []Transition{Init(s.InitialState)}
	for _, step := range s.Transitions {
		if r.IntN(3) > 0 {
			own = append(own, step)
		}
	}
	for range others {
		own = append(own, Transition{From: fmt.Sprint("s", r.IntN(y.specStates+1)), Action: tinyActions[r.IntN(tinyLabels)], To: fmt.Sprint("s", r.IntN(y.specStates+1))})
	}
	return own
}

// A specification's own transitions are not forbidden, even in a model with steps that are. Without
// the forbidden steps no run is a violation.
func TestForbiddenStepsAreNotTheSpecificationsOwn(t *testing.T) {
	long.InGate(t)
	r := rand.New(rand.NewPCG(5, 2))
	named, kept := 0, 0
	for range 4000 {
		y := drawTiny(r)
		s := y.specification()
		if found, complete := ForbiddenSteps(s, ownModel(r, y, s, 0), -1); !complete || len(found) > 0 {
			t.Fatalf("of the specification alone: %+v", found)
		}
		list := ownModel(r, y, s, 1+r.IntN(3))
		found, complete := ForbiddenSteps(s, list, -1)
		own := ownTransitions(s)
		for _, f := range found {
			if own[f.Transition] {
				named++
			} else {
				kept++
			}
		}
		rest := without(list, found)
		if again, _ := ForbiddenSteps(s, rest, -1); len(again) > 0 || !complete {
			t.Fatalf("again: %+v", again)
		}
		fs := NewFrontiers(s)
		for range 5 {
			if _, actions := walk(r, rest, 12); fs.Follow(fs.Start(), actions).Violation != NoViolation {
				t.Fatalf("%v is still there: %v", actions, rest)
			}
		}
	}
	if named > 0 || kept < 1000 {
		t.Errorf("found %d of the specification's own steps, and %d others", named, kept)
	}
}

// A large model of a large specification is searched to the end.
func TestForbiddenStepsOfLargeSystems(t *testing.T) {
	s := &spec.Specification{Name: "S", FirstModel: learned}
	for i := range spec.MaxTransitions {
		s.Transitions = append(s.Transitions, Transition{From: fmt.Sprint(i), Action: fmt.Sprint("a", i%7), To: fmt.Sprint(i + 1)})
	}
	s.Normalize()
	last := Transition{From: fmt.Sprint(spec.MaxTransitions), Action: "a0", To: "0"}
	found, complete := ForbiddenSteps(s, append([]Transition{Init("0"), last}, s.Transitions...), 10)
	if !complete || len(found) != 1 || found[0].Transition != last {
		t.Errorf("complete %v, found %+v", complete, found)
	}
}
