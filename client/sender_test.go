package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestSenderFromEnvironment(t *testing.T) {
	t.Setenv("OTEL_SERVICE_NAME", "shop")
	t.Setenv("OTEL_RESOURCE_ATTRIBUTES", "service.name=other, service.version = 2.4+b%2C7 ,junk,host.name=h,k8s.pod.name=shop-7")
	if got := newStamper(nil, nil).sender; !proto.Equal(got, &Sender{Service: "shop", Release: "2.4+b,7", Replica: "shop-7"}) {
		t.Errorf("got %v", got)
	}
	if got := newStamper(&Sender{}, nil).sender; got != nil {
		t.Errorf("an empty sender became %v", got)
	}
}

func TestAnOlderServerGetsStepsWithoutSenders(t *testing.T) {
	for name, send := range map[string]func(context.Context, *Client) error{
		"step": func(ctx context.Context, c *Client) error {
			_, err := c.Transition(ctx, "x", "pay", "paid")
			return err
		},
		"batch": func(ctx context.Context, c *Client) error {
			results, _ := c.TransitionBatch(ctx, []*TransitionRequest{{Id: "x"}, {Id: "x"}})
			return ResultError(results[1])
		},
		"async": func(ctx context.Context, c *Client) error {
			if err := c.TransitionAsync(ctx, "x", "pay", "paid"); err != nil {
				return err
			}
			return c.Flush(ctx)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			net := newNet("a:1")
			defer net.stop()
			node := net.node("a:1")
			node.script = []fault{reason(typesv1.Reason_REASON_FEATURE_LEVEL)}
			c := linked(net.client(t, func(o *Options) { o.Sender = &Sender{Service: "shop"} }, "a:1"))
			defer c.Close()
			for _, pause := range []time.Duration{0, time.Second, olderServerFor} {
				time.Sleep(pause)
				if err := send(t.Context(), c); err != nil {
					t.Fatalf("%s: %v", name, err)
				}
				synctest.Wait()
				if last := node.steps[len(node.steps)-1]; (last.Sender != nil) != (pause == olderServerFor) {
					t.Errorf("%s, after %s: %v", name, pause, last)
				}
			}
		})
	}
}

func TestAStepHasItsVersionAndItsProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNet("a:1")
		defer net.stop()
		c := net.client(t, func(o *Options) { o.SeparateCalls = true }, "a:1")
		defer c.Close()
		if _, err := c.Transition(t.Context(), "x", "pay", "paid", WithVersion(7)); err != nil {
			t.Fatal(err)
		}
		node := net.node("a:1")
		if step := node.steps[0]; step.GetVersion() != 7 || step.EventTime == nil {
			t.Errorf("got %v", step)
		}
		if len(node.process) != 1 || node.process[0] == "" {
			t.Errorf("the header has %q", node.process)
		}
	})
}
