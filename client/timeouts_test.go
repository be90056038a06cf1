package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The handler receives each timeout, even when a server breaks the connection and another does
// not know the cursor. Close does not wait for more timeouts.
func TestHandlerHearsOfTimeouts(t *testing.T) {
	w := newWatchNet(t, "a:1")
	timeout := func(id uint64, rejected bool) *spexv1.WatchResponse {
		return &spexv1.WatchResponse{Cursor: fmt.Sprint(id), Reports: []*spexv1.Report{{
			Shard: 1, Id: id, Kind: typesv1.ReportKind_REPORT_KIND_TIMEOUT, Spec: "order", Instance: fmt.Sprint("o", id), Seq: 2,
			State: "paid", Transition: &typesv1.Transition{From: "new", Action: "pay", To: "paid"}, Rejected: rejected, Deadline: timestamppb.New(time.Unix(7, 0)),
		}}}
	}
	n := w.nodes["a:1"]
	calls := 0 // only one watch uses it
	n.conduct = func(_ *spexv1.WatchRequest, s grpc.ServerStreamingServer[spexv1.WatchResponse]) (bool, error) {
		switch calls++; calls {
		case 1:
			if err := s.Send(timeout(1, true)); err != nil {
				return true, err
			}
			return true, status.Error(codes.Unavailable, "the node stops")
		case 2:
			if err := s.Send(timeout(2, false)); err != nil {
				return true, err
			}
		}
		<-s.Context().Done()
		return true, s.Context().Err()
	}
	told := make(chan *Event, 10)
	c, err := Dial(context.Background(), Options{
		Addresses: []string{"a:1"}, BackoffMax: time.Millisecond, Namespace: "shop",
		Dialer:  func(ctx context.Context, _ string) (net.Conn, error) { return n.lis.DialContext(ctx) },
		Handler: func(_ context.Context, e *Event) error { told <- e; return errors.New("ignored") },
	})
	if err != nil {
		t.Fatal(err)
	}
	for i, rejected := range []bool{true, false} {
		e := <-told
		if e.Operation != "Timeout" || !e.Async || e.ID != fmt.Sprint("o", i+1) || e.Spec != "order" || e.State != "paid" || e.Response.GetSeq() != 2 || e.Deviates() {
			t.Errorf("the handler received %+v", e)
		}
		if errors.Is(e.Err, ErrTransitionTimeout) != rejected || !rejected && e.Err != nil || errors.Is(e.Err, ErrDeviationNotEquivalent) {
			t.Errorf("%s: Err is %v, want a timeout: %v", e.ID, e.Err, rejected)
		}
	}
	if err := c.Close(); err != nil || len(told) > 0 {
		t.Errorf("closed with %v, and %d more events", err, len(told))
	}
	asked := n.requests()
	if r := asked[0]; r.GetNamespace() != "shop" || !slices.Equal(r.GetKinds(), []ReportKind{ReportTimeout, ReportRuleOverdue, ReportWithdrawn}) || r.GetFrom() != spexv1.WatchRequest_FROM_NOW {
		t.Errorf("asked for %v", r)
	}
	if len(asked) < 2 || asked[1].GetCursor() != "1" {
		t.Errorf("the second watch asked %v", asked[1:])
	}
}

// A client with IgnoreTimeouts or without a handler has no watch.
func TestHandlerIgnoresTimeouts(t *testing.T) {
	for name, change := range map[string]func(*Options){
		"switched off": func(o *Options) {
			o.Handler, o.IgnoreTimeouts = func(_ context.Context, e *Event) error { return e.Err }, true
		},
		"no handler": func(*Options) {},
	} {
		w := newWatchNet(t, "a:1")
		n := w.nodes["a:1"]
		o := Options{Addresses: []string{"a:1"}, Dialer: func(ctx context.Context, _ string) (net.Conn, error) { return n.lis.DialContext(ctx) }}
		change(&o)
		c, err := Dial(context.Background(), o)
		if err != nil {
			t.Fatal(err)
		}
		if calls := c.Stats().Calls; calls > 0 {
			t.Errorf("%s: %d calls", name, calls)
		}
		if err := c.Close(); err != nil || len(n.requests()) > 0 {
			t.Errorf("%s: %v, watched %d times", name, err, len(n.requests()))
		}
	}
}
