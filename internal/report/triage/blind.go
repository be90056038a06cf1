package triage

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rowsteps"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The kinds of blind spots, which are the values of spexv1.BlindSpot.Kind. docs/verdicts.md gives the cause and the remedy of each.
const (
	RuleUnchecked  = "rule_unchecked"
	RuleNeverRan   = "rule_never_ran"
	RuleCannotFail = "rule_cannot_fail"
	RivalColumn    = "rival_column" // in the check of a log; after a replay, it is a reason of SourceLost
	SourceBehind   = "source_behind"
	SourceLost     = "source_lost"
	ImpossibleTime = "impossible_time"
	Due            = "due"
	LogAhead       = "log_ahead"
	OlderVersion   = "older_version"
	NoSteps        = "no_steps"
	Learning       = "learning"
	Pending        = "pending"
	Held           = "held"
	ShardSilent    = "shard"
	ShardLost      = "shard_lost"
	Truncated      = "truncated"
	Upgrade        = "upgrade"
	OldCatalog     = "catalog"
	OutOfOrder     = "out_of_order"
	MaybeErased    = "maybe_erased"
	MaybeRepeated  = "maybe_repeated"
	NeverBegun     = "never_begun"
	Refused        = "refused"
	Unaccounted    = "unaccounted"
	DeletedEarly   = "deleted_early"
	SameState      = "same_state"
	TooLate        = "too_late"
	Merged         = "merged"
	DataDiffers    = "data_differs"
	Dropped        = "dropped"
	OrderUnknown   = "order_unknown"
	LacksStep      = "lacks_step"
	BeginningLost  = "beginning_lost"
	CauseLost      = "cause_lost"
	LostCommit     = "lost_commit"
	Restored       = "restored"
	Unsettled      = "unsettled"
	NotAwaited     = "not_awaited" // in a drill
	Input          = "input"       // in a command that has read an input, for what no cluster knows of
	Adoption       = ledger.AsAdoption
	Unseen         = ledger.AsUnseen
)

// Incomplete returns the first blind spot which says that the list itself may lack deviations or show them in a wrong state, such as a
// shard that did not respond. It returns nil if the list is complete.
func Incomplete(resp *spexv1.ListDeviationsResponse) *spexv1.BlindSpot {
	for _, b := range resp.GetBlindSpots() {
		switch b.GetKind() {
		case ShardSilent, Truncated, OldCatalog, Due, LogAhead:
			return b
		}
	}
	return nil
}

// maxQuietTime is how long a specification may be without steps before it gets a blind spot of the kind NoSteps, if the request has no time
// range.
const maxQuietTime = 24 * time.Hour

// sumChecked adds up how many steps and instances the shards have checked, with one entry for each specification, sorted by name. The entry
// without a name, which counts the held steps of the namespace, comes first.
func (f ListInput) sumChecked() []*spexv1.Checked {
	sums := map[string]*spexv1.Checked{}
	for name, s := range f.Specs {
		if len(s.Versions) > 0 {
			sums[name] = &spexv1.Checked{Spec: name, SpecVersion: s.newest().Number, Beginnings: new(uint64)}
		}
	}
	for _, c := range f.Checked {
		sum := sums[c.Spec]
		if sum == nil {
			sum = &spexv1.Checked{Spec: c.Spec, Beginnings: new(uint64)}
			sums[c.Spec] = sum
		}
		sum.Steps, sum.Instances, sum.Pending, sum.Held = sum.Steps+c.Steps, sum.Instances+c.Instances, sum.Pending+c.Pending, sum.Held+c.Held
		sum.Existing += c.Existing
		if precedes(nanos(c.HeldSince), nanos(sum.HeldSince)) {
			sum.HeldSince = c.HeldSince
		}
		*sum.Beginnings += c.GetBeginnings()
		sum.WithdrawnSteps, sum.WithdrawnInstances = sum.WithdrawnSteps+c.WithdrawnSteps, sum.WithdrawnInstances+c.WithdrawnInstances
		if c.SettledUntil != nil && (sum.SettledUntil == nil || nanos(c.SettledUntil) < nanos(sum.SettledUntil)) {
			sum.SettledUntil = c.SettledUntil
		}
		sum.LastStepTime = Timestamp(max(nanos(sum.LastStepTime), nanos(c.LastStepTime)))
		for state, n := range c.Overdue {
			if sum.Overdue == nil {
				sum.Overdue = map[string]uint64{}
			}
			sum.Overdue[state] += n
		}
	}
	for _, sum := range sums {
		sum.Steps -= min(sum.Steps, sum.WithdrawnSteps)
		sum.Instances -= min(sum.Instances, sum.WithdrawnInstances)
		// A request with a time range gets no withdrawn steps.
		*sum.Beginnings -= min(*sum.Beginnings, sum.WithdrawnInstances, sum.WithdrawnSteps)
		sum.WithdrawnSteps, sum.WithdrawnInstances = 0, 0
		sum.Instances = max(sum.Instances, sum.Existing) // an adopted instance has no initialisation
	}
	return slices.SortedFunc(maps.Values(sums), func(a, b *spexv1.Checked) int { return cmp.Compare(a.Spec, b.Spec) })
}

