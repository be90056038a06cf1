package httpapi_test

import (
	"net/http"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/transport"
	"github.com/spexio/spex/transport/httpapi"
)

func (h *harness) batch(t *testing.T, steps ...string) []*spexv1.TransitionResult {
	t.Helper()
	a := h.do("POST", "/v1/transitions:batch", ` {"transitions": [`+strings.Join(steps, ",")+`]}`)
	var resp spexv1.TransitionBatchResponse
	if err := protojson.Unmarshal(a.body, &resp); err != nil || len(resp.Results) != len(steps) {
		t.Fatalf("%v: %d %s", steps, a.status, a.body)
	}
	return resp.Results
}

func TestBadStepOfABatchFailsAlone(t *testing.T) {
	h := start(t, newFake(), transport.APIOptions{}, httpapi.Config{})
	for bad, says := range map[string]string{
		`"state": "paid"`:                     `did you mean "to_state"?`,
		`"sender": {"action": "pay"}`:         "another part of the request",
		`"event_time": "2026-03-14T09:05:00"`: "with a T and a zone",
		`"data": {"a": [1]}`:                  "a number, a boolean or null",
		`"action": "__initialisation__"`:      "__initialisation__",
		"\"action\": \"\xff\"":                "UTF-8",
	} {
		results := h.batch(t, `{"id": "a", "spec": "sale", "begins": true}`, `{"id": 7, "request_id": "r", `+bad+`}`, `null`,
			`{"id": "a", "action": "pay"}`, `{"namespace": "default", "id": "7", "action": "ship"}`)
		if results[0].GetResponse() == nil || results[3].GetResponse().GetAction() != "pay" {
			t.Errorf("%s has failed other instances: %v", bad, results)
		}
		message := results[1].GetError().GetMessage()
		if !strings.HasPrefix(message, "transitions[1]: ") || !strings.Contains(message, says) || results[1].RequestId != "r" {
			t.Errorf("%s: %v", bad, results[1])
		}
		if !results[2].GetError().GetNotApplied() || !results[4].GetError().GetNotApplied() {
			t.Errorf("%s: a step that is null, or follows the bad step, was applied: %v", bad, results)
		}
	}
}

func TestNumericIDIsItsText(t *testing.T) {
	h := start(t, newFake(), transport.APIOptions{}, httpapi.Config{})
	const id = "12345678901234567890123"
	for path, body := range map[string]string{
		"/v1/transitions:batch":            `{"transitions": [{"id": ` + id + `, "action": "pay"}]}`,
		"/v1/transitions:stream":           `{"id" : ` + id + `, "action": "pay"}`,
		"/v1/namespaces/default/instances": `{"spec": "sale", "id":` + id + `}`,
	} {
		if a := h.do("POST", path, body); a.status != http.StatusOK || !strings.Contains(string(a.body), `"`+id+`"`) {
			t.Errorf("%s: %d %s", path, a.status, a.body)
		}
	}
}

func TestMalformedBatchFailsWhole(t *testing.T) {
	h := start(t, newFake(), transport.APIOptions{}, httpapi.Config{})
	for body, says := range map[string]string{
		`{"transitions": [{"id": []}], "dry_run": true}`:     "dry_run",
		`{"transitions": [{}], "transitions": []}`:           "duplicate",
		`{"transitions": {}}`:                                "TransitionBatchRequest",
		`{"dropped": [{"count": 1099511627777}]}`:            "the limit is",
		`{"dropped": [` + strings.Repeat("{},", 64) + `{}]}`: "the limit is 64",
	} {
		if a := h.do("POST", "/v1/transitions:batch", body); a.status != http.StatusBadRequest || !strings.Contains(string(a.body), says) {
			t.Errorf("%s: %d %s", body, a.status, a.body)
		}
	}
}
