package inproc

import (
	"context"
	"fmt"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// soon is far less than a tick, and more than a call takes on the fake clock.
const soon = protocol.DeferralTick / 5

func afterTick() { time.Sleep(signal.UntilNext(protocol.DeferralTick) + soon) }

// service returns a client whose asynchronous calls use a link to the leader. The first ones check the cluster and the clock instead.
func (d depot) service(opts client.Options) *client.Client {
	cl := d.cluster.ClientWith(opts)
	for range 3 {
		d.must(cl.InitAsync(d.Context(), "parcel", fmt.Sprint("first-", time.Now().UnixNano())))
		afterTick()
	}
	return cl
}

func (d depot) must(err error) {
	d.Helper()
	if err != nil {
		d.Fatal(err)
	}
}

// storedSoon reports whether an instance has begun a moment later.
func (d depot) storedSoon(id string) bool {
	time.Sleep(soon)
	_, err := d.cl.Get(testContext(d), id)
	return err == nil
}

func TestWhatEndsADeferral(t *testing.T) {
	inDepot(t, 3, 0, func(d depot) {
		ctx := d.Context()
		follower := d.cluster.Server((d.cluster.Leader(0, 1) + 1) % 3).Node()
		for name, end := range map[string]func(cl *client.Client, id string){
			"flush":                 func(cl *client.Client, _ string) { d.must(cl.Flush(ctx)) },
			"the next step":         func(cl *client.Client, id string) { d.must(cl.TransitionAsync(ctx, id, "pack", "")) },
			"the end of the client": func(cl *client.Client, _ string) { d.must(cl.Close()) },
			"a synchronous step":    func(_ *client.Client, id string) { step(d.T, d.cl, id, "pack", "") },
			"a backlog": func(cl *client.Client, id string) {
				for i := range 4 {
					d.must(cl.InitAsync(ctx, "parcel", fmt.Sprint(id, i)))
				}
			},
			"a flush at a follower": func(_ *client.Client, id string) {
				d.must(follower.FlushSteps(ctx, &spexv1.FlushStepsRequest{Namespace: "default", Ids: []string{id}}))
			},
		} {
			cl := d.service(client.Options{Async: client.Async{Buffer: 16}})
			tick := time.Now().Add(signal.UntilNext(protocol.DeferralTick))
			d.must(cl.InitAsync(ctx, "parcel", name))
			if d.storedSoon(name) || cl.AsyncStats().Waiting != 1 {
				d.Fatalf("%s: the step was not deferred", name)
			}
			end(cl, name)
			if !d.storedSoon(name) || !time.Now().Before(tick) {
				d.Errorf("after %s, the step waited for the tick", name)
			}
		}
	})
}

func TestAFlushRightAfterAStepIsNotDelayed(t *testing.T) {
	inDepot(t, 3, 0, func(d depot) {
		cl := d.service(client.Options{})
		for i := range 20 {
			afterTick()
			began := time.Now()
			d.must(cl.InitAsync(d.Context(), "parcel", fmt.Sprint(i)))
			d.must(cl.Flush(d.Context()))
			if took := time.Since(began); took > soon {
				d.Fatalf("the flush took %v", took)
			}
		}
	})
}

func TestDeferredStepsShareAnEntryInTheOrderOfTheirArrival(t *testing.T) {
	inDepot(t, 3, 0, func(d depot) {
		ctx := d.Context()
		packer, sender := d.service(client.Options{}), d.service(client.Options{})
		mustInit(d.T, d.cl, "parcel", "p")
		afterTick()
		d.must(sender.InitAsync(ctx, "parcel", "other")) // so the sender has the first turn
		time.Sleep(soon)
		d.must(packer.TransitionAsync(ctx, "p", "pack", ""))
		time.Sleep(soon)
		d.must(sender.TransitionAsync(ctx, "p", "send", ""))
		afterTick()
		var steps []*spexv1.Step
		for s, err := range d.cl.History(ctx, "p") {
			d.must(err)
			steps = append(steps, s)
		}
		if len(steps) != 3 || steps[1].GetAction() != "pack" || !steps[1].GetTime().AsTime().Equal(steps[2].GetTime().AsTime()) {
			d.Errorf("the history is %v", steps)
		}
	})
}

func TestWhichBatchesAreDeferred(t *testing.T) {
	inDepot(t, 3, 0, func(d depot) {
		d.did("first", time.Now(), "begin")
		marked := metadata.AppendToOutgoingContext(d.Context(), protocol.DeferralHeader, "1")
		want := func(deferred bool, name string, ctx context.Context, count int, at *timestamppb.Timestamp) {
			d.Helper()
			for node := range 3 {
				var steps []*spexv1.TransitionRequest
				for i := range count {
					steps = append(steps, &spexv1.TransitionRequest{Id: fmt.Sprint(name, node, i), Spec: "parcel", Begins: true, EventTime: at})
				}
				cl := d.cluster.Client(node)
				afterTick()
				began := time.Now()
				_, err := cl.TransitionBatch(ctx, steps)
				d.must(err)
				if took := time.Since(began); took > soon != deferred || took > protocol.DeferralTick {
					d.Errorf("%s, at node %d: the batch took %v", name, node, took)
				}
			}
		}
		now := timestamppb.Now()
		want(true, "marked", marked, 3, now)
		want(false, "not marked", d.Context(), 3, now)
		want(false, "worth an entry", marked, 64, now)
		want(false, "without event times", marked, 3, nil)
		short, cancel := context.WithTimeout(marked, protocol.ShortestDeferralTimeout)
		defer cancel()
		want(false, "with a short timeout", short, 3, now)
	})
}

func TestADeferredFailureCostsNoStepThatComesLater(t *testing.T) {
	inDepot(t, 3, 0, func(d depot) {
		ctx := d.Context()
		mustInit(d.T, d.cl, "parcel", "p")
		cl := d.service(client.Options{})
		d.must(cl.InitAsync(ctx, "parcel", "p"))
		time.Sleep(soon)
		before := cl.AsyncStats()
		d.must(cl.TransitionAsync(ctx, "p", "pack", ""))
		d.must(cl.Flush(ctx))
		after := cl.AsyncStats()
		if before.Waiting != 1 || after.Failed != 1 || after.Stored != before.Stored+1 {
			d.Errorf("before the step: %+v, after it: %+v", before, after)
		}
	})
}

func TestASynchronousStepDoesNotOvertakeAStepBehindADeferredOne(t *testing.T) {
	inDepot(t, 3, 0, func(d depot) {
		cl := d.service(client.Options{})
		d.must(cl.InitAsync(d.Context(), "parcel", "p"))
		time.Sleep(soon)
		began := time.Now()
		d.must(cl.TransitionAsync(d.Context(), "p", "pack", ""))
		resp, err := cl.Transition(d.Context(), "p", "send", "")
		if resp.GetConformance() != "ok" || time.Since(began) > soon {
			d.Errorf("after %v: %v, %v", time.Since(began), resp, err)
		}
	})
}
