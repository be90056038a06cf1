package mine

import (
	"cmp"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules"
)

const (
	// A sample has sampleInstances with each action. Once it has a third of sampleSteps, only actions with under fewInstances get more.
	sampleInstances, fewInstances, sampleSteps = 2000, 200, 150_000
	// firstSteps bounds what the finders read of one instance. searchSteps is shared among the actions, whose finders each read
	// their instances many times.
	firstSteps, searchSteps = 1000, 300_000
	// maxKeys bounds the fields that are tried as the key of an action.
	maxKeys = 4
)

// sample has the instances that the finders read.
type sample struct {
	graph
	fields fields
	// chosen has the places of instances among all that were seen.
	chosen    []int
	instances []*instance
	// actions and meta are sorted by name. meta has the fields that nearly all instances have.
	actions []*action
	meta    []*field
	// ofSteps has the fields of all actions, by name.
	ofSteps []*field
	// tick is the shortest time between two steps that is not 0, in seconds.
	tick float64
	// allRules is that of Seen, and leftOut counts the candidates that worthy has left out.
	allRules bool
	leftOut  int
}

type instance struct {
	meta cells
	// past has the steps without an order, which came before steps.
	past, steps []step
	adopted     bool
	// told has the actions whose totals the past gives, and whole those of which it has every step.
	told, whole []string
	state       string
	// begin and until are in seconds, and NaN without times.
	begin, until float64
	// cut is set if steps lacks the later ones, and ended if the last step is an ending.
	cut, ended bool
}

// knows reports whether the totals of an action are known.
func (in *instance) knows(a *action) bool { return !in.adopted || slices.Contains(in.told, a.name) }

// counts reports whether every step with an action is known.
func (in *instance) counts(a *action) bool { return !in.adopted || slices.Contains(in.whole, a.name) }

type step struct {
	action *action
	state  string
	time   float64
	data   cells
}

type action struct {
	name string
	// instances are those that have the action. trimmed is set if the sample has more.
	instances []*instance
	trimmed   bool
	// fields has those that nearly all its steps have, by name, and keys those of them that may tell its steps apart.
	fields, keys []*field
	// negative has the amounts that it writes below 0.
	negative []*field
}

// hasKey reports whether totals of the action can be kept by a key, which is nil for none.
func (a *action) hasKey(key *field) bool { return key == nil || slices.Contains(a.fields, key) }

// keysAndNone returns the keys to try. A number is one only if it names parts, which once finds out.
func (a *action) keysAndNone() []*field {
	keys := []*field{nil}
	for _, key := range a.keys {
		if key.kind == textType || key.namesParts() {
			keys = append(keys, key)
		}
	}
	return keys
}

func (st *step) key(f *field) string {
	if f == nil {
		return ""
	}
	return st.data.get(f).text
}

func seconds(t time.Time) float64 {
	if t.IsZero() {
		return math.NaN()
	}
	return float64(t.Unix()) + float64(t.Nanosecond())/1e9
}

func newSample(base *spec.Specification, seen Seen, heldOut []int) *sample {
	s := &sample{graph: newGraph(base), tick: math.Inf(1), allRules: seen.AllRules}
	picked := s.pick(seen, heldOut)
	s.fields = fieldsOf(picked, seen)
	actions := map[string]*action{}
	for _, name := range base.Actions() {
		actions[name] = &action{name: name}
		s.actions = append(s.actions, actions[name])
	}
	for i := range picked {
		s.add(&picked[i], actions)
	}
	s.findEndings()
	metas := map[*field]int{}
	for _, in := range s.instances {
		for _, c := range in.meta {
			metas[c.field]++
		}
	}
	s.meta = common(metas, len(s.instances))
	for _, a := range s.actions {
		a.trim(searchSteps / len(s.actions))
		a.findFields()
	}
	for _, name := range slices.Sorted(maps.Keys(s.fields)) {
		f := s.fields[name]
		if len(s.carriers(f)) == 0 {
			continue
		}
		s.ofSteps = append(s.ofSteps, f)
		if f.isAmount() {
			movements := s.movements(f)
			f.level = s.isLevel(f, movements)
			f.counter = isCounter(movements)
		}
	}
	for _, a := range s.actions {
		a.findKeys()
		a.negative = slices.DeleteFunc(slices.Clone(a.fields), func(f *field) bool { return !f.isAmount() || f.level || !a.isNegative(f) })
	}
	return s
}

