package client

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A step keeps its data and its time while it waits for an upgrade, in memory or over a restart and a refusal.
func TestWaitingStepsKeepDataAndTime(t *testing.T) {
	for _, dir := range []string{"", t.TempDir()} {
		synctest.Test(t, func(t *testing.T) {
			b, ctx := newNet("a:1"), t.Context()
			defer b.stop()
			open := func() *Client {
				return b.client(t, func(o *Options) { o.Async.Dir = dir }, "a:1")
			}
			c, data, called, node := open(), map[string]string{"amount": "5"}, time.Now(), b.node("a:1")
			refuse := func(faults ...fault) {
				node.mu.Lock()
				defer node.mu.Unlock()
				node.script = faults
			}
			refuse(slices.Repeat([]fault{reason(typesv1.Reason_REASON_FEATURE_LEVEL)}, 1000)...)
			if err := c.TransitionAsync(ctx, "x", "pay", "", WithData(data)); err != nil {
				t.Fatal(err)
			}
			clear(data)
			time.Sleep(40 * time.Second)
			if s := c.AsyncStats(); s.Waiting != 1 || !strings.Contains(s.WaitingFor, "FEATURE_LEVEL") || len(b.order("x")) > 0 {
				t.Errorf("before the upgrade: %+v", s)
			}
			if dir != "" {
				c.Close()
				synctest.Wait() // an attempt that is still on its way must not use up the refusal
				refuse(reason(typesv1.Reason_REASON_INVALID_ARGUMENT))
				c = open()
			} else {
				refuse()
			}
			defer c.Close()
			if err := c.Flush(ctx); err != nil {
				t.Fatal(err)
			}
			if dir != "" {
				file, err := ReadRefused(dir)
				if err != nil || len(file.Steps) != 1 || file.Steps[0].Data()["amount"] != "5" {
					t.Fatalf("refused: %+v, %v", file, err)
				}
				if _, err := c.SendRefused(ctx, dir, file.Steps); err != nil {
					t.Fatal(err)
				}
			}
			if got := node.steps[len(node.steps)-1]; len(b.order("x")) != 1 || got.Data["amount"] != "5" || !got.EventTime.AsTime().Equal(called) {
				t.Errorf("stored %v as %v", b.order("x"), got)
			}
		})
	}
}

func TestALateStepIsNotTakenForOneWithOtherData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNet("a:1")
		defer net.stop()
		c := net.client(t, nil, "a:1")
		defer c.Close()
		req := c.requests().stamped().step("x", "pay", "", nil).step
		net.node("a:1").history = func(*spexv1.GetHistoryRequest) (*spexv1.GetHistoryResponse, error) {
			return &spexv1.GetHistoryResponse{Steps: []*Step{{Seq: 2, Action: "pay", Time: req.EventTime, EventTime: req.EventTime, Data: map[string]string{"amount": "5"}}, {Seq: 1}}}, nil
		}
		for amount, want := range map[string]uint64{"5": 2, "6": 3} {
			req.Data = map[string]string{"amount": amount}
			if seq, _, err := findStep(t.Context(), c, req, 0, time.Now(), 2, 0); seq != want {
				t.Errorf("amount %s: seq %d, %v", amount, seq, err)
			}
		}
	})
}
