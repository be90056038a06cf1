package httpapi_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/transport"
	"github.com/spexio/spex/transport/httpapi"
)

// modelFake is a fake with one model.
type modelFake struct {
	*fake
	// Guarded by fake.mu.
	mode        typesv1.ModelMode
	transitions []*typesv1.Transition
	seals       []string
	sealFails   error
	forbidden   *spexv1.Forbidden
	failures    []*spexv1.ShardFailure
}

func (f *modelFake) TakeModel(_ context.Context, r *spexv1.ImportModelRequest) (*spexv1.ImportModelResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.transitions, f.forbidden = r.GetTransitions(), r.GetForbidden()
	return &spexv1.ImportModelResponse{Model: &spexv1.ModelInfo{Spec: r.GetSpec(), Mode: f.mode}, Added: uint32(len(f.transitions)), CatalogIndex: 7}, nil
}

func (f *modelFake) SealModel(_ context.Context, r *spexv1.SealModelRequest) (*spexv1.SealModelResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.seals = append(f.seals, r.GetNamespace()+"/"+r.GetSpec())
	if f.sealFails != nil {
		return nil, f.sealFails
	}
	f.mode = typesv1.ModelMode_MODEL_MODE_SEALED
	return &spexv1.SealModelResponse{Model: &spexv1.ModelInfo{Spec: r.GetSpec(), Mode: f.mode}, CatalogIndex: 9}, nil
}

func (f *modelFake) ReadModel(_ context.Context, r *spexv1.GetModelRequest) (*spexv1.GetModelResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return &spexv1.GetModelResponse{Info: &spexv1.ModelInfo{Spec: r.GetSpec(), Mode: f.mode}, Transitions: f.transitions, Failures: f.failures}, nil
}

// TestImportsSealAsTheCommandDoes: a file with "Learning mode: false" seals the model. A file of a
// learning model does not, and neither does the JSON of the call.
func TestImportsSealAsTheCommandDoes(t *testing.T) {
	const closed = "Specification: order\nLearning mode: false\n\nnil --[__initialisation__]-> new\nnew --[pay]-> paid \n"
	const learning, sealed = typesv1.ModelMode_MODEL_MODE_LEARNING, typesv1.ModelMode_MODEL_MODE_SEALED
	f := &modelFake{fake: newFake()}
	h := start(t, f, transport.APIOptions{}, httpapi.Config{})
	for _, tc := range []struct {
		name, contentType, body string
		before                  typesv1.ModelMode
		seals                   []string
		index                   string
	}{
		{"closed", "text/plain", closed, learning, []string{"team/order"}, "9"},
		{"closed, as curl sends it", "application/x-www-form-urlencoded", closed, learning, []string{"team/order"}, "9"},
		{"of a module", "text/plain", strings.Replace(closed, "order", "Elixir.order", 1), learning, []string{"team/order"}, "9"},
		{"closed already", "text/plain", closed, sealed, nil, "7"},
		{"learning", "text/plain", strings.Replace(closed, "false", "true ", 1), learning, nil, "7"},
		{"JSON", "application/json; charset=utf-8", `{"transitions": [{"action": "__initialisation__", "to": "new"}, {"from": "new", "action": "pay", "to": "paid"}]}`, learning, nil, "7"},
	} {
		f.set(func() { f.mode, f.seals = tc.before, nil })
		a := h.do("POST", "/v1/namespaces/team/models/order/import", tc.body, "Content-Type", tc.contentType)
		var got struct {
			Model struct{ Mode string }
			Added int
			Index string `json:"catalog_index"`
		}
		if err := json.Unmarshal(a.body, &got); err != nil || a.status != http.StatusOK {
			t.Fatalf("%s: %d %s", tc.name, a.status, a.body)
		}
		if !slices.Equal(f.seals, tc.seals) || got.Model.Mode != f.mode.String() || got.Added != 2 || got.Index != tc.index {
			t.Errorf("%s: sealed %q, want %q; the answer is %s", tc.name, f.seals, tc.seals, a.body)
		}
		if to := f.transitions[1].GetTo(); to != "paid" {
			t.Errorf("%s: leads to %q", tc.name, to)
		}
	}

	// As with the command, the import needs an owner for what the specification forbids.
	if f.forbidden != nil {
		t.Errorf("JSON is sent as it is, and has %v", f.forbidden)
	}
	for query, want := range map[string]string{"": "ACTION_REFUSE  ", "?owner=ops&reason=a+ticket": "ACTION_ACCEPT ops a ticket"} {
		if a := h.do("POST", "/v1/namespaces/team/models/order/import"+query, closed); a.status != http.StatusOK {
			t.Fatalf("%d %s", a.status, a.body)
		}
		if got := fmt.Sprint(f.forbidden.GetAction(), f.forbidden.GetOwner(), " ", f.forbidden.GetReason()); strings.ReplaceAll(got, " ", "") != strings.ReplaceAll(want, " ", "") {
			t.Errorf("%q asks for %q, want %q", query, got, want)
		}
	}

	f.set(func() {
		f.mode = learning
		f.sealFails = &refusal.Error{Reason: typesv1.Reason_REASON_SEAL_ABORTED, Message: "shard 2 does not answer", NotApplied: true}
	})
	a := h.do("POST", "/v1/namespaces/team/models/order/import", closed)
	st := a.refused(t)
	if d := st.Details[0]; d.Reason != "REASON_SEAL_ABORTED" || d.NotApplied || !strings.HasPrefix(st.Message, "the transitions are imported, but ") || d.Message != st.Message {
		t.Errorf("a seal that fails: %d %s", a.status, a.body)
	}
}

