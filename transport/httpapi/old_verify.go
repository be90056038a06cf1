package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The Python and TypeScript clients of v0.5.0 know only some of the reasons for which an instance is not checked, so their verify
// would pass it for the others. It does fail for unchecked_rules, prints them, and hands the answer to no program. So verify alone
// is told of the other reasons in that field. For all other callers, each field keeps its meaning.

// seenByOldVerify has the kinds of reasons that verify of v0.5.0 finds in other fields, or gets from missingSteps.
var seenByOldVerify = []string{"order_unknown", "lacks_step", "rule_unchecked", "held", "lost"}

// oldVerifyKey marks the context of a request for which isOldVerify holds.
type oldVerifyKey struct{}

// isOldVerify recognises the request of verify in v0.5.0, whose clients do not name their version.
//
// Later clients add an empty Spex-Process. If a proxy removes it, they get the same result.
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

// tellOldVerify adds the reasons that it cannot see to the unchecked rules in the answer to a marked request.
func tellOldVerify(ctx context.Context, _ http.ResponseWriter, answer proto.Message) error {
	history, _ := answer.(*spexv1.GetHistoryResponse)
	instance := history.GetInstance()
	if instance == nil || ctx.Value(oldVerifyKey{}) == nil {
		return nil
	}
	onlyLostCommits := len(instance.GetLostCommits()) > 0 && len(instance.GetMissingSteps()) == 0
	if instance.GetLacksStep() && !onlyLostCommits { // in the words of v0.6.0, which may still own the shard
		instance.UncheckedRules = append(instance.UncheckedRules, missingSteps(instance))
	}
	for _, reason := range instance.GetNotChecked().GetReasons() {
		if !slices.Contains(seenByOldVerify, reason.GetKind()) {
			instance.UncheckedRules = append(instance.UncheckedRules, reason.GetText())
		}
	}
	return nil
}

// missingSteps says which steps an instance lacks.
func missingSteps(instance *spexv1.Instance) string {
	var missing []string
	for _, step := range instance.GetMissingSteps() {
		missing = append(missing, fmt.Sprintf("%s (%s)", cmp.Or(step.GetAction(), "any action"), step.GetReason()))
	}
	return "a step is missing: " + cmp.Or(strings.Join(missing, ", "), "it came too late to take its place")
}
