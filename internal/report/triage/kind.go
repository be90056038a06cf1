package triage

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/lookup"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The kinds of deviations, which are the values of spexv1.DeviationInfo.Kind: a deviating transition, a broken rule, a missed deadline, a
// timeout, held steps that could not be applied, and the deviating steps beyond a shard's limit of distinct deviations.
const (
	Step        = ledger.NameStep
	RuleBroken  = ledger.NameRuleBroken
	RuleOverdue = ledger.NameRuleOverdue
	Timeout     = ledger.NameTimeout
	Lost        = ledger.NameLost
	Unlisted    = ledger.NameUnlisted
)

// Kinds lists the kinds of deviations.
func Kinds() []string { return []string{Step, RuleBroken, RuleOverdue, Timeout, Lost, Unlisted} }

// NoID is a well-formed id that no deviation has. A request for it gets everything but the deviations, such as the blind spots, and spares
// the shards sending their deviations.
const NoID = "0000000000"

// IsID reports whether a text has the form of the id of a deviation: ten hexadecimal digits in lower case.
func IsID(text string) bool {
	b, err := hex.DecodeString(text)
	return err == nil && len(b) == ledger.IDBytes && text == strings.ToLower(text)
}

// ID returns the id of the deviation that a key stands for.
func ID(k ledger.Key) string { return k.ID() }

// StepKey returns the ledger key of a deviation of the kind Step: its specification, version and transition.
func StepKey(d *spexv1.DeviationInfo) ledger.Key {
	return ledger.Key{Spec: d.GetSpec(), Version: d.GetSpecVersion(), Kind: ledger.Step, Transition: transitionOf(d.GetTransition())}
}

func transitionOf(t *typesv1.Transition) model.Transition {
	return model.Transition{From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo()}
}

// Part returns an empty part for the deviation with the ledger key k: it has the id and says what deviates, but has no counts and no
// occurrences yet.
func Part(k ledger.Key) *spexv1.DeviationInfo {
	d := &spexv1.DeviationInfo{Id: ID(k), Kind: k.KindName(), Spec: k.Spec, SpecVersion: k.Version, Rule: k.Rule}
	switch t := k.Transition; d.Kind {
	case Step:
		d.Transition = &typesv1.Transition{From: t.From, Action: t.Action, To: t.To}
	case Timeout:
		d.InstanceState = t.From
	case Lost:
		d.Transition, d.LossReason = &typesv1.Transition{Action: t.Action}, typesv1.LossReason(k.Reason)
	case RuleBroken, RuleOverdue, Unlisted:
		d.Conformance, d.ExistingRows = conformance.Forbidden, d.Kind == RuleBroken && k.Reason == ledger.ExistingRows
	}
	return d
}

// PartOf converts one report of a finding to a part of its deviation. It leaves the count 0, since Spec.Judge would compare a count with
// the number of findings that a mark has seen in all parts.
func PartOf(r *spexv1.Report) *spexv1.DeviationInfo {
	k := ledger.Key{Spec: r.GetSpec(), Kind: cmp.Or(r.GetFinding().GetKind(), r.GetKind()), Rule: r.GetFinding().GetRule()}
	switch {
	case r.GetFinding().GetExistingRows():
		k.Reason = ledger.ExistingRows
	case k.Kind == ledger.Timeout:
		k.Transition.From = r.GetState()
	case r.GetOrigin().GetDeviates() && k.Rule == "":
		k.Transition = transitionOf(r.GetOrigin().GetTransition())
	case k.Rule == "":
		k.Transition = transitionOf(r.GetTransition())
	}
	d := Part(k)
	d.Id, d.Conformance, d.RunViolation, d.LastStoredTime = r.GetDeviationId(), r.GetConformance(), r.GetRunViolation(), r.GetTime()
	d.LastHappenedTime = Timestamp(ledger.Happened(&statev1.ReportRecord{Time: nanos(r.GetTime()), EventTime: nanos(r.GetEventTime()), Deadline: nanos(r.GetDeadline())}))
	return d
}

