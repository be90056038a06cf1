package mine

import (
	"maps"
	"math"
	"slices"
	"strings"
)

// beyondChance is how often chance must be expected to break a rule that held, before the rule counts. The odds of none are then 1 in 3,000.
const beyondChance = 8

// once finds that an action happens once in an instance, or else once for each value of a key. It marks the ordinal fields.
func (s *sample) once(a *action) (found []*candidate) {
	if len(a.instances) < MinSupport || !s.repeats(a.name) {
		return nil
	}
	for _, key := range append([]*field{nil}, a.keys...) {
		var t tally
		seen, all := map[string]bool{}, map[string]int{}
		steps, pairs := 0, 0
		a.each(func(n int, in *instance, st *step) {
			if !in.counts(a) {
				return
			}
			if t.last != n+1 {
				clear(seen)
			}
			k := st.key(key)
			t.add(n, !seen[k])
			steps, pairs, seen[k] = steps+1, pairs+len(seen), true
			all[k]++
		})
		if t.grade() == refuted {
			continue
		}
		c := newCandidate(onceForm, a, key, t)
		c.totals, c.Require, c.says = true, path("count", a.name)+" == 0", "An instance has at most one %s."
		if key != nil {
			alike := 0
			for _, n := range all {
				alike += n * (n - 1)
			}
			// Either its values would often have met in one instance, or each names a thing of its own. One such key is enough.
			expected := float64(pairs) * float64(alike) / float64(steps) / float64(steps)
			names := 2*len(all) > steps && (key.kind == textType || key.identifies()) && !s.namesEvents(key)
			if expected >= float64(max(beyondChance, 4*t.broken)) {
				c.form, key.ordinal = oncePerForm, key.kind == numberType
			} else if !names || slices.ContainsFunc(found, func(o *candidate) bool { return o.form == onceForm && o.Per != nil }) {
				continue
			}
			c.about, c.says = key.name, "An instance has at most one %s for each "+plain(key.name)+"."
		}
		if found = append(found, c); key == nil && t.grade() == holds {
			break
		}
	}
	return found
}

// namesEvents reports whether every action has a field, as with the id of an event.
func (s *sample) namesEvents(f *field) bool {
	return !slices.ContainsFunc(s.actions, func(a *action) bool { return len(a.instances) > 0 && !a.hasKey(f) })
}

// follows counts whether each step with an action a comes after one with an action b and the same key.
func follows(a, b *action, key *field) (t tally) {
	seen := map[string]bool{}
	for n, in := range a.instances {
		if !in.counts(b) {
			continue
		}
		clear(seen)
		for i := range in.past {
			if in.past[i].action == b {
				seen[in.past[i].key(key)] = true
			}
		}
		for i := range in.steps {
			switch st := &in.steps[i]; st.action {
			case a:
				t.add(n, seen[st.key(key)])
			case b:
				seen[st.key(key)] = true
			}
		}
		if t.hopeless() {
			break
		}
	}
	return t
}

// earlierSteps finds the actions that always come before another one, although the transitions do not say so.
func (s *sample) earlierSteps() (found []*candidate) {
	before := map[[2]*action]tally{}
	for _, a := range s.actions {
		for _, b := range s.actions {
			if a != b && len(a.instances) >= MinSupport && len(b.instances) >= MinSupport {
				if t := follows(a, b, nil); t.grade() != refuted {
					before[[2]*action{a, b}] = t
				}
			}
		}
	}
	sure := func(a, b *action) bool {
		t, is := before[[2]*action{a, b}]
		return is && t.grade() == holds
	}
	for _, a := range s.actions {
		for _, b := range s.actions {
			t, is := before[[2]*action{a, b}]
			if !is {
				continue
			}
			through := func(key *field) bool {
				return slices.ContainsFunc(s.actions, func(c *action) bool {
					if !sure(a, c) || !sure(c, b) || !c.hasKey(key) {
						return false
					} else if key == nil {
						return true
					}
					first, second := follows(c, b, key), follows(a, c, key)
					return first.grade() == holds && second.grade() == holds
				})
			}
			var key *field
			for _, k := range a.keys {
				if key != nil || !b.hasKey(k) || !k.namesParts() {
					continue
				}
				if keyed := follows(a, b, k); keyed.grade() >= t.grade() {
					key, t = k, keyed
				}
			}
			if key == nil && s.needs(a.name, b.name) || through(key) {
				continue
			}
			c := newCandidate(earlierForm, a, key, t)
			c.about, c.totals, c.earlier, c.Require = b.name, true, []string{b.name}, path("count", b.name)+" > 0"
			c.says = forEach(key, "there is no %s without an earlier "+plain(b.name)+".")
			found = append(found, c)
		}
	}
	return found
}

// onlyFor finds the kinds of instances that never take an action, although they come to where it is allowed.
func (s *sample) onlyFor(a *action) (found []*candidate) {
	allows := map[string]bool{}
	for _, t := range s.byAction[a.name] {
		allows[t.From] = true
	}
	for _, f := range s.meta {
		if !f.sorts() {
			continue
		}
		could, did := map[string]int{}, map[string]int{}
		chances, takers := 0, 0
		for _, in := range s.instances {
			takes := slices.ContainsFunc(in.steps, func(st step) bool { return st.action == a })
			// An adopted instance may have rested in its state for years.
			if !takes && (in.adopted || !allows[in.state]) && !slices.ContainsFunc(in.steps, func(st step) bool { return allows[st.state] }) {
				continue
			}
			kind := in.meta.get(f).text
			chances++
			if could[kind]++; takes {
				takers++
				did[kind]++
			}
		}
		var kinds, literals []string
		t := tally{seen: takers}
		needed := beyondChance + int(math.Log(float64(len(s.actions)*len(s.meta)*len(could)))) // so many guesses are tried
		for _, kind := range slices.Sorted(maps.Keys(could)) {
			if expected := could[kind] * takers / chances; kind != "" && expected >= needed && did[kind] <= expected/nearlyShare {
				kinds, literals, t.broken = append(kinds, kind), append(literals, literal(f, kind)), t.broken+did[kind]
			}
		}
		if len(kinds) == 0 || t.grade() == refuted {
			continue
		}
		c := newCandidate(onlyForForm, a, nil, t)
		if c.fields, c.Require = []*field{f}, path("meta", f.name)+" != "+literals[0]; len(kinds) > 1 {
			c.Require = "!(" + path("meta", f.name) + " in [" + strings.Join(literals, ", ") + "])"
		}
		c.says = "An instance whose " + plain(f.name) + " is " + plainList(kinds, "or") + " has no %s."
		found = append(found, c)
	}
	return found
}
