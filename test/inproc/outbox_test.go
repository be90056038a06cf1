package inproc

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/report/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestANewSpecificationWaitsForAStoppedOutbox(t *testing.T) {
	inDepot(t, 1, 0, func(d depot) {
		set := func(source string, allSpecs bool, specs ...string) {
			req := &spexv1.SetWatermarkRequest{Source: source, Specs: specs, AllSpecs: allSpecs, ReadUntil: timestamppb.Now()}
			if _, err := d.cl.SetWatermark(testContext(d), req); err != nil {
				d.Fatal(err)
			}
		}
		wantBehind := func(want ...string) {
			d.Helper()
			time.Sleep(11 * time.Second)
			list, err := d.cl.FindDeviations(testContext(d), &spexv1.ListDeviationsRequest{Spec: "letter"})
			var got []string
			for _, b := range list.GetBlindSpots() {
				if b.GetKind() == triage.SourceBehind {
					got = append(got, b.GetSource())
				}
			}
			if err != nil || !slices.Equal(got, want) {
				d.Errorf("behind are %q, want %q: %v", got, want, err)
			}
		}
		set("outbox.post", true, "parcel")
		set("scales", false, "parcel")
		if _, err := d.cl.ApplyYAML(testContext(d), "letter.yaml", []byte("{name: letter, transitions: [[new, send, sent]]}")); err != nil {
			d.Fatal(err)
		}
		wantBehind("outbox.post")
		set("outbox.post", true, "parcel") // the relay has not heard of letters yet
		wantBehind("outbox.post")
		set("outbox.post", false)
		wantBehind()
	})
}

func TestADryRunSeesTheProgressOfARivalAndLeavesItsWatermark(t *testing.T) {
	inDepot(t, 1, 0, func(d depot) {
		if _, err := d.cl.ApplyYAML(testContext(d), "letter.yaml", []byte("{name: letter, transitions: [[new, send, sent]]}")); err != nil {
			d.Fatal(err)
		}
		d.relay("outbox.post", time.Now())
		told := time.Now()
		time.Sleep(time.Minute)
		resp, err := d.cl.SetWatermark(testContext(d), &spexv1.SetWatermarkRequest{Source: "outbox.post", Specs: []string{"letter"}, DryRun: true})
		if err != nil || resp.GetProgressTime().AsTime().Sub(told).Abs() > time.Second {
			d.Errorf("the progress of %v has the time %v: %v", told, resp.GetProgressTime(), err)
		}
		resp, err = d.cl.SetWatermark(testContext(d), &spexv1.SetWatermarkRequest{Source: "outbox.post"})
		if err != nil || !slices.Equal(resp.GetReleased(), []string{"parcel"}) {
			d.Errorf("the source had watermarks for %q: %v", resp.GetReleased(), err)
		}
	})
}
