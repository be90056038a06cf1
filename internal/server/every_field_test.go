package server

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/backup"
	"github.com/spexio/spex/internal/testkit/filled"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// steering has the fields of a request that only say where its step goes. A history must have every other field, under the
// same name.
var steering = []protoreflect.Name{"namespace", "id", "request_id", "incarnation", "after", "quiet_until", "doubt_millis", "export_row", "version", "process"}

// observing has the fields that observeAlong tests. Some of them exclude each other.
var observing = []protoreflect.Name{
	"from_state", "position", "spec", "adopt", "skip_unknown", "begins", "snapshot", "resync", "forget", "spec_version", "meta", "event_clock", "min_catalog_index",
	"reading", "past", "once", "links",
}

// renamed has the fields that a history calls otherwise.
var renamed = map[protoreflect.Name]protoreflect.Name{"to_state": "state", "expected_seq": "seq"}

// The test follows the schema: it fails if any entrance, the way between nodes, a snapshot or a backup forgets a field.
func TestEveryFieldAlongEveryEntrance(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	dial := func(s *Server) *client.Client {
		noError(t, s.Ready(ctx))
		c, err := client.Dial(ctx, client.Options{Addresses: []string{s.Addr()}, Namespace: "namespace"})
		noError(t, err)
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	first := startOne(t, func(cfg *Config) { cfg.Gossip = "127.0.0.1:0" })
	c := dial(first)
	_, err := c.ApplySpecification(ctx, bell())
	noError(t, err)
	timed := bell()
	timed.Name, timed.TransitionTimeout = "timed", durationpb.New(time.Hour)
	_, err = c.ApplySpecification(ctx, timed)
	noError(t, err)
	begun, err := c.Init(ctx, "bell", "id")
	noError(t, err)
	// There is one shard, so one of the two nodes forwards.
	second := startOne(t, func(cfg *Config) {
		cfg.Name, cfg.Expect, cfg.Gossip, cfg.Join = "n2", 0, "127.0.0.1:0", []string{first.GossipAddr()}
	})
	var sent []*spexv1.TransitionRequest
	observed := map[string]*spexv1.GetHistoryResponse{}
	for node, s := range []*Server{first, second} {
		conn, err := grpc.NewClient(s.Addr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
		noError(t, err)
		defer conn.Close()
		entrances := stepEntrances(ctx, t, dial(s), spexv1.NewInstanceServiceClient(conn))
		maps.Copy(entrances, httpEntrances(t, "http://"+s.HTTPAddr()))
		for name, send := range entrances {
			r := filled.All(&spexv1.TransitionRequest{})
			for _, f := range observing {
				r.ProtoReflect().Clear(r.ProtoReflect().Descriptor().Fields().ByName(f))
			}
			r.RequestId, r.ExpectedSeq = fmt.Sprint(name, node), uint64(len(sent)+2)
			if d := send(proto.CloneOf(r)); !strings.Contains(d.GetMessage(), "together with expected_seq") {
				t.Errorf("%s lost after or expected_seq: %v", r.RequestId, d)
			}
			r.After, r.Incarnation = nil, begun.Incarnation+1
			if d := send(proto.CloneOf(r)); d.GetReason() != typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND {
				t.Errorf("%s lost the incarnation: %v", r.RequestId, d)
			}
			r.Incarnation = begun.Incarnation
			for range 2 { // without its request id, the second would have a wrong number
				if d := send(proto.CloneOf(r)); d != nil {
					t.Fatalf("%s: %v", r.RequestId, d)
				}
			}
			sent = append(sent, r)
			observed[r.RequestId] = observeAlong(ctx, t, c, r.RequestId, send)
		}
	}
	wantHistory(ctx, t, c, sent)

	dir, silent := backup.Dir(t.TempDir()), func(int) {}
	m, err := backup.CreateWith(ctx, c, dir, backup.CreateOptions{Progress: silent})
	noError(t, err)
	restored := dial(startOne(t, func(*Config) {}))
	_, err = backup.Restore(ctx, restored, dir, m.Name, backup.RestoreOptions{NothingLost: true, Progress: silent})
	noError(t, err)
	wantHistory(ctx, t, restored, sent)
	for id, want := range observed {
		got, err := restored.HistoryPage(ctx, id, "")
		noError(t, err)
		if got.Read = want.Read; !proto.Equal(got, want) {
			t.Errorf("restored as %v\nwant %v", got, want)
		}
	}
}

// observeAlong sends requests that have all fields of observing, each in a way that shows if it is lost. It returns the history.
func observeAlong(ctx context.Context, t *testing.T, c *client.Client, id string, send stepEntrance) *spexv1.GetHistoryResponse {
	t.Helper()
	at := func(n uint64) *typesv1.Position {
		return &typesv1.Position{Source: "log", Major: n, Minor: 2, Global: true}
	}
	const accepted = typesv1.Reason_REASON_UNSPECIFIED
	for i, step := range []struct {
		request *spexv1.TransitionRequest
		want    typesv1.Reason
	}{
		{&spexv1.TransitionRequest{ToState: "on", SkipUnknown: true}, accepted},
		{&spexv1.TransitionRequest{ToState: "on", Spec: "bell", Adopt: true, SpecVersion: 9}, typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND},
		{&spexv1.TransitionRequest{Spec: "bell", Begins: true}, accepted},
		{&spexv1.TransitionRequest{Action: "ring", ExpectedSeq: 2}, accepted},
		{&spexv1.TransitionRequest{Forget: true}, accepted},
		{&spexv1.TransitionRequest{ToState: "on", Spec: "bell", Adopt: true, Meta: map[string]string{"k": "v"}, MinCatalogIndex: 1 << 40, Position: at(1)}, accepted},
		{&spexv1.TransitionRequest{ToState: "off", Spec: "bell", Snapshot: true}, accepted},
		{&spexv1.TransitionRequest{ToState: "off", Spec: "bell", Resync: true}, accepted},
		{&spexv1.TransitionRequest{Action: "ring", FromState: "on", Position: at(3)}, accepted},
		{&spexv1.TransitionRequest{Forget: true, Position: at(2)}, accepted},
	} {
		step.request.Namespace, step.request.Id = "namespace", id
		if d := send(step.request); d.GetReason() != step.want || d != nil && step.want == accepted {
			t.Fatalf("%s, request %d: %v", id, i, d)
		}
	}
	// Only with an event clock does a timeout pass by quiet_until.
	late := &spexv1.TransitionRequest{
		Namespace: "namespace", Id: id + "-late", ToState: "on", Spec: "timed", Snapshot: true,
		EventClock: true, EventTime: &timestamppb.Timestamp{Seconds: 1}, QuietUntil: &timestamppb.Timestamp{Seconds: 7200},
	}
	if d := send(late); d != nil {
		t.Fatalf("%s: %v", late.Id, d)
	}
	if got, err := c.Get(ctx, late.Id); err != nil || !got.Instance.TimedOut {
		t.Errorf("%s lost event_clock or quiet_until: %v, %v", id, got, err)
	}
	// The last step of a record stands for all entries of its mapping.
	read := &spexv1.TransitionRequest{
		Namespace: "namespace", Id: id + "-read", ToState: "on", Spec: "bell", Adopt: true, Position: at(1), Reading: &typesv1.Reading{Mapping: 1, First: true, Last: true},
	}
	if d := send(read); d != nil {
		t.Fatalf("%s: %v", read.Id, d)
	}
	if got, err := c.Get(ctx, read.Id); err != nil || got.Instance.Positions[0].Minor != 255 {
		t.Errorf("%s lost reading: %v, %v", id, got, err)
	}
	// The past has the key of the step, so that is no step. It adds its links all the same.
	for _, r := range []*spexv1.TransitionRequest{
		{SkipUnknown: true, Position: at(4), Past: &typesv1.Past{Actions: []string{"ring"}, Steps: []*typesv1.PastStep{{Action: "ring", Once: 1 << 63}}}},
		{Action: "ring", Position: at(5), Once: &typesv1.Once{Key: 1 << 63}, Links: []string{"other"}},
	} {
		r.Namespace, r.Id = "namespace", id
		if d := send(r); d != nil {
			t.Fatalf("%s: %v", id, d)
		}
	}
	h, err := c.HistoryPage(ctx, id, "")
	noError(t, err)
	var kinds []string
	for _, s := range h.Steps {
		kinds = append(kinds, strings.TrimPrefix(s.Kind.String(), "STEP_KIND_"))
	}
	if in := h.Instance; fmt.Sprint(kinds) != "[ADOPTED RESYNCED MISSED UNSPECIFIED]" || !in.Adopted || in.Meta["k"] != "v" || len(in.Positions) != 1 || !proto.Equal(in.Positions[0], at(5)) ||
		fmt.Sprint(in.Links) != "[other]" {
		t.Errorf("%s lost a field: %v", id, h)
	}
	return h
}

func wantHistory(ctx context.Context, t *testing.T, c *client.Client, sent []*spexv1.TransitionRequest) {
	t.Helper()
	var steps []protoreflect.Message
	for step, err := range c.History(ctx, "id") {
		noError(t, err)
		steps = append(steps, step.ProtoReflect())
	}
	if len(steps) != len(sent)+1 {
		t.Fatalf("the history has %d steps after %d requests", len(steps), len(sent))
	}
	for i, r := range sent {
		for f, want := range r.ProtoReflect().Range {
			kept := steps[i+1].Descriptor().Fields().ByName(cmp.Or(renamed[f.Name()], f.Name()))
			if !slices.Contains(steering, f.Name()) && (kept == nil || !steps[i+1].Get(kept).Equal(want)) {
				t.Errorf("%s lost %s: %v", r.RequestId, f.Name(), steps[i+1].Interface())
			}
		}
	}
}

// httpEntrances are stepEntrances whose errors have the whole body as their message.
func httpEntrances(t *testing.T, url string) map[string]stepEntrance {
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: time.Minute}
	post := func(path, kind, format string) stepEntrance {
		return func(r *spexv1.TransitionRequest) *typesv1.ErrorDetail {
			step, err := protojson.Marshal(r)
			noError(t, err)
			resp, err := web.Post(url+strings.Replace(path, "/id/", "/"+r.Id+"/", 1), "application/"+kind, bytes.NewReader(fmt.Appendf(nil, format, step)))
			noError(t, err)
			body, err := io.ReadAll(resp.Body)
			noError(t, errors.Join(err, resp.Body.Close()))
			if bytes.Contains(body, []byte(`"conformance"`)) {
				return nil
			}
			d := &typesv1.ErrorDetail{Message: string(body)}
			for name, reason := range typesv1.Reason_value {
				if strings.Contains(d.Message, name) {
					d.Reason = typesv1.Reason(reason)
				}
			}
			return d
		}
	}
	return map[string]stepEntrance{
		"HTTP":        post("/v1/namespaces/namespace/instances/id/transitions", "json", "%s"),
		"HTTP-batch":  post("/v1/transitions:batch", "json", `{"transitions": [%s]}`),
		"HTTP-stream": post("/v1/transitions:stream", "x-ndjson", "%s"),
	}
}
