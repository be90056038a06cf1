package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"github.com/tidwall/gjson"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/node/batch"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/wire/requestjson"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// transitionBatch differs from the generated handler in that a step which cannot be decoded fails like any other bad step.
func (a *API) transitionBatch(ctx context.Context, w http.ResponseWriter, r *http.Request, params map[string]string) error {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
			a.countUnreadable(r, params, body)
		}
		return status.Error(codes.InvalidArgument, err.Error())
	}
	req, steps, err := decodeBatch(body)
	if err != nil {
		a.countUnreadable(r, params, body)
		return invalid("%v", err)
	}
	var refused []*spexv1.TransitionRequest
	readable := batch.Sift(steps,
		func(s *batch.Step) *typesv1.ErrorDetail { return s.Err },
		func(out []*batch.Step) { refused = batch.Requests(out) })
	req.Transitions = batch.Requests(readable)
	resp, err := a.instances.TransitionBatch(ctx, req)
	if err != nil {
		return err
	}
	if len(refused) > 0 {
		a.cfg.Conn.CountUnreadable(ctx, refused)
	}
	resp.Results = allResults(steps, resp.Results)
	ctx = runtime.NewServerMetadataContext(ctx, runtime.ServerMetadata{})
	runtime.ForwardResponseMessage(ctx, a.mux, jsonLines{}, w, r, resp)
	return nil
}

// allResults adds the refused steps to the results of the others, and names its index in each error.
func allResults(steps []*batch.Step, results []*spexv1.TransitionResult) []*spexv1.TransitionResult {
	for i, s := range steps {
		if s.Err != nil {
			results = slices.Insert(results, i, &spexv1.TransitionResult{RequestId: s.Request.GetRequestId()})
		}
		if failure := cmp.Or(s.Err, results[i].GetError()); failure != nil {
			failure = proto.CloneOf(failure) // steps may share an error
			failure.Message = fmt.Sprintf("transitions[%d]: %s", i, failure.Message)
			results[i].Outcome = &spexv1.TransitionResult_Error{Error: failure}
		}
	}
	return results
}

// decodeBatch returns a batch and its steps, of which the unreadable ones have an error.
func decodeBatch(body []byte) (*spexv1.TransitionBatchRequest, []*batch.Step, error) {
	req := &spexv1.TransitionBatchRequest{}
	err := oneDocument{}.decode(body, req)
	if err == nil || err == io.EOF {
		return req, batch.Of(req.Transitions...), nil
	}
	if !json.Valid(body) {
		return nil, nil, err
	}
	list := gjson.GetBytes(body, "transitions")
	if !list.IsArray() {
		return nil, nil, err
	}
	withoutSteps := slices.Concat(body[:list.Index], []byte("[]"), body[list.Index+len(list.Raw):])
	if err := (oneDocument{}).decode(withoutSteps, req); err != nil {
		return nil, nil, err
	}
	texts := list.Array()
	if len(texts) > spec.MaxBatch {
		return nil, nil, err
	}
	var steps []*batch.Step
	for _, text := range texts {
		steps = append(steps, decodeStep(text))
	}
	return req, steps, nil
}

// decodeStep returns a step. If it cannot be decoded, it has an error, and only the names that could be read.
func decodeStep(text gjson.Result) *batch.Step {
	step := &batch.Step{Request: &spexv1.TransitionRequest{}}
	if err := (oneDocument{}).decode([]byte(text.Raw), step.Request); err != nil {
		step.Request = requestjson.Salvage(text)
		step.Err = &typesv1.ErrorDetail{Reason: typesv1.Reason_REASON_INVALID_ARGUMENT, Message: string([]rune(err.Error())), NotApplied: true}
	}
	step.Request.Namespace = cmp.Or(step.Request.Namespace, api.DefaultNamespace)
	return step
}
