package httpapi_test

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/spexio/spex/internal/auth/guard"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/testkit/allocated"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/transport"
	"github.com/spexio/spex/transport/httpapi"
)

// methodAuth is headerAuth, and tells for which method it was asked last.
type methodAuth struct {
	headerAuth
	fake *fake
}

func (a methodAuth) Identify(ctx context.Context, method string) (*guard.Caller, error) {
	a.fake.set(func() { a.fake.last = method })
	return a.headerAuth.Identify(ctx, method)
}

func startGuarded(t *testing.T) (*harness, *fake) {
	f := newFake()
	h := startInMemory(t, f, transport.APIOptions{Authenticator: methodAuth{fake: f}, InProcess: &transport.DirectConn{}}, httpapi.Config{})
	h.do("POST", "/v1/namespaces/default/specifications", "#") // the first large request reads the description of the API
	return h, f
}

func listOf(element string, n int) string {
	return "[" + strings.Repeat(element+",", n-1) + element + "]"
}

func TestLargeBodiesAreNeitherKeptForStrangersNorDecodedBeyondTheLimit(t *testing.T) {
	synctest.Test(t, testLargeBodiesAreNeitherKeptForStrangersNorDecodedBeyondTheLimit)
}

func testLargeBodiesAreNeitherKeptForStrangersNorDecodedBeyondTheLimit(t *testing.T) {
	const ns = "/v1/namespaces/default"
	h, f := startGuarded(t)
	many := `{"transitions":` + listOf("{}", 1_500_000) + "}"
	past := `{"past":{"steps":` + listOf("{}", 1_500_000) + "}}"
	for _, c := range []struct{ path, body, method, says string }{
		{"/v1/transitions:batch", many, spexv1.InstanceService_TransitionBatch_FullMethodName, "more than 1000 steps"},
		{"/v1/transitions:batch?dry_run=true", many, spexv1.InstanceService_TransitionBatch_FullMethodName, "more than 1000 steps"},
		{"/v1/transitions:batch", `{"transitions":[` + past + "]}", spexv1.InstanceService_TransitionBatch_FullMethodName, "more than 500000 elements"},
		{ns + "/instances/x/transitions", past, spexv1.InstanceService_Transition_FullMethodName, "more than 100000 elements"},
		{ns + "/models/order/import", many, spexv1.ModelService_ImportModel_FullMethodName, "too many transitions"},
		{ns + "/specifications", many, spexv1.SpecificationService_ApplySpecification_FullMethodName, ""},
	} {
		var a answer
		used := allocated.By(func() { a = h.do("POST", c.path, c.body, "Content-Type", "application/json") })
		if asked, _, _, _ := f.saw(); a.status != http.StatusUnauthorized || used > len(c.body)/4 || asked != c.method {
			t.Errorf("%s without a token: status %d for the method %v, after %d bytes were allocated", c.path, a.status, asked, used)
		}
		if c.says == "" {
			continue
		}
		used = allocated.By(func() {
			a = h.do("POST", c.path, c.body, "Content-Type", "application/json", "Authorization", "Bearer ann")
		})
		st := a.refused(t)
		refused := a.status == http.StatusBadRequest && st.Details[0].Reason == "REASON_LIMIT_EXCEEDED" && st.Details[0].NotApplied
		if !refused || !strings.Contains(st.Message, c.says) || used > 2*len(c.body) {
			t.Errorf("%s: status %d, %s, after %d bytes were allocated", c.path, a.status, a.body, used)
		}
	}
}

func TestALineWithTooManyElementsIsNotDecoded(t *testing.T) {
	synctest.Test(t, testALineWithTooManyElementsIsNotDecoded)
}

func testALineWithTooManyElementsIsNotDecoded(t *testing.T) {
	h, _ := startGuarded(t)
	line := `{"past":{"steps":` + listOf("{}", 120_000) + "}}\n"
	a := h.do("POST", "/v1/transitions:stream", line, "Authorization", "Bearer ann")
	if a.status != http.StatusBadRequest || !strings.Contains(string(a.body), "line 1 has more than 100000 elements") {
		t.Errorf("status %d, %.300s", a.status, a.body)
	}
	a = h.do("POST", "/v1/transitions:stream", "no JSON\n")
	if a.status != http.StatusUnauthorized || !strings.HasPrefix(string(a.body), `{"error":`) {
		t.Errorf("without a token: status %d, %.300s", a.status, a.body)
	}
}

func TestOnlyTheStepsOfABatchCountAsSteps(t *testing.T) {
	synctest.Test(t, testOnlyTheStepsOfABatchCountAsSteps)
}

func testOnlyTheStepsOfABatchCountAsSteps(t *testing.T) {
	h, _ := startGuarded(t)
	step := `{"id":"a,\"],[{","action":"go","after":["a","b"],"data":{"a":"\\","b":","}}`
	for steps, want := range map[int]int{spec.MaxBatch: http.StatusOK, spec.MaxBatch + 1: http.StatusBadRequest} {
		if a := h.do("POST", "/v1/transitions:batch", `{"transitions":`+listOf(step, steps)+"}", "Authorization", "Bearer ann"); a.status != want {
			t.Errorf("%d steps: status %d, %.300s", steps, a.status, a.body)
		}
	}
}

// JSON may be larger than a request of gRPC. No retry would make such a request smaller.
func TestARequestThatIsTooLargeForGRPCAsksForNoRetry(t *testing.T) {
	synctest.Test(t, testARequestThatIsTooLargeForGRPCAsksForNoRetry)
}

func testARequestThatIsTooLargeForGRPCAsksForNoRetry(t *testing.T) {
	h, _ := startGuarded(t)
	body := `{"action":"` + strings.Repeat("x", transport.MaxRequestBytes) + `"}`
	a := h.do("POST", "/v1/namespaces/default/instances/x/transitions", body, "Authorization", "Bearer ann")
	if st := a.refused(t); a.status != http.StatusRequestEntityTooLarge || a.header.Get("Retry-After") != "" || st.Details[0].Reason != "REASON_LIMIT_EXCEEDED" {
		t.Errorf("status %d, %v, %s", a.status, a.header, a.body)
	}
}
