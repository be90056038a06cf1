package fsm

import (
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func rereading(run int64) *typesv1.Reading {
	return &typesv1.Reading{First: true, Last: true, Mapping: 1, Again: run}
}

// inGroupOf returns another identifier with the same marks.
func inGroupOf(id string) string {
	for n := 0; ; n++ {
		if other := machinetest.Numbered("other", n); groupOf(Key{ID: other}) == groupOf(Key{ID: id}) {
			return other
		}
	}
}

func TestAnInstanceThatWasErasedLongAfterItsEndStaysAway(t *testing.T) {
	for level, want := range map[uint32]judge.RequestEffect{feature.Readings: judge.EffectAdopted, feature.ReadAgain: judge.EffectMaybeErased} {
		l, s := newShardLog(t)
		l.Level = level
		l.Do(installFile(t, "job"))
		r := &reader{l, t, s}
		r.gets(judge.EffectAdopted, ingested("a", "completed", 1, 0, only(1)))
		r.gets(judge.EffectAdopted, ingested("b", "completed", 2, 0, only(1)))
		for range 2 { // they are pruned, and then forgotten
			r.Now = r.Now.Add(2*time.Hour + DedupeWindow)
			due, _ := r.s.Due(r.Now, 100)
			for _, d := range due {
				r.Do(d.Command())
			}
		}
		r.Do(machinetest.EraseCommand(r.Index, "a"))
		r.gets(want, ingested("a", "completed", 1, 0, rereading(1)))
		r.gets(judge.EffectAdopted, ingested("b", "completed", 2, 0, rereading(1)))
		r.gets(judge.EffectAdopted, ingested(inGroupOf("a"), "created", 3, 0, rereading(1)))
	}
}

func TestAnErasureSparesTheOtherInstancesOfItsGroup(t *testing.T) {
	r, other := newReader(t), inGroupOf("a")
	r.gets(judge.EffectAdopted, ingested(other, "created", 1, 0, only(1)))
	r.gets(0, ingested(other, "active", 2, 0, only(1)))
	r.gets(judge.EffectAdopted, ingested("a", "created", 3, 0, only(1)))
	r.Do(machinetest.EraseCommand(r.Index, "a"))
	r.gets(judge.EffectAdopted, ingested(other, "created", 1, 0, rereading(1)))
	r.gets(0, ingested(other, "active", 2, 0, rereading(1)))

	firstVersion := func(id string, at time.Time) *statev1.Command {
		cmd := ingested(id, "created", 1, 0, only(1))
		cmd.GetStep().EventTime = at.UnixNano()
		cmd.GetStep().Observation.Position = &typesv1.Position{Source: "m", Major: 1}
		return cmd
	}
	then := r.Now
	r.gets(judge.EffectAdopted, firstVersion("b", then))
	r.Do(machinetest.EraseCommand(r.Index, "b"))
	r.Now = r.Now.Add(time.Second)
	r.gets(judge.EffectMaybeErased, firstVersion("b", then))
	r.gets(judge.EffectAdopted, firstVersion(inGroupOf("b"), r.Now))
}
