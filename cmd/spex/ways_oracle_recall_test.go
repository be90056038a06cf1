package main

// The part of the oracle that follows "Previous values" and "For every key" in the comments of internal/verdict/rules.

import (
	"slices"
	"strings"
)

// The results of a condition. Their order is that in which the result of one key outweighs that of another.
const (
	holds = iota
	unknown
	fails
)

// naiveRecall is a condition that any earlier record may concern, whatever its action.
type naiveRecall struct {
	name    string
	actions []string
	// counted has an action for each %s of require.
	counted []string
	recallForm
}

// recallForm is the text of a condition with its meaning.
type recallForm struct {
	// form names it in the count of results. keys is "per", "for_every" or empty.
	form, keys, require string
	result              func(sight) int
}

// sight is what a condition sees at a step, for one key. Values that are unknown are absent.
type sight struct {
	n, previous int
	// never is set if has(last.n) is known to be false.
	never bool
	// counts has count.A for each counted action as it was seen, and most what it may be with the unseen steps.
	counts, most []int
}

var recallForms = []recallForm{
	{"previous", "", "data.n <= last.n * 3", func(s sight) int { return atMost(s.n, times(s.previous, 3)) }},
	{"every previous", "for_every", "last.n <= 0.9", func(s sight) int { return atMost(s.previous, 9) }},
	{"choice per key", "per", "data.n <= (has(last.n) ? last.n : 0.3)", func(s sight) int { return atMost(s.n, s.previousOr(3)) }},
	{"every count", "for_every", "count.%s * 2 <= count.%s", func(s sight) int { return atMostBetween(2*s.counts[0], 2*s.most[0], s.counts[1], s.most[1]) }},
	{"choice", "", "math.abs((has(last.n) ? last.n : 0.2) - 0.3) <= 0.1", func(s sight) int { return atMost(distance(s.previousOr(2), 3), 1) }},
	{"previous per key", "per", "last.n * data.n <= 0.09", func(s sight) int { return atMost(times(s.previous, s.n), 9) }},
	{"every choice", "for_every", "(count.%s > 0 ? last.n : 0) <= 0.2", func(s sight) int { return atMost(s.previousIfCounted(), 2) }},
}

func (f recallForm) reads(operand string) bool { return strings.Contains(f.require, operand) }

func atMost(a, b int) int {
	switch {
	case a == absent || b == absent:
		return unknown
	case a > b:
		return fails
	}
	return holds
}

func times(a, b int) int {
	if a == absent || b == absent {
		return absent
	}
	return a * b
}

func distance(a, b int) int {
	if a == absent {
		return absent
	}
	return max(a-b, b-a)
}

func (s sight) previousOr(first int) int {
	if s.never {
		return first
	}
	return s.previous
}

func (s sight) previousIfCounted() int {
	switch {
	case s.most[0] == 0:
		return 0
	case s.counts[0] == 0:
		return absent
	}
	return s.previous
}

// needsAmount reports whether a rule for the action of a step needs data.n.
func (s naiveSpec) needsAmount(h happening) bool {
	byCondition := func(c naiveCondition) bool {
		reads := slices.ContainsFunc(c.left, func(t operand) bool { return t.kind == "data" })
		return reads && slices.Contains(c.actions, h.action) && c.exempt != h.state
	}
	byRecall := func(c naiveRecall) bool { return c.reads("data.n") && slices.Contains(c.actions, h.action) }
	return slices.ContainsFunc(s.conditions, byCondition) || slices.ContainsFunc(s.recalls, byRecall)
}

// told is something that a record says, or hides, about previous values and keys.
type told struct {
	record
	// owed is set if it lacks n, although a rule needed that.
	owed bool
	// unseen is set if this stands for steps that nobody has seen, from the state old.
	unseen bool
	// unsure is set for a record that shows unseen steps, and is no step itself. The manual does not say whether its data can refute
	// a step, or is like that of an adoption or a resync.
	unsure bool
	// repeats is set if it is no step.
	repeats bool
}

