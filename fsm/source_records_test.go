package fsm

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// playRecords applies the records of one file, whose mapping has only states. A record is a state, perhaps with "@" and its minute. "+"
// before it means a creation, and "*" a record of a whole history. "-" deletes the row. A duration passes while the timers wait for the
// source, and "tick" lets them act.
func (r *rental) playRecords(script string) {
	for i, word := range strings.Fields(script) {
		if pause, err := time.ParseDuration(word); err == nil {
			r.now = r.now.Add(pause)
			continue
		}
		if word == "tick" {
			r.fireDue()
			continue
		}
		reading := &typesv1.Reading{Mapping: 1, Unasked: true, SkewMillis: 300_000, AllowedSkewMillis: 1000, WholeHistory: word[0] == '*'}
		o := &statev1.Observation{
			Mode: statev1.Observation_MODE_ADOPT, Spec: "rental", SpecVersion: 1,
			Position: &typesv1.Position{Source: "log", Major: uint64(i + 1), Global: true}, Reading: reading,
		}
		state, minute, dated := strings.Cut(strings.TrimLeft(word, "+*-"), "@")
		switch word[0] {
		case '-':
			o.Mode = statev1.Observation_MODE_FORGET
		case '+', '*':
			o.Mode = statev1.Observation_MODE_BEGINS
		}
		c := &statev1.Step{Key: rentalKey.Proto(), ToState: state, Observation: o}
		if dated {
			n, _ := strconv.Atoi(minute)
			c.EventTime = base.Add(time.Duration(n-60) * time.Minute).UnixNano()
		}
		r.apply(&statev1.Command{Kind: &statev1.Command_Step{Step: c}})
	}
}

// recordVerdicts names what the ledger counts: faults, the reasons of possible deviations, and what is not checked.
func (r *rental) recordVerdicts() string {
	var names []string
	if in := r.shard.loadRecord(rentalKey).Instance(); in != nil && in.OffModel {
		names = append(names, "forbidden")
	}
	entries, _ := r.shard.Ledger("default", "rental")
	for _, e := range entries {
		switch outcome, _ := e.Outcome(); {
		case e.Count == e.Withdrawn:
		case e.Kind == ledger.Broken, e.Kind == ledger.Timeout, e.Kind == ledger.Overdue:
			names = append(names, "fault")
		case e.Kind == ledger.Possible:
			names = append(names, possible.OfKey(e.Key, "missing").Reason)
		case e.Kind == rules.Unchecked && e.Rule != "":
			names = append(names, "unchecked")
		case outcome == ledger.OutOfOrder, outcome == ledger.AdoptedUnasked:
			names = append(names, outcome.String())
		}
	}
	return strings.Join(names, " ")
}

