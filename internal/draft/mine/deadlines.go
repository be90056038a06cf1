package mine

import (
	"cmp"
	"math"
	"slices"
	"strconv"
)

// maxFollowers bounds the actions that are tried as what follows another one, and maxConditions the conditions of a deadline.
const maxFollowers, maxConditions = 12, 32

// condition selects the steps that open a deadline: by the state after them, or by a field of the metadata.
type condition struct {
	// field is nil for the state.
	field *field
	value string
}

func (c *condition) holds(in *instance, st *step) bool {
	if c == nil {
		return true
	} else if c.field == nil {
		return st.state == c.value
	}
	return in.meta.get(c.field).text == c.value
}

// expectation says that one of some actions follows another one.
type expectation struct {
	action *action
	expect []*action
	key    *field
	opens  *condition
	// due, unless it is nil, has the time from which the limit counts: in the data of the step, or else in the metadata.
	due    *field
	ofMeta bool
	limit
}

// waits opens and closes deadlines as Spex does. The result takes the memory of room, which may be nil.
func (e *expectation) waits(room []wait) []wait {
	waits := room[:0]
	open := map[string]int{}
	byMeta := e.opens != nil && e.opens.field != nil
	for n, in := range e.action.instances {
		if byMeta && !e.opens.holds(in, nil) {
			continue
		}
		clear(open)
		// A step may end most instances, and still open a deadline for those that meet a condition.
		ended := in.ended && (e.opens == nil || in.last().action != e.action)
		for i := range in.steps {
			st := &in.steps[i]
			closes := slices.Contains(e.expect, st.action)
			if (!closes || len(open) == 0) && st.action != e.action {
				continue
			}
			key := st.key(e.key)
			switch at, is := open[key]; {
			case closes && is:
				waits[at].until, waits[at].met = st.time, true
				delete(open, key)
			case !closes && !is && e.opens.holds(in, st):
				open[key], waits = len(waits), append(waits, wait{instance: n, from: e.from(in, st), end: in.until, ended: ended})
			}
		}
	}
	return waits
}

func (e *expectation) from(in *instance, st *step) float64 {
	switch {
	case e.due == nil:
		return st.time
	case e.ofMeta:
		return in.meta.get(e.due).n
	}
	return st.data.get(e.due).n
}

// beats reports whether an expectation says more than one that is at least as simple, or nil.
func (e *expectation) beats(other *expectation) bool {
	switch {
	case e.grade() == refuted || other == nil:
		return e.grade() != refuted
	case e.grade() != other.grade():
		return e.grade() > other.grade()
	case len(e.expect) != len(other.expect):
		return false
	case e.seconds != other.seconds:
		return e.seconds < other.seconds
	}
	return e.usual < other.usual
}

// followers returns the actions that most often come after one, with the number of instances in which they do.
func (s *sample) followers(a *action) ([]*action, map[*action]int) {
	counts, seen := map[*action]int{}, map[*action]bool{}
	for _, in := range a.instances {
		clear(seen)
		for _, st := range in.steps {
			if seen[a] && !seen[st.action] {
				counts[st.action]++
			}
			seen[st.action] = seen[a] || st.action == a
		}
	}
	list := slices.DeleteFunc(slices.Clone(s.actions), func(b *action) bool { return counts[b] == 0 })
	slices.SortStableFunc(list, func(b, c *action) int { return cmp.Compare(counts[c], counts[b]) })
	return list[:min(len(list), maxFollowers)], counts
}

// outcomes returns what may be expected after an action: one of its followers, or one of two that seldom come together.
func (s *sample) outcomes(a *action) (sets [][]*action) {
	followers, counts := s.followers(a)
	for _, b := range followers {
		if counts[b] >= MinSupport {
			sets = append(sets, []*action{b})
		}
	}
	for i, b := range followers {
		for _, c := range followers[i+1:] {
			if n := counts[b] + counts[c]; n >= len(a.instances)/2 && n <= len(a.instances)*5/4 {
				sets = append(sets, []*action{b, c})
			}
		}
	}
	return sets
}

// deadline finds what follows an action soonest: after each step, or else after those that meet a condition. It also finds what
// follows by a time that the step names.
func (s *sample) deadline(a *action) (found []*candidate) {
	sets := s.outcomes(a)
	var waits []wait
	soonest := func(like expectation, sets [][]*action) (chosen *expectation) {
		for _, set := range sets {
			if len(set) > 1 && chosen != nil && chosen.grade() == holds && len(chosen.expect) == 1 {
				break
			}
			e := like
			if e.expect = set; slices.ContainsFunc(set, func(b *action) bool { return !b.hasKey(e.key) }) {
				continue
			}
			waits = e.waits(waits)
			if e.limit = s.limitOf(waits); e.beats(chosen) && (e.due == nil || e.keepsTo(waits)) {
				chosen = &e
			}
		}
		return chosen
	}
	chosen := soonest(expectation{action: a}, sets)
	for _, key := range a.keys { // each part of an instance needs its own answer, which says more
		if !key.namesParts() {
			continue
		}
		if e := soonest(expectation{action: a, key: key}, sets); e != nil && (chosen == nil || e.grade() >= chosen.grade()) {
			chosen = e
			break
		}
	}
	for i, f := range slices.Concat(a.fields, s.meta) {
		like := expectation{action: a, due: f, ofMeta: i >= len(a.fields)}
		if f.kind != timeType || !like.isAhead() {
			continue
		}
		if e := soonest(like, sets); e != nil && (chosen == nil || chosen.due == nil) {
			// What comes much sooner than that time has its own deadline.
			if chosen != nil && !slices.Equal(chosen.expect, e.expect) {
				found = append(found, s.withExits(*chosen).candidate())
			}
			chosen = e
		}
	}
	if chosen != nil {
		found = append(found, s.withExits(*chosen).candidate())
	}
	// Beside a deadline for all steps, one for some is worth a rule only if it is about a step before that.
	if e := s.conditional(a, sets); e != nil && (chosen == nil || chosen.grade() != holds || !slices.Equal(e.expect, chosen.expect) && e.seconds <= chosen.seconds) {
		found = append(found, s.withExits(*e).candidate())
	}
	return found
}

