package inproc

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/report/triage"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func (d depot) wantLastTitle(want string) {
	d.Helper()
	if got := d.hook.received(); len(got) == 0 || !strings.Contains(got[len(got)-1].Data.Title, want) {
		d.Fatalf("the last title lacks %q: %+v", want, got)
	}
}

func TestAWithdrawnAlarmSilencesNoTrueOne(t *testing.T) {
	inDepot(t, 1, 0, func(d depot) {
		packA, packB := d.sendsUnpacked("a"), d.sendsUnpacked("b")
		time.Sleep(14 * time.Second)
		packA()
		time.Sleep(time.Second)
		d.wantLastTitle("partly withdrawn, with 1 finding remaining")
		packB()
		time.Sleep(time.Second)
		d.wantLastTitle("a deviation is withdrawn")
		d.sendsUnpacked("bug")
		time.Sleep(14 * time.Second)
		d.wantMessages("deviation b 2", "withdrawn a 1", "withdrawn b 2", "deviation bug 1")

		time.Sleep(time.Minute) // the topic is over, but its finding stands
		packC := d.sendsUnpacked("c")
		time.Sleep(14 * time.Second)
		packC()
		time.Sleep(time.Second)
		d.wantLastTitle("partly withdrawn, with 1 finding remaining")
	})
}

func TestTheTimeForSettlingIsASetting(t *testing.T) {
	inDepot(t, 1, 0, func(d depot) {
		set := func(to time.Duration) error {
			_, err := d.cl.ChangeSettings(d.Context(), client.SettingsChange{SettleTime: &to})
			return err
		}
		for _, bad := range []time.Duration{-time.Second, time.Millisecond, 6 * time.Minute} {
			wantReason(d, set(bad), typesv1.Reason_REASON_INVALID_ARGUMENT)
		}
		if err := set(45 * time.Second); err != nil {
			d.Fatal(err)
		}
		pack := d.sendsUnpacked("cut-off")
		d.packsUnknown("early")
		time.Sleep(40 * time.Second)
		mustInit(d, d.cl, "parcel", "early")
		step(d, d.cl, "early", "pack", "")
		d.wantAlerts(0)
		pack()
		if err := set(2 * time.Second); err != nil {
			d.Fatal(err)
		}
		d.sendsUnpacked("bug")
		time.Sleep(5 * time.Second)
		d.wantAlerts(1)
		d.wantMessages("deviation bug 1")
	})
}

// packsUnknown reports a step that is refused.
func (d depot) packsUnknown(id string) {
	_, err := d.cl.Transition(d.Context(), id, "pack", "")
	wantReason(d, err, typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND)
}

func TestRefusedStepsAreNotified(t *testing.T) {
	inDepot(t, 1, 0, func(d depot) {
		for i := range 5 { // at all times, one step waits for its beginning
			id := fmt.Sprint("early-", i)
			d.packsUnknown(id)
			time.Sleep(5 * time.Second)
			mustInit(d, d.cl, "parcel", id)
			step(d, d.cl, id, "pack", "")
		}
		d.wantMessages()

		d.packsUnknown("a")
		d.packsUnknown("b")
		time.Sleep(30 * time.Second)
		d.cluster.MustStop(0)
		d.cluster.Relaunch(0)
		d.cluster.AwaitReady(0)
		time.Sleep(80 * time.Second)
		d.wantMessages("not_checked b 2")
		d.packsUnknown("c")
		time.Sleep(30 * time.Second)

		line := d.hook.received()[0].Data.Deviation
		if _, err := d.cl.MarkDeviations(d.Context(), &spexv1.MarkDeviationsRequest{Ids: []string{line}, State: triage.Known, Owner: "depot", Note: "seen"}); err != nil {
			d.Fatal(err)
		}
		d.packsUnknown("d")
		time.Sleep(80 * time.Second)
		d.wantMessages("not_checked b 2", "not_checked c 3")
	})
}

func TestARefusalWaitsForASourceThatIsBehind(t *testing.T) {
	inDepot(t, 1, 0, func(d depot) {
		stopped := &spexv1.SetWatermarkRequest{Source: "db", Specs: []string{"parcel"}, ReadUntil: timestamppb.New(time.Now().Add(-4 * time.Minute))}
		if _, err := d.cl.SetWatermark(d.Context(), stopped); err != nil {
			d.Fatal(err)
		}
		d.packsUnknown("a")
		time.Sleep(50 * time.Second)
		d.wantMessages()
		time.Sleep(30 * time.Second)
		d.wantMessages("not_checked a 1")
	})
}

