package client

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// after builds a step in a context and returns the request ids that it follows from.
func after(ctx context.Context, id string, opts ...StepOption) []string {
	sc := requests{newRequestID: func() string { return "made" }}.step("o", "a", "", append(opts, WithRequestID(id)))
	chainOf(ctx).linkStep(sc.step)
	sc.chain(ctx)
	return sc.step.After
}

func TestStepsOfAChain(t *testing.T) {
	ctx := WithChain(context.Background())
	ic := requests{}.init("order", "o", []InitOption{WithRequestID("begin")})
	ic.chain(ctx)
	for _, tt := range []struct {
		id   string
		opts []StepOption
		want []string
	}{
		{"1", nil, []string{"begin"}},
		{"2", nil, []string{"1"}},
		{"2", nil, []string{Begin}}, // once more: it does not follow from itself
		{"3", []StepOption{WithAfter("x", "y")}, []string{"x", "y"}},
		{"4", nil, []string{"2", "3"}}, // 3 did not follow from 2
		{"5", []StepOption{WithExpectedSeq(7)}, nil},
		{"6", nil, []string{"4", "5"}},
	} {
		if got := after(ctx, tt.id, tt.opts...); !slices.Equal(got, tt.want) {
			t.Errorf("%s follows from %q, want %q", tt.id, got, tt.want)
		}
	}
	if got := after(context.Background(), "7"); got != nil {
		t.Errorf("without a chain, a step follows from %q", got)
	}
}

// Steps of one instance that many goroutines report concurrently do not wait for each other,
// and the next step waits for all of them.
func TestChainSideBySide(t *testing.T) {
	ctx := WithChain(context.Background())
	after(ctx, "0")
	var want []string
	var calls []stepCall
	for i := range 8 {
		want = append(want, fmt.Sprint("side", i))
		calls = append(calls, requests{}.step("o", "a", "", []StepOption{WithRequestID(want[i])}))
		chainOf(ctx).linkStep(calls[i].step)
	}
	var all sync.WaitGroup
	for _, sc := range calls { // no step is stored before all of them were sent
		all.Go(func() { sc.chain(ctx) })
	}
	all.Wait()
	got := after(ctx, "end")
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("the last one follows from %q", got)
	}
}

// Three services pass messages on: the step of the third follows from the step of the second.
func TestMessages(t *testing.T) {
	header := http.Header{"Baggage": {"user=ann", "region=eu"}}
	first := Extract(context.Background(), header)
	if got := after(first, "1"); !slices.Equal(got, []string{Begin}) {
		t.Errorf("the first step follows from %q", got)
	}
	message := MapCarrier{"baggage": "user=ann"}
	Inject(first, message)
	if got := message["baggage"]; got != "user=ann,spex=o%3D1" {
		t.Errorf("the first message says %q", got)
	}
	second := Extract(context.Background(), message)
	if got := after(second, "2"); !slices.Equal(got, []string{"1"}) {
		t.Errorf("the second step follows from %q", got)
	}
	Inject(second, message)
	third := Extract(context.Background(), message)
	if got := after(third, "3"); !slices.Equal(got, []string{"2"}) {
		t.Errorf("the third step follows from %q", got)
	}
	// Where two branches meet, the step follows from both.
	side := MapCarrier{"baggage": "spex=o=side"}
	if got := after(Extract(Extract(context.Background(), message), side), "4"); !slices.Equal(got, []string{"2", "side"}) {
		t.Errorf("the step where two branches meet follows from %q", got)
	}
	untouched := MapCarrier{}
	Inject(context.Background(), untouched)
	Inject(WithChain(context.Background()), untouched)
	if len(untouched) > 0 {
		t.Errorf("a message from a program that reports nothing has %q", untouched)
	}
}

// A long-lived context forgets the instances that took a step long ago.
func TestChainIsBounded(t *testing.T) {
	ctx := WithChain(context.Background())
	for i := range 100 {
		chainOf(ctx).add(instanceKey{"default", fmt.Sprint("o", i)}, "r", nil)
		chainOf(ctx).add(instanceKey{"default", "o"}, fmt.Sprint("r", i), nil)
	}
	steps := chainOf(ctx).steps()
	if last := steps[len(steps)-1]; len(steps) != 16 || last.ID != "o" || len(last.Requests) != 16 || last.Requests[15] != "r99" {
		t.Errorf("got %d instances, the last %+v", len(steps), last)
	}
}

// A client sends the causes that the chain has, and the chain has only stored steps.
func TestChainOfAClient(t *testing.T) {
	net := newNet("a:1")
	defer net.stop()
	c := net.client(t, nil, "a:1")
	defer c.Close()
	node := net.node("a:1")
	ctx := WithChain(t.Context())
	refuse := reason(typesv1.Reason_REASON_INVALID_ARGUMENT)
	node.script = []fault{nil, refuse}
	for i, want := range []bool{true, false} {
		if _, err := c.Transition(ctx, "o", "a", "s", WithRequestID(fmt.Sprint(i+1))); (err == nil) != want {
			t.Fatalf("step %d: %v", i+1, err)
		}
	}
	if err := c.TransitionAsync(ctx, "o", "a", "s", WithRequestID("3")); err != nil {
		t.Fatal(err)
	}
	if err := c.Flush(ctx); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Transition(ctx, "o", "a", "s", WithRequestID("4")); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, r := range node.steps {
		got = append(got, fmt.Sprint(r.RequestId, r.After))
	}
	if want := []string{"1[__initialisation__]", "2[1]", "3[1]", "4[3]"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestInjectKeepsAllLinesOfBaggage(t *testing.T) {
	header := http.Header{"Baggage": {"a=1", "b=2,spex=o=old"}}
	Inject(Extract(t.Context(), MapCarrier{"baggage": "spex=o=new"}), header)
	if got := header.Values("baggage"); !slices.Equal(got, []string{"a=1,b=2,spex=o%3Dnew"}) {
		t.Errorf("got %q", got)
	}
}
