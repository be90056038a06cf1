package fsm

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// drawAuditedTill draws a version of till whose finished instances may take steps.
func drawAuditedTill(t *rapid.T) string {
	condition := oneOf(t, "data.n == 1", "data.n < sum.put.n", "sum.take.n < sum.put.n", "count.lock == 1", "count.lock < sum.put.n", "count.audit < 2")
	list := rapid.Permutation([]string{
		covered,
		"{name: audited, action: audit, require: " + condition + "}",
		"{name: soon, action: put, expect: lock, within: " + oneOf(t, "5m", "2m") + "}",
	}).Draw(t, "rules")
	return oneOf(t, "", tillReopens) + tillEnded + "  - {action: audit, in: any}\n" + byName + withRules(list...)
}

// supersedeAtOnce is supersedeOnly with a command that names the finished instances too.
func (w *tills) supersedeAtOnce(rest string, versions ...uint64) {
	w.apply(rest)
	c := &statev1.MigrateInstances{Spec: w.newest.Proto(), SupersededVersions: versions}
	if _, all := w.plan(); all != nil {
		c.Instances = all.GetMigrateInstances().Instances
	}
	w.Do(&statev1.Command{Kind: &statev1.Command_MigrateInstances{MigrateInstances: c}})
}

// becomeChild splits the shard, unless it comes from a split, and goes on with the half that has the instances.
func (w *tills) becomeChild() {
	if w.s.Origin() == nil {
		w.Do(machinetest.SplitCommand(machinetest.AllButOneSlot()))
		w.s = divided(w, w.s)
		w.Machine = w.s
	}
}

// dropUnused drops each earlier version that the shard lets go.
func (w *tills) dropUnused() {
	w.Do(ackCommand(w.s.LastOutbox()))
	for _, version := range w.s.sortedSpecs() {
		if version.Key != w.newest {
			w.Do(dropCommand(version.Key))
		}
	}
}

// The deferring shard is compared with one that moves its instance at once, with a replica that never restarts, and with a shard that
// has only ever had the last version. A detour can lose totals, so deferring may check a rule that moving at once leaves unchecked.
func TestDeferringGivesTheVerdictsOfMovingAtOnce(t *testing.T) {
	long.Checks(t, 15)
	rapid.Check(t, func(rt *rapid.T) {
		limit := oneOf(rt, "", "history_limit: 1\n")
		pool := rapid.SliceOfN(rapid.Custom(drawAuditedTill), 4, 4).Draw(rt, "pool")
		versions := rapid.SliceOfN(rapid.SampledFrom(pool), 2, 4).Draw(rt, "versions")
		lazy, replica, eager := newTills(t, pool[0]+limit), newTills(t, pool[0]+limit), newTills(t, pool[0]+limit)
		born := newTills(t, versions[len(versions)-1])
		all := []*tills{lazy, replica, eager, born}
		life := rapid.SliceOfN(rapid.SampledFrom([]string{"put 1", "put 3", "take 1", "audit 1"}), 0, 4).Draw(rt, "life")
		for _, w := range all {
			w.begin("a", append(life, "lock", "end")...)
		}
		for _, version := range versions {
			superseded := rapid.SampledFrom([][]uint64{{1, 2, 3, 4}, {lazy.newest.Version}, nil}).Draw(rt, "superseded")
			splits, audits := rapid.Bool().Draw(rt, "split"), rapid.IntRange(0, 3).Draw(rt, "audit") == 3
			eager.supersedeAtOnce(version+limit, superseded...)
			for _, w := range []*tills{lazy, replica} {
				w.supersedeOnly(version+limit, superseded...)
				if splits {
					w.becomeChild()
				}
			}
			for _, w := range all {
				w.wait(time.Hour)
				if audits {
					w.step("a", "audit 1")
				}
			}
			lazy.reload()
		}
		lazy.dropUnused()
		replica.dropUnused()
		// A retired version no longer tells which actions it knew, so a later move leaves their new totals unknown.
		eras := lazy.s.judge.VersionSpansOf(lazy.s.records.Peek(Key{Namespace: "default", ID: "a"}))
		lostEra := slices.ContainsFunc(eras, func(e judge.VersionSpan) bool { return e.Spec.Retired })
		for range 4 {
			step := oneOf(rt, "audit 1", "audit 2", "reopen>open", "put>open 2", "take>open 2")
			got, atOnce, truth := lazy.step("a", step), eager.step("a", step), born.step("a", step)
			replica.step("a", step)
			unchecked := got.Findings.Rules(rules.Unchecked)
			isUnchecked := func(rule string) bool { return slices.Contains(unchecked, rule) }
			verdict := func(r *StepResult) string {
				return fmt.Sprint(r.Verdict, slices.DeleteFunc(r.Findings.Rules(rules.Broken), isUnchecked))
			}
			checksLess := len(unchecked) > len(atOnce.Findings.Rules(rules.Unchecked))
			if got.Spec != atOnce.Spec || checksLess && !lostEra {
				rt.Fatalf("%s: %v finds %v, and at once %v finds %v", step, got.Spec, got.Findings.List(), atOnce.Spec, atOnce.Findings.List())
			}
			if verdict(got) != verdict(truth) {
				rt.Fatalf("%s: got %s, want %s", step, verdict(got), verdict(truth))
			}
		}
		if machinetest.Hash(t, lazy.s) != machinetest.Hash(t, replica.s) {
			rt.Fatal("the replicas differ")
		}
	})
}
