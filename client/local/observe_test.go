package local

import (
	"testing"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestObservationsCountOnceOverARestart(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	lamp := &typesv1.Specification{Name: "lamp", FirstModel: typesv1.FirstModel_FIRST_MODEL_LEARNED, Transitions: []*typesv1.Transition{{From: "off", Action: "up", To: "on"}, {From: "on", Action: "down", To: "off"}}}
	for round := range 2 {
		m, err := Open(ctx, Options{Dir: dir})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := m.ApplySpecification(ctx, lamp); err != nil {
			t.Fatal(err)
		}
		for i, state := range []string{"on", "on", "off"} {
			if err := m.TransitionAsync(ctx, "hall", "", state, client.WithAdopt("lamp"), client.WithPosition(&client.Position{Source: "log", Major: uint64(i)})); err != nil {
				t.Fatal(err)
			}
		}
		if err := m.Flush(ctx); err != nil {
			t.Fatal(err)
		}
		if got, err := m.Get(ctx, "hall"); err != nil || !got.Instance.Adopted || got.Instance.Seq != 2 || got.Instance.State != "off" {
			t.Errorf("round %d: %v, %v", round, got, err)
		}
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
