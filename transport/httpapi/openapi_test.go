package httpapi_test

import (
	"encoding/json"
	"reflect"
	"sort"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/transport"
	"github.com/spexio/spex/transport/httpapi"
)

// openAPI reads the description.
func openAPI(t *testing.T, h *harness) map[string]any {
	t.Helper()
	a := h.do("GET", "/openapi.json", "")
	var doc map[string]any
	if err := json.Unmarshal(a.body, &doc); err != nil || a.status != 200 || a.header.Get("Content-Type") != "application/json" {
		t.Fatalf("%d %v: %v", a.status, a.header, err)
	}
	return doc
}

// TestDescriptionHasEveryCall: every call has a path, or is listed here with the reason why not.
func TestDescriptionHasEveryCall(t *testing.T) {
	h := start(t, newFake(), transport.APIOptions{}, httpapi.Config{})
	doc := openAPI(t, h)
	found := map[string]bool{}
	for path, methods := range doc["paths"].(map[string]any) {
		for method, v := range methods.(map[string]any) {
			operation := v.(map[string]any)
			id := strings.TrimSuffix(operation["operationId"].(string), "2")
			found[id] = true
			if operation["responses"].(map[string]any)["default"] == nil {
				t.Errorf("%s %s says nothing of errors", method, path)
			}
			// Each parameter of the path is described.
			for _, part := range strings.Split(path, "/") {
				name, ok := strings.CutPrefix(part, "{")
				if ok && !hasParameter(operation, strings.TrimSuffix(name, "}")) {
					t.Errorf("%s %s does not describe %s", method, path, part)
				}
			}
		}
	}
	eachMethod(func(service, method string) {
		if !found[service+"_"+method] {
			t.Errorf("%s/%s has no path: add it to proto/gateway.yaml, or a handler and openapi.json", service, method)
		}
	})
	tags := doc["tags"].([]any)
	if len(tags) != len(services) {
		t.Errorf("%d services are described, there are %d: %v", len(tags), len(services), tags)
	}
}

func hasParameter(operation map[string]any, name string) bool {
	parameters, _ := operation["parameters"].([]any)
	for _, p := range parameters {
		if m := p.(map[string]any); m["name"] == name && m["in"] == "path" {
			return true
		}
	}
	return false
}

// TestDescriptionRefersToWhatItHas: a reference in the handwritten part may become stale.
func TestDescriptionRefersToWhatItHas(t *testing.T) {
	h := start(t, newFake(), transport.APIOptions{}, httpapi.Config{})
	doc := openAPI(t, h)
	definitions := doc["definitions"].(map[string]any)
	refs := 0
	var walk func(v any)
	walk = func(v any) {
		switch v := v.(type) {
		case map[string]any:
			if ref, ok := v["$ref"].(string); ok {
				refs++
				if definitions[strings.TrimPrefix(ref, "#/definitions/")] == nil {
					t.Errorf("%s does not exist", ref)
				}
			}
			for _, e := range v {
				walk(e)
			}
		case []any:
			for _, e := range v {
				walk(e)
			}
		}
	}
	walk(doc)
	if refs < 50 {
		t.Errorf("only %d references", refs)
	}
	// Messages that are described by hand have the fields of the schema.
	for _, m := range []protoreflect.ProtoMessage{&spexv1.ApplySpecificationResponse{}, &spexv1.ImportModelResponse{}} {
		d := m.ProtoReflect().Descriptor()
		var want, have []string
		for i := range d.Fields().Len() {
			want = append(want, string(d.Fields().Get(i).Name()))
		}
		properties := definitions[string(d.FullName())].(map[string]any)["properties"].(map[string]any)
		for name := range properties {
			have = append(have, name)
		}
		sort.Strings(want)
		sort.Strings(have)
		if strings.Join(want, " ") != strings.Join(have, " ") {
			t.Errorf("openapi.json gives %s the fields %v, the schema %v", d.FullName(), have, want)
		}
	}
}

// TestBothVersionsDescribeTheSame: the description in OpenAPI 3 is stale until make generate has run.
func TestBothVersionsDescribeTheSame(t *testing.T) {
	type schemas map[string]struct {
		Properties map[string]struct{}
		Enum       []string
	}
	var v2, v3 struct {
		OpenAPI     string
		Paths       map[string]map[string]struct{ OperationID string }
		Definitions schemas
		Security    []map[string][]string
		Components  struct {
			Schemas         schemas
			SecuritySchemes map[string]struct{ Type, Scheme string }
		}
	}
	h := start(t, newFake(), transport.APIOptions{}, httpapi.Config{})
	for path, doc := range map[string]any{"/openapi.json": &v2, "/openapi3.json": &v3} {
		a := h.do("GET", path, "")
		if err := json.Unmarshal(a.body, doc); err != nil || a.header.Get("Content-Type") != "application/json" {
			t.Fatalf("%s: %d %v: %v", path, a.status, a.header, err)
		}
	}
	if !reflect.DeepEqual(v2.Paths, v3.Paths) || !reflect.DeepEqual(v2.Definitions, v3.Components.Schemas) {
		t.Error("the two descriptions have other calls or fields: run make generate")
	}
	bearer := v3.Components.SecuritySchemes["bearer"]
	if !strings.HasPrefix(v3.OpenAPI, "3.") || bearer.Type != "http" || bearer.Scheme != "bearer" || len(v3.Security) == 0 || v3.Security[0]["bearer"] == nil {
		t.Errorf("version %q, scheme %+v, required %v", v3.OpenAPI, bearer, v3.Security)
	}
}

// TestNullsAreDescribed: a client that checks responses must expect each null that a message can have.
func TestNullsAreDescribed(t *testing.T) {
	var doc struct {
		Components struct {
			Schemas map[string]struct {
				Properties map[string]struct{ Nullable bool }
			}
		}
	}
	h := start(t, newFake(), transport.APIOptions{}, httpapi.Config{})
	if err := json.Unmarshal(h.do("GET", "/openapi3.json", "").body, &doc); err != nil {
		t.Fatal(err)
	}
	nulls := 0
	for name, schema := range doc.Components.Schemas {
		message, err := protoregistry.GlobalTypes.FindMessageByName(protoreflect.FullName(name))
		if err != nil {
			continue // an enumeration, or only the body of a request
		}
		var fields map[string]any
		if err := json.Unmarshal([]byte(protojson.MarshalOptions{UseProtoNames: true, EmitUnpopulated: true}.Format(message.New().Interface())), &fields); err != nil {
			t.Fatal(err)
		}
		for field, value := range fields {
			if value != nil {
				continue
			}
			if nulls++; !schema.Properties[field].Nullable {
				t.Errorf("%s.%s can be null, and the description does not say so", name, field)
			}
		}
	}
	if nulls < 20 {
		t.Errorf("only %d fields can be null", nulls)
	}
}
