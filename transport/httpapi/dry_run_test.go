package httpapi_test

import (
	"context"
	"net/http"
	"strings"
	"testing"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/transport"
	"github.com/spexio/spex/transport/httpapi"
)

// The fake panics at a deletion that reaches it.
func TestDryRunInAQueryDeletesNothing(t *testing.T) {
	h := start(t, newFake(), transport.APIOptions{}, httpapi.Config{})
	for _, path := range []string{"instances:delete?dry_run=true", "instances:erase?dryRun=1", "instances:delete?dry_run"} {
		a := h.do(http.MethodPost, "/v1/namespaces/default/"+path, `{"where": "true"}`)
		if a.status != http.StatusBadRequest || !strings.Contains(a.refused(t).Message, "into the body") {
			t.Errorf("%s: %d %s", path, a.status, a.body)
		}
	}
}

// deleter is a fake that takes deletions.
type deleter struct{ *fake }

func (d deleter) DeleteMatching(ctx context.Context, r *spexv1.DeleteMatchingRequest) (*spexv1.DeleteMatchingResponse, error) {
	return &spexv1.DeleteMatchingResponse{}, d.enter(ctx, r)
}

func TestAQueryThatAgreesWithItsBodyIsNotRefused(t *testing.T) {
	for _, c := range []struct {
		query, body string
		dry         bool
	}{
		{"dry_run=false", `{"where": "true"}`, false},
		{"dry_run=true", `{"where": "true", "dry_run": true}`, true},
		{"dryRun=1", `{"where": "true", "dryRun": true}`, true},
	} {
		f := newFake()
		a := start(t, deleter{f}, transport.APIOptions{}, httpapi.Config{}).do(http.MethodPost, "/v1/namespaces/default/instances:delete?"+c.query, c.body)
		last, _, _, _ := f.saw()
		if r, _ := last.(*spexv1.DeleteMatchingRequest); a.status != http.StatusOK || r.GetWhere() != "true" || r.GetDryRun() != c.dry {
			t.Errorf("%s: %d %s, and the node got %v", c.query, a.status, a.body, last)
		}
	}
}
