package fsm

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/possible"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// Doubt is one reason for which an instance is not fully checked. Its fields are those of spexv1.Doubt.
type Doubt struct{ Kind, Label, Text string }

// NotChecked returns every reason for which the instance is not fully checked. No reader decides that by itself.
func (v *InstanceView) NotChecked() []Doubt {
	return slices.Concat(v.doubtsAboutFaults(), v.doubtsAboutMissingSteps(), v.doubtsAboutRules(), v.doubtsAboutWaiting())
}

func (v *InstanceView) doubtsAboutFaults() (list []Doubt) {
	for _, d := range v.PossibleDeviations() {
		list = append(list, Doubt{"possible_deviation", "possible deviation", possible.Sentence(d) + " " + d.Remedy})
	}
	if v.unproved.Has(possible.Unnamed(ledger.OrderUnknown)) {
		const text = "The order is unknown: the steps are correct in the order shown, but not by their event times, which are too close to trust."
		list = append(list, Doubt{"order_unknown", "order unknown", text})
	}
	return list
}

func (v *InstanceView) doubtsAboutMissingSteps() (list []Doubt) {
	for _, c := range v.LostCommits() {
		list = append(list, Doubt{missingstep.LostCommit, "lost commit", lostCommitInWords(c)})
	}
	missing := v.MissingSteps()
	if v.LacksStep && len(v.missing) == 0 {
		missing = []MissingStep{{Reason: missingstep.TooLate}}
	}
	for _, m := range missing {
		if m.Skipped {
			m.Reason = missingstep.Skipped
		}
		name := "a step"
		if m.Action != "" {
			name = fmt.Sprintf("the step %q", m.Action)
		}
		if !m.EventTime.IsZero() {
			name += " of " + m.EventTime.UTC().Format(time.RFC3339Nano)
		}
		list = append(list, Doubt{"lacks_step", "lacks a step", fmt.Sprintf("It lacks %s, which %s.", name, missingstep.Why(m.Reason))})
	}
	if v.hadGap() {
		list = append(list, Doubt{"gap", "gap", "Its source had a gap, whose steps were not checked."})
	}
	return list
}

func lostCommitInWords(c *typesv1.LostCommit) string {
	var names []string
	for _, st := range c.Steps {
		switch st.Action {
		case "":
			names = append(names, "unknown steps")
		case spec.Initialisation:
			names = append(names, "the beginning")
		default:
			names = append(names, strconv.Quote(st.Action))
		}
	}
	when := c.Time.AsTime().Format(time.RFC3339)
	if c.Inferred {
		return fmt.Sprintf("The database of %q may have lost %s before %s, unread by its relay.", c.Source, strings.Join(names, " or "), when)
	}
	return fmt.Sprintf("The database of %q has lost %s before %s.", c.Source, strings.Join(slices.Compact(names), ", "), when)
}

// hadGap reports whether the instance was resynchronised. Below feature.Resynced, only its history tells.
func (v *InstanceView) hadGap() bool { return v.resynced || v.history.lastWith(featureGap) != 0 }

func (v *InstanceView) doubtsAboutRules() (list []Doubt) {
	_, _, unchecked := v.Rules()
	for _, rule := range unchecked {
		list = append(list, Doubt{"rule_unchecked", "unchecked: " + rule, fmt.Sprintf("Rule %q could not be checked.", rule)})
	}
	if v.ImpossibleTime() {
		text := fmt.Sprintf("Step %d has an event time that cannot be true: check the clock and the time zone of its sender.", v.rules.GetImpossibleSeq())
		list = append(list, Doubt{"impossible_time", "impossible time", text})
	}
	return list
}

func (v *InstanceView) doubtsAboutWaiting() (list []Doubt) {
	add := func(kind string, n int, what, why string) {
		if n > 0 {
			label := wording.Count(n, "step") + " " + what
			list = append(list, Doubt{kind, label, label + ": " + why})
		}
	}
	add("held", len(v.Held), "held", "an earlier step has not arrived.")
	add("lost", len(v.Lost), "lost", "a held step could not be applied.")
	add("pending", int(v.Awaiting), "not judged yet", "a verdict is on its way.")
	return list
}
