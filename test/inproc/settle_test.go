package inproc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/backup"
	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/testkit/long"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const parcelSpec = `name: parcel
model: specification
transitions:
  - {from: new, action: pack, to: packed}
  - {from: packed, action: send, to: sent}
  - {from: sent, action: weigh, to: sent}
  - {from: sent, action: bill, to: sent}
rules:
  - {name: weighed, action: bill, require: count.weigh > 0}
`

// depot is a cluster with a receiver, to which programs report parcels.
type depot struct {
	*testing.T
	cluster *Cluster
	cl      *client.Client
	hook    *receiver
}

func inDepot(t *testing.T, nodes int, retention uint64, test func(depot)) {
	inBubble(t, func(t *testing.T) {
		d := depot{T: t, hook: &receiver{}}
		d.cluster = Start(t, Options{Nodes: nodes, Shards: 1, Configure: func(node int, cfg *server.Config) {
			d.hook.configure(node, cfg)
			cfg.Settings.ReportRetention = retention
		}})
		d.cl = d.cluster.Client()
		if _, err := d.cl.ApplyYAML(testContext(t), "parcel.yaml", []byte(parcelSpec)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(settle.Quiet) // the leaders are new
		test(d)
	})
}

// did reports steps that happened from a time on, two seconds apart. The action "begin" begins the parcel.
func (d depot) did(id string, at time.Time, actions ...string) {
	d.Helper()
	for _, action := range actions {
		if action == "begin" {
			mustInit(d.T, d.cl, "parcel", id, client.WithEventTime(at))
		} else {
			step(d.T, d.cl, id, action, "", client.WithEventTime(at))
		}
		at = at.Add(2 * time.Second)
	}
}

// sendsUnpacked reports a parcel without the step "pack", and returns a function that reports that step late.
func (d depot) sendsUnpacked(id string) (pack func()) {
	d.Helper()
	now := time.Now()
	d.did(id, now.Add(-time.Minute), "begin")
	d.did(id, now, "send")
	return func() { d.did(id, now.Add(-1500*time.Millisecond), "pack") }
}

func (d depot) list(settling *spexv1.Settling) *spexv1.ListDeviationsResponse {
	d.Helper()
	resp, err := d.cl.FindDeviations(testContext(d), &spexv1.ListDeviationsRequest{Spec: "parcel", Occurrences: 10, Settling: settling})
	if err != nil {
		d.Fatal(err)
	}
	return resp
}

// wantAlerts compares the number of failing deviations that monitors see.
func (d depot) wantAlerts(want int) {
	d.Helper()
	counts, err := d.cluster.Server(d.cluster.Leader(0, 0)).Node().CountDeviations(testContext(d), "default")
	if got := counts.Failing["parcel"]; err != nil || got != want || counts.Unreviewed["parcel"] > want {
		d.Errorf("monitors see %+v, want %d failing: %v", counts, want, err)
	}
}

// messages returns the kind, the instance and the count of all messages so far.
func (d depot) messages() (got []string) {
	for _, e := range d.hook.received() {
		got = append(got, fmt.Sprint(strings.TrimPrefix(e.Type, "com.github.spexio.spex."), " ", e.Data.Instance, " ", e.Data.Count))
	}
	return got
}

func (d depot) wantMessages(want ...string) {
	d.Helper()
	if got := d.messages(); !slices.Equal(got, want) {
		d.Errorf("the messages are %q, want %q", got, want)
	}
}

func awaited(resp *spexv1.ListDeviationsResponse) bool {
	return slices.ContainsFunc(resp.GetBlindSpots(), func(b *spexv1.BlindSpot) bool { return b.GetKind() == triage.Unsettled })
}

func TestATrueBugSettlesAmongWithdrawnFindings(t *testing.T) {
	inDepot(t, 1, 0, func(d depot) {
		pack, n := d.sendsUnpacked("p0"), 0
		// traffic keeps at least one false finding standing at all times.
		traffic := func(span time.Duration) {
			for end := time.Now().Add(span); time.Now().Before(end); {
				time.Sleep(400 * time.Millisecond)
				n++
				next := d.sendsUnpacked(fmt.Sprint("p", n))
				pack()
				pack = next
			}
		}
		first := d.list(&spexv1.Settling{})
		if len(first.GetList()) != 1 || !awaited(first) || first.GetSummary().GetGate() == "" {
			d.Errorf("a gate sees %v", first)
		}
		traffic(22 * time.Second)
		d.wantMessages()
		d.wantAlerts(0)
		spots := first.GetBlindSpots()
		if last := d.list(&spexv1.Settling{AwaitThrough: spots[len(spots)-1].GetSince()}); awaited(last) || last.GetSummary().GetGate() != "" {
			d.Errorf("the gate does not come to an end under traffic: %v", last)
		}

		packBug := d.sendsUnpacked("bug")
		traffic(9 * time.Second)
		d.wantMessages()
		traffic(4 * time.Second)
		d.wantMessages("deviation bug 1")
		d.wantAlerts(1)
		pack()
		if got := d.list(nil).GetList()[0].GetOccurrences(); len(got) != 1 || got[0].GetInstance() != "bug" {
			d.Errorf("the occurrences are %v", got)
		}

		packBug()
		time.Sleep(time.Second)
		d.wantMessages("deviation bug 1", "withdrawn bug 1")
		if got := d.hook.received()[1].Data.Title; got != "parcel: a deviation is withdrawn: new --[send]-> sent" {
			d.Errorf("the title is %q", got)
		}
		specs, err := d.cl.ListSpecifications(testContext(d))
		if err != nil || specs.GetDeviations() != 0 {
			d.Errorf("the specifications have %d deviations: %v", specs.GetDeviations(), err)
		}
		if m, err := d.cl.ReadModel(testContext(d), &spexv1.GetModelRequest{Spec: "parcel"}); err != nil || m.GetInfo().GetDeviations() != 0 {
			d.Errorf("the model is %v: %v", m.GetInfo(), err)
		}
		_, err = d.cl.AcceptDeviations(testContext(d), client.Acceptance{Review: client.Review{
			Spec: "parcel", Transitions: []*typesv1.Transition{{From: "new", Action: "send", To: "sent"}}, Owner: "depot", Reason: "no step has it",
		}})
		wantReason(d, err, typesv1.Reason_REASON_DEVIATION_NOT_FOUND)
	})
}

// asSecondStep fixes the place of a step, so that no late step can withdraw its finding, and that settles at once.
var asSecondStep = client.WithExpectedSeq(2)

func TestFindingsWaitForBacklogsAndSources(t *testing.T) {
	long.InGate(t)
	// The storm has more reports than the shard keeps.
	const retention, storm = 100, 130
	inDepot(t, 1, retention, func(d depot) {
		var late []func()
		for n := range storm {
			late = append(late, d.sendsUnpacked(fmt.Sprint("p", n)))
		}
		for n, pack := range late {
			if n%30 == 0 {
				time.Sleep(7 * time.Second)
				d.wantAlerts(0)
			}
			pack()
		}
		time.Sleep(2 * settle.Quiet)
		d.wantMessages()

		stopped := &spexv1.SetWatermarkRequest{Source: "scales", Specs: []string{"parcel"}, ReadUntil: timestamppb.New(time.Now().Add(-time.Second))}
		if _, err := d.cl.SetWatermark(testContext(d), stopped); err != nil {
			d.Fatal(err)
		}
		d.did("heavy", time.Now().Add(-6*time.Second), "begin", "pack", "send", "bill")
		mustInit(d.T, d.cl, "parcel", "final")
		step(d.T, d.cl, "final", "send", "", asSecondStep)
		time.Sleep(time.Second)
		d.wantMessages("deviation final 1")
		time.Sleep(settle.Longest - 5*time.Second)
		d.wantMessages("deviation final 1")
		d.wantAlerts(1)
		time.Sleep(8 * time.Second)
		d.wantMessages("deviation final 1", "rule_broken heavy 1")
		d.wantAlerts(2)
	})
}

func TestFindingsWaitThroughTheRetirementOfTheirVersion(t *testing.T) {
	long.InGate(t)
	inDepot(t, 1, 0, func(d depot) {
		stopped := &spexv1.SetWatermarkRequest{Source: "scales", Specs: []string{"parcel"}, ReadUntil: timestamppb.New(time.Now().Add(-time.Second))}
		if _, err := d.cl.SetWatermark(testContext(d), stopped); err != nil {
			d.Fatal(err)
		}
		pack := d.sendsUnpacked("queued")
		d.did("heavy", time.Now().Add(-6*time.Second), "begin", "pack", "send", "bill")
		for n := range settings.DefaultSpecVersions {
			newer := fmt.Sprintf("%stransition_timeout: %dh\n", parcelSpec, n+1)
			if _, err := d.cl.ApplyYAML(testContext(d), "parcel.yaml", []byte(newer)); err != nil {
				d.Fatal(err)
			}
		}
		if got, err := d.cl.MigrateInstances(testContext(d), "parcel"); err != nil || got.Current != 2 {
			d.Fatalf("the migration gives %+v: %v", got, err)
		}
		time.Sleep(2 * time.Minute)
		list := d.list(nil).GetList()
		if len(list) != 2 || list[0].GetSpecVersion() != 0 || list[1].GetSpecVersion() != 0 {
			d.Fatalf("want two deviations of a retired version: %v", list)
		}
		if settled := d.list(settle.AwaitNone()).GetList(); len(settled) > 0 {
			d.Errorf("these have settled: %v", settled)
		}
		d.wantAlerts(0)

		pack()
		time.Sleep(settle.Longest)
		d.wantAlerts(1)
		d.wantMessages("rule_broken heavy 1", "not_checked  1") // the source is still stopped
	})
}

func TestFindingsWaitThroughAnOutage(t *testing.T) {
	inDepot(t, 1, 0, func(d depot) {
		pack := d.sendsUnpacked("queued")
		d.did("heavy", time.Now().Add(-6*time.Second), "begin", "pack", "send", "bill")
		mustInit(d.T, d.cl, "parcel", "final")
		step(d.T, d.cl, "final", "weigh", "", asSecondStep)
		time.Sleep(2 * time.Second)
		d.cluster.Kill(0)
		time.Sleep(20 * time.Second)
		d.cluster.Relaunch(0)
		d.cluster.AwaitReady(0)
		time.Sleep(6 * time.Second)
		d.wantAlerts(1)
		pack()
		time.Sleep(70 * time.Second)
		d.wantMessages("deviation final 1", "rule_broken heavy 1")
	})
}

func TestFindingsWaitThroughARestore(t *testing.T) {
	long.InGate(t)
	inDepot(t, 1, 0, func(old depot) {
		const queued = 6 // enough for some on each shard
		sent := time.Now()
		for n := range queued {
			old.sendsUnpacked(fmt.Sprint("p", n))
		}
		old.sendsUnpacked("bug")
		pack := old.sendsUnpacked("cleared")
		pack()
		old.did("heavy", sent.Add(-6*time.Second), "begin", "pack", "send", "bill")
		dir, m := takeBackup(old.T, old.cl)
		old.cluster.Kill(0)
		time.Sleep(time.Minute)

		d := depot{T: old.T, hook: &receiver{}}
		d.cluster = Start(d.T, Options{Nodes: 1, Shards: 3, Configure: func(node int, cfg *server.Config) {
			d.hook.configure(node, cfg)
			cfg.AwaitRestore = true
		}})
		d.cl = d.cluster.Client()
		opts := backup.RestoreOptions{Progress: silent, NothingLost: true} // otherwise a lost step could explain each finding
		if _, err := backup.Restore(d.Context(), unfinished{d.cl}, dir, m.Name, opts); !errors.Is(err, context.Canceled) {
			d.Fatal(err)
		}
		time.Sleep(2 * settle.Quiet) // the leaders are no longer new
		if _, err := backup.Restore(d.Context(), d.cl, dir, m.Name, opts); err != nil {
			d.Fatal(err)
		}
		time.Sleep(6 * time.Second)
		if gate := d.list(&spexv1.Settling{}); len(gate.GetList()) != 2 || !awaited(gate) {
			d.Errorf("a gate sees %v", gate)
		}
		if settled := d.list(settle.AwaitNone()).GetList(); len(settled) > 0 {
			d.Errorf("these have settled: %v", settled)
		}
		d.wantAlerts(0)
		d.wantMessages()

		for n := range queued {
			d.did(fmt.Sprint("p", n), sent.Add(-1500*time.Millisecond), "pack")
		}
		time.Sleep(settle.Quiet + 3*time.Second)
		d.wantAlerts(2)
		time.Sleep(2 * time.Minute)
		got := d.messages()
		slices.Sort(got) // shards have no order
		if want := []string{"deviation bug 1", "rule_broken heavy 1"}; !slices.Equal(got, want) {
			d.Errorf("the messages are %q, want %q", got, want)
		}
	})
}

func TestOnlyWhatHappensAfterTheMarkIsBack(t *testing.T) {
	inDepot(t, 1, 0, func(d depot) {
		// Each parcel has a forbidden step with a consequence, or breaks the rule.
		deviate := func(name string, ago time.Duration) {
			d.did(name+"-step", time.Now().Add(-ago-4*time.Second), "begin", "send", "send")
			d.did(name+"-rule", time.Now().Add(-ago-6*time.Second), "begin", "pack", "send", "bill")
		}
		want := func(when, state string) (ids []string) {
			d.Helper()
			for _, row := range d.list(nil).GetList() {
				if ids = append(ids, row.GetId()); row.GetState() != state {
					d.Errorf("%s, %s is %s", when, row.GetTitle(), row.GetState())
				}
			}
			return ids
		}
		deviate("first", 0)
		time.Sleep(time.Minute)
		told := len(d.hook.received())
		ids := want("at first", triage.Open)
		if _, err := d.cl.MarkDeviations(testContext(d), &spexv1.MarkDeviationsRequest{Ids: ids, State: triage.Fixed}); err != nil {
			d.Fatal(err)
		}
		backlog := func(name string) {
			for n := range 7 { // more than a deviation keeps
				deviate(fmt.Sprint(name, n), time.Hour)
			}
		}
		backlog("old")
		want("after old steps", triage.Fixed)

		time.Sleep(10 * time.Second)
		pack := d.sendsUnpacked("cleared")
		pack()
		time.Sleep(4 * time.Second)
		d.did("cleared", time.Now(), "bill")
		d.did("cleared", time.Now().Add(-2*time.Second), "weigh")
		want("after withdrawals", triage.Fixed)
		time.Sleep(2 * time.Minute)
		if got := d.hook.received(); len(got) != told {
			d.Errorf("the messages are %+v", got[told:])
		}

		deviate("new", 0)
		backlog("older")
		want("after new steps", triage.Back)
	})
}

// After an outage, false findings push the true one out of the few examples that a shard keeps. The list still names its instance.
func TestATrueBugKeepsItsExample(t *testing.T) {
	inDepot(t, 1, 0, func(d depot) {
		begun := time.Now().Add(-time.Minute)
		ids := []string{"bug", "a", "b", "c", "d", "e", "f", "g"}
		for _, id := range ids {
			d.did(id, begun, "begin", "pack", "send")
			d.did(id, begun.Add(20*time.Second), "bill")
		}
		for _, id := range ids[1:] {
			d.did(id, begun.Add(10*time.Second), "weigh")
		}
		list := d.list(nil).GetList()
		if len(list) != 1 || list[0].GetCount() != 1 || list[0].GetLastInstance() != "bug" || !strings.Contains(list[0].GetExplanation(), `"bug"`) {
			d.Errorf("the list has %v", list)
		}
	})
}

// The true finding is neither the first nor among the last ones, and the shard no longer has its report.
func TestATrueBugAmongWithdrawnOnesNamesItsInstance(t *testing.T) {
	long.InGate(t)
	for _, c := range []struct {
		kind        string
		before      []string
		late, fault string
		explanation string
	}{
		{triage.Step, []string{"begin"}, "pack", "send", `allows only "pack"`},
		{triage.RuleBroken, []string{"begin", "pack", "send"}, "weigh", "bill", `of "bug" breaks rule "weighed"`},
	} {
		test := func(d depot) {
			begun := time.Now().Add(-3 * time.Minute)
			ids := []string{"first", "second", "third", "bug"}
			for i := range 110 {
				ids = append(ids, fmt.Sprint("later-", i))
			}
			for i, id := range ids {
				d.did(id, begun, c.before...)
				d.did(id, begun.Add(time.Duration(20+i)*time.Second), c.fault)
			}
			for _, id := range ids {
				if id != "bug" {
					d.did(id, begun.Add(10*time.Second), c.late)
				}
			}
			resp := d.list(nil)
			if len(resp.GetList()) != 1 {
				d.Fatalf("the list has %v", resp.GetList())
			}
			if got := resp.List[0]; got.Kind != c.kind || got.Count != 1 || !strings.Contains(got.Explanation, c.explanation) {
				d.Errorf("the list has %v", got)
			}
			for _, got := range slices.Concat(resp.List, resp.Deviations) {
				if got.LastInstance != "bug" {
					d.Errorf("the instance is %q in %v", got.LastInstance, got)
				}
			}
		}
		t.Run(c.kind, func(t *testing.T) { inDepot(t, 1, 100, test) })
	}
}