// blindSpots lists what was not checked: first for the namespace, then by specification. resp must have its Failures and Checked. The blind
// spots have no states yet.
func (f ListInput) blindSpots(resp *spexv1.ListDeviationsResponse, req *spexv1.ListDeviationsRequest, now time.Time) (list []*spexv1.BlindSpot) {
	add := func(kind, spec string, count uint64, format string, args ...any) *spexv1.BlindSpot {
		list = append(list, &spexv1.BlindSpot{Kind: kind, Spec: spec, Count: count, Text: fmt.Sprintf(format, args...)})
		return list[len(list)-1]
	}
	if n := len(resp.Failures); n > 0 {
		add(ShardSilent, "", uint64(n), "%s did not respond: see 'spex cluster status'.", wording.Count(n, "shard"))
	}
	if slices.ContainsFunc(f.BlindSpots, func(b *spexv1.BlindSpot) bool { return b.Kind == Truncated }) {
		add(Truncated, "", 0, "There are too many distinct deviations for one response: ask for one specification at a time, or give the nodes more memory.")
	}
	if f.OldCatalog {
		add(OldCatalog, "", 0, "The newest specifications and states of deviations could not be read: see 'spex cluster status'.")
	}
	if slices.ContainsFunc(f.BlindSpots, func(b *spexv1.BlindSpot) bool { return b.Kind == Upgrade }) {
		add(Upgrade, "", 0, "Timeouts and lost steps may be missing until all shards have finished the upgrade: see 'spex cluster upgrade'.")
	}
	logAhead := slices.ContainsFunc(f.BlindSpots, func(b *spexv1.BlindSpot) bool { return b.Kind == LogAhead })
	if logAhead && f.hasDeadlines() { // in place of Due, for which a gate would wait in vain
		add(LogAhead, "", 0, "No deadline passes, since the time in the Raft log is ahead of the cluster's clock: see 'spex cluster status'.")
	} else if slices.ContainsFunc(f.BlindSpots, func(b *spexv1.BlindSpot) bool { return b.Kind == Due }) {
		add(Due, "", 0, "Deadlines have passed that are not reported yet: try again in a moment.")
	}
	list = slices.Concat(list, sourcesBehind(f.Watermarks, req, now), sourcesLeavingOut(f.Watermarks), f.uncheckedOutcomes(req, now))
	list = append(list, sourcesInProgress(f.Watermarks, req, now)...)
	for _, c := range resp.Checked {
		list = slices.Concat(list, f.timeSpots(c.Spec, req), f.restoredSpots(c.Spec, req), f.unknownPastSpots(c.Spec, list, req, resp.Checked, now))
		newest := f.Specs[c.Spec].newest()
		list = append(list, f.heldSpots(c, req, now)...)
		if c.Pending > 0 {
			add(Pending, c.Spec, c.Pending, "Not judged yet: %s.", wording.Count(c.Pending, "step")).Where = "awaiting > 0"
		}
		if newest.Number == 0 {
			continue
		}
		switch last := c.LastStepTime; {
		case last == nil:
			add(NoSteps, c.Spec, 0, "No step has been checked yet.")
		case c.Steps == 0, req.GetSince() == nil && req.GetUntil() == nil && now.Sub(last.AsTime()) > maxQuietTime:
			add(NoSteps, c.Spec, 0, "The last step came at %s.", last.AsTime().Format("2006-01-02 15:04:05Z")).FirstTime = last
		}
		list = append(list, f.olderSpots(c.Spec)...)
		if c.LastStepTime != nil && newest.Learning {
			add(Learning, c.Spec, 0, "The model is still learning, so it accepts most steps without checking them: see 'spex model seal'.")
		}
		for _, r := range newest.Definition.GetRules() {
			switch counts := f.countsOfUnchangedRule(c.Spec, r); {
			case cannotFail(counts):
				add(RuleCannotFail, c.Spec, 0, "%s", whyCannotFail(r)).Rule = r.GetName()
			case c.LastStepTime == nil || evaluations(counts) > 0:
			case f.Specs[c.Spec].cameWithRollout(r):
			case onlyLimitsRemovals(newest.Definition, r):
			case r.GetWhen() != "":
				add(RuleNeverRan, c.Spec, 0, "Rule %q has decided nothing yet. It applies only when %s.", r.GetName(), strings.Join(strings.Fields(r.GetWhen()), " ")).Rule = r.GetName()
			default:
				add(RuleNeverRan, c.Spec, 0, "Rule %q has decided nothing yet.", r.GetName()).Rule = r.GetName()
			}
		}
	}
	list = append(list, f.uncheckedRules(req, resp.Checked)...)
	list = append(list, f.overdueRollouts(resp.Checked, now)...)
	for _, b := range f.BlindSpots {
		if b.Kind == RivalColumn {
			list = append(list, b)
		}
	}
	slices.SortStableFunc(list, func(a, b *spexv1.BlindSpot) int { return cmp.Compare(a.Spec, b.Spec) })
	return list
}

