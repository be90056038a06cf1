package client

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// TestAnOlderServerIsNotAskedForWhatItDoesNotKnow: an older server would silently drop the new
// fields.
func TestAnOlderServerIsNotAskedForWhatItDoesNotKnow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNet("a:1") // has no feature level
		defer net.stop()
		c := net.client(t, nil, "a:1")
		defer c.Close()
		reject := typesv1.ErrorAction_ERROR_ACTION_REJECT
		for _, tt := range []struct {
			spec    *typesv1.Specification
			refused bool
		}{
			{&typesv1.Specification{Name: "o"}, false},
			{&typesv1.Specification{Name: "o", FirstModel: typesv1.FirstModel_FIRST_MODEL_LEARNED}, false}, // the older server does this anyway
			{&typesv1.Specification{Name: "o", FirstModel: typesv1.FirstModel_FIRST_MODEL_SPECIFICATION}, true},
			{&typesv1.Specification{Name: "o", ErrorPolicy: &typesv1.ErrorPolicy{DeviationStillEquivalent: reject}}, false},
			{&typesv1.Specification{Name: "o", ErrorPolicy: &typesv1.ErrorPolicy{CoverageGap: reject}}, true},
			{&typesv1.Specification{Name: "o", Rules: []*typesv1.Rule{{Name: "r"}}}, true},
			{&typesv1.Specification{Name: "o", Timeouts: []*typesv1.StateTimeout{{State: "s"}}}, true},
		} {
			resp, err := c.ApplySpecification(context.Background(), tt.spec)
			var e *Error
			switch {
			case !tt.refused && (err != nil || resp.GetVersion() != 1):
				t.Errorf("%v: got %v, %v", tt.spec, resp, err)
			case tt.refused && (!errors.As(err, &e) || e.Reason != typesv1.Reason_REASON_FEATURE_LEVEL || !e.NotApplied || !strings.Contains(err.Error(), "upgrade")):
				t.Errorf("%v: got %v, %v", tt.spec, resp, err)
			}
		}
	})
}