// withExits lets the exits meet a deadline too. Otherwise it would flag a way that the transitions allow, such as a rare cancellation.
func (s *sample) withExits(e expectation) *expectation {
	exits := s.exits(e.action.name, namesOf(e.expect))
	wider := e
	for _, b := range s.actions {
		if slices.Contains(exits, b.name) && b.hasKey(e.key) {
			wider.expect = append(slices.Clip(wider.expect), b)
		}
	}
	wider.limit = s.limitOf(wider.waits(nil))
	if wider.grade() < e.grade() {
		return &e
	}
	return &wider
}

func namesOf(actions []*action) (names []string) {
	for _, a := range actions {
		names = append(names, a.name)
	}
	return names
}

// conditions returns what may tell the steps of an action apart.
func (s *sample) conditions(a *action) (list []*condition) {
	if states := slices.Compact(slices.Sorted(slices.Values(s.targets(a.name)))); len(states) > 1 {
		for _, state := range states {
			list = append(list, &condition{value: state})
		}
	}
	for _, f := range s.meta {
		for i := 0; f.sorts() && i < len(f.values); i++ {
			list = append(list, &condition{f, f.cell(f.values[i]).text})
		}
	}
	return list[:min(len(list), maxConditions)]
}

// conditional finds the deadline of an action that holds for the largest part of its steps, and fails too often elsewhere for that
// to be chance.
func (s *sample) conditional(a *action, sets [][]*action) (chosen *expectation) {
	conditions := s.conditions(a)
	var all, some []wait
	for _, set := range sets {
		if len(set) > 1 || len(conditions) == 0 {
			break
		}
		all = (&expectation{action: a, expect: set}).waits(all)
		for _, opens := range conditions {
			e := &expectation{action: a, expect: set, opens: opens}
			some = e.waits(some)
			e.limit = s.limitOf(some)
			if e.grade() != holds {
				continue
			}
			without := e.brokenBy(all)
			if e.seen*without.broken >= 2*beyondChance*without.seen && (chosen == nil || e.seen > chosen.seen*11/10 || e.seen >= chosen.seen*9/10 && e.beats(chosen)) {
				chosen = e
			}
		}
	}
	return chosen
}

// isAhead reports whether the time in a field is still to come at nearly all steps.
func (e *expectation) isAhead() bool {
	var t tally
	e.action.each(func(n int, in *instance, st *step) {
		if due := e.from(in, st); !math.IsNaN(st.time) {
			t.add(n, due > st.time && due != absent)
		}
	})
	return t.grade() == holds
}

// keepsTo reports whether the time in a field is what the steps wait for: some come just after it, and the limit is short beside
// the time until then.
func (e *expectation) keepsTo(waits []wait) bool {
	plain := *e
	plain.due = nil
	var ahead []float64
	after := 0
	for i, w := range plain.waits(nil) {
		if ahead = append(ahead, waits[i].from-w.from); w.met && w.until >= waits[i].from {
			after++
		}
	}
	slices.Sort(ahead)
	return after >= max(5, len(waits)/nearlyShare) && e.seconds <= ahead[len(ahead)/2]
}

func (e *expectation) candidate() *candidate {
	c := newCandidate(deadlineForm, e.action, e.key, e.tally)
	c.Expect = namesOf(e.expect)
	c.Within, c.opens, c.limit, c.old = e.limit.String(), e.opens, e.seconds, e.tally
	c.patience = e.patience
	says := "after %s, " + plainList(c.Expect, "or") + " follows within " + c.Within
	if e.due != nil {
		c.due = e.due
		root, whose := "data", "its "+plain(e.due.name)
		if e.ofMeta {
			root, whose = "meta", "the "+plain(e.due.name)+" of the instance"
		}
		says = "after %s, " + plainList(c.Expect, "or") + " follows at most " + c.Within + " after " + whose
		c.form, c.fields, c.Within = dueForm, append(c.fields, e.due), path(root, e.due.name)+` - time + duration("`+c.Within+`")`
	}
	switch o := e.opens; {
	case o == nil:
	case o.field == nil:
		c.When, says = "state == "+strconv.Quote(o.value), says+", if it has led to "+plain(o.value)
	default:
		c.When, says = path("meta", o.field.name)+" == "+literal(o.field, o.value), says+", if the "+plain(o.field.name)+" of the instance is "+plain(o.value)
		c.fields = append(c.fields, o.field)
	}
	c.says = forEach(e.key, says+".")
	return c
}
