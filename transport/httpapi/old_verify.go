package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The Python and TypeScript clients of v0.5.0 do not know lacks_step, so their verify would pass an instance that was not checked.
// It does fail for unchecked_rules, prints them, and hands the answer to no program. So verify alone is told of a missing step
// in that field. For all other callers, each field keeps its meaning.

// oldVerifyKey marks the context of a request for which isOldVerify holds.
type oldVerifyKey struct{}

// isOldVerify recognises the request of verify in v0.5.0, whose clients do not name their version.
//
// Later clients add an empty Spex-Process. If a proxy removes it, they name the missing step twice, with the same result.
func isOldVerify(r *http.Request) bool {
	if r.URL.RawQuery != "newest_first=true" {
		return false
	}
	return r.Header.Get(protocol.SentAtHeader) != "" && len(r.Header.Values(protocol.ProcessHeader)) == 0
}

// markOldVerify marks requests for tellOldVerify, which sees only their context.
func markOldVerify(next runtime.HandlerFunc) runtime.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request, params map[string]string) {
		if isOldVerify(r) {
			r = r.WithContext(context.WithValue(r.Context(), oldVerifyKey{}, true))
		}
		next(w, r, params)
	}
}

// tellOldVerify adds the missing steps to the unchecked rules in the answer to a marked request.
func tellOldVerify(ctx context.Context, _ http.ResponseWriter, answer proto.Message) error {
	history, _ := answer.(*spexv1.GetHistoryResponse)
	instance := history.GetInstance()
	if !instance.GetLacksStep() || ctx.Value(oldVerifyKey{}) == nil {
		return nil
	}
	var missing []string
	for _, step := range instance.GetMissingSteps() {
		missing = append(missing, fmt.Sprintf("%s (%s)", cmp.Or(step.GetAction(), "any action"), step.GetReason()))
	}
	which := cmp.Or(strings.Join(missing, ", "), "it came too late to take its place")
	instance.UncheckedRules = append(instance.UncheckedRules, "a step is missing: "+which)
	return nil
}
