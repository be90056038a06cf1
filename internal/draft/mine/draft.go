package mine

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/logs/logcheck"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/rules/compile"
)

const (
	// strongest is the number of rules that a reader is asked to look at first.
	strongest = 12
	// maxNearly bounds the mined rules and timeouts that are checked although they have too many exceptions.
	maxNearly = 24
	// MinSupport is the number of instances that a rule needs.
	MinSupport = 30
	// MaxExceptions bounds the exceptions that a Rule lists.
	MaxExceptions = 100
)

// Draft is a discovered specification, with the evidence for it.
type Draft struct {
	Spec *spec.Specification
	// Text is the YAML of Spec, with comments.
	Text []byte
	// HeldOut is the promise about other instances. Sureness is only about transitions, and counts steps.
	HeldOut  HeldOut
	Sureness Sureness
	// Rare has the transitions that may be bugs, the rarest first.
	Rare []RareTransition
	// Forbidden has the first MaxExceptions of the instances with a step that Spec does not allow.
	Forbidden []Exception
	// Rules and Timeouts are those of Spec. Rules begins with the strongest. Others stand in Text as comments: they have too many
	// exceptions, or have no room.
	Rules, Timeouts, Others []Rule
	// Instances counts those that the rules were checked against.
	Instances int
	// Unfit counts the rules that are not even comments, since a specification cannot have them.
	Unfit int
	// LeftOut counts the mined rules that add too little, and so need Seen.AllRules.
	LeftOut int
	// Notes say what could not be used or checked.
	Notes []string
}

// Rule is a rule or a timeout with its evidence. The description of a rule ends with its support.
type Rule struct {
	spec.Rule
	// State and Timeout are set for a timeout, whose Rule has only a name and a description.
	State   string
	Timeout time.Duration
	// Hinted is set if it is one of Advice.Hints.
	Hinted bool
	// Says is the description without the support.
	Says string
	// Support counts the instances in which it held, and Broken those in which it did not.
	Support, Broken int
	// Unchecked counts the instances that lack a value which it needs.
	Unchecked int
	// Waits is nil unless it is a deadline or a timeout, and a wait has ended.
	Waits *Waits
	// Warning has sentences that follow Waits in the text, or is empty.
	Warning string
	// Slowest names the existing instance with the longest wait, if that is longer than all watched ones. Usual, unless it is 0, is
	// the time limit that the usual waits give, and that this instance breaks.
	Slowest string
	Usual   time.Duration
	// NoRoom is the limit that keeps it out of the specification although it holds, and else empty.
	NoRoom string
	// Sampled is set if these count only a sample of the instances. That is never so for what is proposed.
	Sampled bool
	// Exceptions has the first MaxExceptions of Broken.
	Exceptions []Exception
}

// HasException reports whether an instance is among the Exceptions.
func (r Rule) HasException(id string) bool {
	return slices.ContainsFunc(r.Exceptions, func(e Exception) bool { return e.ID == id })
}

// Exception is an instance that breaks a rule.
type Exception struct {
	ID string
	// Line is that of the event in a log, and else 0.
	Line int
	// Existing is set if the rows that the instance had when it was first seen break the rule.
	Existing bool
	// Reason is the explanation that a report would have.
	Reason string
}

// Instance is what was seen of one instance, without a gap. Each of its steps has an action and a state.
type Instance struct {
	logcheck.Plan
	// Until is when the observation of the instance ended. It is zero without times.
	Until time.Time
}

// Seen is what rules are mined from.
type Seen struct {
	// Count is the number of instances, and Instance returns one. The miner calls it concurrently, and does not change the result.
	Count    int
	Instance func(i int) Instance
	// Notation says how times and amounts are written.
	Notation eventlog.Notation
	Advice   Advice
	// AllRules also asks for the mined rules that catch no plausible fault which the others miss.
	AllRules bool
	// Progress may be nil.
	Progress *Progress
	// mayHave, unless it is nil, is a quick test whether an instance has an action that passes a test.
	mayHave func(i int, test func(action string) bool) bool
	// copied has the fields of the metadata that each step repeats.
	copied []string
	// widths is nil if every step is within the limits of data already.
	widths widths
	// long has the fields whose values may have been cut. No rule reads them.
	long []string
}

// Progress counts the instances that the last check has judged. It may be read meanwhile.
type Progress struct{ Done, Total atomic.Int64 }

// NewDraft returns the draft of a specification that has only transitions. Unless seen is nil, it adds the rules and timeouts that held.
func NewDraft(ctx context.Context, base *spec.Specification, traffic *Traffic, seen *Seen) (*Draft, error) {
	plain, err := base.YAML()
	if err != nil {
		return nil, err
	}
	d := &Draft{Spec: base, Sureness: traffic.sureness(), Rare: traffic.rare(base)}
	flagged := traffic.flagged()
	d.HeldOut = HeldOut{Instances: traffic.Instances, Flagged: len(flagged)}
	if seen != nil {
		d.HeldOut, err = holdOut(ctx, base, *seen, flagged)
		if err != nil {
			return nil, err
		}
		if err := d.addRules(ctx, traffic, *seen); err != nil {
			return nil, err
		}
	}
	d.Forbidden = traffic.examples
	if n := len(traffic.forbidden); n > 0 {
		d.notef("the draft forbids a step of %s, first %s", wording.Count(n, "instance"), d.Forbidden[0])
	}
	d.Text = append(d.transitionsText(plain, traffic), d.Text...)
	return d, nil
}

