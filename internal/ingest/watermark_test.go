package ingest

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/ingest/source"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// watermarks makes a rig note what it says of itself. The function returns that since its last call.
func (r *rig) watermarks(before *spexv1.SetWatermarkResponse) func() string {
	start := time.Now()
	var said []string
	r.SetWatermark = func(_ context.Context, req *spexv1.SetWatermarkRequest) (*spexv1.SetWatermarkResponse, error) {
		text := "catching up"
		if len(req.GetSpecs()) == 0 {
			text = "ended"
		} else if req.GetReadUntil() != nil {
			text = req.GetReadUntil().AsTime().Sub(start).String()
		}
		if req.GetSkipped() > 0 {
			text += fmt.Sprint(" skipped ", req.GetSkipped())
		}
		if req.GetGaps() > 0 {
			text += fmt.Sprint(" gaps ", req.GetGaps(), ": ", req.GetGapReason())
		}
		if req.GetWaitsFor() != "" {
			text += ", " + req.GetWaitsFor()
		}
		r.with(func() { said = append(said, text) })
		return before, nil
	}
	return func() (text string) {
		r.with(func() { text, said = fmt.Sprint(said), nil })
		return text
	}
}

func TestTheWatermarkMovesOnlyOverWhatIsStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "delay: 2s\n")
		said := r.watermarks(&spexv1.SetWatermarkResponse{})
		r.failWith(typesv1.Reason_REASON_UNAVAILABLE)
		r.source = readFunc(func(ctx context.Context, s source.Sink) error {
			if err := s.Put(ctx, source.Record{JSON: ofTwenty(1), Position: source.Position{Stream: "s"}}); err != nil {
				return err
			}
			time.Sleep(10 * time.Second)
			source.Reached(s, time.Now(), true)
			<-ctx.Done()
			return ctx.Err()
		})
		ctx, stop := context.WithCancel(t.Context())
		go func() { r.ended <- r.Pipeline.Run(ctx) }()
		if time.Sleep(time.Minute); said() != "[catching up]" {
			t.Error("the watermark has moved over a step that is not stored")
		}
		r.failWith(0)
		time.Sleep(time.Minute)
		stop()
		if err, got := <-r.ended, said(); err != nil || got != "[8s]" || r.logged("spex ingest release m") != 1 {
			t.Errorf("%v, %s; the log: %s", err, got, r.log.String())
		}
	})
}

func TestTheWatermarkEndsWithTheInput(t *testing.T) {
	for more, want := range map[bool]string{false: "[catching up ended]", true: "[catching up]"} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, "")
			said := r.watermarks(&spexv1.SetWatermarkResponse{})
			r.MoreFollows = more
			r.start(3, false, ofTwenty)
			if err, got := <-r.ended, said(); err != nil || got != want {
				t.Errorf("%v, %s; want %s", err, got, want)
			}
		})
	}
}

func TestAPipeGoesByItsRecordsWhileTheyCome(t *testing.T) {
	now := time.Now()
	old, p := now.Add(-time.Hour), &progress{}
	p.saw([]*spexv1.TransitionRequest{{EventTime: timestamppb.New(old)}})
	if p.reach(reached{1, now}, false, now); !p.until(1).Equal(old) {
		t.Errorf("with an old record: %v", p.until(1))
	}
	now = now.Add(flowingFor)
	if p.reach(reached{1, now}, false, now); !p.until(1).Equal(now) {
		t.Errorf("once it is quiet: %v", p.until(1))
	}
}

func TestARunLeavesOnlyTheWatermarksThatAreNeeded(t *testing.T) {
	for name, c := range map[string]struct {
		known, followed bool
		read            string
		err             error
		want            string
	}{
		"a mistyped path":            {err: fs.ErrNotExist, want: "[catching up ended]"},
		"a file that is gone":        {known: true, err: fs.ErrNotExist, want: "[catching up catching up, file does not exist]"},
		"a failure after a record":   {read: `{"id":1}`, err: fs.ErrClosed, want: "[catching up catching up skipped 1, file already closed]"},
		"the last run of a backfill": {known: true, want: "[catching up ended]"},
		"beside a stopped follower":  {known: true, followed: true, want: "[catching up -1h0m0s]"},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, before := newRig(t, ""), &spexv1.SetWatermarkResponse{Known: c.known}
			if c.followed {
				before.EarlierUntil = timestamppb.New(time.Now().Add(-time.Hour))
			}
			said := r.watermarks(before)
			r.source = readFunc(func(ctx context.Context, s source.Sink) error {
				if c.read != "" {
					return errors.Join(s.Put(ctx, source.Record{JSON: c.read}), c.err)
				}
				return c.err
			})
			if err, got := r.Pipeline.Run(t.Context()), said(); !errors.Is(err, c.err) || got != c.want {
				t.Errorf("%s: %v, %s; want %s", name, err, got, c.want)
			}
		})
	}
}

func TestSpexHearsOfAGapBeforeWhatFollowsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "")
		said := r.watermarks(&spexv1.SetWatermarkResponse{})
		take, refusals := r.SetWatermark, 0
		r.SetWatermark = func(ctx context.Context, req *spexv1.SetWatermarkRequest) (*spexv1.SetWatermarkResponse, error) {
			if req.GetGaps() > 0 && refusals < 3 {
				refusals++
				return nil, &client.Error{Reason: typesv1.Reason_REASON_UNAVAILABLE}
			}
			return take(ctx, req)
		}
		r.source = readFunc(func(ctx context.Context, s source.Sink) error {
			s.Report(source.Status{Err: errors.New(strings.Repeat("é", 600))})
			time.Sleep(time.Minute)
			if got := said(); got != "[catching up catching up, "+strings.Repeat("é", 510)+"...]" {
				t.Errorf("while the source waits: %s", got)
			}
			s.Report(source.Status{Gaps: 1, GapReason: "it was dropped"})
			err := s.Put(ctx, source.Record{JSON: ofTwenty(1), Position: source.Position{Stream: "s"}})
			if got := said(); !strings.HasPrefix(got, "[catching up gaps 1: it was dropped") {
				t.Errorf("when the next record is taken: %s", got)
			}
			return err
		})
		if err := r.Pipeline.Run(t.Context()); err != nil {
			t.Error(err)
		}
	})
}
