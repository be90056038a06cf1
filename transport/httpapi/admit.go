package httpapi

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"sync"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
)

// smallBody is the size up to which a body is decoded before its caller is known. That costs little, and the usual step is
// authenticated only once.
const smallBody = 4 << 10

// guardBody refuses an unknown caller before its body is read, holds room for the body, and has the elements of a body in
// JSON counted.
func (a *API) guardBody(next runtime.HandlerFunc) runtime.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request, params map[string]string) {
		body, bounded := r.Context().Value(boundedKey{}).(*boundedBody)
		small := r.ContentLength >= 0 && r.ContentLength <= smallBody && !isUpload(r)
		if !bounded || small {
			next(w, r, params)
			return
		}
		method := methodOf(r)
		// The room is held until the handler returns, also if the client has left.
		held, release := context.WithCancel(context.WithoutCancel(r.Context()))
		defer release()
		err := a.admitRequest(r, method)
		if err == nil {
			err = a.takeRoom(held, r, body)
		}
		if err != nil {
			// Many clients read no answer until they have sent all. A client that expects "100 Continue" has sent nothing.
			if r.Header.Get("Expect") == "" {
				_, _ = io.Copy(io.Discard, body)
			}
			a.writeError(w, r, err)
			return
		}
		isJSONModel := strings.HasSuffix(r.URL.Path, "/import") && contentType(r) == typeJSON
		if !isUpload(r) || isJSONModel {
			body.elements = &elementCounter{method: method}
		}
		next(w, r, params)
	}
}

// admitRequest is admit for the caller of a request.
func (a *API) admitRequest(r *http.Request, method string) error {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	ctx, err := runtime.AnnotateContext(ctx, a.mux, r, method)
	if err != nil {
		return err
	}
	return a.cfg.Conn.Admit(ctx, method)
}

// methodOf returns the gRPC method of a request that the mux has routed.
func methodOf(r *http.Request) string {
	pattern, _ := runtime.HTTPPattern(r.Context())
	return routeMethods()[r.Method+" "+strings.ReplaceAll(pattern.String(), "=*", "")]
}

// routeMethods has the gRPC method of each route, such as "POST /v1/transitions:batch", from the description of the API.
var routeMethods = sync.OnceValue(func() map[string]string {
	var doc map[string]any
	_ = json.Unmarshal(openAPI(), &doc) // never fails: openAPI has encoded it
	methods := map[string]string{}
	eachOperation(doc, func(path, method string, operation map[string]any) {
		id, _ := operation["operationId"].(string)
		methods[strings.ToUpper(method)+" "+path] = "/spex.v1." + strings.Replace(id, "_", "/", 1)
	})
	return methods
})