// describe sets the Title of a deviation, and in Where the expression that selects its instances.
func describe(d *spexv1.DeviationInfo) {
	switch rule, state, action := strconv.Quote(d.Rule), strconv.Quote(d.InstanceState), d.Transition.GetAction(); {
	case d.Kind == Step:
		d.Title, d.Where = transitionOf(d.Transition).String(), "conformance == "+strconv.Quote(d.Conformance)
	case d.ExistingRows:
		d.Title, d.Where = "existing rows break rule "+rule, rule+" in broken_rules"
	case d.Kind == RuleBroken:
		d.Title, d.Where = fmt.Sprintf("rule %s is broken", rule), rule+" in broken_rules"
	case d.Kind == RuleOverdue && d.LastStoredTime == nil:
		d.Title, d.Where = fmt.Sprintf("rule %s is overdue", rule), "overdue"
	case d.Kind == RuleOverdue:
		d.Title, d.Where = fmt.Sprintf("rule %s is overdue", rule), rule+" in overdue_rules"
	case d.Kind == Timeout && d.InstanceState == "":
		d.Title, d.Where = "timeouts in further states", "timed_out"
	case d.Kind == Timeout:
		d.Title, d.Where = "timeout in state "+state, "timed_out && state == "+state
	case d.Kind == Lost && action == "":
		d.Title, d.Where = "held steps are lost", "lost > 0"
	case d.Kind == Lost:
		d.Title, d.Where = fmt.Sprintf("held step %q is lost", action), "lost > 0"
	default:
		d.Title, d.Where = "further forbidden or unclear steps", `conformance in ["forbidden", "unclear"]`
		d.Explanation = "There were too many distinct deviations to list each. Do the states carry data, such as an id or a count?"
	}
}

// rejects reports whether the error policy (on_error) of a specification lets a deviation fail gates. An unclear step may be a forbidden
// one, and counts as forbidden.
func rejects(p *typesv1.ErrorPolicy, d *spexv1.DeviationInfo) bool {
	action := p.GetDeviationNotEquivalent()
	switch {
	case d.Kind == Lost:
		return true
	case d.Kind == Timeout:
		action = p.GetTransitionTimeout()
	case d.Kind == RuleBroken, d.Kind == RuleOverdue:
		action = p.GetRule()
	case d.Conformance == conformance.New:
		return p.GetCoverageGap() == typesv1.ErrorAction_ERROR_ACTION_REJECT ||
			p.GetCoverageGap() == typesv1.ErrorAction_ERROR_ACTION_UNSPECIFIED && p.GetDeviationStillEquivalent() == typesv1.ErrorAction_ERROR_ACTION_REJECT
	}
	return action != typesv1.ErrorAction_ERROR_ACTION_ACCEPT
}

// allows reports whether the fault d is certainly no deviation in this version: the version has the transition, or no longer has the rule
// or the timeout. A rule that was only changed may still be broken, so it does not count.
func (v *Version) allows(d *spexv1.DeviationInfo) bool {
	def := v.Definition
	if def.GetRollout() != nil && d.Kind != Step { // a rule or timeout that it lacks may only be suspended
		return false
	}
	switch d.Kind {
	case Step:
		if d.Conformance == conformance.New || d.RunViolation != nil && !lookup.Judges(def) {
			return false
		}
		if v.table == nil {
			v.table = lookup.New(def)
		}
		if t := d.Transition; t.GetAction() == spec.Unknown {
			return v.table.ActionBetween(t.GetFrom(), t.GetTo()) != ""
		}
		_, reason := v.table.Find(transitionOf(d.Transition))
		return reason == ""
	case RuleBroken, RuleOverdue:
		return !slices.ContainsFunc(def.GetRules(), func(r *typesv1.Rule) bool { return r.GetName() == d.Rule })
	case Timeout:
		return def.GetTransitionTimeout() == nil &&
			!slices.ContainsFunc(def.GetTimeouts(), func(t *typesv1.StateTimeout) bool { return d.InstanceState == "" || t.GetState() == d.InstanceState })
	}
	return false
}
