package fsm

import (
	"cmp"

	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// An instance may stay with the version of a rollout that has ended, so that no new deadline or rule accuses it of what the old code did.
// That version would pass a step that the rollout has removed, and forbid one that a later file adds. So such a step moves its instance.
// It moves to the target of the latest migration, which the rollout version has as its successor. The time Since of that successor is 0,
// so no other step moves an instance there.

// isForOtherStepsOnly reports whether the instances of a version move to its successor only for a step that the two judge differently.
func isForOtherStepsOnly(version *judge.SpecVersionState) bool {
	return version.Successor.Record != nil && version.Successor.Record.Since == 0
}

// endedRollouts returns the rollout versions that have instances, and that have yet to hear of a migration to the version to.
func (m lazyMigrator) endedRollouts(to *judge.SpecVersionState) (list []*judge.SpecVersionState) {
	for key, version := range m.judge.Specs {
		isOther := version != to && judge.TalliedSpec(key) == judge.TalliedSpec(to.Key)
		if !isOther || version.Uses == 0 || version.Definition.GetRollout() == nil {
			continue
		}
		old := version.Successor.Record
		if old == nil || isForOtherStepsOnly(version) && old.Version != to.Key.Version {
			list = append(list, version)
		}
	}
	return list
}

// endRollouts makes the target of a migration the successor of the other rollout versions, for the steps that it judges differently.
func (m lazyMigrator) endRollouts(to *judge.SpecVersionState) {
	if m.entry.Level < feature.StepsAfterRollout || !m.judge.LooksUp(to) {
		return
	}
	for _, version := range m.endedRollouts(to) {
		if version.Key.Version >= m.judge.Tallies.First(judge.TalliedSpec(to.Key)) { // earlier ones belong to a deleted specification
			ended := cmp.Or(version.Successor.Record.GetUntil(), m.entry.Now)
			version.Successor = judge.SuccessorVersion{Record: &statev1.Heir{Version: to.Key.Version, Until: ended}}
		}
	}
}

// migrateBefore moves the instance of rec if it has to move before its step c is judged. It returns the identifier's record as it is then.
// rec may be nil.
func (m lazyMigrator) migrateBefore(rec *judge.InstanceRecord, c *statev1.Step) *judge.InstanceRecord {
	if rec.Instance() == nil || m.successorOf(m.judge.Spec(rec.Spec)) == nil {
		return rec
	}
	rec = m.migrateIfDue(rec)
	own := m.judge.Spec(rec.Spec)
	to, ended := m.successorOf(own), own.Successor.Record.GetUntil()
	if to == nil || !isForOtherStepsOnly(own) || cmp.Or(c.GetEventTime(), m.entry.Now) < ended {
		return rec
	}
	t := model.Transition{From: rec.Live.State, Action: c.GetAction(), To: c.GetToState()}
	_, isRetry := rec.Window.Find(c.GetRequestId())
	if isRetry || !judge.MayMove(c) || allowsRequest(own, t) == allowsRequest(to, t) {
		return rec
	}
	if why, _ := m.shard.whyStays(rec, to); why != "" {
		return rec
	}
	m.shard.migrate(rec, to, rules.Compare(own.RuleSet, to.RuleSet), ended)
	return m.shard.loadRecord(rec.Key)
}

// allowsRequest reports whether a version has the transition t, which may lack its action or its target.
func allowsRequest(version *judge.SpecVersionState, t model.Transition) bool {
	switch {
	case t.Action == "":
		return t.To == "" || t.To == t.From || version.ActionBetween(t.From, t.To) != spec.Unknown
	case t.To == "":
		return version.Table().Enables(t.From, t.Action)
	}
	_, forbidden := version.Table().Find(t)
	return forbidden == ""
}
