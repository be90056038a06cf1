package mine

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules"
)

// maxJoined bounds the conditions of a joined rule, so that its explanation stays readable. It is doubled if room is short.
const maxJoined = 4

// fit makes rules and timeouts of the candidates that hold, within the limits of a specification. It also returns the weakest
// rules for which there is no room.
func (k *checker) fit(found []*candidate) (proposed, left []*candidate) {
	var list, timeouts []*candidate
	read := map[string]bool{}
	found = ranked(found)
	// An export repeats the columns of a case by itself, so these are the first to give way.
	isUnchanged := func(c *candidate) bool { return c.form == unchangedForm }
	for _, c := range append(only(found, isUnchanged, false), only(found, isUnchanged, true)...) {
		if c.grade() != holds {
			continue
		}
		with := maps.Clone(read)
		for _, f := range c.fields {
			with[f.name] = with[f.name] || c.readsOfSteps(f)
		}
		c.NoRoom = k.seen.widths.exceeded(with)
		switch {
		case c.form == timeoutForm:
			timeouts = append(timeouts, c)
		case c.NoRoom != "":
			left = append(left, c)
		default:
			list = append(list, c)
			read = with
		}
	}
	list = k.shrunk(list, 0, maxJoined, func(a, b *candidate) bool {
		return a.form == b.form && (a.form == presenceForm || a.form == unchangedForm)
	})
	if !k.allRules {
		list = k.shrunk(list, 0, 2*maxJoined, (*candidate).movesWith)
	}
	mined := func(a, b *candidate) bool { return !a.Hinted && !b.Hinted }
	list = k.shrunk(list, spec.MaxRules, maxJoined, func(a, b *candidate) bool { return mined(a, b) && a.form == b.form })
	list = k.shrunk(list, spec.MaxRules, 2*maxJoined, mined)
	// A caller knows its hints by name, so they are joined only for the sake of other hints.
	notHinted := len(only(list, func(c *candidate) bool { return c.Hinted }, false))
	list = k.shrunk(list, spec.MaxRules+notHinted, 2*maxJoined, func(a, b *candidate) bool { return a.Hinted && b.Hinted })
	room := min(len(list), spec.MaxRules)
	for _, c := range list[room:] {
		for _, part := range c.conditions() {
			part.NoRoom = fmt.Sprintf("a specification has at most %d rules", spec.MaxRules)
			left = append(left, part)
		}
	}
	return append(list[:room], timeouts...), left
}

// readsOfSteps reports whether a rule needs one of its fields in the data of steps, and not only in the metadata.
func (c *candidate) readsOfSteps(f *field) bool { return !f.copied || c.form == unchangedForm }

// conditions returns the rules that a rule was joined from, or else the rule itself.
func (c *candidate) conditions() []*candidate {
	if c.parts == nil {
		return []*candidate{c}
	}
	return c.parts
}

// shrunk joins rules that pass a test, the weakest first, until the list has a length or no more can be joined. A rule gets at most
// so many conditions.
func (k *checker) shrunk(list []*candidate, length, most int, test func(a, b *candidate) bool) []*candidate {
	for i := len(list) - 1; i > 0 && len(list) > length; i-- {
		for j := i - 1; j >= 0; j-- {
			if !test(list[j], list[i]) || !list[j].joins(list[i]) {
				continue
			}
			parts := slices.Concat(list[j].conditions(), list[i].conditions())
			if len(parts) > most {
				continue
			}
			if both := k.join(parts); both != nil {
				list[j] = both
				list = slices.Delete(list, i, i+1)
				break
			}
		}
	}
	return list
}

// joins reports whether two rules are conditions on the same steps. A rule with exceptions stays apart, to be found and removed easily.
func (c *candidate) joins(other *candidate) bool {
	isPlain := func(c *candidate) bool {
		return c.Require != "" && !slices.ContainsFunc(c.conditions(), func(part *candidate) bool { return part.Broken > 0 })
	}
	sameSteps := slices.Equal(c.Actions, other.Actions) && slices.Equal(c.Per, other.Per) && c.When == other.When
	return sameSteps && c.totals == other.totals && isPlain(c) && isPlain(other)
}

// join returns one rule for several conditions, or nil if it would be too long. The same conditions give the same candidate, so that
// it is checked only once.
func (k *checker) join(parts []*candidate) *candidate {
	var names, conditions []string
	c := new(*parts[0])
	c.fields = nil
	for _, part := range parts {
		names = append(names, part.Name)
		if strings.Contains(part.Require, "||") {
			conditions = append(conditions, "("+part.Require+")")
		} else {
			conditions = append(conditions, part.withoutGuardOf(conditions))
		}
		c.fields = append(c.fields, part.fields...)
		c.readsState = c.readsState || part.readsState
	}
	slices.Sort(names)
	key := strings.Join(names, " ")
	if known, is := k.joined[key]; is {
		return known
	}
	c.parts = parts
	c.Name += "-and-more"
	c.Require = strings.Join(conditions, " && ")
	c.Sampled = true
	if !k.compiles(c) {
		c = nil
	}
	k.joined[key] = c
	return c
}

// withoutGuardOf returns the condition of a mined rule, without its test for an earlier step if other conditions begin with that test.
func (c *candidate) withoutGuardOf(conditions []string) string {
	if c.earlier == nil {
		return c.Require
	}
	guard := path("count", c.earlier[0]) + " > 0 && "
	if slices.ContainsFunc(conditions, func(text string) bool { return strings.HasPrefix(text, guard) }) {
		return strings.TrimPrefix(c.Require, guard)
	}
	return c.Require
}

// widths has for each activity of a log the fields of its events, each with the bytes of its longest value. A check of the log gives
// a step every field that any rule reads.
type widths map[string]map[string]int

func (w widths) add(activity string, data rules.Data) {
	longest := w[activity]
	if longest == nil {
		longest = map[string]int{}
		w[activity] = longest
	}
	for name, text := range data.All() {
		if len(text) > longest[name] {
			longest[name] = len(text)
		}
	}
}

// exceeded returns the limit that is crossed if rules read some fields, or "". A field is true if they read it of steps.
func (w widths) exceeded(read map[string]bool) string {
	if len(read) > spec.MaxDeclaredFields {
		return fmt.Sprintf("a specification has at most %d fields", spec.MaxDeclaredFields)
	}
	for _, longest := range w {
		count, size := 0, 0
		for name, n := range longest {
			if read[name] {
				count++
				size += len(name) + n
			}
		}
		if count > spec.MaxDataFields || size > spec.MaxDataBytes {
			return fmt.Sprintf("a step has at most %d fields and %d bytes", spec.MaxDataFields, spec.MaxDataBytes)
		}
	}
	return ""
}
