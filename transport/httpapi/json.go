package httpapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"github.com/grpc-ecosystem/grpc-gateway/v2/utilities"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/spexio/spex/internal/auth/guard"
	"github.com/spexio/spex/internal/text/safetext"
	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/protocol"
	"github.com/spexio/spex/internal/wire/requestjson"
)

var (
	// Fields have the names of the schema. Empty fields are written too, so that programs need not
	// know defaults.
	jsonOut = protojson.MarshalOptions{UseProtoNames: true, EmitUnpopulated: true}
	// Unknown fields are errors, so that a misspelt field is not ignored.
	jsonIn = protojson.UnmarshalOptions{}
)

// jsonLines encodes messages as JSON, with one message on each line of a stream.
type jsonLines struct{}

func (jsonLines) pb() *runtime.JSONPb {
	return &runtime.JSONPb{MarshalOptions: jsonOut, UnmarshalOptions: jsonIn}
}

// Marshal returns JSON that is harmless on a terminal, since people read answers with curl.
func (m jsonLines) Marshal(v any) ([]byte, error) {
	if out := usualStepJSON(v); out != nil {
		return out, nil
	}
	out, err := m.pb().Marshal(v)
	return safetext.JSON(out), err
}

func (m jsonLines) Unmarshal(data []byte, v any) error { return m.pb().Unmarshal(data, v) }
func (m jsonLines) NewEncoder(w io.Writer) runtime.Encoder {
	return m.pb().NewEncoder(safetext.JSONWriter(w))
}
func (jsonLines) ContentType(any) string       { return "application/json" }
func (jsonLines) StreamContentType(any) string { return "application/x-ndjson" }
func (m jsonLines) NewDecoder(r io.Reader) runtime.Decoder {
	body, _ := r.(pathBody)
	return oneDocument{r, body.path, body.unreadable}
}
func (jsonLines) Delimiter() []byte { return []byte{'\n'} }

// pathBody is a body together with the parameters in the path of its request, which the gateway
// writes over the fields of the body.
type pathBody struct {
	io.ReadCloser
	path map[string]string
	// unreadable gets a body with steps that cannot be decoded.
	unreadable func(data []byte)
}

// oneDocument decodes a body with a single JSON document. An empty body leaves the message
// unchanged: the path may have all that is needed.
type oneDocument struct {
	r    io.Reader
	path map[string]string
	// unreadable may be nil.
	unreadable func(data []byte)
}

func (d oneDocument) Decode(v any) error {
	data, err := io.ReadAll(d.r)
	_, refused := errors.AsType[*http.MaxBytesError](err)
	if err == nil {
		err = d.decode(data, v)
		refused = err != nil && err != io.EOF
	}
	if refused && d.unreadable != nil && reportsSteps(v) {
		d.unreadable(data)
	}
	return err
}

func (d oneDocument) decode(data []byte, v any) error {
	if len(strings.TrimSpace(string(data))) == 0 {
		return io.EOF
	}
	m, ok := v.(proto.Message)
	if !ok {
		return fmt.Errorf("cannot read JSON into a %T", v)
	}
	// Unlike the decoder of a stream, this refuses anything after the document.
	if err := requestjson.Unmarshal(data, m); err != nil {
		return fmt.Errorf("the body is not a valid %s in JSON: %s", m.ProtoReflect().Descriptor().FullName(), requestjson.Explain(err, m))
	}
	fields := m.ProtoReflect().Descriptor().Fields()
	for name, inPath := range d.path {
		fd := fields.ByTextName(name)
		if fd == nil || !m.ProtoReflect().Has(fd) {
			continue
		}
		if inBody := m.ProtoReflect().Get(fd).String(); inBody != inPath {
			return fmt.Errorf("%s is %q in the path and %q in the body: leave it out of the body", name, inPath, inBody)
		}
	}
	return nil
}

// strictQuery is the gateway's parser of queries, but refuses unknown parameters, which the gateway
// ignores.
type strictQuery struct{ runtime.DefaultQueryParser }

// Parse fills msg from the query.
func (q strictQuery) Parse(msg proto.Message, values url.Values, filter *utilities.DoubleArray) error {
	fields := msg.ProtoReflect().Descriptor().Fields()
	for key, given := range values {
		name, _, _ := strings.Cut(key, ".")
		name, _, _ = strings.Cut(name, "[")
		fd := fields.ByTextName(name)
		if fd == nil {
			fd = fields.ByJSONName(name)
		}
		if fd == nil {
			return fmt.Errorf("there is no parameter %q: GET /openapi.json lists the parameters of each call", key)
		}
		if filter.HasCommonPrefix([]string{name}) {
			return fmt.Errorf("parameter %q is in the path already: leave it out of the query", key)
		}
		if err := checkEnum(key, fd.Enum(), given); err != nil {
			return err
		}
	}
	err := q.DefaultQueryParser.Parse(msg, values, filter)
	if _, is := errors.AsType[*time.ParseError](err); is {
		return fmt.Errorf("%w: %s; in a query, + is %%2B", err, requestjson.TimeHint)
	}
	return err
}

// checkEnum refuses an unknown name in a parameter of an enum type, and lists the valid names. It
// leaves numbers to the gateway, which checks them. enum is nil if the parameter has another type.
func checkEnum(key string, enum protoreflect.EnumDescriptor, given []string) error {
	if enum == nil {
		return nil
	}
	var names []string
	for i := range enum.Values().Len() {
		if v := enum.Values().Get(i); v.Number() != 0 {
			names = append(names, string(v.Name()))
		}
	}
	for _, value := range given {
		_, notNumber := strconv.Atoi(value)
		if notNumber != nil && enum.Values().ByName(protoreflect.Name(value)) == nil {
			return fmt.Errorf("parameter %q: %q is not a valid value: give one of %s", key, value, strings.Join(names, ", "))
		}
	}
	return nil
}

// passedOn are the headers that mean the same to gRPC: the trace context, what caused a step, and the caller's clock. The
// gateway itself passes Authorization on. Any other header stays behind: the gRPC server trusts what this
// front says about its callers, so no caller may write such metadata itself.
var passedOn = []string{"traceparent", "tracestate", "baggage", "spex-after", "spex-sent-at", "spex-deferrable"}

// metadataKey returns the gRPC metadata key of an HTTP header that is passed on.
func metadataKey(header string) (string, bool) {
	key := strings.ToLower(header)
	return key, slices.Contains(passedOn, key) && key != "baggage" // see callerOf
}

// callerOf describes the caller to the gRPC server of this process, and passes its baggage and its names on. gRPC takes only printable ASCII,
// and the gateway would drop the whole header for a tab, or for the member of another program.
func callerOf(_ context.Context, r *http.Request) metadata.MD {
	md := metadata.Pairs(callctx.AddressHeader, r.RemoteAddr, callctx.CertificateHeader, url.PathEscape(guard.CertificateName(r.TLS)))
	for _, line := range r.Header.Values("Baggage") {
		md.Append("baggage", notPrintable.ReplaceAllStringFunc(strings.ReplaceAll(line, "\t", " "), url.PathEscape))
	}
	for _, name := range []string{protocol.ServiceHeader, protocol.ReleaseHeader, protocol.ReplicaHeader, protocol.ProcessHeader} {
		if value := r.Header.Get(name); value != "" {
			md.Set(name, notPrintable.ReplaceAllStringFunc(value, url.PathEscape))
		}
	}
	return md
}

var notPrintable = regexp.MustCompile(`[^ -~]+`)

func noHeader(string) (string, bool) { return "", false }
