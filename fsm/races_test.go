package fsm

import (
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/provenance"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// playRace applies steps that adopt their instance. A step is an action or "=" and a state, then "@" and its time, and perhaps "#" and a
// digit for its row version. by is "log", "thread" for one thread of a program, or "threads".
func (r *rental) playRace(by, script string) {
	for i, word := range strings.Fields(script) {
		if word == "wait" {
			r.wait()
			continue
		}
		word, version, versioned := strings.Cut(word, "#")
		word, at, _ := strings.Cut(word, "@")
		action, state, _ := strings.Cut(word, "=")
		after, _ := time.ParseDuration(at)
		o := &statev1.Observation{Mode: statev1.Observation_MODE_ADOPT, Spec: "rental", SpecVersion: 1}
		c := &statev1.Step{Key: rentalKey.Proto(), Action: action, ToState: state, Observation: o}
		c.EventTime = base.Add(after - time.Minute + time.Microsecond).UnixNano()
		if versioned {
			c.Version = new(uint64(version[0]))
		}
		switch by {
		case "log":
			o.Position = &typesv1.Position{Source: "log", Major: uint64(i + 1), Global: true}
			o.Reading = &typesv1.Reading{Mapping: 1, SkewMillis: 300_000, AllowedSkewMillis: 1000}
		case "thread":
			c.Stamp = string(provenance.OfProcess(&typesv1.Sender{}, provenance.InThread("0", ""), "", nil))
		}
		r.apply(&statev1.Command{Kind: &statev1.Command_Step{Step: c}})
	}
}

func TestARaceWithAnAdoptionOrARepeatProvesNothing(t *testing.T) {
	const secondStart = "=new@0s =running@2s =running@3s =waiting@3.02s =done@5s"
	const earlierRepeat = "=new@0s =running@2s =running@3s =waiting@4s =done@5s"
	for _, c := range []struct{ name, by, script, want string }{
		{"the step before the first", "threads", "file@0s finish@20ms", "too_late"},
		{"the step before the first, in a log", "log", "file@0s finish@20ms", "out_of_order"},
		{"with states", "threads", "file=filed@0s finish=done@20ms", "too_late"},
		{"states alone", "threads", "=done@0s =running@20ms", "too_late"},
		{"three steps", "threads", "file@0s resume@10ms finish@20ms", "too_late"},
		{"between two others", "threads", "finish@0s file@30ms resume@20ms", "too_late"},
		{"before a step that would allow it", "threads", "fail@20ms#2 resume@0s#1 resume@3s#3 wait", "too_late"},
		{"in one thread", "thread", "file@0s finish@20ms", "forbidden"},
		{"seconds apart", "threads", "file@0s finish@2s", "forbidden"},
		{"with a higher version", "threads", "file@0s#1 finish@20ms#2", "forbidden"},
		{"the first step twice", "threads", "finish@0s finish@20ms", "forbidden"},
		{"a step that cannot come earlier", "threads", "suspend@0s finish@20ms file@30ms file@40ms", "forbidden"},

		{"a repeat before a close change", "threads", secondStart, "close_steps"},
		{"a repeat before a close change, in a log", "log", secondStart, "close_steps"},
		{"a repeat in one thread", "thread", secondStart, "forbidden"},
		{"an earlier repeat", "threads", earlierRepeat, "forbidden"},
		{"an earlier repeat, in a log", "log", earlierRepeat, "forbidden"},
	} {
		for level, want := range map[uint32]string{feature.AdoptionRaces - 1: "forbidden", feature.AdoptionRaces: c.want} {
			r := newRental(t, "chore", level)
			r.playRace(c.by, c.script)
			got := r.recordVerdicts()
			entries, _ := r.shard.Ledger("default", "rental")
			for _, e := range entries {
				if outcome, _ := e.Outcome(); outcome == ledger.TooLate {
					got += " too_late"
				}
			}
			if !strings.Contains(got, want) || want != "forbidden" && strings.Contains(got, "forbidden") {
				t.Errorf("%s, level %d: %q, want %q", c.name, level, got, want)
			}
		}
	}
}
