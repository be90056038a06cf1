package local

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/client"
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
		must(m.ApplyYAML(ctx, "parcel.yaml", []byte(parcel+"prune_timeout: 10m\nprunable_states: terminal\n")))(t)
		left := func() (n int) {
			synctest.Wait()
			for _, err := range m.List(ctx, client.ListFilter{}) {
				if n++; err != nil {
					t.Fatal(err)
				}
			}
			return n
		}
		migrator := m.(client.Migrator)
		if _, err := migrator.MigrateMatching(ctx, "parcel", "("); !errors.Is(err, client.ErrInvalidArgument) {
			t.Errorf("a wrong expression: %v", err)
		}
		if _, err := migrator.MigrateInstances(ctx, "letter"); !errors.Is(err, client.ErrSpecificationNotFound) {
			t.Errorf("another specification: %v", err)
		}
		got := must(migrator.MigrateMatching(ctx, "parcel", `event_age > duration("100h")`))(t)
		if got.Moved != parcels-100 || got.Expired != got.Moved || len(got.Stayed) != 1 || got.Stayed[0].Instances != 100 || left() != 100 {
			t.Errorf("by event time: %v, and %d are left", got, left())
		}
		if got := must(migrator.MigrateInstances(ctx, "parcel"))(t); got.Moved != 100 || got.SpecVersion != 2 || left() != 0 {
			t.Errorf("all: %v, and %d are left", got, left())
		}
	})
}
