package ingest

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/source"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// typedCluster has a specification that may change, and refuses a request id that comes again with other data.
type typedCluster struct {
	// Cluster stands for the methods that no test calls.
	Cluster

	mu      sync.Mutex // guards the fields below
	kind    typesv1.DataType
	refusal error
	fetches int
	data    map[string]map[string]string
}

func (c *typedCluster) Version(context.Context) (*spexv1.GetVersionResponse, error) {
	return &spexv1.GetVersionResponse{ClusterId: "first"}, nil
}

func (c *typedCluster) set(kind typesv1.DataType, refusal error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.kind, c.refusal = kind, refusal
}

func (c *typedCluster) GetSpecification(context.Context, string, uint64) (*typesv1.Specification, uint64, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fetches++
	return &typesv1.Specification{Name: "job", Data: []*typesv1.DataField{{Name: "ttl", Type: c.kind}, {Name: "cost", Type: c.kind}}}, 1, c.refusal
}

func (c *typedCluster) TransitionBatch(_ context.Context, steps []*spexv1.TransitionRequest) (results []*spexv1.TransitionResult, _ error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range steps {
		result := &spexv1.TransitionResult{RequestId: s.RequestId}
		if before, known := c.data[s.RequestId]; known && !maps.Equal(before, s.Data) {
			result.Outcome = &spexv1.TransitionResult_Error{Error: &typesv1.ErrorDetail{Reason: typesv1.Reason_REASON_REQUEST_ID_REUSED}}
		} else {
			c.data[s.RequestId] = s.Data
			result.Outcome = &spexv1.TransitionResult_Response{Response: &spexv1.StepResponse{Duplicate: known}}
		}
		results = append(results, result)
	}
	return results, nil
}

// ingest runs a story, whose put reads the record of an event with a ttl.
func (c *typedCluster) ingest(t *testing.T, story func(put func(event int, ttl string))) (Counts, string) {
	m, err := mapping.Parse("m.yaml", []byte("name: m\nsource: {jsonl: {file: f}}\nsteps: [{spec: job, id: e.n, state: e.n, event_id: e.n, data: {ttl: e.ttl, cots: e.n}}]"))
	if err != nil {
		t.Fatal(err)
	}
	var log strings.Builder
	p, err := New(Options{Mapping: m, Cluster: c, Log: slog.New(slog.NewTextHandler(&log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	p.source = readFunc(func(ctx context.Context, s source.Sink) error {
		story(func(event int, ttl string) {
			if err := s.Put(ctx, source.Record{JSON: fmt.Sprintf(`{"n":%d,"ttl":%q}`, event, ttl)}); err != nil {
				t.Error(err)
			}
		})
		return nil
	})
	if err := p.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	return p.Counts(), log.String()
}

func TestValuesFollowTheSpecification(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &typedCluster{kind: typesv1.DataType_DATA_TYPE_TEXT, data: map[string]map[string]string{}}
		_, log := c.ingest(t, func(put func(int, string)) {
			put(1, "PT1M")
			c.set(typesv1.DataType_DATA_TYPE_DURATION, nil)
			time.Sleep(time.Minute)
			put(2, "PT1M")
			put(3, "PT1M")
			c.set(0, client.ErrUnavailable)
			time.Sleep(time.Minute)
			put(4, "PT1M")
		})
		if got := fmt.Sprintln(c.data["m:1"]["ttl"], c.data["m:2"]["ttl"], c.data["m:4"]["ttl"], c.fetches); got != "PT1M 1m0s 1m0s 3\n" || strings.Count(log, "cots") != 1 {
			t.Error(got, log)
		}
	})
}

func TestTokenThatMayNotReadIsNamed(t *testing.T) {
	c := &typedCluster{kind: typesv1.DataType_DATA_TYPE_DURATION, refusal: client.ErrPermissionDenied, data: map[string]map[string]string{}}
	_, log := c.ingest(t, func(put func(int, string)) { put(1, "PT1M") })
	if c.data["m:1"]["ttl"] != "PT1M" || !strings.Contains(log, "may not read the specification job") {
		t.Error(c.data, log)
	}
	if !strings.Contains(log, c.refusal.Error()) {
		t.Errorf("the log lacks the refusal, which has the remedy: %s", log)
	}
}

func TestEventsOfAnEarlierReleaseCountOnce(t *testing.T) {
	c := &typedCluster{kind: typesv1.DataType_DATA_TYPE_DURATION, data: map[string]map[string]string{
		"m:1": {"ttl": "PT1M", "cots": "1"}, "m:2": {"ttl": "PT1M", "cots": "2"},
	}}
	counts, log := c.ingest(t, func(put func(int, string)) {
		put(1, "PT1M")
		put(2, "PT2M") // another event with the same id
	})
	if counts.Effects[client.EffectAlreadyRead] != 1 || counts.Refused != 1 {
		t.Errorf("%+v\n%s", counts, log)
	}
}