func TestAFailedMessageAboutRefusalsDelaysNoDeviation(t *testing.T) {
	inDepot(t, 1, 0, func(d depot) {
		d.hook.answer(http.StatusInternalServerError)
		for i := range 20 { // the line always has young refusals
			d.packsUnknown(fmt.Sprint(i))
			time.Sleep(5 * time.Second)
		}
		d.hook.answer(0)
		mustInit(d, d.cl, "parcel", "bug")
		step(d, d.cl, "bug", "send", "", asSecondStep)
		time.Sleep(time.Second)
		if got := d.messages(); !slices.Contains(got, "deviation bug 1") {
			d.Errorf("the messages are %q", got)
		}
	})
}

func TestALossByPruningStaysOpenIfItRecurs(t *testing.T) {
	const pruning = `name: rental
model: specification
prune_timeout: 10s
prunable_states: all
transitions: [[booked, collect, out], [out, return, back], [back, refund, back]]
rules: [{name: refunded-once, action: refund, require: count.refund == 0}]
`
	begin := func(d rentalDesk, file string) {
		d.must(d.Delete(d.t.Context(), "good")) // it would keep a version without refunds
		d.specify(file)
	}
	atTheDesk(t, "refunds", func(d rentalDesk) {
		begin(d, pruning)
		d.collect("a")
		step(d.t, d.Client, "a", "return", "")
		step(d.t, d.Client, "a", "refund", "")
		time.Sleep(15 * time.Second)
		refundLate := func() {
			step(d.t, d.Client, "a", "refund", "back", client.WithAdopt("rental"), client.WithFromState("back"))
			time.Sleep(15 * time.Second)
		}
		refundLate()
		d.lists("adoption open")
		refundLate()
		line := d.lists("adoption open")
		if line.Instances != 0 || !strings.Contains(line.Text, "prune_timeout of 10s") {
			d.t.Errorf("the line is %v", line)
		}
		d.must(d.mark(line, triage.Fixed))
		d.lists("adoption fixed")
		refundLate()
		d.lists("adoption back")
		d.specify(strings.Replace(pruning, "== 0", "< 2", 1))
		d.lists("rule_never_ran open, adoption fixed")
	})
	atTheDesk(t, "not if only finished instances are pruned", func(d rentalDesk) {
		begin(d, strings.Replace(pruning, "prunable_states: all", "prunable_states: terminal", 1))
		adopt := func(id string) {
			time.Sleep(15 * time.Second)
			step(d.t, d.Client, id, "refund", "back", client.WithAdopt("rental"), client.WithFromState("back"))
		}
		adopt("a")
		adopt("b")
		d.must(d.mark(d.lists("adoption open"), triage.Fixed))
		adopt("c")
		d.lists("adoption fixed")
	})
	atTheDesk(t, "not before anything can have been pruned", func(d rentalDesk) {
		begin(d, pruning)
		for _, id := range []string{"a", "b"} {
			step(d.t, d.Client, id, "refund", "back", client.WithAdopt("rental"), client.WithFromState("back"))
		}
		time.Sleep(15 * time.Second)
		if line := d.lists("adoption open"); strings.Contains(line.Text+line.Remedy, "prune_timeout") {
			d.t.Errorf("the line is %v", line)
		}
	})
}

func TestALearningModelCountsAStepOnce(t *testing.T) {
	atTheDesk(t, "forbidden", func(d rentalDesk) {
		d.specify("name: door\nmodel: learned\ntransitions: [[shut, open, ajar], [ajar, close, shut]]")
		mustInit(d.t, d.Client, "door", "a")
		step(d.t, d.Client, "a", "close", "shut")
		for _, kinds := range [][]string{nil, {triage.Timeout}} {
			list := d.list(&spexv1.ListDeviationsRequest{Spec: "door", OnlyList: true, Kinds: kinds})
			if c := list.Checked[0]; c.Steps != 2 || c.GetBeginnings() != 1 || len(list.List)+len(kinds) != 1 {
				d.t.Errorf("of the kinds %v: %v", kinds, list)
			}
		}
	})
}

func TestEarlierTransitionsPassNoGateOfATimeWithOnlyRefusedOnes(t *testing.T) {
	atTheDesk(t, "since", func(d rentalDesk) {
		time.Sleep(time.Minute)
		since := &spexv1.ListDeviationsRequest{Since: timestamppb.Now()}
		wantGate := func(fails bool) {
			d.t.Helper()
			if gate := triage.Decide(triage.Gates{Deviation: true}, triage.Scope{}, d.list(since)).Text(); (gate != "") != fails {
				d.t.Errorf("the gate says %q", gate)
			}
		}
		mustInit(d.t, d.Client, "rental", "a")
		wantGate(false)
		_, _ = d.Transition(d.t.Context(), "wrong", "cancel", "")
		wantGate(true)
		step(d.t, d.Client, "adopted", "cancel", "back", client.WithAdopt("rental"), client.WithFromState("booked"))
		wantGate(false)
	})
}
