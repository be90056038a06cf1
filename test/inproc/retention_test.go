package inproc

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/spexio/spex/client"
)

const stops = "  - {from: up, action: stop, to: down}\nmodel: specification\n"

func countCounters(t *testing.T, cl *client.Client, where string) uint64 {
	t.Helper()
	got, err := cl.Count(testContext(t), client.CountFilter{Spec: "counter", Where: where})
	if err != nil {
		t.Fatal(err)
	}
	return got.GetInstances()
}

func TestRetentionIsAddedLater(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const pruned, finished = stops + "prune_timeout: 10s\nprunable_states: terminal\n", 6
		cl := Start(t, Options{Nodes: 1, Replicas: 1, Shards: 2}).Client()
		applyCounter(t, cl, stops)
		finish := func(id string) {
			mustInit(t, cl, "counter", id)
			step(t, cl, id, "stop", "down")
		}
		for i := range finished {
			finish(fmt.Sprint(i))
		}
		mustInit(t, cl, "counter", "running")
		time.Sleep(11 * time.Second)
		finish("recent")

		if got, err := cl.TrySpecification(testContext(t), counterSpec(t, pruned), 0); err != nil || got.ExpiredInstances != finished || got.ExpiryExamined != finished+2 {
			t.Errorf("the dry run: %v, %v", got, err)
		}
		applyCounter(t, cl, pruned)
		if got, err := cl.MigrateInstances(testContext(t), "counter"); err != nil || got.Moved != finished+2 || got.Expired != finished || len(got.Stayed) > 0 {
			t.Errorf("the migration: %v, %v", got, err)
		}
		for _, want := range []uint64{2, 1} {
			if time.Sleep(6 * time.Second); countCounters(t, cl, "") != want {
				t.Errorf("%d instances are left, want %d", countCounters(t, cl, ""), want)
			}
		}
	})
}

func TestEveryCallSelectsByEventTime(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const day, old = 24 * time.Hour, `event_age > duration("2160h")`
		cl, ctx := Start(t, Options{Nodes: 1, Replicas: 1, Shards: 2}).Client(), testContext(t)
		applyCounter(t, cl, stops)
		for id, age := range map[string]time.Duration{"old": 91 * day, "older": 300 * day, "recent": 89 * day, "ahead": -day, "untimed": 0} {
			mustInit(t, cl, "counter", id, client.WithEventTime(time.Now().Add(-365*day)), client.WithMeta(map[string]string{id: ""}))
			var when []client.StepOption
			if age != 0 {
				when = append(when, client.WithEventTime(time.Now().Add(-age)))
			}
			if _, err := cl.Transition(ctx, id, "tick", "up", when...); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := cl.Mock(ctx, "counter", "mock", "up"); err != nil {
			t.Fatal(err)
		}
		for where, want := range map[string]string{
			old:                    "[old older]",
			`age > duration("1h")`: "[]",
			`event_time > updated && event_age == duration("0s")`:                                    "[ahead]",
			`!has_event_time && event_time == updated && event_age == age`:                           "[mock untimed]",
			fmt.Sprintf(`event_time < timestamp(%q)`, time.Now().Add(-100*day).Format(time.RFC3339)): "[older]",
		} {
			var ids []string
			for in, err := range cl.List(ctx, client.ListFilter{Where: where}) {
				if ids = append(ids, in.GetId()); err != nil {
					t.Fatal(err)
				}
			}
			if slices.Sort(ids); fmt.Sprint(ids) != want || countCounters(t, cl, where) != uint64(len(ids)) {
				t.Errorf("%s: listed %v and counted %d, want %s", where, ids, countCounters(t, cl, where), want)
			}
		}
		var unevaluated *client.UnevaluatedError
		if got, err := cl.Count(ctx, client.CountFilter{Where: `meta.old == ""`}); !errors.As(err, &unevaluated) || unevaluated.Count != 5 || got.GetInstances() != 1 {
			t.Errorf("a count with an expression that has no value: %v, %v", got, err)
		}
		if _, err := cl.Count(ctx, client.CountFilter{Where: old, Limit: 10_001}); !errors.Is(err, client.ErrLimitExceeded) {
			t.Errorf("a count of too many states: %v", err)
		}

		applyCounter(t, cl, stops+"history_limit: 5\n")
		got, err := cl.MigrateMatching(ctx, "counter", old+` && meta.old == ""`)
		stayed := map[string]uint64{}
		for _, s := range got.GetStayed() {
			stayed[s.GetReason()] = s.GetInstances()
		}
		if err != nil || got.Moved != 1 || fmt.Sprint(stayed) != "map[not_selected:4 unevaluated:1]" || countCounters(t, cl, `spec_version == 2 && id == "old"`) != 1 {
			t.Errorf("the migration: %v, %v", got, err)
		}
		erase(t, cl, client.EraseFilter{Where: old, DryRun: true}, 2, 0)
		erase(t, cl, client.EraseFilter{Where: old + " && spec_version == 2"}, 1, 0)
		if got, err := cl.DeleteMatching(ctx, client.DeleteFilter{Where: old}); err != nil || got.Deleted != 1 || countCounters(t, cl, "") != 4 {
			t.Errorf("the deletion: %+v, %v", got, err)
		}
	})
}
