package rules

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	marks "github.com/spexio/spex/internal/verdict/missingstep"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A rule with for_every is checked for each key that an earlier step has named, with any action. If only the counted steps gave keys,
// "count.approve > 0" would hold for all of them. One key that fails breaks the rule, whatever is unknown about the others. The rule
// passes only if it also holds for the keys that unseen steps may have named.

// maxFailedKeys bounds the keys that a finding names.
const maxFailedKeys = 20

// MayMeanEvery reports whether a compiled rule with per reads nothing of the steps with one of its actions but their key. Its author may
// then not know that those steps need a key.
func MayMeanEvery(r *typesv1.Rule, action string) bool {
	readsStep := func(in *typesv1.Instruction) bool { return in.Op == "data" || in.Action == action }
	return len(r.Expect) == 0 && slices.Contains(r.Actions, action) && !slices.ContainsFunc(r.Program, readsStep)
}

// applyEvery is apply for a step that a rule with for_every checks.
func (c *check) applyEvery(u use) *cause {
	found := len(c.findings)
	why := c.requireEvery(u.rule)
	if !u.counts {
		return why
	}
	broken := len(c.findings) > found
	uncounted := c.apply(use{rule: u.rule, counts: true})
	if broken { // the step was checked, although the totals may lack it from now on
		return nil
	}
	return cmp.Or(uncounted, why)
}

// requireEvery checks the step against a rule with for_every. It returns why it cannot, or nil.
//
// For every key:
//   - when is evaluated for each key. With per, the step names the values of per, and only the keys with those values are checked.
//   - Without any key, the rule neither passes nor fails.
//   - All failing keys share one finding. If no key fails and one is unknown, the rule is unchecked.
//   - A step, this one or an earlier one, needs a key only if the rule reads a total or a previous value from it.
func (c *check) requireEvery(r *rule) *cause {
	if r.exempts(c.Step, ofStep) {
		return nil
	}
	prefix, why := c.keyOf(r, r.Per)
	if why != nil {
		return why
	}
	known := c.keysOf(r, prefix)
	var broken *typesv1.Finding
	checkedAny := false
	for _, key := range known.sorted() {
		m := known.memoryOf(key)
		v := c.holdsFor(r, m)
		m = c.withoutUnseen(r, m, true)
		why = cmp.Or(why, v.unknown)
		if v.unknown == nil && r.selects(c.Step, m.values) == truth(true) {
			c.weigh(r, m.values)
			checkedAny = true
		}
		if v != truth(false) {
			continue
		}
		if broken == nil {
			broken = c.findBroken(r, prefix, m)
		}
		if len(broken.FailedKeys) < maxFailedKeys {
			broken.FailedKeys = append(broken.FailedKeys, &typesv1.FailedKey{Values: shortKey(key[len(prefix):])})
		} else {
			broken.MoreFailedKeys++
		}
	}
	if broken != nil {
		return nil
	}
	if why == nil {
		why = known.doubtOthers()
	}
	if why == nil && checkedAny {
		c.passed |= r.bit()
	}
	return why
}

// holdsFor returns whether the step is in order for one key, whatever the missing steps were.
func (c *check) holdsFor(r *rule, m memory) value {
	if c.Holes != nil {
		return c.despiteUnsure(r, m, c.decide(r, m))
	}
	v := r.holds(c.Step, m.values)
	if c.Lacks != nil && v.unknown == nil {
		v = r.holds(c.Step, c.besideMissing(r, m, v))
	}
	return c.despiteUnsure(r, m, v)
}

// keys has the entries of the totals and of the recall that belong to one rule, by their keys.
type keys struct {
	*check
	rule           *rule
	totals, recall map[string]entry
	lost           *cause
}

// keysOf returns the keys of a rule that begin with the values of per.
func (c *check) keysOf(r *rule, prefix string) keys {
	collect := func(list []byte) map[string]entry {
		found := map[string]entry{}
		for rest := reader(list); len(rest) > 0; {
			from := len(list) - len(rest)
			n, key, values := rest.number(), string(rest.bytes()), rest.bytes()
			if n == uint64(r.index) && key != lostKey && strings.HasPrefix(key, prefix) {
				found[key] = entry{from: from, to: len(list) - len(rest), values: values}
			}
		}
		return found
	}
	recall := c.state.GetRecall().GetEntries()
	return keys{check: c, rule: r, totals: collect(c.state.Totals), recall: collect(recall), lost: lostOf(recall, r)}
}

func (k keys) sorted() []string {
	all := slices.AppendSeq(slices.Collect(maps.Keys(k.totals)), maps.Keys(k.recall))
	slices.Sort(all)
	return slices.Compact(all)
}

// memoryOf is check.memoryOf without a search. The key need not exist.
func (k keys) memoryOf(key string) memory {
	totals, _ := k.check.totals(nil, k.rule, k.totals[key])
	m := k.memoryOfTotals(k.rule, key, k.totals[key], totals)
	if len(k.rule.previous) == 0 {
		return m
	}
	return k.withPrevious(m, k.rule, k.recall[key].values, k.lost)
}

// doubtOthers returns why the rule may fail for a key that it does not know, or nil.
func (k keys) doubtOthers() *cause {
	r := k.rule
	hidden := k.lost
	if (k.state.Incomplete|k.state.Full|lacking(k.state))&r.bit() != 0 {
		hidden = cmp.Or(hidden, &cause{reason: noTotals})
	}
	if m := k.namedMark(); hidden == nil && len(m.GetActions()) > 0 {
		hidden = &cause{reason: MissingStep, field: m.Actions[0], text: m.Reason}
	}
	if hidden == nil {
		return nil
	}
	v := k.holdsFor(r, k.memoryOf(lostKey))
	switch {
	case v == truth(true):
		return nil
	case v.unknown != nil && v.unknown.reason == overLimit:
		return v.unknown
	}
	return hidden
}

// namedMark returns the newest mark before the step that names an action, if there is one.
func (c *check) namedMark() *statev1.MissingStep {
	if c.Holes == nil {
		return c.Lacks.since(0)
	}
	for _, m := range slices.Backward(c.Holes.Missing()) {
		if marks.NamesAction(m) {
			return m
		}
	}
	return nil
}
