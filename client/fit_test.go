package client

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestAnUnusableFieldCostsNoQueuedCall(t *testing.T) {
	for _, dir := range []string{"", t.TempDir()} {
		synctest.Test(t, func(t *testing.T) {
			net, ctx := newNet("a:1"), t.Context()
			defer net.stop()
			var log strings.Builder
			c := net.client(t, func(o *Options) { o.Async.Dir, o.Logger = dir, slog.New(slog.NewTextHandler(&log, nil)) }, "a:1")
			defer c.Close()
			long, now := strings.Repeat("x", 2000), time.Now()
			given := map[string]string{"amount": "5", "note": long, "raw": "\xff"}
			err := errors.Join(
				c.InitAsync(ctx, "order", "a", WithMeta(given), WithRequestID(long)),
				c.TransitionAsync(ctx, "a", "pay", "", WithData(given), WithAfter(long, ""), WithEventTime(time.Time{})),
				c.Flush(ctx))
			if s := c.AsyncStats(); err != nil || s.Stored != 2 || s.DroppedFields != 5 {
				t.Fatalf("%+v, %v", s, err)
			}
			node := net.node("a:1")
			begin, step := node.inits[0], node.steps[0]
			if begin.Meta["__dropped__"] != "raw" || fmt.Sprint(step.Data) != "map[__dropped__:note,raw amount:5]" {
				t.Errorf("meta %v, data %v", begin.Meta, step.Data)
			}
			if !strings.HasPrefix(begin.RequestId, "sha256:") || strings.Join(step.After, ",") != begin.RequestId {
				t.Errorf("the step follows from %q, not from %q", step.After, begin.RequestId)
			}
			if !step.EventTime.AsTime().Equal(now) {
				t.Errorf("event time %v", step.EventTime)
			}
			synctest.Wait()
			if strings.Count(log.String(), "without fields") != 1 || !strings.Contains(log.String(), "meta.raw") {
				t.Errorf("log: %s", &log)
			}
			_, _ = c.Transition(ctx, "a", "ship", "", WithData(map[string]string{"note": long}))
			if node.steps[1].Data["note"] != long {
				t.Error("a synchronous step was trimmed")
			}
		})
	}
}

func TestAMessageThatIsTooLargeCostsNoCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNet("a:1")
		defer net.stop()
		c := linked(net.client(t, nil, "a:1"))
		defer c.Close()
		for _, script := range [][]fault{nil, {bare(codes.ResourceExhausted)}} { // the first call checks the cluster
			net.node("a:1").script = script
			if err := errors.Join(c.TransitionAsync(t.Context(), "a", "pay", ""), c.Flush(t.Context())); err != nil {
				t.Fatal(err)
			}
		}
		if s := c.AsyncStats(); s.Stored != 2 {
			t.Errorf("%+v", s)
		}
	})
}

func TestTooManyNamesOfMissingStepsAreHalved(t *testing.T) {
	for _, code := range []codes.Code{codes.ResourceExhausted, codes.Unknown} {
		synctest.Test(t, func(t *testing.T) {
			net, told := newNet("a:1"), 0
			defer net.stop()
			net.node("a:1").missing = func(steps []*spexv1.MissingStep) error {
				if len(steps) > 10 {
					return status.Error(code, "too large")
				}
				told += len(steps)
				return nil
			}
			c := net.client(t, nil, "a:1")
			defer c.Close()
			for i := range 100 {
				c.async.dropped.add(c.requests().step(fmt.Sprint(i), "pay", "", nil), true)
			}
			if err := c.Flush(t.Context()); err != nil || told != 100 {
				t.Errorf("%v: %d of 100 are named, %v", code, told, err)
			}
		})
	}
}

func TestAnUnreadableFileAndAnOutageHoldUpNoService(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "00000001.spool"), make([]byte, 100), 0o600); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		net := newNet("a:1")
		net.stop()
		for run := range 2 {
			var log strings.Builder
			c := net.client(t, func(o *Options) { o.Async.Dir, o.Logger = dir, slog.New(slog.NewTextHandler(&log, nil)) }, "a:1")
			if s := c.AsyncStats(); s.UnreadableFiles != 1 || s.OnDisk != run {
				t.Errorf("run %d: %+v", run, s)
			}
			begun := time.Now()
			err := errors.Join(c.TransitionAsync(t.Context(), "a", "pay", ""), c.Close())
			if err != nil || time.Since(begun) != 0 {
				t.Errorf("closed after %v: %v", time.Since(begun), err)
			}
			if strings.Count(log.String(), "00000001.spool") != 1 {
				t.Errorf("log: %s", &log)
			}
		}
	})
}
