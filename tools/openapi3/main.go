// Command openapi3 writes the description of the HTTP API in OpenAPI 3.0.
//
//	buf build -o - | openapi3 GENERATED HANDWRITTEN OUTPUT
//
// GENERATED and HANDWRITTEN are the two parts of the description in OpenAPI 2.0. Standard input has
// the descriptors of the schema, for what OpenAPI 2.0 cannot say.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/getkin/kin-openapi/openapi2"
	"github.com/getkin/kin-openapi/openapi2conv"
	"github.com/getkin/kin-openapi/openapi3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

func main() {
	if err := run(os.Args[1:], os.Stdin); err != nil {
		fmt.Fprintln(os.Stderr, "openapi3:", err)
		os.Exit(1)
	}
}

func run(args []string, descriptors io.Reader) error {
	if len(args) != 3 {
		return errors.New("usage: buf build -o - | openapi3 GENERATED HANDWRITTEN OUTPUT")
	}
	old, err := merged(args[0], args[1])
	if err != nil {
		return err
	}
	doc, err := openapi2conv.ToV3(old)
	if err != nil {
		return fmt.Errorf("convert the description: %w", err)
	}
	if err := markFields(doc.Components.Schemas, descriptors); err != nil {
		return fmt.Errorf("read the descriptors from standard input: %w", err)
	}
	addBearerScheme(doc)
	typeErrorDetails(doc.Components.Schemas)
	allowNumericID(doc.Components.Schemas)
	correctOperations(doc)
	text, err := json.MarshalIndent(doc, "", " ")
	if err != nil {
		return err
	}
	if err := validate(text); err != nil {
		return fmt.Errorf("the result is not valid: %w", err)
	}
	return os.WriteFile(args[2], append(text, '\n'), 0o644)
}

// merged returns the generated description, in which the handwritten one replaces some calls.
func merged(generated, handwritten string) (*openapi2.T, error) {
	var doc, extra openapi2.T
	for file, into := range map[string]*openapi2.T{generated: &doc, handwritten: &extra} {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		if err := json.Unmarshal(text, into); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
	}
	doc.Info = extra.Info
	maps.Copy(doc.Definitions, extra.Definitions)
	for path, item := range extra.Paths {
		for method, operation := range item.Operations() {
			doc.AddOperation(path, method, operation)
		}
	}
	return &doc, nil
}

// markFields marks the fields that hold a message, a time or a duration as nullable: responses have null
// for those that are not set. It also marks those that are deprecated.
func markFields(schemas openapi3.Schemas, descriptors io.Reader) error {
	data, err := io.ReadAll(descriptors)
	if err != nil {
		return err
	}
	var set descriptorpb.FileDescriptorSet
	if err := proto.Unmarshal(data, &set); err != nil {
		return err
	}
	files, err := protodesc.NewFiles(&set)
	if err != nil {
		return err
	}
	if files.NumFiles() == 0 {
		return errors.New("there are none")
	}
	for name, schema := range schemas {
		found, _ := files.FindDescriptorByName(protoreflect.FullName(name))
		message, ok := found.(protoreflect.MessageDescriptor)
		if !ok {
			continue // an enumeration, or only the body of a request
		}
		for name, property := range schema.Value.Properties {
			field := message.Fields().ByName(protoreflect.Name(name))
			if field != nil {
				schema.Value.Properties[name] = marked(property, field)
			}
		}
	}
	return nil
}

// marked returns the property of a field with its marks. A field is deprecated if a line of its comment begins with
// "Deprecated:". The option of protobuf would make linters fail for every Go program that reads the field, and for the servers
// that must still fill it.
func marked(property *openapi3.SchemaRef, field protoreflect.FieldDescriptor) *openapi3.SchemaRef {
	comment := field.ParentFile().SourceLocations().ByDescriptor(field).LeadingComments
	nullable := field.Message() != nil && field.Cardinality() != protoreflect.Repeated
	deprecated := strings.Contains("\n"+comment, "\n Deprecated:")
	if !nullable && !deprecated {
		return property
	}
	if property.Ref != "" { // nothing may stand beside a reference
		property = (&openapi3.Schema{AllOf: openapi3.SchemaRefs{property}}).NewRef()
		if nullable {
			property.Value.Type = &openapi3.Types{openapi3.TypeObject}
		}
	}
	property.Value.Nullable = nullable
	if deprecated {
		property.Value.Deprecated, property.Value.Description = true, strings.ReplaceAll(strings.TrimSpace(comment), "\n ", "\n")
	}
	return property
}

func addBearerScheme(doc *openapi3.T) {
	scheme := openapi3.NewSecurityScheme().WithType("http").WithScheme("bearer").WithDescription("A token from 'spex token create'.")
	doc.Components.SecuritySchemes = openapi3.SecuritySchemes{"bearer": {Value: scheme}}
	// The empty requirement is for servers that ask for no token.
	doc.Security = openapi3.SecurityRequirements{{"bearer": {}}, {}}
}

// typeErrorDetails gives the details of an error their one type, so that programs can read the reason.
func typeErrorDetails(schemas openapi3.Schemas) {
	detail := &openapi3.Schema{AllOf: openapi3.SchemaRefs{
		{Ref: "#/components/schemas/spex.types.v1.ErrorDetail"},
		openapi3.NewObjectSchema().WithProperty("@type", openapi3.NewStringSchema()).NewRef(),
	}}
	schemas["google.rpc.Status"].Value.Properties["details"].Value.Items = detail.NewRef()
}

// allowNumericID says that the id of a step or a beginning may be a number.
func allowNumericID(schemas openapi3.Schemas) {
	for name, schema := range schemas {
		if name == "spex.v1.TransitionRequest" || strings.HasSuffix(name, "InitInstanceBody") {
			id := openapi3.NewOneOfSchema(openapi3.NewStringSchema(), openapi3.NewFloat64Schema())
			id.Description = "A number is taken as its text."
			schema.Value.Properties["id"] = id.NewRef()
		}
	}
}

// correctOperations gives each body its own media types, where OpenAPI 2.0 has one list for a call,
// and drops the tags of services without paths.
func correctOperations(doc *openapi3.T) {
	used := map[string]bool{}
	for _, item := range doc.Paths.Map() {
		for _, operation := range item.Operations() {
			for _, tag := range operation.Tags {
				used[tag] = true
			}
			failure := operation.Responses.Default().Value
			failure.Content = openapi3.NewContentWithJSONSchemaRef(&openapi3.SchemaRef{Ref: "#/components/schemas/google.rpc.Status"})
			success := operation.Responses.Status(200).Value.Content
			if body := success["application/json"]; body != nil && body.Schema.Ref == "" && strings.HasPrefix(body.Schema.Value.Title, "Stream result of") {
				success["application/x-ndjson"] = body
				delete(success, "application/json")
			}
			filesAreText(success)
			if operation.RequestBody != nil {
				filesAreText(operation.RequestBody.Value.Content)
				operation.RequestBody.Value.Extensions = nil // the converter's note of the former name
			}
		}
	}
	doc.Tags = slices.DeleteFunc(doc.Tags, func(tag *openapi3.Tag) bool { return !used[tag.Name] })
}

func filesAreText(content openapi3.Content) {
	for _, media := range []string{"text/plain", "application/yaml"} {
		if content[media] != nil {
			content[media] = openapi3.NewMediaType().WithSchema(openapi3.NewStringSchema())
		}
	}
}

func validate(text []byte) error {
	doc, err := openapi3.NewLoader().LoadFromData(text)
	if err != nil {
		return err
	}
	return doc.Validate(context.Background())
}
