package fsm

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/rules"
)

// doubtedRules returns the rules that missing steps leave unchecked in the history, each as "name@seq".
func (r *rental) doubtedRules() string {
	r.outcome()
	h := &r.shard.loadRecord(rentalKey).Live.History
	var list []string
	for seq := h.First; h.Has(seq); seq++ {
		for _, f := range h.At(seq).Findings.List() {
			if judge.IsForMissingStep(f) && f.Rule != "" {
				list = append(list, fmt.Sprintf("%s@%d", f.Rule, seq))
			}
		}
	}
	return strings.Join(list, " ")
}

// listedAsUnchecked returns the rules that the gates see as unchecked.
func (r *rental) listedAsUnchecked() string {
	entries, _ := r.shard.Ledger("default", "")
	var list []string
	for _, e := range entries {
		if e.Kind == rules.Unchecked && e.Rule != "" {
			list = append(list, e.Rule)
		}
	}
	return strings.Join(list, " ")
}

// A learned model judges no step again, so no replay finds these doubts.
func TestLateNewsOfAMissingStepPutsAPassInDoubt(t *testing.T) {
	for _, tt := range []struct{ name, before, missing, after, want string }{
		{"a count", "wave", "pay", "pay n=1 t=20s", "once@4"},
		{"another action", "wave", "claim", "pay n=1 t=20s", ""},
		{"an unknown action", "wave", "- id=1", "pay n=1 t=20s", ""},
		{"an exempt step", "wave", "pay", "pay n=0 t=20s", ""},
		{"an earlier step", "pay n=1", "pay", "wave t=20s", ""},
		{"a step that breaks the rule anyway", "pay n=1", "pay", "pay n=1 t=20s", ""},
		{"a last value", "claim n=1", "claim", "approve n=2 t=20s", "eyes@4"},
		{"a last value that was replaced", "wave", "claim", "claim n=1 t=20s; approve n=2 t=30s", ""},
		{"a previous value", "wave n=1", "wave", "weigh n=2 t=20s; weigh n=3 t=30s", "grows@4"},
		{"a key that no other step has", "wave", "ask", "sign t=20s", "answered@4"},
		{"a key that needs no answer", "wave", "claim", "sign t=20s", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			news := tt.missing + " t=9s missing=dropped"
			expect := func(level uint32, script, want string) {
				r := newRental(t, "vault_learned", level)
				r.play(hired + "; " + tt.before + " t=3s; " + script)
				if got := r.doubtedRules(); got != want {
					t.Errorf("level %d: got %q, want %q after %s", level, got, want, r)
				}
				rule, _, _ := strings.Cut(want, "@")
				if got := r.listedAsUnchecked(); got != rule {
					t.Errorf("level %d: the list has %q, want %q after %s", level, got, rule, r)
				}
			}
			expect(FeatureLevel, news+"; "+tt.after, tt.want)
			expect(FeatureLevel, tt.after+"; "+news, tt.want)
			expect(feature.MissingSteps, tt.after+"; "+news, "")
		})
	}
}

// A replay does not reach the steps before a migration.
func TestLateNewsOfAMissingStepBeforeAMigration(t *testing.T) {
	const (
		row        = "begin; ->employed t=200s at=one/1 db=1"
		earlierRow = "; ->employed t=5s at=two/1 db=1"
	)
	for _, tt := range []struct{ name, file, steps, next, missing, doubted, listed string }{
		{"a rule that stays", "payroll", hired + "; pay n=1 t=200s", "payroll", "pay", "monthly@3", "monthly"},
		{"a rule that is removed", "payroll", hired + "; pay n=1 t=200s", "vault", "pay", "monthly@3", ""},
		{"a step of a row", "vault", row, "vault", "leave", "first@2", "first"},
		{"a step that did not happen", "vault", row + earlierRow, "vault", "leave", "", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := newRental(t, tt.file, FeatureLevel)
			r.play(tt.steps + "; migrate " + tt.next + "; " + tt.missing + " t=100s missing=dropped")
			if got := r.doubtedRules(); got != tt.doubted {
				t.Errorf("got %q, want %q after %s", got, tt.doubted, r)
			}
			if got := r.listedAsUnchecked(); got != tt.listed {
				t.Errorf("the list has %q, want %q after %s", got, tt.listed, r)
			}
		})
	}
}
