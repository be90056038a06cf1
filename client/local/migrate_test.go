package local

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/spec"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestRetentionReachesFinishedInstances(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const parcel, parcels = "name: parcel\nmodel: specification\ntransitions: [[sent, deliver, delivered]]\n", 450 // three pages
		ctx := t.Context()
		m := must(Open(ctx, Options{}))(t)
		defer closed(t, m)
		must(m.ApplyYAML(ctx, "parcel.yaml", []byte(parcel)))(t)
		for i := range parcels {
			must(m.Init(ctx, "parcel", fmt.Sprint(i)))(t)
			must(m.Transition(ctx, fmt.Sprint(i), "deliver", "", client.WithEventTime(time.Now().Add(-time.Duration(i)*time.Hour))))(t)
		}
		time.Sleep(30 * time.Minute)
		pruning := must(spec.Parse("parcel.yaml", []byte(parcel+"prune_timeout: 10m\nprunable_states: terminal\n")))(t)
		must(m.ApplyWith(ctx, pruning.Proto(), &spexv1.ApplyOptions{KeepInstances: true}))(t)
		left := func() (n int) {
			synctest.Wait()
			for _, err := range m.List(ctx, client.ListFilter{}) {
				if n++; err != nil {
					t.Fatal(err)
				}
			}
			return n
		}
		if _, err := m.MigrateMatching(ctx, "parcel", "("); !errors.Is(err, client.ErrInvalidArgument) {
			t.Errorf("a wrong expression: %v", err)
		}
		if _, err := m.MigrateInstances(ctx, "letter"); !errors.Is(err, client.ErrSpecificationNotFound) {
			t.Errorf("another specification: %v", err)
		}
		got := must(m.MigrateMatching(ctx, "parcel", `event_age > duration("100h")`))(t)
		if got.Moved != parcels-100 || got.Expired != got.Moved || len(got.Stayed) != 1 || got.Stayed[0].Instances != 100 || left() != 100 {
			t.Errorf("by event time: %v, and %d are left", got, left())
		}
		if got := must(m.MigrateInstances(ctx, "parcel"))(t); got.Moved != 100 || got.SpecVersion != 2 || left() != 0 {
			t.Errorf("all: %v, and %d are left", got, left())
		}
	})
}

// TestAMigrationByMetadataCountsLikeAnyOther compares with the same conditions in a form that is evaluated for each instance.
func TestAMigrationByMetadataCountsLikeAnyOther(t *testing.T) {
	const parcel = "name: parcel\nmodel: specification\ntransitions: [[sent, deliver, delivered]]\n"
	migrate := func(form string) (results string) {
		ctx := t.Context()
		m := must(Open(ctx, Options{}))(t)
		defer closed(t, m)
		must(m.ApplyYAML(ctx, "parcel.yaml", []byte(parcel)))(t)
		metas := []map[string]string{{"to": "a"}, {"to": "b"}, nil}
		for i := range 450 {
			must(m.Init(ctx, "parcel", fmt.Sprint(i), client.WithMeta(metas[i%3])))(t)
			if i%5 == 0 {
				must(m.Transition(ctx, fmt.Sprint(i), "deliver", ""))(t)
			}
		}
		next := must(spec.Parse("parcel.yaml", []byte(parcel+"history_limit: 50\n")))(t)
		must(m.ApplyWith(ctx, next.Proto(), &spexv1.ApplyOptions{KeepInstances: true}))(t)
		for _, where := range []string{`meta.to == "a" && id < "3"`, `has(meta.from)`, `has(meta.to) && meta.to == "b"`} {
			results += fmt.Sprintln(must(m.MigrateMatching(ctx, "parcel", fmt.Sprintf(form, where)))(t))
		}
		return results
	}
	if got, want := migrate("%s"), migrate("%s || seq < 0"); got != want || strings.Count(got, "moved:") != 2 {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestRunningInstancesFollowTheFile(t *testing.T) {
	const parcel = "name: parcel\nmodel: specification\ntransitions: [[sent, %s, gone]]\n"
	ctx := t.Context()
	m := must(Open(ctx, Options{}))(t)
	defer closed(t, m)
	must(m.ApplyYAML(ctx, "parcel.yaml", fmt.Appendf(nil, parcel, "deliver")))(t)
	must(m.Init(ctx, "parcel", "a"))(t)
	must(m.Init(ctx, "parcel", "b"))(t)
	must(m.ApplyYAML(ctx, "parcel.yaml", fmt.Appendf(nil, parcel, "collect")))(t)
	must(m.Transition(ctx, "a", "collect", ""))(t)
	if got, _ := m.Transition(ctx, "b", "deliver", ""); got.GetConformance() != "forbidden" {
		t.Errorf("the removed step: %v", got)
	}
}