// toldBy returns what some steps and the records between them have told, in their order.
func (s naiveSpec) toldBy(steps []happening) (all []told) {
	for i, h := range steps {
		switch {
		case h.unseenFrom != "":
			all = append(all, told{record: record{old: h.unseenFrom, state: h.state}, unseen: true})
		case i > 0:
			all = append(all, told{record: h.record, owed: h.n == absent && s.needsAmount(h)})
		}
		for k, r := range h.repeats {
			all = append(all, told{record: r, repeats: true, unsure: k == 0 && h.unseenFrom != ""})
		}
	}
	return all
}

// see returns the sight of a step for a key, and whether its previous value is unsure.
func (c naiveRecall) see(s naiveSpec, h happening, earlier []told, key string) (seen sight, unsure bool) {
	seen = sight{n: h.n, previous: absent, never: true}
	for _, e := range earlier {
		changes := e.n != absent || e.owed
		switch {
		case e.unseen, changes && c.keys != "" && e.key == "":
			seen.previous, seen.never, unsure = absent, false, false
		case e.repeats && e.n == seen.previous: // an unsure value gets no surer by standing in the row again
		case changes && (c.keys == "" || e.key == key):
			seen.previous, seen.never, unsure = e.n, false, e.unsure
		}
	}
	for _, action := range c.counted {
		count, more := c.count(s, earlier, action, key)
		seen.counts, seen.most = append(seen.counts, count), append(seen.most, count+more)
	}
	return seen, unsure
}

// count returns the steps that were seen, and how many more there may be.
func (c naiveRecall) count(s naiveSpec, earlier []told, action, key string) (count, more int) {
	for _, e := range earlier {
		switch {
		case e.unseen && !s.leads(e.old, e.state):
			count, more = 0, many
		case e.unseen && s.mayComeBetween(e.old, e.state, action), e.key == "" && e.action == action:
			more = many
		case e.action == action && e.key == key:
			count++
		}
	}
	return count, more
}

func (c naiveRecall) resultFor(s naiveSpec, h happening, earlier []told, key string, v *verdict) int {
	seen, unsure := c.see(s, h, earlier, key)
	result := c.result(seen)
	if result == fails && unsure {
		v.doubtful = append(v.doubtful, c.name)
	}
	return result
}

func (c naiveRecall) resultForEvery(s naiveSpec, h happening, earlier []told, v *verdict) (result int) {
	keys := map[string]bool{}
	for _, e := range earlier {
		read := slices.Contains(c.counted, e.action) || c.reads("last.n") && (e.n != absent || e.owed)
		if e.key != "" || e.unseen || read {
			keys[e.key] = true
		}
	}
	for key := range keys {
		its := c.resultFor(s, h, earlier, key, v)
		if key == "" { // a key that Spex has not seen need not exist
			its = min(its, unknown)
		}
		result = max(result, its)
	}
	return result
}

func (c naiveRecall) judge(s naiveSpec, steps []happening, v *verdict) {
	for i, h := range steps {
		if h.key == "" && slices.Contains(c.counted, h.action) {
			// Spex says at once that it has lost the totals, even if no later step needs them.
			v.doubtful = append(v.doubtful, c.name)
		}
		if !slices.Contains(c.actions, h.action) {
			continue
		}
		earlier, result := s.toldBy(steps[:i]), unknown
		switch {
		case c.keys == "for_every":
			result = c.resultForEvery(s, h, earlier, v)
		case c.keys == "" || h.key != "":
			result = c.resultFor(s, h, earlier, h.key, v)
		}
		switch result {
		case holds:
			v.passed = append(v.passed, c.name)
		case unknown:
			v.unchecked = append(v.unchecked, c.name)
		case fails:
			v.findings = append(v.findings, finding{"rule_broken", c.name, h.hour})
		}
	}
}
