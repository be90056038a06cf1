package httpapi_test

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/transport"
	"github.com/spexio/spex/transport/httpapi"
)

// TestAcceptChoosesTheForm: the form with the highest weight wins, and JSON wins a tie.
func TestAcceptChoosesTheForm(t *testing.T) { synctest.Test(t, testAcceptChoosesTheForm) }

func testAcceptChoosesTheForm(t *testing.T) {
	h := startInMemory(t, newFake(), transport.APIOptions{}, httpapi.Config{})
	if a := h.do("POST", "/v1/namespaces/default/specifications", orderYAML); a.status != http.StatusOK {
		t.Fatalf("%d %s", a.status, a.body)
	}
	const model, specification, isJSON = "/v1/namespaces/default/models/order", "/v1/namespaces/default/specifications/order", "application/json"
	for _, tc := range []struct{ path, accept, want string }{
		{model, "", isJSON},
		{model, "*/*", isJSON},
		{model, "application/json, text/plain, */*", isJSON}, // axios, Angular
		{model, "text/plain, */*; q=0.01", "text/plain; charset=utf-8"},
		{model, "text/plain;q=0.5, application/json;q=0.4", "text/plain; charset=utf-8"},
		{model, "text/*, application/json;q=0.9", "text/plain; charset=utf-8"},
		{model, "text/*, text/plain;q=0, application/json;q=0.1", isJSON}, // the more specific range counts
		{specification, "application/json, application/yaml;q=0.1", isJSON},
		{specification, "application/json, application/yaml;q=0", isJSON},
		{specification, "application/yaml", "application/yaml"},
		{specification, "application/json;q=0.2, text/yaml;q=0.3", "application/yaml"},
		{specification, "nonsense;;, application/yaml", "application/yaml"},
	} {
		a := h.do("GET", tc.path, "", "Accept", tc.accept)
		if got := a.header.Get("Content-Type"); a.status != http.StatusOK || got != tc.want || a.header.Get("Vary") != "Accept" {
			t.Errorf("%s with Accept %q: %d %q, Vary %q; want %q", tc.path, tc.accept, a.status, got, a.header.Get("Vary"), tc.want)
		}
	}
}

// TestMethods: every path that answers GET answers HEAD, and a refused method learns which ones there are.
func TestMethods(t *testing.T) {
	h := start(t, newFake(), transport.APIOptions{}, httpapi.Config{})
	for _, path := range []string{"/healthz", "/openapi.json", "/openapi3.json", "/v1/namespaces/default/instances/a%2Fb:c", "/v1/reports:watch", "/v1/namespaces/default/reports:watch"} {
		if a := h.do("HEAD", path, ""); a.status != http.StatusOK || len(a.body) > 0 || a.header.Get("Content-Type") == "" {
			t.Errorf("HEAD %s: %d %v %s", path, a.status, a.header, a.body)
		}
	}
	for _, tc := range []struct{ method, path, allow string }{
		{"PUT", "/healthz", "GET, HEAD"},
		{"PUT", "/v1/namespaces/default/instances", "GET, HEAD, POST"},
		{"PUT", "/v1/namespaces/default/instances/a%2Fb:c", "DELETE, GET, HEAD"},
		{"GET", "/v1/transitions:stream", "POST"},
		{"HEAD", "/v1/transitions:batch", "POST"},
	} {
		if a := h.do(tc.method, tc.path, ""); a.status != http.StatusMethodNotAllowed || a.header.Get("Allow") != tc.allow {
			t.Errorf("%s %s: %d, Allow %q, want %q", tc.method, tc.path, a.status, a.header.Get("Allow"), tc.allow)
		}
	}
}

// TestProxiesPassStreamsOn: nginx must not hold back the answers of a stream.
func TestProxiesPassStreamsOn(t *testing.T) {
	h := start(t, newFake(), transport.APIOptions{}, httpapi.Config{})
	if a := h.do("POST", "/v1/transitions:stream", `{"id":"x","action":"pay","to_state":"paid"}`+"\n"); a.header.Get("X-Accel-Buffering") != "no" || a.status != http.StatusOK {
		t.Errorf("a stream of steps: %d %v %s", a.status, a.header, a.body)
	}
	if a := h.do("GET", "/v1/namespaces/default/instances/x", ""); a.header.Get("X-Accel-Buffering") != "" {
		t.Errorf("an ordinary call: %v", a.header)
	}
}

// TestErrorsAreWholeOverHTTP: the limit of gRPC's headers does not cut the body of an error.
func TestErrorsAreWholeOverHTTP(t *testing.T) {
	f := newFake()
	h := start(t, f, transport.APIOptions{}, httpapi.Config{})
	long := strings.Repeat("because ", 3000)
	f.set(func() { f.fail = refusal.Errorf(typesv1.Reason_REASON_MODEL_NOT_EQUIVALENT, "%s", long) })
	if st := h.do("GET", "/v1/namespaces/default/instances/x", "").refused(t); st.Message != long {
		t.Errorf("%d of %d bytes arrive", len(st.Message), len(long))
	}
}

// TestUnknownOutcomeOverHTTP: a proxy repeats a request after 503, so a write without a request id gets
// another status if it may have been applied.
func TestUnknownOutcomeOverHTTP(t *testing.T) {
	f := newFake()
	f.fail = &refusal.Error{Reason: typesv1.Reason_REASON_UNAVAILABLE, Message: "the leader is gone"}
	h := start(t, f, transport.APIOptions{}, httpapi.Config{})
	for body, want := range map[string]int{`{"id":"x","spec":"order"}`: http.StatusConflict, `{"id":"x","spec":"order","request_id":"payment-1"}`: http.StatusServiceUnavailable} {
		if a := h.do("POST", "/v1/namespaces/default/instances", body); a.status != want {
			t.Errorf("%s: %d %s, want %d", body, a.status, a.body, want)
		}
	}
}
