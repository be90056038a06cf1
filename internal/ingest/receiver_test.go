package ingest

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/outbox"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Without a rival, a relay marks steps as lost, which cannot be undone. So a missing response must not count as none.
func TestAFailedWatermarkRulesOutNoRival(t *testing.T) {
	for failing, want := range []error{nil, errRivalUnknown, errRivalUnknown} {
		synctest.Test(t, func(t *testing.T) {
			calls := 0
			set := func(context.Context, *spexv1.SetWatermarkRequest) (*spexv1.SetWatermarkResponse, error) {
				calls++
				if calls == failing {
					return nil, errors.New("no leader")
				}
				return &spexv1.SetWatermarkResponse{ProgressTime: &timestamppb.Timestamp{Seconds: 1}}, nil
			}
			p, err := New(Options{Mapping: mapping.OfOutbox(outbox.Config{}), SetWatermark: set, Log: slog.New(slog.DiscardHandler)})
			if err != nil {
				t.Fatal(err)
			}
			if found, err := (receiver{sink{p}}).HasRival(t.Context()); found || !errors.Is(err, want) {
				t.Errorf("call %d fails: got %t and %v, want %v", failing, found, err, want)
			}
		})
	}
}

func TestARivalIsARelayThatComesOn(t *testing.T) {
	at := func(seconds int64) *timestamppb.Timestamp { return &timestamppb.Timestamp{Seconds: seconds} }
	type response = spexv1.SetWatermarkResponse
	for name, tt := range map[string]struct {
		responses []*response
		want      bool
	}{
		"no watermark":                       {[]*response{{}}, false},
		"a stopped relay":                    {[]*response{{ProgressTime: at(1)}, {ProgressTime: at(1)}}, false},
		"other specifications":               {[]*response{{ProgressTime: at(1), Released: []string{"job"}}}, true},
		"a release during the watch":         {[]*response{{ProgressTime: at(1)}, {}}, false},
		"a relay behind an open transaction": {[]*response{{ProgressTime: at(1), EarlierUntil: at(1)}, {ProgressTime: at(4), EarlierUntil: at(1)}}, true},
		"a stopped relay without progress":   {[]*response{{EarlierUntil: at(1)}, {EarlierUntil: at(1)}}, false},
		"a working relay without progress":   {[]*response{{EarlierUntil: at(1)}, {EarlierUntil: at(4)}}, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			set := func(_ context.Context, req *spexv1.SetWatermarkRequest) (*response, error) {
				if !req.GetDryRun() {
					t.Errorf("%s: the watch changes the watermark", name)
				}
				next := tt.responses[0]
				tt.responses = tt.responses[1:]
				return next, nil
			}
			p, err := New(Options{Mapping: mapping.OfOutbox(outbox.Config{Specs: []string{"order"}}), SetWatermark: set, Log: slog.New(slog.DiscardHandler)})
			if err != nil {
				t.Fatal(err)
			}
			if found, err := (receiver{sink{p}}).HasRival(t.Context()); found != tt.want || err != nil {
				t.Errorf("%s: got %t and %v, want %t", name, found, err, tt.want)
			}
		})
	}
}
