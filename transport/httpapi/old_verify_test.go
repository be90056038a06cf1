package httpapi_test

import (
	"context"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/transport"
	"github.com/spexio/spex/transport/httpapi"
)

// histories answers GetHistory with the instance of the id.
type histories struct {
	*fake
	instances map[string]*spexv1.Instance
}

func (h histories) GetHistory(_ context.Context, r *spexv1.GetHistoryRequest) (*spexv1.GetHistoryResponse, error) {
	return &spexv1.GetHistoryResponse{Instance: h.instances[r.Id]}, nil
}

func reasons(kinds ...string) *spexv1.NotChecked {
	list := &spexv1.NotChecked{}
	for _, kind := range kinds {
		list.Reasons = append(list.Reasons, &spexv1.Doubt{Kind: kind, Text: "about " + kind})
	}
	return list
}

func TestOnlyAnOldVerifyFindsOtherReasonsAmongTheRules(t *testing.T) {
	instances := map[string]*spexv1.Instance{
		"whole":    {Conformance: "ok"},
		"refused":  {LacksStep: true, MissingSteps: []*spexv1.MissingStep{{Action: "pay", Reason: "refused"}}},
		"restored": {LacksStep: true, MissingSteps: []*spexv1.MissingStep{{Reason: "restore"}}, UncheckedRules: []string{"covered"}},
		"undone":   {LacksStep: true, LostCommits: []*typesv1.LostCommit{{}}, NotChecked: reasons("lost_commit")},
		"late":     {LacksStep: true},
		"named":    {LacksStep: true, NotChecked: reasons("lacks_step")},
		"seen":     {OrderUnknown: true, Held: 1, Lost: 1, UncheckedRules: []string{"covered"}, NotChecked: reasons("order_unknown", "held", "lost", "rule_unchecked")},
	}
	unseen := []string{"possible_deviation", "impossible_time", "gap", "pending", "of_a_later_release"}
	for _, kind := range unseen {
		instances[kind] = &spexv1.Instance{Conformance: "ok", NotChecked: reasons(kind)}
	}
	h := start(t, histories{newFake(), instances}, transport.APIOptions{}, httpapi.Config{})
	const now = "2020-01-02T15:04:05.123Z"
	python := []string{"Spex-Sent-At", now, "Grpc-Timeout", "4S"}
	typeScript := []string{"Spex-Sent-At", now, "Grpc-Timeout", "4000m"}
	type request struct {
		id, query, added string
		headers          []string
	}
	requests := map[string]request{
		"named once":      {id: "named", headers: python, added: "a step is missing: it came too late to take its place"},
		"what it sees":    {id: "seen", headers: python},
		"a gap, later on": {id: "gap"},
		"Python":          {id: "refused", headers: python, added: "a step is missing: pay (refused)"},
		"TypeScript":      {id: "refused", headers: typeScript, added: "a step is missing: pay (refused)"},
		"a restore":       {id: "restored", headers: python, added: "a step is missing: any action (restore)"},
		"a lost commit":   {id: "undone", headers: python, added: "about lost_commit"},
		"a late step":     {id: "late", headers: python, added: "a step is missing: it came too late to take its place"},
		"no missing step": {id: "whole", headers: python},
		"a later client":  {id: "refused", headers: append([]string{"Spex-Process", ""}, python...)},
		"the web UI":      {id: "refused"},
		"no timeout":      {id: "refused", headers: python[:2], added: "a step is missing: pay (refused)"},
		"only a timeout":  {id: "refused", headers: python[2:]},
		"another query":   {id: "refused", headers: python, query: "&page_size=5"},
	}
	for _, kind := range unseen {
		requests[kind] = request{id: kind, headers: python, added: "about " + kind}
	}
	for name, tc := range requests {
		a := h.do("GET", "/v1/namespaces/default/instances/"+tc.id+"/history?newest_first=true"+tc.query, "", tc.headers...)
		var got spexv1.GetHistoryResponse
		if err := protojson.Unmarshal(a.body, &got); err != nil {
			t.Fatalf("%s: %v: %s", name, err, a.body)
		}
		want := proto.CloneOf(instances[tc.id])
		if tc.added != "" {
			want.UncheckedRules = append(want.UncheckedRules, tc.added)
		}
		if !proto.Equal(got.GetInstance(), want) {
			t.Errorf("%s: got %v, want %v", name, got.GetInstance(), want)
		}
	}
}
