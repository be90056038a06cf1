package fsm

import (
	"strings"
	"testing"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/provenance"
)

// typing replaces the word "typed" in a script of a rental by the option for a typed step. Such a step arrives at about t=10m.
func typing(script string) string {
	return strings.ReplaceAll(script, "typed", "pid="+provenance.Typed)
}

func TestAnEarlierStepGoesBeforeATypedStep(t *testing.T) {
	const excused = "(lacks) (excused)"
	cases := []rentalCase{
		{"a correct instance", "rental", "begin; pay t=5s; close typed; lend t=9m; return t=9m10s", "", "lend"},
		{"the queued step is needed", "rental", "begin; close typed; pay t=9m", "", excused},
		{"the typed step is a fault", "rental", "begin; pay t=5s; lend typed; close t=9m", "lend", "close"},
		{"a learned model", "sealed", "begin; pay t=5s; close typed; lend t=9m", "(lacks)", "lend"},
		{"an adoption", "rental", "->paid mode=snapshot spec=rental typed; pay t=9m", "(lacks)", "pay"},
		{"a resync", "rental", "begin; ->paid mode=resync spec=rental typed; pay t=9m", "(lacks)", "pay"},
	}
	for i := range cases {
		cases[i].script = typing(cases[i].script)
	}
	playRentals(t, feature.TypedSteps, cases)
}

func TestTypedStepsKeepTheVerdictsOfTheirArrival(t *testing.T) {
	for name, script := range map[string]string{
		"correct steps":               "begin; pay typed; lend typed; return typed; close typed",
		"faults a moment apart":       "begin; pay typed; close typed; lend typed; credit n=1 typed; charge n=1 typed",
		"among steps without a time":  "begin; pay; lend typed; close; return typed",
		"after a clock that is ahead": "begin; pay t=10m30s by=a; close typed",
		"a repetition":                "begin; pay id=1 typed; pay id=1 typed",
		"a cause that is typed later": "begin; pay typed; return after=1 typed; charge n=1 typed; lend id=1 typed; wait",
		"and minutes later":           "begin; pay typed; return after=1 typed; minutes_later; lend id=1 typed; wait",
		"the cause of an older step":  "begin; pay t=5s; return t=20s after=1; lend id=1 typed; wait",
		"a refused step again":        "begin; pay missing=refused typed; pay typed; close typed",
		"a dropped step":              "begin; pay id=1 t=5s missing=dropped; close t=20s; pay id=1 typed",
		"a missed deadline":           "begin; pay typed; lend typed; wait; return typed",
		"a position":                  "begin; pay typed; pay at=log/1 typed",
		"an adoption":                 "->paid mode=snapshot spec=rental typed; close typed; close typed",
		"an adoption for held steps":  "close t=20s id=1 after=__initialisation__; ->paid mode=snapshot spec=rental typed",
	} {
		for _, file := range []string{"rental", "rental_learned", "sealed"} {
			dated, undated := newRental(t, file, feature.TypedSteps), newRental(t, file, feature.TypedSteps-1)
			dated.play(typing(script))
			undated.play(typing(script))
			if got, want := dated.outcome(), undated.outcome(); got != want {
				t.Errorf("%s, %s: got %q, want %q", name, file, got, want)
			}
		}
	}
}
