package api

import (
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestPagesInTheOrderOfTime(t *testing.T) {
	r := newReader(t)
	r.Budget = 1
	req := &spexv1.ListInstancesRequest{Namespace: "default", PageSize: 10, Order: spexv1.InstanceOrder_INSTANCE_ORDER_UPDATED, Paged: true, Where: "seq == 1"}
	var pages []string
	for after, more := "", true; more; more = after != "" {
		resp, err := r.List(t.Context(), req, after, &spexv1.ReadInfo{})
		if after = resp.GetNextPageToken(); err != nil || (after == "") != (resp.GetReachedTime() == nil) {
			t.Fatalf("%v, %v", resp, err)
		}
		page := ""
		for _, in := range resp.GetInstances() {
			page += in.GetId()
		}
		pages = append(pages, page)
	}
	if got := strings.Join(pages, ","); got != ",,d,c" {
		t.Errorf("the pages are %q", got)
	}
	if _, err := r.List(t.Context(), req, "a", &spexv1.ReadInfo{}); refusal.ReasonOf(err) != invalid {
		t.Errorf("the token of a list by id: %v", err)
	}
}

func FuzzPlace(f *testing.F) {
	for _, seed := range []string{"", "1", "1 ", " a", "-z a b", "1 \xff", FormatPlace(fsm.Place{At: time.Unix(1e9, 1), ID: "世"})} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		at, err := ParsePlace(text)
		if again, failed := ParsePlace(FormatPlace(at)); failed != nil || again != at || err == nil && (at.ID == "") != (text == "") {
			t.Errorf("%q is %v, %v, and then %v, %v", text, at, err, again, failed)
		}
	})
}

func TestCounts(t *testing.T) {
	r := newReader(t)
	count := func() *spexv1.CountInstancesResponse {
		resp, err := r.Count(&spexv1.CountInstancesRequest{Namespace: "default"}, &spexv1.ReadInfo{})
		if err != nil {
			t.Fatal(err)
		}
		return resp
	}
	other := &spexv1.CountInstancesResponse{States: []*spexv1.StateCount{
		{Spec: "loop", SpecVersion: 2, State: "s", Instances: 1, OffModel: 1, Deviating: 1},
		{Spec: "loop", SpecVersion: 1, Other: true, Instances: 5},
		{Spec: "loop", SpecVersion: 1, State: "s", Instances: 2, OffModel: 1, Overdue: 2, Deviating: 2},
	}}
	want := &spexv1.CountInstancesResponse{Instances: 12, OffModel: 2, Overdue: 2, Deviating: 3, Truncated: true, Reads: []*spexv1.ReadInfo{{}}, States: []*spexv1.StateCount{
		{Spec: "loop", SpecVersion: 1, State: "s", Instances: 6, OffModel: 1, Overdue: 2, Deviating: 2},
		{Spec: "loop", SpecVersion: 1, Other: true, Instances: 5},
	}}
	if got := MergeCounts([]*spexv1.CountInstancesResponse{other, count()}, 2); !proto.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if r.Specs = []string{"another"}; len(count().GetStates()) > 0 {
		t.Errorf("a caller who may not read the specification gets %v", count())
	}
}

// failingStore fails all reads once broken is set.
type failingStore struct {
	kv.Store
	broken bool
}

var errDisk = errors.New("the disk is broken")

func (s *failingStore) Get(keys [][]byte, found func(int, []byte)) error {
	if s.broken {
		return errDisk
	}
	return s.Store.Get(keys, found)
}

func (s *failingStore) Scan(from, to []byte, backward bool, visit func(key, value []byte) bool) error {
	if s.broken {
		return errDisk
	}
	return s.Store.Scan(from, to, backward, visit)
}

// TestAFailedReadNeverMeansAbsent: each read that meets a broken store has its caller ask another replica.
func TestAFailedReadNeverMeansAbsent(t *testing.T) {
	list := func(req *spexv1.ListInstancesRequest) func(*Reader) (proto.Message, error) {
		req.Namespace, req.PageSize = "default", 10
		return func(r *Reader) (proto.Message, error) { return r.List(t.Context(), req, "", &spexv1.ReadInfo{}) }
	}
	for name, read := range map[string]func(*Reader) (proto.Message, error){
		"an instance": func(r *Reader) (proto.Message, error) {
			return r.Instance(&spexv1.GetInstanceRequest{Namespace: "default", Id: "a"}, &spexv1.ReadInfo{})
		},
		"a history": func(r *Reader) (proto.Message, error) {
			return r.History(&spexv1.GetHistoryRequest{Namespace: "default", Id: "a", PageSize: 10}, &spexv1.ReadInfo{}, plainTokens{})
		},
		"a list":        list(&spexv1.ListInstancesRequest{}),
		"stuck ones":    list(&spexv1.ListInstancesRequest{StuckNanos: 1}),
		"the latest":    list(&spexv1.ListInstancesRequest{Order: spexv1.InstanceOrder_INSTANCE_ORDER_UPDATED}),
		"pages by time": list(&spexv1.ListInstancesRequest{Order: spexv1.InstanceOrder_INSTANCE_ORDER_CREATED, Paged: true}),
		"a deletion": func(r *Reader) (proto.Message, error) {
			resp, _, err := r.Matching(t.Context(), &spexv1.DeleteMatchingRequest{Namespace: "default", Where: "true"}, "", 10)
			return resp, err
		},
	} {
		store := &failingStore{Store: kv.NewMemory()}
		open := func() *fsm.Shard {
			machine, err := fsm.OpenShard(store, 0)
			if err != nil {
				t.Fatal(err)
			}
			return machine
		}
		r := newReaderOn(t, open())
		if _, err := r.Machine.Checkpoint(); err != nil {
			t.Fatal(err)
		}
		r.Machine = open() // with an empty cache
		if _, err := read(r); err != nil {
			t.Fatalf("%s, while the store works: %v", name, err)
		}
		store.broken = true
		resp, err := read(r)
		if e := ErrorOf(err); e == nil || e.Reason != typesv1.Reason_REASON_UNAVAILABLE || !RetryElsewhere(e) || !strings.Contains(e.Message, errDisk.Error()) {
			t.Errorf("%s: %v, %v", name, resp, err)
		}
		if resp, err := r.Count(&spexv1.CountInstancesRequest{Namespace: "default"}, &spexv1.ReadInfo{}); refusal.ReasonOf(err) != typesv1.Reason_REASON_UNAVAILABLE {
			t.Errorf("counts after %s: %v, %v", name, resp, err)
		}
	}
}
