package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"github.com/grpc-ecosystem/grpc-gateway/v2/utilities"
	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/safetext"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// pieceBytes is the size of one message in the upload of a specification, pieceTransitions that
	// in the import of a model.
	pieceBytes       = 256 << 10
	pieceTransitions = 200

	typeJSON = "application/json"
	typeYAML = "application/yaml"
	typeText = "text/plain"

	// elixirPrefix is the prefix of module names in files of the Elixir library.
	elixirPrefix = "Elixir."
)

// isUpload reports whether the body of r is a specification or a model.
func isUpload(r *http.Request) bool {
	return r.Method == http.MethodPost && (strings.HasSuffix(r.URL.Path, "/specifications") || strings.HasSuffix(r.URL.Path, "/import"))
}

// queryKeys returns the parameters of the query. It refuses those that the call does not have.
func queryKeys(r *http.Request, known ...string) (url.Values, error) {
	values, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, invalid("the query is malformed: %v", err)
	}
	for key, v := range values {
		if !contains(known, key) {
			return nil, invalid("there is no parameter %q: GET /openapi.json lists the parameters of each call", key)
		}
		if len(v) != 1 {
			return nil, invalid("parameter %q is given %d times: give it once", key, len(v))
		}
	}
	return values, nil
}

func contains(list []string, s string) bool {
	for _, e := range list {
		if e == s {
			return true
		}
	}
	return false
}

// readVersion returns the version parameter, and 0 for the newest version.
func readVersion(values url.Values, key string) (uint64, error) {
	text := values.Get(key)
	if text == "" {
		return 0, nil
	}
	v, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0, invalid("%s %q: give a number", key, text)
	}
	return v, nil
}

// contentType returns the type of the body, without its parameters.
func contentType(r *http.Request) string {
	t, _, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if err != nil {
		return ""
	}
	return t
}

// applySpecification receives a specification as YAML. JSON works too, since it is also YAML.
func (a *API) applySpecification(ctx context.Context, w http.ResponseWriter, r *http.Request, params map[string]string) error {
	values, err := queryKeys(r, "deliberate", "without_rollout", "finish_after", "prune", "keep_instances", "refuse_if_unsafe")
	if err != nil {
		return err
	}
	options := new(spexv1.ApplyOptions)
	if err := runtime.PopulateQueryParameters(options, values, utilities.NewDoubleArray(nil)); err != nil {
		return invalid("%v", err)
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return invalid("the body cannot be read: %v", err)
	}
	s, err := compile.Parse("body", body)
	if err != nil {
		return invalid("%v", err)
	}
	data, err := proto.MarshalOptions{Deterministic: true}.Marshal(s.Request())
	if err != nil {
		return err
	}
	stream, err := a.specs.ApplySpecification(ctx)
	if err != nil {
		return err
	}
	for piece := (&spexv1.ApplySpecificationRequest{Namespace: params["namespace"], Options: options}); len(data) > 0; piece = new(spexv1.ApplySpecificationRequest) {
		n := min(len(data), pieceBytes)
		piece.Data, data = data[:n], data[n:]
		if err := stream.Send(piece); errors.Is(err, io.EOF) {
			break // the server has answered already
		} else if err != nil {
			return err
		}
	}
	answer, err := stream.CloseAndRecv()
	if err != nil {
		return err
	}
	return writeMessage(w, answer)
}

// getSpecification sends a specification as YAML if the Accept header prefers YAML, otherwise as
// JSON.
func (a *API) getSpecification(ctx context.Context, w http.ResponseWriter, r *http.Request, params map[string]string) error {
	values, err := queryKeys(r, "version")
	if err != nil {
		return err
	}
	version, err := readVersion(values, "version")
	if err != nil {
		return err
	}
	stream, err := a.specs.GetSpecification(ctx, &spexv1.GetSpecificationRequest{Namespace: params["namespace"], Name: params["name"], Version: version})
	if err != nil {
		return err
	}
	var data []byte
	for {
		piece, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		version = max(version, piece.GetVersion())
		data = append(data, piece.GetData()...)
	}
	m := new(typesv1.Specification)
	if err := proto.Unmarshal(data, m); err != nil {
		return fmt.Errorf("decode the specification: %w", err)
	}
	s, err := spec.FromProto(m)
	if err != nil {
		return fmt.Errorf("read the specification: %w", err)
	}
	text, err := s.YAML()
	if err != nil {
		return err
	}
	as := typeYAML
	if !prefersText(w, r, typeYAML, "application/x-yaml", "text/yaml") {
		as = typeJSON
		if text, err = jsonOfYAML(text); err != nil {
			return err
		}
	}
	w.Header().Set("Spex-Specification-Version", strconv.FormatUint(version, 10))
	writeBody(w, as, text)
	return nil
}

// jsonOfYAML converts YAML that Spex wrote into JSON, for clients that cannot read YAML.
func jsonOfYAML(text []byte) ([]byte, error) {
	var v any
	if err := yaml.Unmarshal(text, &v); err != nil {
		return nil, fmt.Errorf("convert the specification from YAML to JSON: %w", err)
	}
	out, err := json.Marshal(v)
	return append(safetext.JSON(out), '\n'), err
}

