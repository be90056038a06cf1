package ingest

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/ingest/source"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// watermarks makes a rig note what it says of itself. The function returns that since its last call.
func (r *rig) watermarks() func() string {
	start := time.Now()
	var said []string
	r.SetWatermark = func(_ context.Context, req *spexv1.SetWatermarkRequest) (*spexv1.SetWatermarkResponse, error) {
		text := "catching up"
		if len(req.GetSpecs()) == 0 {
			text = "ended"
		} else if req.GetReadUntil() != nil {
			text = req.GetReadUntil().AsTime().Sub(start).String()
		}
		r.with(func() { said = append(said, text) })
		return &spexv1.SetWatermarkResponse{}, nil
	}
	return func() (text string) {
		r.with(func() { text, said = fmt.Sprint(said), nil })
		return text
	}
}

func TestTheWatermarkMovesOnlyOverWhatIsStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "delay: 2s\n")
		said := r.watermarks()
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
			said := r.watermarks()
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