// pick chooses instances at random, but the same in each run, as long as one of their actions or their first state needs more.
func (s *sample) pick(seen Seen, heldOut []int) (picked []Instance) {
	have, steps := map[string]int{}, 0
	var names []string
	needed := func(name string) bool {
		return have[name] < fewInstances || have[name] < sampleInstances && steps < sampleSteps/3
	}
	for _, i := range rand.New(rand.NewPCG(1, 2)).Perm(seen.Count) {
		if steps >= sampleSteps {
			break
		}
		if seen.mayHave != nil && !seen.mayHave(i, needed) {
			continue
		}
		if _, is := slices.BinarySearch(heldOut, i); is {
			continue
		}
		in := seen.Instance(i)
		names = append(names[:0], "\x00"+in.Start.State)
		for _, st := range in.Steps {
			names = append(names, st.Action)
		}
		for _, row := range in.Past.GetSteps() {
			names = append(names, "\x01"+row.Action) // a past must not crowd out the few steps that were seen
		}
		if !slices.ContainsFunc(names, needed) {
			continue
		}
		steps += min(len(names), firstSteps)
		slices.Sort(names)
		for _, name := range slices.Compact(names) {
			have[name]++
		}
		picked, s.chosen = append(picked, in), append(s.chosen, i)
	}
	slices.Sort(s.chosen)
	return picked
}

// add decodes an instance. It ends at a gap, after which no total or wait is known.
func (s *sample) add(seen *Instance, actions map[string]*action) {
	in := &instance{
		meta: s.fields.cells(rules.DataOf(seen.Meta)), adopted: seen.Start.Adopted, state: cmp.Or(seen.Start.State, s.initial),
		whole: seen.Past.GetActions(), told: slices.Concat(seen.Past.GetActions(), seen.Past.GetOpeningActions()),
		begin: seconds(seen.Start.Time), until: seconds(seen.Until), steps: make([]step, 0, min(len(seen.Steps), firstSteps)),
	}
	take := func(to *[]step, name, state string, at float64, data rules.Data) {
		a := actions[name]
		if a == nil {
			return
		}
		if n := len(a.instances); n == 0 || a.instances[n-1] != in {
			a.instances = append(a.instances, in)
		}
		*to = append(*to, step{a, state, at, s.fields.cells(data)})
	}
	for _, row := range seen.Past.GetSteps() {
		take(&in.past, row.Action, "", math.NaN(), rules.Data(row.Data))
	}
	before := in.begin
	for i, st := range seen.Steps {
		if st.From != "" || i == firstSteps {
			in.until, in.cut = before, true
			break
		}
		at := seconds(seen.EventOf(i).Time)
		if at > before {
			s.tick = min(s.tick, at-before)
		}
		take(&in.steps, cmp.Or(st.Action, st.To), st.To, at, seen.Data(i))
		before = at
	}
	s.instances = append(s.instances, in)
}

// each calls visit for the steps with an action, those of pasts too. n is the place of the instance in a.instances.
func (a *action) each(visit func(n int, in *instance, st *step)) {
	for n, in := range a.instances {
		for _, steps := range [][]step{in.past, in.steps} {
			for i := range steps {
				if steps[i].action == a {
					visit(n, in, &steps[i])
				}
			}
		}
	}
}

// trim keeps instances with about so many steps, but at least fewInstances. Those that have the action only in their past come last.
func (a *action) trim(steps int) {
	var live, past []*instance
	for _, in := range a.instances {
		if slices.ContainsFunc(in.steps, func(st step) bool { return st.action == a }) {
			live = append(live, in)
		} else {
			past = append(past, in)
		}
	}
	a.instances = append(live, past...)
	for n, in := range a.instances {
		if steps -= len(in.past) + len(in.steps); steps < 0 && n >= fewInstances {
			a.instances, a.trimmed = a.instances[:n], true
			break
		}
	}
}

func (a *action) findFields() {
	have, steps := map[*field]int{}, 0
	a.each(func(_ int, _ *instance, st *step) {
		steps++
		for _, c := range st.data {
			have[c.field]++
		}
	})
	a.fields = slices.DeleteFunc(common(have, steps), func(f *field) bool { return f.copied })
}

// common returns the fields that nearly all of n have, by name.
func common(have map[*field]int, n int) []*field {
	maps.DeleteFunc(have, func(_ *field, with int) bool { return n-with > n/nearlyShare })
	return slices.SortedFunc(maps.Keys(have), func(f, g *field) int { return cmp.Compare(f.name, g.name) })
}
