package fsm

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestALaterReadingDatesDeadlines(t *testing.T) {
	const snapshot, resync = statev1.Observation_MODE_SNAPSHOT, statev1.Observation_MODE_RESYNC
	for _, c := range []struct{ limit, first, later string }{
		{tillSold + withRules(fetchSoon), "sold", "sold -9h"},
		{tillSold + withRules(fetchSoon), "sold", "sold sell@-9h"},
		{tillSold + withRules(payBills), "sold bill@/x pay", "sold bill@-9h/x pay"},
		{tillSold + "timeouts: {sold: 1h}\n", "sold", "sold -9h"},
		{tillSold + "transition_timeout: 1h\n", "sold", "sold -9h"},
		{byName + "transition_timeout: 1h\n", "locked", "locked -9h"},
		{byName + withRules("{name: r, action: lock, expect: unlock, within: 1h}"), "locked", "locked -9h"},
	} {
		for _, level := range []uint32{feature.Proof - 1, feature.Proof} {
			for _, mode := range []statev1.Observation_Mode{snapshot, resync} {
				w := &tills{}
				w.log, w.s = newShardLog(t)
				w.log.Level = level
				w.catalog, w.c = newFormed(t, 1)
				w.apply(c.limit)
				w.find(snapshot, c.first)
				w.log.Level = feature.Proof
				w.wait(time.Minute)
				for _, pause := range []time.Duration{time.Minute, 2 * time.Hour} {
					w.find(mode, c.later)
					w.wait(pause)
					w.want(fmt.Sprint(c, level, mode, pause), strings.ReplaceAll(fmt.Sprint(w.listed()), ", had a gap", ""), "[-8h, its rows]")
				}
			}
		}
	}
}

func TestALaterReadingThatMovesNothing(t *testing.T) {
	for _, limit := range []string{withRules(fetchSoon), "timeouts: {sold: 1h}\n", "transition_timeout: 1h\n"} {
		for row, after := range map[string]time.Duration{"sold -9h": 2 * time.Hour, "sold created-9h": 0, "locked -9h": 0, "sold 1m": 2 * time.Minute} {
			w := newTills(t, tillSold+limit)
			w.find(statev1.Observation_MODE_SNAPSHOT, "sold")
			w.wait(after)
			w.find(statev1.Observation_MODE_SNAPSHOT, row)
			w.wait(2 * time.Hour)
			w.want(limit+row, w.listed(), "[1h, its adoption]")
		}
		w := newTills(t, tillSold+limit)
		w.find(statev1.Observation_MODE_SNAPSHOT, "locked")
		w.step("a", "sell")
		w.find(statev1.Observation_MODE_SNAPSHOT, "sold -9h")
		w.wait(2 * time.Hour)
		w.want(limit+"after a step that was seen", w.listed(), "[1h]")

		w = newTills(t, tillSold+limit)
		w.find(statev1.Observation_MODE_SNAPSHOT, "locked")
		w.find(statev1.Observation_MODE_RESYNC, "sold")
		w.find(statev1.Observation_MODE_SNAPSHOT, "sold -9h")
		w.wait(2 * time.Hour)
		w.want(limit+"with a time from before the gap", w.listed(), "[1h, the end of a gap]")
	}
}

func TestAMigrationAfterALaterReading(t *testing.T) {
	for _, limit := range []string{withRules(fetchSoon), "timeouts: {sold: 1h}\n", "transition_timeout: 1h\n"} {
		for _, row := range []string{"sold -9h", "sold sell@-9h"} {
			w := newTills(t, tillSold)
			w.find(statev1.Observation_MODE_SNAPSHOT, "sold")
			w.find(statev1.Observation_MODE_SNAPSHOT, row)
			w.migrate(tillSold + limit)
			w.want(limit+row, w.listed(), "[-8h, its rows]")
		}
	}
}

// Such a request changes nothing else, so only its dates can make the timers look at the instance.
func TestALaterReadingWithoutAPositionDatesDeadlines(t *testing.T) {
	w := newTills(t, tillSold+withRules(fetchSoon))
	w.find(statev1.Observation_MODE_SNAPSHOT, "sold")
	reading := &typesv1.Reading{Mapping: 1, RowTime: base.Add(-9 * time.Hour).UnixNano()}
	w.Do(seen("a", "sold", &statev1.Observation{Mode: statev1.Observation_MODE_SNAPSHOT, Spec: "till", SpecVersion: 1, Reading: reading}))
	w.wait(time.Minute)
	w.want("a minute later", w.listed(), "[-8h, its rows]")
}
