package inproc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
)

// anyCall is a call that the descriptions of the API have, so that a new method or route is tested by itself.
type anyCall struct {
	name string
	// open is set if the call needs no token.
	open bool
	// readsBody is set if the HTTP front may refuse the body before the node sees the token.
	readsBody bool
	// send returns the first response of the call. The token may be empty.
	send func(ctx context.Context, token string) response
}

// response is how a call has ended, or that its stream has begun.
type response struct {
	code       codes.Code
	message    string
	notApplied bool
	took       time.Duration
}

// likelyText has values for fields and path parameters by their names. With them, most requests pass the checks and reach the shards.
var likelyText = map[string]string{
	"namespace": "default", "spec": "ping", "name": "ping", "id": "one", "where": "true",
	"action": "ping", "from": "left", "state": "left", "to": "right", "to_state": "right",
}

// fillLikely sets the fields that likelyText has, also in the steps and transitions of a request.
func fillLikely(m protoreflect.Message) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		name := string(field.Name())
		switch {
		case field.Kind() == protoreflect.StringKind && !field.IsList() && likelyText[name] != "":
			m.Set(field, protoreflect.ValueOfString(likelyText[name]))
		case field.Kind() != protoreflect.MessageKind:
		case field.IsList() && (name == "transitions" || name == "calls"):
			fillLikely(m.Mutable(field).List().AppendMutable().Message())
		case name == "transition":
			fillLikely(m.Mutable(field).Message())
		}
	}
}

// grpcCalls returns two calls for each method of the protobuf packages: with an empty request, and with a likely one. With a
// target, which is for peers, the second request has only that.
func grpcCalls(t *testing.T, conn *grpc.ClientConn, target *peerv1.Target, packages ...protoreflect.FullName) (calls []anyCall) {
	for _, name := range packages {
		methods := methodsOf(name)
		if len(methods) == 0 {
			t.Fatalf("the package %s has no methods", name)
		}
		for _, method := range methods {
			empty, likely := dynamicpb.NewMessage(method.Input()), dynamicpb.NewMessage(method.Input())
			if target == nil {
				fillLikely(likely)
			} else if field := method.Input().Fields().ByName("target"); field != nil {
				likely.Set(field, protoreflect.ValueOfMessage(target.ProtoReflect()))
			}
			calls = append(calls, grpcCall(conn, method, "an empty", empty), grpcCall(conn, method, "a likely", likely))
		}
	}
	return calls
}

func methodsOf(name protoreflect.FullName) (methods []protoreflect.MethodDescriptor) {
	protoregistry.GlobalFiles.RangeFilesByPackage(name, func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for k := range service.Methods().Len() {
				methods = append(methods, service.Methods().Get(k))
			}
		}
		return true
	})
	return methods
}

func pathOf(method protoreflect.MethodDescriptor) string {
	return fmt.Sprintf("/%s/%s", method.Parent().FullName(), method.Name())
}

// sendOnly begins a call of any kind with its only request.
func sendOnly(ctx context.Context, conn *grpc.ClientConn, method protoreflect.MethodDescriptor, request proto.Message) (grpc.ClientStream, error) {
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: method.IsStreamingClient(), ServerStreams: method.IsStreamingServer()}, pathOf(method))
	if err != nil {
		return nil, err
	}
	_ = stream.SendMsg(request) // RecvMsg returns the reason of a failure
	_ = stream.CloseSend()
	return stream, nil
}

func grpcCall(conn *grpc.ClientConn, method protoreflect.MethodDescriptor, kind string, request proto.Message) anyCall {
	path := pathOf(method)
	first := func(ctx context.Context) error {
		stream, err := sendOnly(ctx, conn, method, request)
		if err != nil {
			return err
		}
		if err := stream.RecvMsg(dynamicpb.NewMessage(method.Output())); !errors.Is(err, io.EOF) {
			return err
		}
		return nil
	}
	return anyCall{
		name: fmt.Sprintf("%s, %s request,", path, kind),
		open: strings.HasPrefix(path, "/grpc.health."),
		send: func(ctx context.Context, token string) response {
			if token != "" {
				ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+token)
			}
			err := first(ctx)
			return response{code: status.Code(err), message: status.Convert(err).Message(), notApplied: errorDetail(err).GetNotApplied()}
		},
	}
}

var pathParameter = regexp.MustCompile(`\{\w+\}`)

// httpCalls returns a call for each route that node 0 describes, and for its probes and its web UI.
func httpCalls(t *testing.T, c *secured) (calls []anyCall) {
	transport := &http.Transport{
		DisableKeepAlives: true, // in memory, a deadline that net/http has taken back can still end an idle connection
		TLSClientConfig:   c.secrets.TLS(),
		DialContext:       func(ctx context.Context, _, address string) (net.Conn, error) { return c.net.dial(ctx, address) },
	}
	web, origin := &http.Client{Transport: transport}, "https://"+c.Server(0).HTTPAddr()
	resp, err := web.Get(origin + "/openapi.json")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var description struct{ Paths map[string]map[string]any }
	if err := json.NewDecoder(resp.Body).Decode(&description); err != nil || len(description.Paths) == 0 {
		t.Fatalf("the description has no paths: %v", err)
	}
	for pattern, methods := range description.Paths {
		path := pathParameter.ReplaceAllStringFunc(pattern, func(name string) string {
			if text, known := likelyText[strings.Trim(name, "{}")]; known {
				return text
			}
			return "1"
		})
		for method := range methods {
			calls = append(calls, httpCall(web, strings.ToUpper(method), origin+path, !strings.HasPrefix(path, "/v1/")))
		}
	}
	for _, path := range []string{"/", "/healthz", "/readyz", "/servingz", "/openapi.json"} {
		calls = append(calls, httpCall(web, http.MethodGet, origin+path, true))
	}
	return calls
}

func httpCall(web *http.Client, method, url string, open bool) anyCall {
	body := ""
	if method != http.MethodGet && method != http.MethodDelete {
		body = "{}"
	}
	send := func(ctx context.Context, token string) response {
		req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
		if err != nil {
			return response{code: codes.Unknown, message: err.Error()}
		}
		if token != "" {
			req.Header.Set("Authorization", "Bearer "+token)
		}
		resp, err := web.Do(req)
		if err != nil {
			return response{code: codes.Unknown, message: err.Error()}
		}
		defer resp.Body.Close()
		notReady := open && resp.StatusCode == http.StatusServiceUnavailable
		if resp.StatusCode == http.StatusOK || notReady {
			return response{}
		}
		return httpFailure(resp)
	}
	return anyCall{name: method + " " + url, open: open, readsBody: body != "", send: send}
}

// httpFailure reads the error in a response. A stream has it in the field "error" of its line.
func httpFailure(resp *http.Response) response {
	type failure struct {
		Code    codes.Code
		Message string
		Details []struct {
			NotApplied bool `json:"not_applied"`
		}
	}
	var body struct {
		failure
		Error *failure
	}
	if err := json.NewDecoder(resp.Body).Decode(&body); err != nil {
		return response{code: codes.Unknown, message: fmt.Sprintf("%s: %v", resp.Status, err)}
	}
	if body.Error != nil {
		body.failure = *body.Error
	}
	return response{code: body.Code, message: body.Message, notApplied: len(body.Details) > 0 && body.Details[0].NotApplied}
}