// TestModelsThatAreNoFile: the error names what the text form cannot express, and JSON has it.
func TestModelsThatAreNoFile(t *testing.T) {
	f := &modelFake{fake: newFake(), mode: typesv1.ModelMode_MODEL_MODE_SEALED, transitions: []*typesv1.Transition{{From: "a", Action: "go", To: "b --[go]-> c"}}}
	h := start(t, f, transport.APIOptions{}, httpapi.Config{})
	a := h.do("GET", "/v1/namespaces/default/models/order", "", "Accept", "text/plain")
	if st := a.refused(t); a.status != http.StatusNotAcceptable || !strings.Contains(st.Message, "rename the state or action; or accept application/json") {
		t.Errorf("%d %s", a.status, a.body)
	}
	if a := h.do("GET", "/v1/namespaces/default/models/order", ""); a.status != http.StatusOK || !strings.Contains(string(a.body), "b --[go]-> c") {
		t.Errorf("%d %s", a.status, a.body)
	}
}

// TestModelsThatAreNotWhole: a file cannot express that something is missing, so the request for
// one fails.
func TestModelsThatAreNotWhole(t *testing.T) {
	for _, tt := range []struct {
		mode     typesv1.ModelMode
		failures []*spexv1.ShardFailure
		status   int
		want     string
	}{
		{typesv1.ModelMode_MODEL_MODE_ABSENT, nil, http.StatusNotFound, "has no model yet"},
		{typesv1.ModelMode_MODEL_MODE_LEARNING, []*spexv1.ShardFailure{{Shard: 3}}, http.StatusServiceUnavailable, "shard 3 did not send"},
	} {
		h := start(t, &modelFake{fake: newFake(), mode: tt.mode, failures: tt.failures}, transport.APIOptions{}, httpapi.Config{})
		a := h.do("GET", "/v1/namespaces/default/models/order", "", "Accept", "text/plain")
		if st := a.refused(t); a.status != tt.status || !strings.Contains(st.Message, tt.want) {
			t.Errorf("%d %s", a.status, a.body)
		}
		if a := h.do("GET", "/v1/namespaces/default/models/order", ""); a.status != http.StatusOK {
			t.Errorf("as JSON: %d %s", a.status, a.body)
		}
	}
}
