package httpapi

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strconv"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
)

// checkDryRun refuses a call that reads only its body, if only its query asks for a dry run. It would be carried out.
func (a *API) checkDryRun(next runtime.HandlerFunc) runtime.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request, params map[string]string) {
		ignoresQuery := r.URL.RawQuery != "" && r.Method != http.MethodGet && r.Method != http.MethodDelete && !isUpload(r)
		if ignoresQuery && dryRunInQuery(r) && !dryRunInBody(r) {
			a.writeError(w, r, invalid(`nothing was done, since this call ignores its query: if it has a dry run, put "dry_run": true into the body`))
			return
		}
		next(w, r, params)
	}
}

// dryRunInQuery reports whether the query has dry_run with any value but false.
func dryRunInQuery(r *http.Request) bool {
	query := r.URL.Query()
	return slices.ContainsFunc(slices.Concat(query["dry_run"], query["dryRun"]), func(text string) bool {
		on, err := strconv.ParseBool(text)
		return on || err != nil
	})
}

// dryRunInBody reports whether the body can be read and asks for a dry run. The body can be read again afterwards.
func dryRunInBody(r *http.Request) bool {
	if r.URL.Path == streamPath { // it has no dry run, and its body has no bound
		return false
	}
	data, err := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(data))
	var fields map[string]json.RawMessage
	return err == nil && json.Unmarshal(data, &fields) == nil && (string(fields["dry_run"]) == "true" || string(fields["dryRun"]) == "true")
}
