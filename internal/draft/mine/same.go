package mine

import "slices"

// sameValues finds for each field of an action where its value comes from: the metadata, or an earlier step.
func (s *sample) sameValues(a *action) (found []*candidate) {
	var pairings []*pairing
	forerunners := s.forerunners(a)
	for _, key := range a.keysAndNone() {
		for _, b := range forerunners {
			if b.hasKey(key) {
				pairings = append(pairings, &pairing{action: a, earlier: b, key: key})
			}
		}
	}
	for _, f := range a.fields {
		var chosen *candidate
		offer := func(c *candidate) {
			if c != nil && (chosen == nil || c.grade() > chosen.grade() || c.grade() == chosen.grade() && c.Support > chosen.Support+chosen.Broken) {
				chosen = c
			}
		}
		for _, g := range s.meta {
			if g.kind == f.kind && !f.isAmount() {
				offer(sameAsMeta(a, f, g))
			}
		}
		for _, key := range a.keysAndNone() {
			if key != nil && a.restates(f, key) {
				continue
			}
			for _, p := range pairings {
				if p.key == key && slices.Contains(p.earlier.fields, f) {
					offer(s.sameAsLast(p, f))
				}
			}
		}
		if chosen != nil {
			found = append(found, chosen)
		}
	}
	return found
}

// forerunners returns the actions that come before a step with one action in enough instances for a rule.
func (s *sample) forerunners(a *action) []*action {
	counts := map[*action]*tally{}
	for _, b := range s.actions {
		counts[b] = &tally{}
	}
	for n, in := range a.instances {
		comesLater := false
		for _, st := range slices.Backward(in.steps) {
			if comesLater {
				counts[st.action].add(n, true)
			}
			comesLater = comesLater || st.action == a
		}
	}
	return slices.DeleteFunc(slices.Clone(s.actions), func(b *action) bool { return counts[b].seen < MinSupport })
}

// agreement counts how often a field has an expected value.
type agreement struct {
	tally
	steps  int
	values map[string]int
}

func (g *agreement) add(instance int, text, expected string) {
	if g.values == nil {
		g.values = map[string]int{}
	}
	g.tally.add(instance, text == expected && text != "")
	g.steps++
	g.values[text]++
}

// tells reports whether the values agree, and differ enough between instances for that to be no chance.
func (g *agreement) tells() bool {
	most := 0
	for _, n := range g.values {
		most = max(most, n)
	}
	return g.grade() != refuted && g.steps-most >= max(5, g.steps/10)
}

func sameAsMeta(a *action, f, of *field) *candidate {
	var g agreement
	a.each(func(n int, in *instance, st *step) {
		if !g.hopeless() {
			g.add(n, st.data.get(f).text, in.meta.get(of).text)
		}
	})
	if !g.tells() {
		return nil
	}
	c := newCandidate(sameForm, a, nil, g.tally)
	c.about, c.fields, c.Require = f.name, []*field{f, of}, path("data", f.name)+" == "+path("meta", of.name)
	c.says = "The " + plain(f.name) + " of %s is the " + plain(of.name) + " of the instance."
	return c
}

// pairing pairs the steps with an action with the latest step before each that has an earlier action and the same key. A past does
// not say which that is. All fields share the pairs, which are found only as far as a field needs them.
type pairing struct {
	action, earlier *action
	key             *field
	// pairs has an element for each of the first instances of action, and after counts whether their steps had an earlier one.
	pairs [][]pair
	after tally
}

type pair struct{ now, earlier cells }

// pairNext adds the pairs of the next instance.
func (p *pairing) pairNext() {
	n := len(p.pairs)
	in := p.action.instances[n]
	var pairs []pair
	last := map[string]cells{}
	for i := range in.steps {
		st := &in.steps[i]
		if st.action != p.action && st.action != p.earlier {
			continue
		}
		k := st.key(p.key)
		if earlier, is := last[k]; st.action == p.action && is {
			pairs = append(pairs, pair{st.data, earlier})
			p.after.add(n, true)
		} else if st.action == p.action && !in.adopted {
			p.after.add(n, false)
		}
		if st.action == p.earlier {
			last[k] = st.data
		}
	}
	p.pairs = append(p.pairs, pairs)
}

// sameAsLast compares a field in the pairs of a pairing.
func (s *sample) sameAsLast(p *pairing, f *field) *candidate {
	a, b, key := p.action, p.earlier, p.key
	var g agreement
	for n := range a.instances {
		if n == len(p.pairs) {
			p.pairNext()
		}
		for _, both := range p.pairs[n] {
			g.add(n, both.now.get(f).text, both.earlier.get(f).text)
		}
		if g.hopeless() {
			return nil
		}
	}
	if !g.tells() {
		return nil
	}
	c := newCandidate(sameForm, a, key, g.tally)
	c.about, c.fields, c.totals, c.after = f.name, append(c.fields, f), true, b.name
	c.loose = f.level
	c.Require = path("data", f.name) + " == " + path("last", b.name, f.name)
	c.says = forEach(key, "the "+plain(f.name)+" of %s is that of the last "+plain(b.name)+" before it.")
	switch {
	case key == nil && a != b && s.needs(a.name, b.name):
	case p.after.grade() == holds:
		c.Require, c.earlier = path("count", b.name)+" > 0 && "+c.Require, []string{b.name}
	case f.level: // a step that need not happen is not where a level comes from
		return nil
	default:
		c.Require = path("count", b.name) + " == 0 || " + c.Require
	}
	return c
}

// unchanged finds that the columns which are the same in all events of a case stay so.
func (s *sample) unchanged() (found []*candidate) {
	for _, f := range s.meta {
		if !f.copied || len(f.values) < 2 {
			continue
		}
		c := &candidate{form: unchangedForm, about: f.name, fields: []*field{f}, says: "The " + plain(f.name) + " of an instance is the same at each %s."}
		c.Support, c.Require = len(s.instances), path("data", f.name)+" == "+path("meta", f.name)
		for _, a := range s.actions {
			if len(a.instances) > 0 {
				c.Actions = append(c.Actions, a.name)
			}
		}
		found = append(found, c)
	}
	return found
}
