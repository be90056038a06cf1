package transport

import (
	"cmp"
	"context"
	"strings"

	"google.golang.org/grpc/metadata"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// afterHeader is the header with the ids of the requests that caused a step, separated by commas.
const afterHeader = "spex-after"

// causeHeaders are the lines of the headers of a call that may name the causes of its steps.
type causeHeaders struct{ after, baggage []string }

func causesOf(ctx context.Context) causeHeaders {
	return causeHeaders{metadata.ValueFromIncomingContext(ctx, afterHeader), metadata.ValueFromIncomingContext(ctx, protocol.CausesHeader)}
}

// addTo adds to a step the ids of the requests that caused it, unless the client has set the
// step's field After or ExpectedSeq. The ids come from afterHeader, or else from the baggage. So a
// program without an SDK only has to pass on the baggage of the message that it received.
func (h causeHeaders) addTo(req *spexv1.TransitionRequest) {
	if len(req.After) > 0 || req.ExpectedSeq != 0 {
		return
	}
	for _, line := range h.after {
		for id := range strings.SplitSeq(line, ",") {
			if id = strings.TrimSpace(id); id != "" {
				req.After = append(req.After, id)
			}
		}
	}
	if len(req.After) == 0 && len(h.baggage) > 0 {
		namespace := cmp.Or(req.Namespace, api.DefaultNamespace)
		for _, of := range protocol.ParseCauses(strings.Join(h.baggage, ",")) {
			// The baggage of a repeated call may contain the request's own id, but a request does
			// not cause itself.
			for _, id := range of.Requests {
				if of.Namespace == namespace && of.ID == req.Id && id != req.RequestId {
					req.After = append(req.After, id)
				}
			}
		}
	}
}
