package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/node/batch"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// leadingBackend leads shard 1. It has the instances whose id does not begin with "far". The action of
// a step decides its outcome.
type leadingBackend struct {
	fakeBackend
	judged  chan struct{} // closed when the steps with the action "odd" are judged
	changed signal.Broadcast
	leader  string // guarded by fakeBackend.mu
}

func (b *leadingBackend) TakeSteps(ctx context.Context, steps []*batch.Step, ready batch.Ready) (forwarded bool) {
	var odd []*batch.Step
	for i, s := range steps {
		s.Response = stepStored(s.Request).GetResponse()
		s.Response.Seq = cmp.Or(s.Request.ExpectedSeq, 7)
		switch s.Request.Action {
		case "odd":
			s.Response.Verdict, odd = typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT, append(odd, s)
			continue
		case "next":
			s.Response.State = "found"
		case "refused":
			batch.Fail(steps[i:i+1], detailFor(refusal.Errorf(typesv1.Reason_REASON_SEQUENCE_MISMATCH, "no")))
		case "lost":
			batch.Fail(steps[i:i+1], &typesv1.ErrorDetail{Reason: typesv1.Reason_REASON_UNAVAILABLE, Message: "in doubt"})
		}
		forwarded = forwarded || strings.HasPrefix(s.Request.Id, "far")
		ready(steps[i : i+1])
	}
	if len(odd) > 0 {
		select {
		case <-b.judged:
		case <-ctx.Done():
		}
		ready(odd)
	}
	return forwarded
}

func (b *leadingBackend) Routes() *spexv1.Routes {
	b.mu.Lock()
	defer b.mu.Unlock()
	return &spexv1.Routes{Ranges: []*spexv1.SlotRange{{Shard: 1}}, Leaders: []string{b.leader}}
}

func (b *leadingBackend) RoutesChanged() <-chan struct{} { return b.changed.Changed() }

func startLeading(t *testing.T) (*leadingBackend, *apiHarness, spexv1.InstanceService_CallsClient) {
	b := &leadingBackend{judged: make(chan struct{}), leader: "a:1"}
	h := startAPI(t, b, APIOptions{})
	stream, err := h.instances.Calls(apiContext(t))
	if err != nil {
		t.Fatal(err)
	}
	if first, err := stream.Recv(); err != nil || !slices.Equal(first.GetRoutes().GetLeaders(), []string{"a:1"}) {
		t.Fatalf("the first message is %v, %v", first, err)
	}
	return b, h, stream
}

func stepCalls(steps ...*spexv1.TransitionRequest) *spexv1.CallsRequest {
	m := &spexv1.CallsRequest{}
	for i, s := range steps {
		m.Calls = append(m.Calls, &spexv1.Call{Tag: uint64(i + 1), Request: &spexv1.Call_Transition{Transition: s}})
	}
	return m
}

// recvAnswers receives n answers, and returns them in the order of their tags.
func recvAnswers(t *testing.T, stream spexv1.InstanceService_CallsClient, n int) []*spexv1.Answer {
	t.Helper()
	var list []*spexv1.Answer
	for len(list) < n {
		m, err := stream.Recv()
		if err != nil {
			t.Fatalf("after %d answers: %v", len(list), err)
		}
		list = append(list, m.GetAnswers()...)
	}
	slices.SortFunc(list, func(a, b *spexv1.Answer) int { return int(a.Tag) - int(b.Tag) })
	return list
}

