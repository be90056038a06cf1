package fsm

import (
	"testing"
	"time"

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
		if other := numbered("other", n); groupOf(Key{ID: other}) == groupOf(Key{ID: id}) {
			return other
		}
	}
}

func TestAnInstanceThatWasErasedLongAfterItsEndStaysAway(t *testing.T) {
	for level, want := range map[uint32]RequestEffect{feature.Readings: EffectAdopted, feature.ReadAgain: EffectMaybeErased} {
		l, s := newShardLog(t)
		l.level = level
		l.do(installFile(t, "job"))
		r := &reader{l, t, s}
		r.gets(EffectAdopted, ingested("a", "completed", 1, 0, only(1)))
		r.gets(EffectAdopted, ingested("b", "completed", 2, 0, only(1)))
		for range 2 { // they are pruned, and then forgotten
			r.now = r.now.Add(2*time.Hour + DedupeWindow)
			due, _ := r.s.Due(r.now, 100)
			for _, d := range due {
				r.do(d.Command())
			}
		}
		r.do(eraseCommand(r.index, "a"))
		r.gets(want, ingested("a", "completed", 1, 0, rereading(1)))
		r.gets(EffectAdopted, ingested("b", "completed", 2, 0, rereading(1)))
		r.gets(EffectAdopted, ingested(inGroupOf("a"), "created", 3, 0, rereading(1)))
	}
}

func TestAnErasureSparesTheOtherInstancesOfItsGroup(t *testing.T) {
	r, other := newReader(t), inGroupOf("a")
	r.gets(EffectAdopted, ingested(other, "created", 1, 0, only(1)))
	r.gets(0, ingested(other, "active", 2, 0, only(1)))
	r.gets(EffectAdopted, ingested("a", "created", 3, 0, only(1)))
	r.do(eraseCommand(r.index, "a"))
	r.gets(EffectAdopted, ingested(other, "created", 1, 0, rereading(1)))
	r.gets(0, ingested(other, "active", 2, 0, rereading(1)))

	firstVersion := func(id string, at time.Time) *statev1.Command {
		cmd := ingested(id, "created", 1, 0, only(1))
		cmd.GetStep().EventTime = at.UnixNano()
		cmd.GetStep().Observation.Position = &typesv1.Position{Source: "m", Major: 1}
		return cmd
	}
	then := r.now
	r.gets(EffectAdopted, firstVersion("b", then))
	r.do(eraseCommand(r.index, "b"))
	r.now = r.now.Add(time.Second)
	r.gets(EffectMaybeErased, firstVersion("b", then))
	r.gets(EffectAdopted, firstVersion(inGroupOf("b"), r.now))
}
