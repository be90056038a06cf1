package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// unreadableCounter is a Config.Conn whose server counts the steps that this front refuses.
type unreadableCounter interface {
	CountUnreadable(ctx context.Context, steps []*spexv1.TransitionRequest)
}

// countUnreadable counts the steps or the beginning in a body or a line that cannot be decoded. path has the parameters of the route.
func (a *API) countUnreadable(r *http.Request, path map[string]string, data []byte) {
	counter, counts := a.cfg.Conn.(unreadableCounter)
	if !counts {
		return
	}
	type names struct{ Namespace, Spec, ID string }
	var body struct {
		names
		Transitions []names
	}
	_ = json.Unmarshal(data, &body) // it fills in what it can read, and the rest counts for the default namespace
	if len(body.Transitions) == 0 {
		body.Transitions = []names{body.names}
	}
	var steps []*spexv1.TransitionRequest
	for _, n := range body.Transitions {
		steps = append(steps, &spexv1.TransitionRequest{Namespace: cmp.Or(path["namespace"], n.Namespace), Spec: n.Spec, Id: cmp.Or(path["id"], n.ID)})
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	if ctx, err := runtime.AnnotateContext(ctx, a.mux, r, spexv1.InstanceService_Transition_FullMethodName); err == nil {
		counter.CountUnreadable(ctx, steps)
	}
}

// reportsSteps reports whether a request has steps or a beginning.
func reportsSteps(req any) bool {
	switch req.(type) {
	case *spexv1.InitInstanceRequest, *spexv1.TransitionRequest:
		return true
	}
	return false
}
