package client

import (
	"sync"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/verdict/provenance"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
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

func TestAStepNamesTheGoroutineThatTookIt(t *testing.T) {
	var s stamper
	threadOf := func(step *spexv1.TransitionRequest) string {
		return s.stamp(t.Context(), stepCall{step: step}).step.Process
	}
	threads := make([]string, 100)
	var running sync.WaitGroup
	for i := range threads {
		running.Go(func() { threads[i] = threadOf(&spexv1.TransitionRequest{}) })
	}
	running.Wait()
	own := threadOf(&spexv1.TransitionRequest{})
	seen := map[string]bool{own: true}
	for _, thread := range threads {
		seen[thread] = true
	}
	if len(seen) != len(threads)+1 || !provenance.NamesThread(own) || threadOf(&spexv1.TransitionRequest{}) != own {
		t.Errorf("this goroutine is %q, and the others are %q", own, threads)
	}
	for _, passedOn := range []*spexv1.TransitionRequest{{Sender: &Sender{Service: "bank"}}, {Position: &Position{}}} {
		if threadOf(passedOn) != "" {
			t.Errorf("a step of another program became %v", passedOn)
		}
	}
	c := &Client{}
	if collected := c.prepare(t.Context(), &spexv1.TransitionRequest{RequestId: "r", EventTime: timestamppb.Now()}); collected.Process != "" {
		t.Errorf("a step of a batch with its own time became %v", collected)
	}
}
