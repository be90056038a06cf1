package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"github.com/tidwall/gjson"

	"github.com/spexio/spex/internal/wire/requestjson"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// countUnreadable counts the steps or the beginning in a body or a line that cannot be decoded. path has the parameters of the route.
func (a *API) countUnreadable(r *http.Request, path map[string]string, data []byte) {
	var texts []gjson.Result
	if json.Valid(data) {
		texts = []gjson.Result{gjson.ParseBytes(data)}
		if list := texts[0].Get("transitions").Array(); len(list) > 0 {
			texts = list
		}
	} else {
		texts = []gjson.Result{{}} // it counts for the default namespace
	}
	var steps []*spexv1.TransitionRequest
	for _, text := range texts {
		step := requestjson.Salvage(text)
		step.Namespace, step.Id = cmp.Or(path["namespace"], step.Namespace), cmp.Or(path["id"], step.Id)
		steps = append(steps, step)
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	if ctx, err := runtime.AnnotateContext(ctx, a.mux, r, spexv1.InstanceService_Transition_FullMethodName); err == nil {
		a.cfg.Conn.CountUnreadable(ctx, steps)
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