func (d *Draft) notef(format string, args ...any) {
	d.Notes = append(d.Notes, fmt.Sprintf(format, args...))
}

// search finds candidates in a sample, and has the judge check them on it. The sample lacks the instances at some sorted places.
func search(ctx context.Context, base *spec.Specification, seen Seen, heldOut []int) (*checker, []*candidate, error) {
	k := &checker{base: base, seen: seen, sample: newSample(base, seen, heldOut), warnings: len(compile.Warnings(base)), joined: map[string]*candidate{}}
	var found []*candidate
	names := map[string]bool{}
	weak := 0
	for _, c := range ranked(seen.Advice.candidates(k.sample)) {
		if c.hint == nil && c.grade() != holds {
			weak++
			if weak > maxNearly || heldOut != nil {
				continue
			}
		}
		c.name(names)
		names[c.Name] = true
		found = append(found, c)
	}
	found = k.acceptable(found)
	_, err := k.run(ctx, found, k.chosen)
	return k, found, err
}

// confirm checks on all instances what is to be proposed, and returns the results of fit. A rule that fails makes room for another,
// and the conditions of a joined rule that fails are checked one by one.
func (k *checker) confirm(ctx context.Context, found []*candidate) (proposed, left []*candidate, result outcome, err error) {
	all := make([]int, k.seen.Count)
	for i := range all {
		all[i] = i
	}
	for first := true; ; first = false {
		proposed, left = k.fit(found)
		var open []*candidate
		for _, c := range proposed {
			if c.Broken > 0 {
				open = append(open, c.parts...)
			}
			open = append(open, c)
		}
		if first { // a sample may have too few instances for a hint, or too many exceptions
			open = append(open, only(found, func(c *candidate) bool { return c.Hinted && c.grade() != holds }, true)...)
		}
		open = only(open, func(c *candidate) bool { return c.Sampled }, true)
		if len(open) == 0 && !first {
			return proposed, left, result, nil
		}
		result, err = k.run(ctx, open, all)
		if err != nil {
			return nil, nil, result, err
		}
	}
}

// addRules adds the rules and timeouts that held, and sets Text to their YAML.
func (d *Draft) addRules(ctx context.Context, traffic *Traffic, seen Seen) error {
	k, found, err := search(ctx, d.Spec, seen, nil)
	if err != nil {
		return err
	}
	proposed, left, result, err := k.confirm(ctx, found)
	if err != nil {
		return err
	}
	for _, e := range result.forbidden {
		traffic.forbid(e)
	}
	d.Instances = seen.Count
	d.LeftOut = k.leftOut
	for _, c := range k.unfit {
		if c.Hinted || c.grade() == holds {
			d.Unfit++
			d.notef("the rule %s is left out, since the specification cannot have it", c.Name)
		}
	}
	for _, name := range seen.long {
		d.notef("no rule reads the column %q, since its values are too long", name)
	}
	if seen.Count < MinSupport {
		d.notef("a rule needs %d instances, and there are only %d", MinSupport, seen.Count)
	}
	if refused := result.refused; len(refused) > 0 {
		d.notef("%s could not be checked to the end, such as %q: %s", wording.Count(len(refused), "instance"), refused[0].ID, refused[0].Reason)
	}
	d.noteLeft(left)
	implied := k.impliedTimeouts(proposed)
	proposed = slices.DeleteFunc(proposed, func(c *candidate) bool { return slices.Contains(implied, c) })
	others := only(found, func(c *candidate) bool { return c.grade() == nearly }, true)
	return d.write(k.with, proposed, append(left, others...))
}

// noteLeft names the rules that have no room, with a note for each limit.
func (d *Draft) noteLeft(left []*candidate) {
	var names []string
	for i, c := range left {
		names = append(names, c.Name)
		if i+1 < len(left) && left[i+1].NoRoom == c.NoRoom {
			continue
		}
		list := strings.Join(names[:min(len(names), maxNamed)], ", ")
		if len(names) > maxNamed {
			list += " and more"
		}
		d.notef("no room for %s that held, since %s: see the comments for %s", wording.Count(len(names), "rule"), c.NoRoom, list)
		names = nil
	}
}

// candidates runs all finders.
func (s *sample) candidates() []*candidate {
	var conditions, times []*candidate
	for _, a := range s.actions {
		conditions = append(conditions, s.once(a)...)
	}
	frequent := slices.DeleteFunc(slices.Clone(s.actions), func(a *action) bool { return len(a.instances) < MinSupport })
	for _, a := range frequent {
		times = append(times, s.deadline(a)...)
	}
	times = append(times, s.timeouts()...)
	for _, a := range frequent {
		conditions = slices.Concat(conditions, s.amounts(a), a.limitsAcrossKinds(), s.neverRaised(a), s.sameValues(a), s.onlyFor(a))
	}
	found := s.withoutImplied(slices.Concat(conditions, s.earlierSteps(), s.rowRules(), times))
	found = slices.Concat(merged(s.unified(found)), s.presence(), s.unchanged())
	if s.allRules {
		return found
	}
	return s.worthy(found)
}