// hasDeadlines reports whether a version of a specification has a timeout, or a rule that expects a step.
func (f ListInput) hasDeadlines() bool {
	expects := func(r *typesv1.Rule) bool { return len(r.GetExpect()) > 0 }
	for _, s := range f.Specs {
		for _, v := range s.Versions {
			d := v.Definition
			if d.GetTransitionTimeout() != nil || len(d.GetTimeouts()) > 0 || slices.ContainsFunc(d.GetRules(), expects) {
				return true
			}
		}
	}
	return false
}

func evaluations(c *typesv1.RuleCounts) uint64 {
	// A step that is judged again counts again. A deadline that was met late counts only as overdue.
	return c.GetPassed() + c.GetBroken() - min(c.GetBroken(), c.GetWithdrawn()) + c.GetOverdue() + c.GetUnchecked()
}

// countsOfUnchangedRule adds up how often the rule r has passed, failed or been unchecked, over the versions of a specification that have
// exactly this rule.
func (f ListInput) countsOfUnchangedRule(spec string, r *typesv1.Rule) (sum *typesv1.RuleCounts) {
	for _, info := range f.Rules {
		if info.Spec == spec && sameRule(info.GetRule(), r) {
			sum = rules.Sum(sum, info.Counts)
		}
	}
	return sum
}

// RuleCounts adds up how often the rule with a name has passed, failed or been unchecked, over all versions of a specification.
func RuleCounts(infos []*spexv1.RuleInfo, spec, rule string) (sum *typesv1.RuleCounts) {
	for _, info := range infos {
		if info.GetSpec() == spec && info.GetRule().GetName() == rule {
			sum = rules.Sum(sum, info.GetCounts())
		}
	}
	return sum
}

// percent formats part/whole as a rounded percentage. It never shows 0 %, and shows 100 % only if part equals whole.
func percent(part, whole uint64) string {
	n := (200*part + whole) / (2 * whole)
	switch {
	case n == 0:
		return "less than 1 %"
	case n == 100 && part < whole:
		n = 99
	}
	return fmt.Sprintf("%d %%", n)
}

// onlyLimitsRemovals reports whether a rule applies only to steps that remove child rows; see package rowsteps. A correct system may never
// take such a step, so it is no blind spot if the rule never runs.
func onlyLimitsRemovals(def *typesv1.Specification, r *typesv1.Rule) bool {
	encoding := rowsteps.Of(lookup.Stays(def))
	isOther := func(action string) bool { return encoding[action].Kind != rowsteps.Remove }
	return encoding != nil && !slices.ContainsFunc(r.GetActions(), isOther)
}
