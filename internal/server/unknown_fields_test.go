package server

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/client/local"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/transport"
)

// later gives a message a field that only a later release knows.
func later[M proto.Message](m M) M {
	m.ProtoReflect().SetUnknown(protowire.AppendVarint(protowire.AppendTag(nil, 1023, protowire.VarintType), 1))
	return m
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func bell() *typesv1.Specification {
	return &typesv1.Specification{Name: "bell", Transitions: []*typesv1.Transition{{From: "on", Action: "ring", To: "on"}}}
}

func ringStep(at *timestamppb.Timestamp) *spexv1.TransitionRequest {
	return &spexv1.TransitionRequest{Id: "b", Action: "ring", ToState: "on", EventTime: at}
}

func TestUnknownFieldsAreRefusedAtEveryEntrance(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	s := startOne(t, func(*Config) {})
	noError(t, s.Ready(ctx))
	c, err := client.Dial(ctx, client.Options{Addresses: []string{s.Addr()}})
	noError(t, err)
	defer c.Close()
	conn, err := grpc.NewClient(s.Addr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	noError(t, err)
	defer conn.Close()
	stub := spexv1.NewInstanceServiceClient(conn)
	_, err = c.ApplySpecification(ctx, bell())
	noError(t, err)
	begun, err := c.Init(ctx, "bell", "b")
	noError(t, err)

	refused := func(entrance string, d *typesv1.ErrorDetail, where string) {
		t.Helper()
		if d.GetReason() != typesv1.Reason_REASON_FEATURE_LEVEL || !d.GetNotApplied() || !strings.Contains(d.GetMessage(), "(field number 1023"+where+")") {
			t.Errorf("%s, an unknown field%s: got %v", entrance, where, d)
		}
	}
	entrances := stepEntrances(ctx, t, c, stub)
	for name, send := range entrances {
		refused(name, send(later(ringStep(nil))), "")
		refused(name, send(ringStep(later(timestamppb.Now()))), " in event_time")
		if d := send(ringStep(timestamppb.Now())); d != nil {
			t.Errorf("%s, a good step after the refused ones: %v", name, d)
		}
	}
	_, err = stub.TransitionBatch(ctx, later(&spexv1.TransitionBatchRequest{Transitions: []*spexv1.TransitionRequest{ringStep(nil)}}))
	refused("the batch itself", detailOf(err), "")
	_, err = stub.InitInstance(ctx, later(&spexv1.InitInstanceRequest{Spec: "bell", Id: "other"}))
	refused("InitInstance", detailOf(err), "")
	refusesLaterSpecification(ctx, t, c)
	refusesUnknownText(t, "http://"+s.HTTPAddr())

	last, err := c.Transition(ctx, "b", "ring", "on")
	noError(t, err)
	if stored := int(last.GetSeq()-begun.GetSeq()) - 1; stored != len(entrances) {
		t.Errorf("%d steps were stored, want the %d good ones", stored, len(entrances))
	}
}

func TestUnknownFieldsAreRefusedInProcess(t *testing.T) {
	m, err := local.Open(t.Context(), local.Options{})
	noError(t, err)
	defer m.Close()
	refusesLaterSpecification(t.Context(), t, m)
}

func detailOf(err error) *typesv1.ErrorDetail {
	if err == nil {
		return nil
	}
	return transport.ErrorFromStatus(err).Detail()
}

// stepEntrance sends a step, and returns its error.
type stepEntrance func(*spexv1.TransitionRequest) *typesv1.ErrorDetail

func stepEntrances(ctx context.Context, t *testing.T, c *client.Client, stub spexv1.InstanceServiceClient) map[string]stepEntrance {
	stream, err := stub.TransitionStream(ctx)
	noError(t, err)
	calls, err := stub.Calls(ctx)
	noError(t, err)
	return map[string]stepEntrance{
		"Transition": func(r *spexv1.TransitionRequest) *typesv1.ErrorDetail {
			_, err := stub.Transition(ctx, r)
			return detailOf(err)
		},
		"TransitionBatch": func(r *spexv1.TransitionRequest) *typesv1.ErrorDetail {
			resp, err := stub.TransitionBatch(ctx, &spexv1.TransitionBatchRequest{Transitions: []*spexv1.TransitionRequest{r}})
			noError(t, err)
			return resp.GetResults()[0].GetError()
		},
		"TransitionStream": func(r *spexv1.TransitionRequest) *typesv1.ErrorDetail {
			noError(t, stream.Send(r))
			result, err := stream.Recv()
			noError(t, err)
			return result.GetError()
		},
		"Calls": func(r *spexv1.TransitionRequest) *typesv1.ErrorDetail {
			noError(t, calls.Send(&spexv1.CallsRequest{Calls: []*spexv1.Call{{Tag: 1, Request: &spexv1.Call_Transition{Transition: r}}}}))
			for { // routes may come first
				resp, err := calls.Recv()
				noError(t, err)
				if answers := resp.GetAnswers(); len(answers) > 0 {
					return answers[0].GetError()
				}
			}
		},
		"Client.TransitionBatch": func(r *spexv1.TransitionRequest) *typesv1.ErrorDetail {
			results, err := c.TransitionBatch(ctx, []*spexv1.TransitionRequest{r})
			noError(t, err)
			return results[0].GetError()
		},
		"Client.Stream": func(r *spexv1.TransitionRequest) *typesv1.ErrorDetail {
			s, err := c.Stream(ctx)
			noError(t, err)
			defer s.Close()
			_, err = s.Send(ctx, r)
			noError(t, err)
			result, err := s.Recv(ctx)
			noError(t, err)
			return result.GetError()
		},
	}
}

func refusesLaterSpecification(ctx context.Context, t *testing.T, m client.Manager) {
	t.Helper()
	s := bell()
	later(s.Transitions[0])
	if _, err := m.ApplySpecification(ctx, s); !errors.Is(err, client.ErrFeatureLevel) || !strings.Contains(err.Error(), "1023 in transitions[0]") {
		t.Errorf("an unknown field of a transition: got %v", err)
	}
}

// refusesUnknownText sends JSON and YAML with the field "zzz" over HTTP.
func refusesUnknownText(t *testing.T, url string) {
	t.Helper()
	const (
		specifications = "/v1/namespaces/default/specifications"
		step           = `{"id": "b", "action": "ring", "to_state": "on", "zzz": 1}`
		good           = "transitions: [{from: a, action: b, to: c}]"
		bad            = "transitions: [{from: a, action: b, to: c, zzz: 1}]"
	)
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: time.Minute}
	for _, tt := range []struct{ path, kind, body string }{
		{"/v1/namespaces/default/instances/b/transitions", "json", step},
		{"/v1/transitions:batch", "json", `{"transitions": [` + step + `]}`},
		{"/v1/transitions:stream", "x-ndjson", step},
		{specifications, "yaml", "name: s\nzzz: 1\n" + good},
		{specifications, "yaml", "name: s\n" + bad},
		{specifications, "yaml", "name: s\non_error: {zzz: reject}\n" + good},
		{specifications, "yaml", "name: s\nparts: [{name: p, zzz: 1, " + good + "}]"},
		{specifications, "yaml", "name: s\nparts: [{name: p, " + bad + "}]"},
	} {
		resp, err := web.Post(url+tt.path, "application/"+tt.kind, strings.NewReader(tt.body))
		noError(t, err)
		body, err := io.ReadAll(resp.Body)
		noError(t, errors.Join(err, resp.Body.Close()))
		if text := string(body); !strings.Contains(text, "INVALID_ARGUMENT") || !strings.Contains(text, "zzz") {
			t.Errorf("%s with %s: %s %s", tt.path, tt.body, resp.Status, text)
		}
	}
}
