package client

import (
	"context"
	"encoding/binary"
	"iter"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/types/known/timestamppb"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// past is a backend that only has a history.
type past struct {
	asyncBackend
	steps []*spexv1.Step // oldest first
}

func (p past) History(context.Context, string, ...ReadOption) iter.Seq2[*spexv1.Step, error] {
	return func(yield func(*spexv1.Step, error) bool) {
		for _, s := range slices.Backward(p.steps) {
			if !yield(s, nil) {
				return
			}
		}
	}
}

// TestFindLateStep: a step that the cluster stored before its answer was lost is found, whatever its event time, and
// although the clock of the program is wrong. The step is number 7.
func TestFindLateStep(t *testing.T) {
	call := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	for _, tt := range []struct {
		name string
		// ahead is how far the clock of the program is ahead, planned how far the event is after the call.
		ahead, planned time.Duration
		state          string // of the request
		missing        bool
		// kept is the first step that the history has, and every is the time between two steps.
		kept  uint64
		every time.Duration
		want  uint64
	}{
		{name: "stored", want: 7},
		{name: "missing", missing: true, want: 11},
		{name: "a planned event", planned: 40 * 24 * time.Hour, want: 7},
		{name: "a planned event is missing", planned: 40 * 24 * time.Hour, missing: true, want: 11},
		{name: "an event of last year", planned: -365 * 24 * time.Hour, want: 7},
		{name: "a clock in another time zone", ahead: 9 * time.Hour, want: 7},
		{name: "a clock that is late", ahead: -9 * time.Hour, want: 7},
		{name: "the specification decides the state", state: "none", want: 7},
		{name: "missing in the rest of a long history", missing: true, kept: 3, every: time.Hour, want: 11},
		{name: "the history is too short to tell", missing: true, kept: 7, want: 0},
	} {
		clock := call.Add(tt.ahead)
		var id uuid.UUID
		binary.BigEndian.PutUint64(id[:8], uint64(clock.UnixMilli())<<16)
		id[6], id[8] = 0x70, 0x80
		req := &spexv1.TransitionRequest{Id: "i", Action: "a", ToState: "s", RequestId: id.String(), EventTime: timestamppb.New(clock.Add(tt.planned))}
		if tt.state == "none" {
			req.ToState = ""
		}
		var p past
		for seq := max(tt.kept, 1); seq <= 10; seq++ {
			at := call.Add(time.Duration(int64(seq)-7) * max(tt.every, time.Minute))
			s := &spexv1.Step{Seq: seq, Action: "a", State: "s", Time: timestamppb.New(at), EventTime: timestamppb.New(at.Add(-time.Second))}
			if seq == 7 && !tt.missing {
				s.EventTime = req.EventTime
			}
			p.steps = append(p.steps, s)
		}
		if seq, found, err := findStep(t.Context(), p, req, 0, calledAt(req), 10, 0); seq != tt.want || found != (tt.want == 7) || err != nil {
			t.Errorf("%s: step %d, found=%t, %v; want %d", tt.name, seq, found, err, tt.want)
		}
	}
}
