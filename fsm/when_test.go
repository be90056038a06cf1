package fsm

import (
	"strings"
	"testing"
	"time"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// kinds returns the kind of each finding, or why it is unchecked.
func kinds(found []*typesv1.Finding) (list []string) {
	for _, f := range found {
		word := lowerName(f.Kind, "REPORT_KIND_RULE_")
		if f.Reason != 0 {
			word = lowerName(f.Reason, "UNCHECKED_REASON_")
		}
		list = append(list, f.Rule+" "+word)
	}
	return list
}

func TestExistingRowsHaveNoState(t *testing.T) {
	for _, c := range []struct{ when, steps, want string }{
		{"state == 'open'", "put 1,take 2", "[covered past_state]"},
		{"state == 'open'", "put 2,take 2", "[]"},
		{"state == 'open' || data.n > 1", "put 1,take 2", "[covered broken]"},
		{"state == 'open' && data.n > 5", "put 1,take 2", "[]"},
		{"count.put > 0", "put 1,take 2", "[]"}, // the take may have come first
	} {
		w := newTills(t, byName+withRules(strings.Replace(covered, "require", "when: "+c.when+", require", 1)))
		w.want(c.when, kinds(w.tell("a", w.rows(false, strings.Split(c.steps, ",")...), 9)), c.want)
	}
}

func TestWhenSparesAStepInDoubt(t *testing.T) {
	w := newTills(t, "  - {from: open, action: seal, to: locked}\n"+byName+withRules(
		"{name: never, action: lock, when: state == 'open', require: data.n > 0}",
		"{name: maybe, action: lock, when: state == 'locked', require: data.n > 0}",
		"{name: either, action: [lock, seal], when: state == 'locked', require: state == 'open'}"))
	w.begin("a")
	w.want("findings", kinds(w.Do(seen("a", "locked", &statev1.Observation{Mode: statev1.Observation_MODE_SKIP_UNKNOWN})).(*StepResult).Findings.List()),
		"[maybe ambiguous either broken]")
}

func TestOnlyMetadataSparesUnseenSteps(t *testing.T) {
	w := newTills(t, byName+withRules(
		"{name: meta, action: put, when: has(meta.k), expect: unlock, within: 5m}",
		"{name: data, action: put, when: has(data.k), expect: unlock, within: 5m}",
		"{name: state, action: put, when: state == 'open', expect: unlock, within: 5m}"))
	w.Do(seen("a", "locked", &statev1.Observation{Mode: statev1.Observation_MODE_SNAPSHOT, Spec: "till", SpecVersion: 1}))
	_, _, unchecked := w.view("a").Rules()
	w.want("unchecked", unchecked, "[data state]")
}

func TestAChangedWhenIsAChangedRule(t *testing.T) {
	large := func(n string) string {
		return byName + withRules(strings.Replace(lockSoon, "expect", "when: data.n > "+n+", expect", 1))
	}
	w := newTills(t, large("5"))
	w.begin("a", "put 3")
	w.begin("b", "put 7")
	w.migrate(large("1"))
	w.want("a lower limit opens a deadline", len(w.view("a").Expected()), "1")
	w.migrate(large("9"))
	w.wait(time.Hour)
	w.want("a higher one takes them back", w.news(), "[]")
}

func TestTrialChecksAnUnchangedRuleInTheNewState(t *testing.T) {
	rule := byName + withRules("{name: r, action: end, when: state == 'gone', require: count.put > 0}")
	w := newTills(t, tillEnded+rule)
	w.begin("a", "lock", "end")
	_, differences := w.try("  - {from: locked, action: end, to: gone}\n"+rule, 9)
	w.want("differences", differences, "[forbidden3]")
}