// getModel sends a whole model in one answer.
func (a *API) getModel(ctx context.Context, w http.ResponseWriter, r *http.Request, params map[string]string) error {
	values, err := queryKeys(r, "spec_version", "series")
	if err != nil {
		return err
	}
	version, err := readVersion(values, "spec_version")
	if err != nil {
		return err
	}
	series, err := strconv.ParseBool(cmp.Or(values.Get("series"), "false"))
	if err != nil {
		return invalid("series %q: give true or false", values.Get("series"))
	}
	stream, err := a.models.GetModel(ctx, &spexv1.GetModelRequest{Namespace: params["namespace"], Spec: params["spec"], SpecVersion: version, Series: series})
	if err != nil {
		return err
	}
	whole := new(spexv1.GetModelResponse)
	for {
		piece, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		proto.Merge(whole, piece)
	}
	if !prefersText(w, r, typeText) {
		return writeMessage(w, whole)
	}
	// A .spex file cannot express that transitions are missing. It cannot express that there is no
	// model either: a file without transitions describes an existing model that has none.
	if failures := whole.GetFailures(); len(failures) > 0 {
		return statusError(http.StatusServiceUnavailable, typesv1.Reason_REASON_UNAVAILABLE, "shard %d did not send what it has learned: try again, or accept %s, which names the missing shards", failures[0].GetShard(), typeJSON)
	}
	if whole.GetInfo().GetMode() == typesv1.ModelMode_MODEL_MODE_ABSENT {
		return statusError(http.StatusNotFound, typesv1.Reason_REASON_IMPL_MODEL_NOT_FOUND, "the specification %q has no model yet: import one", params["spec"])
	}
	f := model.File{Spec: params["spec"], Learning: whole.GetInfo().GetMode() == typesv1.ModelMode_MODEL_MODE_LEARNING}
	for _, t := range whole.GetTransitions() {
		f.Transitions = append(f.Transitions, model.Transition{From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo()})
	}
	var text bytes.Buffer
	if err := model.Encode(&text, &f); err != nil {
		return statusError(http.StatusNotAcceptable, typesv1.Reason_REASON_INVALID_ARGUMENT, "%v; or accept %s", err, typeJSON)
	}
	writeBody(w, typeText+"; charset=utf-8", text.Bytes())
	return nil
}

// importModel receives a model as a .spex file, or as the JSON of an ImportModelRequest. A file
// with "Learning mode: false" also seals the model, as on the command line: from then on, a
// transition that the model lacks is a deviation, and gets a verdict. JSON only imports, and does
// not seal.
func (a *API) importModel(ctx context.Context, w http.ResponseWriter, r *http.Request, params map[string]string) error {
	first, err := readModel(r, params["spec"])
	if err != nil {
		return err
	}
	closed := contentType(r) != typeJSON && !first.GetLearning()
	first.Namespace, first.Spec = params["namespace"], params["spec"]
	stream, err := a.models.ImportModel(ctx)
	if err != nil {
		return err
	}
	rest := first.Transitions
	for piece := first; piece == first || len(rest) > 0; piece = new(spexv1.ImportModelRequest) {
		n := min(len(rest), pieceTransitions)
		piece.Transitions, rest = rest[:n], rest[n:]
		if err := stream.Send(piece); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return err
		}
	}
	answer, err := stream.CloseAndRecv()
	if err != nil {
		return err
	}
	if closed && answer.GetModel().GetMode() == typesv1.ModelMode_MODEL_MODE_LEARNING {
		sealed, err := a.models.SealModel(ctx, &spexv1.SealModelRequest{Namespace: params["namespace"], Spec: params["spec"], Forbidden: first.Forbidden})
		if err != nil {
			return a.halfDone(err, "the transitions are imported, but sealing the model failed")
		}
		answer.Model, answer.CatalogIndex = sealed.GetModel(), sealed.GetCatalogIndex()
	}
	return writeMessage(w, answer)
}

func readModel(r *http.Request, name string) (*spexv1.ImportModelRequest, error) {
	req := new(spexv1.ImportModelRequest)
	if contentType(r) == typeJSON {
		if _, err := queryKeys(r); err != nil {
			return nil, err
		}
		if err := (jsonLines{}).NewDecoder(r.Body).Decode(req); err != nil {
			return nil, invalid("%v", err)
		}
		return req, nil
	}
	values, err := queryKeys(r, "mode", "owner", "reason")
	if err != nil {
		return nil, err
	}
	if text := values.Get("mode"); text != "" {
		mode, ok := spexv1.ImportMode_value[text]
		if !ok {
			return nil, invalid("mode %q: give %s or %s", text, spexv1.ImportMode_IMPORT_MODE_MERGE, spexv1.ImportMode_IMPORT_MODE_REPLACE)
		}
		req.Mode = spexv1.ImportMode(mode)
	}
	// As on the command line, transitions that the specification forbids are imported only if the
	// query names an owner.
	req.Forbidden = &spexv1.Forbidden{Action: spexv1.Forbidden_ACTION_REFUSE}
	if values.Has("owner") || values.Has("reason") {
		req.Forbidden = &spexv1.Forbidden{Action: spexv1.Forbidden_ACTION_ACCEPT, Owner: values.Get("owner"), Reason: values.Get("reason")}
	}
	f, err := model.Decode("body", r.Body)
	if err != nil {
		return nil, invalid("%v; for JSON, set Content-Type: %s", err, typeJSON)
	}
	if f.Spec != name && f.Spec != elixirPrefix+name {
		return nil, invalid("the file is a model of %q, but the path names %q: change the path, or the name in the first line of the file", f.Spec, name)
	}
	req.Learning = f.Learning
	for _, t := range f.Transitions {
		req.Transitions = append(req.Transitions, &typesv1.Transition{From: t.From, Action: t.Action, To: t.To})
	}
	return req, nil
}

func writeMessage(w http.ResponseWriter, m proto.Message) error {
	body, err := jsonLines{}.Marshal(m)
	if err != nil {
		return err
	}
	writeBody(w, typeJSON, body)
	return nil
}

func writeBody(w http.ResponseWriter, contentType string, body []byte) {
	w.Header().Set("Content-Type", contentType)
	_, _ = w.Write(body)
}
