package judge

import (
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/tally"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Activity counts what happened to the instances of a specification, for metrics. It is no part of the replicated state: only the node that
// proposed a log entry counts its effects, so that the counts of all nodes add up to those of the cluster.
type Activity struct {
	// OK, New, Unclear and Forbidden count steps by their final conformance, including the steps that begin instances.
	OK, New, Unclear, Forbidden uint64
	// Timeouts counts the reported timeouts, Held the steps that were held, and Lost the held steps that could not be applied.
	Timeouts, Held, Lost uint64
	// WithdrawnTimeouts counts the reported timeouts that were withdrawn, as when the awaited step arrived late but had happened in time.
	WithdrawnTimeouts uint64
	// WithdrawnSteps counts the forbidden steps whose verdict a late step has withdrawn.
	WithdrawnSteps uint64
}

// countStep counts one step with the conformance c. A step that still awaits its verdict (pending) is not counted.
func (a *Activity) countStep(c string) {
	switch c {
	case conformance.OK:
		a.OK++
	case conformance.New:
		a.New++
	case conformance.Unclear:
		a.Unclear++
	case conformance.Forbidden:
		a.Forbidden++
	}
}

// metricCounters has a shard's counters for metrics, by specification and by rule. They cover the time since a reader last took them
// (fsm.Shard.TakeActivity and TakeRuleActivity).
type metricCounters struct {
	BySpec map[tally.Spec]*Activity
	// discarded and discardedRule are dummy counters for the events that this node's metrics must leave out, such as those of log entries
	// that other nodes proposed. Nobody reads them.
	discarded     Activity
	ByRule        map[RuleName]*RuleActivity
	discardedRule RuleActivity
}

// ActivityOf returns the metrics counters of a specification, for the caller to increment. During a replay, and for a log entry that
// another node proposed, it returns dummy counters that nobody reads. Steps without an instance have a key without a name. They all share
// one set of counters, since clients can invent any number of namespaces. So do the specifications beyond a limit on their number.
func (j *Judge) ActivityOf(key machine.SpecKey) *Activity {
	if j.ResultsUnread || j.replaying != nil {
		return &j.Activity.discarded
	}
	spec := TalliedSpec(key)
	if key.Name == "" || len(j.Activity.BySpec) >= settings.MaxSpecificationVersions && j.Activity.BySpec[spec] == nil {
		spec = tally.Spec{}
	}
	a := j.Activity.BySpec[spec]
	if a == nil {
		if j.Activity.BySpec == nil {
			j.Activity.BySpec = map[tally.Spec]*Activity{}
		}
		a = &Activity{}
		j.Activity.BySpec[spec] = a
	}
	return a
}

// maxRuleActivities bounds how many rules have their own metrics counters on a shard, so that memory stays bounded if nobody collects the
// metrics. Further rules share one set of counters, under an empty name.
const maxRuleActivities = 10_000

// RuleName identifies a rule by its specification and its name, regardless of the version. It is the key of the rule's metrics.
type RuleName struct {
	Spec tally.Spec
	Rule string
}

// RuleActivity counts, for metrics, how often a rule was fulfilled, broken, overdue or unchecked, and how many of its findings were
// withdrawn. Only the node that proposed a log entry counts its effects. The API has the same counts in typesv1.RuleCounts.
type RuleActivity struct{ Passed, Broken, Overdue, Withdrawn, Unchecked uint64 }

// ruleActivityOf returns the metrics counters of a rule, for the caller to increment. For a log entry that another node proposed, it
// returns dummy counters that nobody reads.
func (j *Judge) ruleActivityOf(key machine.SpecKey, rule string) *RuleActivity {
	if j.ResultsUnread {
		return &j.Activity.discardedRule
	}
	name := RuleName{TalliedSpec(key), rule}
	if len(j.Activity.ByRule) >= maxRuleActivities && j.Activity.ByRule[name] == nil {
		name = RuleName{}
	}
	a := j.Activity.ByRule[name]
	if a == nil {
		if j.Activity.ByRule == nil {
			j.Activity.ByRule = map[RuleName]*RuleActivity{}
		}
		a = &RuleActivity{}
		j.Activity.ByRule[name] = a
	}
	return a
}

// countFindingActivity counts a finding of a rule or a timeout, or its withdrawal, for the metrics.
func (j *Judge) countFindingActivity(key machine.SpecKey, f *typesv1.Finding) {
	switch {
	case f.Kind == rules.Timeout && f.Withdrawn:
		j.ActivityOf(key).WithdrawnTimeouts++
	case f.Kind == rules.Timeout:
		j.ActivityOf(key).Timeouts++
	case f.Withdrawn && f.Kind == rules.Unchecked:
	case f.Withdrawn:
		j.ruleActivityOf(key, f.Rule).Withdrawn++
	case f.Kind == rules.Overdue:
		j.ruleActivityOf(key, f.Rule).Overdue++
	case f.Kind == rules.Broken:
		j.ruleActivityOf(key, f.Rule).Broken++
	default:
		j.ruleActivityOf(key, f.Rule).Unchecked++
	}
}