func TestAGuessAboutARecordIsNoProof(t *testing.T) {
	const beats = "+new@0 running@1 running@4 running@8 running@12 running@14 running@16 running@18 running@20 running@22 "
	const moreBeats = beats + "running@24 running@26 running@28 "
	for _, c := range []struct{ name, script, before, want string }{
		{"untimed, in time", "+new running failed running waiting running done", "", ""},
		{"untimed, a deadline in an outage", "+new running failed 2h running", "fault", "no_time"},
		{"untimed, a state's timeout in an outage", "+new running waiting 2h running", "fault", "no_time"},
		{"untimed, the transition timeout in an outage", "+new running 11h done tick", "fault", "no_time"},
		{"untimed, a rule about times", "+new running done 2h filed", "fault", "unchecked"},
		{"untimed, a deadline while the source is read", "+new running failed 2h tick running", "fault", "fault"},
		{"untimed, a timeout while the source is read", "+new running 11h tick done", "fault", "fault"},
		{"dated, in an outage", "+new@0 running@1 failed@2 2h running@3", "", ""},
		{"dated, and late", "+new@0 running@1 failed@2 2h running@70", "fault", "fault"},

		{"a row that returns", "+new@0 running@1 -@2 +running@3 done@4", "forbidden", "adopted_unasked"},
		{"a row that returns in the next state", "+new@0 running@1 -@2 +done@3", "forbidden", "adopted_unasked"},
		{"a row that returns, and deviates", "+new@0 running@1 -@2 +running@3 new@4", "forbidden", "forbidden adopted_unasked"},
		{"a row in a state out of reach", "+new@0 -@2 +done@3", "forbidden", "forbidden"},
		{"an id that is used again", "+new@0 running@1 -@2 +new@3 running@4", "", ""},

		{"no record of the creation", "*running@1 *done@2", "forbidden", "no_action"},
		{"no record of the creation, untimed", "*running *done", "forbidden", "no_action"},
		{"no record of the creation, out of order", "*done@2 *running@1", "forbidden", "no_action"},
		{"no record of the creation, equal times", "*done@1 *running@1", "forbidden", "no_action close_steps"},
		{"a late record of the creation", "*running@1 *done@2 *new@0", "", ""},
		{"a first record out of reach", "*done@1", "forbidden", "forbidden"},
		{"a creation in the wrong state", "+running@1", "forbidden", "forbidden"},

		{"equal times, the creation last", "*running@1 *new@1 *done@2", "", ""},
		{"equal times, all reversed", "*done@1 *running@1 *new@1", "", "close_steps"},
		{"equal times, a retried step", "+new@0 done@1 running@1", "forbidden", "close_steps"},
		{"equal times, a record twice", "+new@0 running@1 done@1 running@1", "forbidden", "close_steps"},
		{"equal times, a second start", "+new@0 running@1 running@1 waiting@1 done@5", "forbidden", "close_steps"},
		{"equal times, a later second start", "+new@0 running@1 running@3 waiting@3 done@5", "forbidden", "close_steps"},
		{"equal times, a fault in any order", "+new@0 done@1 waiting@1", "forbidden", "forbidden"},

		{"late among the last repeats", beats + "waiting@2 failed@6", "", ""},
		{"late among forgotten repeats", moreBeats + "waiting@2 failed@6", "forbidden", "out_of_order"},
		{"late among both", moreBeats + "waiting@19 waiting@2 failed@6", "forbidden", "out_of_order"},
		{"a late fault among remembered repeats", moreBeats + "done@19", "forbidden", "forbidden"},
		{"a late repeat among forgotten ones", moreBeats + "running@5 done@30", "", ""},
	} {
		for level, want := range map[uint32]string{feature.UntimedRecords - 1: c.before, feature.UntimedRecords: c.want} {
			r := newRental(t, "chore", level)
			r.playRecords(c.script)
			if got := r.recordVerdicts(); got != want {
				t.Errorf("%s, level %d: %q, want %q", c.name, level, got, want)
			}
		}
	}
}

func TestATimeInTheFutureProvesNoMissedDeadline(t *testing.T) {
	const begun = "+new@60 running@61 "
	for _, c := range []struct{ name, script, before, want string }{
		{"a deadline", begun + "failed@62 2h running@900", "fault", "clocks"},
		{"a reported deadline", begun + "failed@62 2h tick running@900 tick", "fault", "clocks"},
		{"a state's timeout", begun + "waiting@62 2h running@900", "fault", "clocks"},
		{"a state's reported timeout", begun + "waiting@62 2h tick running@900", "fault", "clocks"},
		{"the transition timeout", begun + "11h done@900", "fault", "clocks"},
		{"the reported transition timeout", begun + "11h tick done@900 tick", "fault", "clocks"},
		{"it arrives in time", begun + "failed@62 running@900", "", ""},
		{"a true time", begun + "failed@62 2h tick running@180", "fault", "fault"},
		{"another step than the awaited one", begun + "failed@62 2h tick done@900", "forbidden fault", "forbidden fault"},
	} {
		for level, want := range map[uint32]string{feature.FutureTimes - 1: c.before, feature.FutureTimes: c.want} {
			r := newRental(t, "chore", level)
			r.playRecords(c.script)
			if got := r.recordVerdicts(); got != want {
				t.Errorf("%s, level %d: %q, want %q", c.name, level, got, want)
			}
		}
	}
}
