package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/spexio/spex/internal/spec"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// spexGRPC sends steps as a program with generated stubs does. The Go client only prepares and cleans up.
type spexGRPC struct {
	*spex
	servers   *grpcCaller
	namespace string
}

// Close closes the connections.
func (s *spexGRPC) Close() error { return errors.Join(s.servers.close(), s.spex.Close()) }

func (s *spexGRPC) begin(ctx context.Context, id string) error {
	req := &spexv1.InitInstanceRequest{Namespace: s.namespace, Spec: s.workload.specName(), Id: id, Meta: s.workload.meta(), RequestId: newRequestID(), MinCatalogIndex: s.catalogIndex}
	return s.servers.call(ctx, spexv1.InstanceService_InitInstance_FullMethodName, req, new(spexv1.StepResponse))
}

func (s *spexGRPC) step(ctx context.Context, id string, t spec.Transition) error {
	return s.servers.call(ctx, spexv1.InstanceService_Transition_FullMethodName, s.request(step{id: id, Transition: t}), new(spexv1.StepResponse))
}

func (s *spexGRPC) batch(ctx context.Context, steps []step) (acknowledged int64, err error) {
	req := &spexv1.TransitionBatchRequest{Transitions: make([]*spexv1.TransitionRequest, len(steps))}
	for i, st := range steps {
		req.Transitions[i] = s.request(st)
	}
	var resp spexv1.TransitionBatchResponse
	if err := s.servers.call(ctx, spexv1.InstanceService_TransitionBatch_FullMethodName, req, &resp); err != nil {
		return 0, err
	}
	return countResults(resp.GetResults())
}

func (s *spexGRPC) request(st step) *spexv1.TransitionRequest {
	r := s.spex.request(st)
	r.Namespace, r.RequestId = s.namespace, newRequestID()
	return r
}

// spexHTTP sends steps as JSON. The Go client only prepares and cleans up. The names in a step are those of
// bench, and need no escaping.
type spexHTTP struct {
	*spex
	servers   *httpCaller
	namespace string
}

// Close closes the connections.
func (s *spexHTTP) Close() error {
	s.servers.close()
	return s.spex.Close()
}

func (s *spexHTTP) instances() string {
	return "/v1/namespaces/" + url.PathEscape(s.namespace) + "/instances"
}

func (s *spexHTTP) begin(ctx context.Context, id string) error {
	body, err := json.Marshal(map[string]any{
		"spec": s.workload.specName(), "id": id, "meta": s.workload.meta(), "request_id": newRequestID(), "min_catalog_index": s.catalogIndex,
	})
	if err != nil {
		return err
	}
	return s.servers.post(ctx, s.instances(), body, nil)
}

func (s *spexHTTP) step(ctx context.Context, id string, t spec.Transition) error {
	body := fmt.Appendf(nil, `{"action":"%s","to_state":"%s","request_id":"%s"%s}`, t.Action, t.To, newRequestID(), s.workload.dataJSON())
	return s.servers.post(ctx, s.instances()+"/"+id+"/transitions", body, nil)
}

func (s *spexHTTP) batch(ctx context.Context, steps []step) (acknowledged int64, err error) {
	body := jsonList("transitions", steps, func(body []byte, st step) []byte {
		body = fmt.Appendf(body, `{"namespace":%q,"id":"%s","action":"%s","to_state":"%s","request_id":"%s"%s`, s.namespace, st.id, st.Action, st.To, newRequestID(), s.workload.dataJSON())
		if st.begins() {
			meta, _ := json.Marshal(s.workload.meta()) // never fails
			body = fmt.Appendf(body, `,"begins":true,"spec":"%s","meta":%s,"min_catalog_index":%d`, s.workload.specName(), meta, s.catalogIndex)
		}
		return append(body, '}')
	})
	err = s.servers.post(ctx, "/v1/transitions:batch", body, func(response []byte) (err error) {
		acknowledged, err = countJSONResults(response, len(steps))
		return err
	})
	return acknowledged, err
}

// countJSONResults is countResults for the JSON of a response. It decodes it only if a step has failed:
// that takes about as much processor time as the servers need for the steps.
func countJSONResults(response []byte, sent int) (acknowledged int64, err error) {
	if bytes.Count(response, []byte(`"response":`)) == sent {
		return int64(sent), nil
	}
	var resp spexv1.TransitionBatchResponse
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(response, &resp); err != nil {
		return 0, fmt.Errorf("the response to a batch: %w", err)
	}
	return countResults(resp.GetResults())
}
