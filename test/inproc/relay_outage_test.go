package inproc

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/testkit/long"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// relay tells what a running relay does whose oldest waiting row is of a time.
func (d depot) relay(source string, until time.Time) {
	d.Helper()
	_, err := d.cl.SetWatermark(testContext(d), &spexv1.SetWatermarkRequest{
		Source: source, Specs: []string{"parcel"}, ReadUntil: timestamppb.New(until),
		Progress: &typesv1.OutboxProgress{StoredUntil: until.UnixNano(), BegunUntil: time.Now().UnixNano()},
	})
	if err != nil {
		d.Fatal(err)
	}
}

// stopsPacking stops one relay. The function that it returns lets time pass, while the rows of another relay wait for the first.
func (d depot) stopsPacking() (wait func(time.Duration)) {
	stop := time.Now().Add(-time.Second)
	d.relay("outbox.packing", stop)
	return func(span time.Duration) {
		for end := time.Now().Add(span); time.Now().Before(end); time.Sleep(10 * time.Second) {
			d.relay("outbox.billing", stop)
		}
	}
}

// wantNamed compares the sources and instances that messages have named so far, sorted.
func (d depot) wantNamed(want ...string) {
	d.Helper()
	var got []string
	for _, e := range d.hook.received() {
		got = append(got, e.Data.Source+e.Data.Instance)
	}
	slices.Sort(got)
	if got = slices.Compact(got); !slices.Equal(got, want) {
		d.Errorf("the messages name %q, want %q", got, want)
	}
}

func TestAStoppedRelayIsToldInPlaceOfItsFindings(t *testing.T) {
	long.InGate(t)
	const retention = 100
	for name, queued := range map[string]int{"the next sender reads the reports": 3, "the reports are gone": retention + 30} {
		test := func(d depot) {
			wait := d.stopsPacking()
			d.did("heavy", time.Now().Add(-6*time.Second), "begin", "pack", "send", "bill")
			d.did("bug", time.Now().Add(-2*time.Second), "begin", "weigh")
			d.did("close", time.Now().Add(-2*time.Second), "begin", "pack")
			d.did("close", time.Now().Add(-200*time.Millisecond), "send") // a possible deviation
			var late []func()
			for n := range queued {
				late = append(late, d.sendsUnpacked(fmt.Sprint("p", n)))
			}
			wait(settle.Longest - 10*time.Second)
			d.wantMessages("not_checked  1")
			wait(30 * time.Second)
			d.cluster.Kill(0)
			d.cluster.Relaunch(0)
			d.cluster.AwaitReady(0)
			wait(time.Minute)
			d.wantNamed("outbox.packing")
			d.wantAlerts(0)
			if gate := d.list(&spexv1.Settling{}); awaited(gate) || !strings.Contains(gate.GetSummary().GetGate(), "outbox.packing") {
				d.Errorf("a gate sees %v", gate.GetSummary())
			}

			for _, pack := range late {
				pack()
				time.Sleep(100 * time.Millisecond)
			}
			if _, err := d.cl.SetWatermark(testContext(d), &spexv1.SetWatermarkRequest{Source: "outbox.packing"}); err != nil {
				d.Fatal(err)
			}
			wait(40 * time.Second)
			d.wantNamed("outbox.packing")
			d.relay("outbox.billing", time.Now())
			time.Sleep(30 * time.Second)
			d.wantNamed("bug", "close", "heavy", "outbox.packing")
			d.wantAlerts(2)
		}
		t.Run(name, func(t *testing.T) { inDepot(t, 1, retention, test) })
	}
}

func TestNothingWaitsLongForAKnownOutage(t *testing.T) {
	long.InGate(t)
	inDepot(t, 1, 0, func(d depot) {
		wait := d.stopsPacking()
		d.sendsUnpacked("bug")
		wait(20 * time.Second)
		line := d.list(nil).GetBlindSpots()[0]
		_, err := d.cl.MarkDeviations(testContext(d), &spexv1.MarkDeviationsRequest{Ids: []string{line.GetId()}, State: triage.Known, Owner: "depot", Note: "moving"})
		if err != nil {
			d.Fatal(err)
		}
		wait(settle.Longest)
		d.wantNamed("bug")
		d.wantAlerts(1)
	})
}

func TestFindingsWaitLongOnlyForARelayThatReportsTheirSpecification(t *testing.T) {
	long.InGate(t)
	some := func(specs ...string) *spexv1.DeliveredSpecs { return &spexv1.DeliveredSpecs{Specs: specs} }
	for name, tt := range map[string]struct {
		// runs has what each run of the relay says last.
		runs  []*spexv1.DeliveredSpecs
		waits bool
	}{
		"it has had other steps":           {[]*spexv1.DeliveredSpecs{some("letter")}, false},
		"it has had no step":               {[]*spexv1.DeliveredSpecs{some()}, false},
		"it has had a step":                {[]*spexv1.DeliveredSpecs{some(), some("parcel")}, true},
		"an earlier run has had a step":    {[]*spexv1.DeliveredSpecs{some("parcel"), some("letter")}, true},
		"it does not tell":                 {[]*spexv1.DeliveredSpecs{some(), nil}, true},
		"an upgrade, and then no step":     {[]*spexv1.DeliveredSpecs{nil, some()}, true},
		"an upgrade, and then other steps": {[]*spexv1.DeliveredSpecs{nil, some(), some("letter"), some()}, false},
	} {
		test := func(d depot) {
			for _, delivered := range tt.runs {
				req := &spexv1.SetWatermarkRequest{Source: "outbox.post", Specs: []string{"parcel"}, ReadUntil: timestamppb.Now(), Delivered: delivered}
				if _, err := d.cl.SetWatermark(testContext(d), req); err != nil {
					d.Fatal(err)
				}
			}
			time.Sleep(time.Second)
			d.sendsUnpacked("bug")
			time.Sleep(settle.Longest + time.Minute)
			if tt.waits {
				d.wantNamed("outbox.post")
				d.wantAlerts(0)
			} else {
				d.wantNamed("bug", "outbox.post") // deadlines still wait
				d.wantAlerts(1)
			}
		}
		t.Run(name, func(t *testing.T) { inDepot(t, 1, 0, test) })
	}
}

func TestAStoppedRelayDoesNotReportANewSpecification(t *testing.T) {
	long.InGate(t)
	inDepot(t, 1, 0, func(d depot) {
		delivered := &spexv1.DeliveredSpecs{Specs: []string{"parcel"}}
		req := &spexv1.SetWatermarkRequest{Source: "outbox.post", Specs: delivered.Specs, AllSpecs: true, ReadUntil: timestamppb.Now(), Delivered: delivered}
		if _, err := d.cl.SetWatermark(testContext(d), req); err != nil {
			d.Fatal(err)
		}
		letter := strings.Replace(parcelSpec, "parcel", "letter", 1)
		if _, err := d.cl.ApplyYAML(testContext(d), "letter.yaml", []byte(letter)); err != nil {
			d.Fatal(err)
		}
		mustInit(d.T, d.cl, "letter", "bug")
		time.Sleep(time.Minute)
		d.did("bug", time.Now(), "send")
		d.sendsUnpacked("waiting")
		time.Sleep(settle.Longest + time.Minute)
		d.wantNamed("bug", "outbox.post")
	})
}
