package mine

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/logs/logcheck"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/spec"
)

const (
	// MaxProposed bounds the rules of a Draft, and again its timeouts.
	MaxProposed = 12
	// MinSupport is the number of instances that a rule needs.
	MinSupport = 30
	// MaxExceptions bounds the exceptions that a Rule lists.
	MaxExceptions = 100
)

// Draft is a discovered specification, with the evidence for it.
type Draft struct {
	Spec *spec.Specification
	// Text is the YAML of Spec, with comments.
	Text     []byte
	Sureness Sureness
	// Rules and Timeouts are those of Spec. Rules begins with the strongest. Others stand in Text as comments: they are weaker, or have
	// too many exceptions.
	Rules, Timeouts, Others []Rule
	// Instances counts those that the rules were checked against.
	Instances int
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
	// Sampled is set if these count only a sample of the instances. That is never so for what is proposed.
	Sampled bool
	// Exceptions has the first MaxExceptions of Broken.
	Exceptions []Exception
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
	// Count is the number of instances, and Instance returns one. The miner does not change it.
	Count    int
	Instance func(i int) Instance
	// Notation says how times and amounts are written.
	Notation eventlog.Notation
	Advice   Advice
	// Progress may be nil.
	Progress *Progress
	// mayHave, unless it is nil, is a quick test whether an instance has an action that passes a test.
	mayHave func(i int, test func(action string) bool) bool
	// copied has the fields of the metadata that each step repeats.
	copied []string
}

// Progress counts the instances that the last check has judged. It may be read meanwhile.
type Progress struct{ Done, Total atomic.Int64 }

// AddRules adds the rules and timeouts that held to a draft that has only transitions.
func (d *Draft) AddRules(ctx context.Context, seen Seen) error {
	s := newSample(d.Spec, seen)
	found := seen.Advice.advised(s.candidates(), s.fields)
	c := checker{base: d.Spec, seen: seen, fields: s.fields}
	found = c.acceptable(ranked(found))
	d.Notes = append(d.Notes, seen.Advice.unfit(found)...)
	if err := c.run(ctx, found, s.chosen); err != nil {
		return err
	}
	found = withoutHinted(slices.DeleteFunc(found, func(c *candidate) bool { return c.grade() == refuted }))
	proposed := choose(found)
	if len(s.chosen) < seen.Count {
		if err := c.run(ctx, proposed, nil); err != nil {
			return err
		}
		proposed = ranked(slices.DeleteFunc(proposed, func(c *candidate) bool { return c.grade() != holds }))
	}
	implied := s.impliedTimeouts(proposed)
	isImplied := func(c *candidate) bool { return slices.Contains(implied, c) }
	found, proposed = slices.DeleteFunc(found, isImplied), slices.DeleteFunc(proposed, isImplied)
	d.Instances = seen.Count
	if seen.Count < MinSupport {
		d.Notes = append(d.Notes, fmt.Sprintf("a rule needs %d instances, and there are only %d", MinSupport, seen.Count))
	}
	if c.refused > 0 {
		d.Notes = append(d.Notes, fmt.Sprintf("%s could not be checked to the end, such as %s", wording.Count(c.refused, "instance"), c.refusal))
	}
	others := slices.DeleteFunc(found, func(c *candidate) bool { return c.grade() == refuted || slices.Contains(proposed, c) })
	return d.write(c.with, proposed, seen.Advice.shortened(others))
}

// candidates runs all finders.
func (s *sample) candidates() (found []*candidate) {
	for _, a := range s.actions {
		found = append(found, s.once(a)...)
	}
	for _, a := range s.actions {
		if len(a.instances) >= MinSupport {
			found = slices.Concat(found, s.amounts(a), s.sameValues(a), s.onlyFor(a), s.deadline(a))
		}
	}
	found = s.withoutImplied(slices.Concat(found, s.earlierSteps(), s.timeouts()))
	return slices.Concat(merged(s.unified(found)), s.presence(), s.unchanged())
}
