package client

import (
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"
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
