package view

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/report/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestAGateWaitsForFindingsToSettle(t *testing.T) {
	for name, c := range map[string]struct {
		gates Gates
		// failing is the number of deviations with young findings, which are withdrawn after a time.
		failing          uint64
		withdrawn, least time.Duration
		passes           bool
	}{
		"withdrawn":                      {Gates{Deviation: true}, 1, 30 * time.Second, 30 * time.Second, true},
		"never settled":                  {Gates{Deviation: true}, 1, time.Hour, settlePatience, false},
		"an unchecked rule":              {Gates{Unchecked: true}, 0, 5 * time.Second, 5 * time.Second, true},
		"an unchecked rule, other gates": {Gates{Deviation: true}, 0, time.Hour, 0, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			begin := time.Now()
			list := func(req *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error) {
				if time.Since(begin) > 0 && !req.GetSettling().GetAwaitThrough().AsTime().Equal(begin) {
					t.Errorf("%s: the gate awaits %v", name, req.GetSettling())
				}
				resp := &spexv1.ListDeviationsResponse{Summary: &spexv1.DeviationSummary{}}
				if time.Since(begin) < c.withdrawn {
					resp.BlindSpots = []*spexv1.BlindSpot{{Kind: triage.Unsettled, Total: c.failing, Since: timestamppb.Now()}}
					resp.Summary.Failing = uint32(c.failing)
				}
				return resp, nil
			}
			var stderr strings.Builder
			resp, _ := awaitSettled(t.Context(), &cli.App{Stderr: &stderr}, &spexv1.ListDeviationsRequest{}, list, c.gates.waits)
			waited := time.Since(begin)
			if (c.gates.Check(resp) == nil) != c.passes || waited < c.least || waited > c.least+time.Second || (stderr.Len() > 0) != (waited > noteAfter) {
				t.Errorf("%s: %v after %s, and it has said %q", name, resp, waited, stderr.String())
			}
		})
	}
}