// A client that knows only the schema gets an answer for each call of a message.
func TestCalls(t *testing.T) {
	_, _, stream := startLeading(t)
	m := stepCalls(
		&spexv1.TransitionRequest{Id: "x", Action: "pay", ToState: "paid"},
		&spexv1.TransitionRequest{Id: "x", Action: "next"},
		&spexv1.TransitionRequest{Id: "far", Action: "pay", ToState: "paid", ExpectedSeq: 3},
		&spexv1.TransitionRequest{Id: "x", Action: "refused"},
		&spexv1.TransitionRequest{Id: "x"}, // malformed
		&spexv1.TransitionRequest{Id: "x", Action: "lost", ExpectedSeq: 4, RequestId: "a"},
		&spexv1.TransitionRequest{Id: "x", Action: "lost"},
	)
	m.Calls = append(m.Calls,
		&spexv1.Call{Tag: 8, Request: &spexv1.Call_Init{Init: &spexv1.InitInstanceRequest{Spec: "orders", Id: "y"}}},
		&spexv1.Call{Tag: 9, Request: &spexv1.Call_Batch{Batch: &spexv1.TransitionBatchRequest{Transitions: []*spexv1.TransitionRequest{{Id: "x", Action: "pay"}}}}},
		&spexv1.Call{Tag: 10, Request: &spexv1.Call_Delete{Delete: &spexv1.DeleteInstanceRequest{Id: "y"}}},
		&spexv1.Call{Tag: 11},
	)
	if err := stream.Send(m); err != nil {
		t.Fatal(err)
	}
	step := func(seq uint64, state string) string { return fmt.Sprintf("step %d %q", seq, state) }
	want := []string{
		step(7, ""), step(7, "found"), step(3, ""), "SEQUENCE_MISMATCH true", "INVALID_ARGUMENT true", "UNAVAILABLE false", "OUTCOME_UNKNOWN false",
		step(1, ""), "batch 1", "deleted true", "FEATURE_LEVEL true",
	}
	for i, a := range recvAnswers(t, stream, len(want)) {
		got := ""
		switch o := a.Outcome.(type) {
		case *spexv1.Answer_Step:
			got = step(o.Step.Seq, o.Step.State)
			if id := o.Step.Id; (id != "") != (a.Tag == 8) {
				t.Errorf("answer %d repeats the id %q", a.Tag, id)
			}
		case *spexv1.Answer_Error:
			got = fmt.Sprint(strings.TrimPrefix(o.Error.Reason.String(), "REASON_"), " ", o.Error.NotApplied)
		case *spexv1.Answer_Batch:
			got = fmt.Sprint("batch ", len(o.Batch.Results))
		case *spexv1.Answer_Delete:
			got = fmt.Sprint("deleted ", o.Delete.Deleted)
		}
		if int(a.Tag) != i+1 || got != want[i] {
			t.Errorf("answer %d: %s; want %d: %s", a.Tag, got, i+1, want[i])
		}
	}
	if err := stream.CloseSend(); err != nil {
		t.Fatal(err)
	}
	if m, err := stream.Recv(); !errors.Is(err, io.EOF) {
		t.Errorf("after CloseSend: %v, %v; want the end", m, err)
	}
}

// A step that waits for its verdict holds up no other, and the stream ends only after its answer.
func TestCallsWaitForVerdictsAlone(t *testing.T) {
	b, h, stream := startLeading(t)
	if err := stream.Send(stepCalls(&spexv1.TransitionRequest{Id: "x", Action: "odd"}, &spexv1.TransitionRequest{Id: "y", Action: "pay"})); err != nil {
		t.Fatal(err)
	}
	if a := recvAnswers(t, stream, 1); a[0].Tag != 2 {
		t.Fatalf("got %v first", a)
	}
	h.lifecycle.Drain()
	close(b.judged)
	if a := recvAnswers(t, stream, 1); a[0].GetStep().GetVerdict() != typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT {
		t.Errorf("got %v", a)
	}
	if _, err := stream.Recv(); reasonIn(err) != typesv1.Reason_REASON_UNAVAILABLE {
		t.Errorf("a drained node ended the stream with %v", err)
	}
}

// The server sends the routes again when they have changed, and only then.
func TestCallsSendChangedRoutes(t *testing.T) {
	b, _, stream := startLeading(t)
	b.changed.Fire()
	b.mu.Lock()
	b.leader = "b:1"
	b.mu.Unlock()
	b.changed.Fire()
	if m, err := stream.Recv(); err != nil || !slices.Equal(m.GetRoutes().GetLeaders(), []string{"b:1"}) {
		t.Errorf("got %v, %v", m, err)
	}
}

// A step for another node shows that the client's routes are old, also before gossip does.
func TestCallsSendRoutesAfterAStrayStep(t *testing.T) {
	b, _, stream := startLeading(t)
	b.mu.Lock()
	b.leader = "b:1"
	b.mu.Unlock()
	if err := stream.Send(stepCalls(&spexv1.TransitionRequest{Id: "far", Action: "pay"})); err != nil {
		t.Fatal(err)
	}
	for {
		m, err := stream.Recv()
		if err != nil {
			t.Fatal(err)
		}
		if slices.Equal(m.GetRoutes().GetLeaders(), []string{"b:1"}) {
			return
		}
	}
}
