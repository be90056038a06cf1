package api

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/query"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// newReader returns a reader of a shard with the instances a to d; a has taken four steps,
// and b one. Each command is applied a second after the one before it.
func newReader(t *testing.T) *Reader { return newReaderOn(t, fsm.NewShard()) }

func newReaderOn(t *testing.T, state *fsm.Shard) *Reader {
	t.Helper()
	payload, _, err := machine.NewPayload(&statev1.SpecificationContent{Model: &statev1.ModelContent{}, Specification: &typesv1.Specification{
		Name: "loop", InitialState: "s", Transitions: []*typesv1.Transition{{From: "s", Action: "a", To: "s"}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	cmds := []*statev1.Command{{Kind: &statev1.Command_InstallSpecification{InstallSpecification: &statev1.InstallSpecification{
		Spec: &statev1.SpecKey{Namespace: "default", Name: "loop", Version: 1}, Payload: payload, Mode: typesv1.ModelMode_MODEL_MODE_LEARNING, ModeRevision: 1,
	}}}}
	for _, id := range []string{"a", "b", "c", "d"} {
		cmds = append(cmds, InitCommand(&spexv1.InitInstanceRequest{Namespace: "default", Id: id, Spec: "loop"}, 1, ""))
	}
	for _, id := range []string{"a", "a", "a", "b", "a"} {
		cmds = append(cmds, StepCommand(&spexv1.TransitionRequest{Namespace: "default", Id: id, Action: "a", ToState: "s"}, nil))
	}
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for i, cmd := range cmds {
		now = now.Add(time.Second)
		entry, err := proto.Marshal(&statev1.Entry{FeatureLevel: feature.Newest, TimeUnixNano: now.UnixNano(), Commands: []*statev1.Command{cmd}})
		if err != nil {
			t.Fatal(err)
		}
		results, err := state.Apply(uint64(i+1), entry)
		if err != nil || results[0].Err != nil {
			t.Fatalf("command %d: %v, %v", i, err, results)
		}
	}
	return &Reader{ID: 7, Machine: state, Queries: &query.Cache{}, Now: func() time.Time { return now }}
}

// plainTokens are history tokens that people can read.
type plainTokens struct{}

func (plainTokens) Seal(incarnation, seq uint64) string { return fmt.Sprint(incarnation, " ", seq) }

func (plainTokens) Open(token string) (incarnation, seq uint64, ok bool) {
	_, err := fmt.Sscan(token, &incarnation, &seq)
	return incarnation, seq, err == nil
}

func TestPagesOfAHistory(t *testing.T) {
	r := newReader(t)
	for _, tt := range []struct {
		size        uint32
		newestFirst bool
		want        string
	}{
		{10, false, "12345"},
		{5, false, "12345"},
		{2, false, "12|34|5"},
		{2, true, "54|32|1"},
		{1, true, "5|4|3|2|1"},
	} {
		got, token := "", ""
		for page := 0; page == 0 || token != ""; page++ {
			resp, err := r.History(&spexv1.GetHistoryRequest{Namespace: "default", Id: "a", PageSize: tt.size, NewestFirst: tt.newestFirst, PageToken: token}, &spexv1.ReadInfo{}, plainTokens{})
			if err != nil || resp.GetInstance().GetShard() != 7 || resp.GetRead().GetIndex() == 0 {
				t.Fatalf("page %d: %v, %v", page, resp, err)
			}
			if page > 0 {
				got += "|"
			}
			for _, s := range resp.GetSteps() {
				got += fmt.Sprint(s.GetSeq())
			}
			token = resp.GetNextPageToken()
		}
		if got != tt.want {
			t.Errorf("pages of %d, newest first %v: %s, want %s", tt.size, tt.newestFirst, got, tt.want)
		}
	}
}

func TestHistoriesThatAreRefused(t *testing.T) {
	r := newReader(t)
	for _, tt := range []struct {
		id, token string
		want      typesv1.Reason
	}{
		{"nobody", "", typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND},
		{"nobody", "junk", typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND},
		{"a", "junk", invalid},
		{"a", "1000 2", typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND},
	} {
		_, err := r.History(&spexv1.GetHistoryRequest{Namespace: "default", Id: tt.id, PageSize: 1, PageToken: tt.token}, &spexv1.ReadInfo{}, plainTokens{})
		if refusal.ReasonOf(err) != tt.want {
			t.Errorf("%s with the token %q: %v, want %v", tt.id, tt.token, err, tt.want)
		}
	}
}

func TestPagesOfAList(t *testing.T) {
	r := newReader(t)
	const byTime = spexv1.InstanceOrder_INSTANCE_ORDER_UPDATED
	for _, tt := range []struct {
		req   *spexv1.ListInstancesRequest
		after string
		want  string // the ids, and the id to go on after
	}{
		{&spexv1.ListInstancesRequest{PageSize: 10}, "", "abcd "},
		{&spexv1.ListInstancesRequest{PageSize: 2}, "", "ab b"},
		{&spexv1.ListInstancesRequest{PageSize: 2}, "b", "cd "},
		{&spexv1.ListInstancesRequest{PageSize: 10, Where: "seq > 1"}, "", "ab "},
		{&spexv1.ListInstancesRequest{PageSize: 3, Order: byTime}, "", "abd "},
	} {
		tt.req.Namespace = "default"
		resp, err := r.List(t.Context(), tt.req, tt.after, &spexv1.ReadInfo{})
		if err != nil {
			t.Errorf("%v: %v", tt.req, err)
			continue
		}
		got := ""
		for _, i := range resp.GetInstances() {
			got += i.GetId()
		}
		if got += " " + resp.GetNextPageToken(); got != tt.want {
			t.Errorf("%v after %q: %q, want %q", tt.req, tt.after, got, tt.want)
		}
	}
	if _, err := r.List(t.Context(), &spexv1.ListInstancesRequest{Namespace: "default", PageSize: 1, Where: "("}, "", &spexv1.ReadInfo{}); refusal.ReasonOf(err) != invalid {
		t.Errorf("an expression that is none: %v", err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := r.List(ended, &spexv1.ListInstancesRequest{Namespace: "default", PageSize: 1, Order: byTime}, "", &spexv1.ReadInfo{}); !errors.Is(err, query.ErrStopped) {
		t.Errorf("an order by time without time: %v", err)
	}
}

func TestMatchingInstances(t *testing.T) {
	r := newReader(t)
	resp, matched, err := r.Matching(t.Context(), &spexv1.DeleteMatchingRequest{Namespace: "default", Where: "seq == 1"}, "", 1000)
	if err != nil || len(matched) != 2 || resp.GetMatched() != 2 || resp.GetExamined() != 4 || resp.GetNextPageToken() != "" {
		t.Fatalf("got %v, %v, %v", resp, matched, err)
	}
	if d := DeleteUnmoved(matched[0]).GetDeleteInstance(); d.GetKey().GetId() != "c" || d.GetLastSeq() != 1 || d.GetIncarnation() == 0 {
		t.Errorf("the deletion does not name what was read: %v", d)
	}
}

func TestSortDeviations(t *testing.T) {
	var list []*spexv1.DeviationInfo
	for _, s := range []string{"1 b 1 x", "1 a 2 x", "1 a 1 y", "1 a 1 x", "2 z 9 z"} {
		d := &spexv1.DeviationInfo{Transition: &typesv1.Transition{}}
		if _, err := fmt.Sscan(s, &d.Count, &d.Spec, &d.SpecVersion, &d.Transition.Action); err != nil {
			t.Fatal(err)
		}
		list = append(list, d)
	}
	list = SelectDeviations(list, &spexv1.ListDeviationsRequest{Limit: 5})
	var got []string
	for _, d := range list {
		got = append(got, fmt.Sprint(d.GetCount(), " ", d.GetSpec(), " ", d.GetSpecVersion(), " ", d.GetTransition().GetAction()))
	}
	if want := "2 z 9 z, 1 a 1 x, 1 a 1 y, 1 a 2 x, 1 b 1 x"; strings.Join(got, ", ") != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

func TestOverflowAddsUpAndHidesNoCut(t *testing.T) {
	of := func(version, steps uint64) *spexv1.ListDeviationsResponse {
		return &spexv1.ListDeviationsResponse{Overflow: []*spexv1.DeviationOverflow{{Spec: "s", SpecVersion: version, Steps: steps, ForbiddenSteps: 1}}}
	}
	for _, cut := range []bool{false, true} {
		resp := &spexv1.ListDeviationsResponse{Truncated: cut}
		SetOverflow(resp, MergeOverflow([]*spexv1.ListDeviationsResponse{of(2, 5), nil, of(1, 3), of(2, 7)}))
		if o := resp.Overflow; len(o) != 2 || o[1].Steps != 12 || o[1].ForbiddenSteps != 2 || !resp.Truncated || resp.OnlyOverflow == cut {
			t.Errorf("cut %t: got %v", cut, resp)
		}
	}
}

// TestACutListKeepsTheLatestBug: among equally rare deviations, the limit drops harmless and old ones.
func TestACutListKeepsTheLatestBug(t *testing.T) {
	var list []*spexv1.DeviationInfo
	for i, c := range []string{conformance.Forbidden, conformance.Forbidden, conformance.New} {
		list = append(list, &spexv1.DeviationInfo{Spec: fmt.Sprint(i), Count: 1, Conformance: c, LastStoredTime: timestampOf(int64(i + 1))})
	}
	if got := SelectDeviations(list, &spexv1.ListDeviationsRequest{Limit: 1}); got[0] != list[1] {
		t.Errorf("got %v", got)
	}
}
