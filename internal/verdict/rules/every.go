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

// This file checks the rules with for_every. Such a rule is checked for each key that an earlier step has named, with any action. If only
// the counted steps gave keys, "count.approve > 0" would hold for all keys. One key that fails breaks the rule, whatever is unknown about
// the others. The rule passes only if it also holds for the keys that unseen steps may have named.

// maxFailedKeys bounds the keys that a finding names.
const maxFailedKeys = 20

// MayMeanEvery reports whether the author of a compiled rule with per may have meant for_every: the rule checks the steps with the given
// action, but reads nothing of them except their key. The author may then not know that those steps need a key.
func MayMeanEvery(r *typesv1.Rule, action string) bool {
	readsStep := func(in *typesv1.Instruction) bool { return in.Op == "data" || in.Action == action }
	return len(r.Expect) == 0 && slices.Contains(r.Actions, action) && !slices.ContainsFunc(r.Program, readsStep)
}

// applyEvery checks the step against a rule with for_every, and then adds the step to the rule's totals if the rule counts it. It returns
// why the rule is unchecked, or nil.
func (c *stepCheck) applyEvery(u actionRole) *unknownReason {
	found := len(c.findings)
	why := c.requireEvery(u.rule)
	if !u.counts {
		return why
	}
	broken := len(c.findings) > found
	uncounted := c.apply(actionRole{rule: u.rule, counts: true})
	if broken { // the step was checked, although the totals may lack it from now on
		return nil
	}
	return cmp.Or(uncounted, why)
}

// requireEvery checks the step against a rule with for_every. It returns why the rule is unchecked, or nil.
//
// The rule is applied to its keys as follows:
//   - when is evaluated for each key. With per, the step names the values of per, and only the keys with those values are checked.
//   - Without any key, the rule neither passes nor fails.
//   - All failing keys share one finding. If no key fails and one is unknown, the rule is unchecked.
//   - A step, this one or an earlier one, needs a key only if the rule reads a total or a previous value from it.
func (c *stepCheck) requireEvery(r *rule) *unknownReason {
	if r.exempts(c.Step, stepOperands) {
		return nil
	}
	prefix, why := c.keyOf(r, r.Per)
	if why != nil {
		return why
	}
	known := c.keyedEntriesOf(r, prefix)
	var broken *typesv1.Finding
	checkedAny := false
	for _, key := range known.sorted() {
		m := known.earlierValuesOfKey(key)
		v := c.holdsFor(r, m)
		m = c.withoutUnseen(r, m, true)
		why = cmp.Or(why, v.unknown)
		if v.unknown == nil && r.selects(c.Step, m.values) == truth(true) {
			c.recordSigns(r, m.values)
			checkedAny = true
		}
		if v != truth(false) {
			continue
		}
		if broken == nil {
			broken = c.addBrokenFinding(r, prefix, m)
		}
		addFailedKey(broken, shortKey(key[len(prefix):]))
	}
	if broken != nil {
		return nil
	}
	if why == nil {
		why = known.whyUnknownKeysMayFail()
	}
	if why == nil && checkedAny {
		c.passed |= r.bit()
	}
	return why
}

// addFailedKey adds one more key that fails to the finding of a rule with for_every. values has the key's values of those fields.
func addFailedKey(f *typesv1.Finding, values []string) {
	if len(f.FailedKeys) < maxFailedKeys {
		f.FailedKeys = append(f.FailedKeys, &typesv1.FailedKey{Values: values})
	} else {
		f.MoreFailedKeys++
	}
}

// holdsFor returns whether the step satisfies the rule for one key, whose totals and previous values are in m. The result is an unknown
// value if missing steps or unsure previous values leave that open.
func (c *stepCheck) holdsFor(r *rule, m earlierValues) value {
	if c.MissingBefore != nil {
		return c.despiteUnsure(r, m, c.holdsDespiteMissing(r, m))
	}
	v := r.holds(c.Step, m.values)
	if c.LegacyMissing != nil && v.unknown == nil {
		v = r.holds(c.Step, c.operandsWithMissingLegacy(r, m, v))
	}
	return c.despiteUnsure(r, m, v)
}

// keyedEntries indexes one rule's stored totals and previous values by key, so that a rule with for_every can visit all its keys. lost says
// why the rule may lack keys or previous values, and is nil if it has all.
type keyedEntries struct {
	*stepCheck
	rule           *rule
	totals, recall map[string]entryLocation
	lost           *unknownReason
}

// keyedEntriesOf collects the stored entries of r whose keys begin with prefix, which holds the encoded values of per.
func (c *stepCheck) keyedEntriesOf(r *rule, prefix string) keyedEntries {
	collect := func(list []byte) map[string]entryLocation {
		found := map[string]entryLocation{}
		for rest := entryReader(list); len(rest) > 0; {
			from := len(list) - len(rest)
			n, key, values := rest.uvarint(), string(rest.bytes()), rest.bytes()
			if n == uint64(r.index) && key != lostKey && strings.HasPrefix(key, prefix) {
				found[key] = entryLocation{from: from, to: len(list) - len(rest), values: values}
			}
		}
		return found
	}
	recall := c.state.GetRecall().GetEntries()
	return keyedEntries{stepCheck: c, rule: r, totals: collect(c.state.Totals), recall: collect(recall), lost: lostReason(recall, r)}
}

// sorted returns each key that has totals or previous values, once and in ascending order.
func (k keyedEntries) sorted() []string {
	all := slices.AppendSeq(slices.Collect(maps.Keys(k.totals)), maps.Keys(k.recall))
	slices.Sort(all)
	return slices.Compact(all)
}

// earlierValuesOfKey returns the rule's totals and previous values for one key, without scanning the rule state again. For a key that has
// no entry, they are the values before any step.
func (k keyedEntries) earlierValuesOfKey(key string) earlierValues {
	totals, _ := k.stepCheck.totals(nil, k.rule, k.totals[key])
	m := k.earlierTotalsOf(k.rule, key, k.totals[key], totals)
	if len(k.rule.previous) == 0 {
		return m
	}
	return k.withPrevious(m, k.rule, k.recall[key].values, k.lost)
}

// whyUnknownKeysMayFail returns why the rule may fail for a key that is not in its state, such as a key that only a missing step has named.
// It returns nil if there can be no such key, or if the rule would hold for it.
func (k keyedEntries) whyUnknownKeysMayFail() *unknownReason {
	r := k.rule
	hidden := k.lost
	if (k.state.Incomplete|k.state.Full|partialRules(k.state))&r.bit() != 0 {
		hidden = cmp.Or(hidden, &unknownReason{reason: noTotals})
	}
	if m := k.newestMissingWithAction(); hidden == nil && len(m.GetActions()) > 0 {
		hidden = &unknownReason{reason: MissingStep, field: m.Actions[0], text: m.Reason}
	}
	if hidden == nil {
		return nil
	}
	v := k.holdsFor(r, k.earlierValuesOfKey(lostKey))
	switch {
	case v == truth(true):
		return nil
	case v.unknown != nil && v.unknown.reason == overLimit:
		return v.unknown
	}
	return hidden
}

// newestMissingWithAction returns the newest missing step before this step whose action is known, or nil if there is none. Below
// feature.Bounds, it falls back to a missing step without an action.
func (c *stepCheck) newestMissingWithAction() *statev1.MissingStep {
	if c.MissingBefore == nil {
		return c.LegacyMissing.since(0)
	}
	for _, m := range slices.Backward(c.MissingBefore.Missing().WithoutRepeats()) {
		if marks.NamesAction(m) {
			return m
		}
	}
	return nil
}
