package transport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/spexio/spex/internal/auth"
	"github.com/spexio/spex/internal/auth/guard"
	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/protocol"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// knownHolders is a catalog with tokens.
type knownHolders struct {
	mu      sync.Mutex
	byID    map[string]auth.Holder
	changed chan struct{}
	count   uint64
	next    byte
}

func newHolders() *knownHolders {
	return &knownHolders{byID: map[string]auth.Holder{}, changed: make(chan struct{})}
}

func (k *knownHolders) Holder(id string) (auth.Holder, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	h, ok := k.byID[id]
	return h, ok
}

func (k *knownHolders) CheckLoaded() error { return nil }

func (k *knownHolders) Refresh(context.Context) error { return nil }

func (k *knownHolders) CatalogChanged() <-chan struct{} {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.changed
}

func (k *knownHolders) HoldersChanged() uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.count
}

func (k *knownHolders) change(f func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	f()
	k.count++
	close(k.changed)
	k.changed = make(chan struct{})
}

// create returns a new token with the grants.
func (k *knownHolders) create(t testing.TB, expires time.Time, grants ...string) string {
	t.Helper()
	k.next++
	text, token := auth.NewToken([auth.RandomBytes]byte{k.next, auth.RandomBytes - 1: k.next})
	h := auth.Holder{ID: token.ID, Name: "ann", Principal: "token:ann", Hash: token.Hash[:], ExpiresAt: expires, Rights: rightsOf(t, grants...)}
	k.change(func() { k.byID[token.ID] = h })
	return text
}

func rightsOf(t testing.TB, grants ...string) *auth.Rights {
	t.Helper()
	var list []*typesv1.Grant
	for _, text := range grants {
		g, err := auth.ParseGrant(text)
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, g)
	}
	return auth.NewRights(list)
}

// startGuarded serves backend with --auth on.
func startGuarded(t testing.TB, backend Backend, mode guard.Mode, log io.Writer) (*apiHarness, *knownHolders) {
	t.Helper()
	known := newHolders()
	g, err := guard.New(guard.Config{Mode: mode, Holders: known, Logger: slog.New(slog.NewTextHandler(log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	h := startAPI(t, backend, APIOptions{Authenticator: g})
	go func() {
		defer close(ended)
		g.Run(ctx)
	}()
	t.Cleanup(func() {
		cancel()
		<-ended
	})
	return h, known
}

func withToken(ctx context.Context, token string) context.Context {
	if token == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+token)
}

// registered lists the methods of a server, with their descriptors.
func registered(t testing.TB, h *apiHarness) map[string]protoreflect.MethodDescriptor {
	t.Helper()
	methods := map[string]protoreflect.MethodDescriptor{}
	for service, info := range h.server.GetServiceInfo() {
		d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(service))
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range info.Methods {
			methods["/"+service+"/"+m.Name] = d.(protoreflect.ServiceDescriptor).Methods().ByName(protoreflect.Name(strings.TrimSuffix(m.Name, protocol.StrictSuffix)))
		}
	}
	return methods
}

func newMessage(t testing.TB, d protoreflect.MessageDescriptor) proto.Message {
	t.Helper()
	kind, err := protoregistry.GlobalTypes.FindMessageByName(d.FullName())
	if err != nil {
		t.Fatal(err)
	}
	return kind.New().Interface()
}

// aboutShop fills the fields that a request has of these: the instance x, and the specification order, in the
// namespace shop.
func aboutShop(m proto.Message) proto.Message {
	r := m.ProtoReflect()
	for name, v := range map[protoreflect.Name]string{"namespace": "shop", "spec": "order", "id": "x", "action": "pay", "to_state": "paid", "name": "order"} {
		if f := r.Descriptor().Fields().ByName(name); f != nil && f.Kind() == protoreflect.StringKind {
			r.Set(f, protoreflect.ValueOfString(v))
		}
	}
	step := &spexv1.TransitionRequest{Namespace: "shop", Id: "x", Action: "pay", ToState: "paid"}
	switch m := m.(type) {
	case *spexv1.TransitionBatchRequest:
		m.Transitions = []*spexv1.TransitionRequest{step}
	case *spexv1.EraseInstancesRequest:
		m.Ids = []string{"x"}
	case *spexv1.SetWatermarkRequest:
		m.Source = "s"
	case *spexv1.MarkLostCommitsRequest:
		m.Loss = &typesv1.CommitLoss{Source: "s"}
	case *spexv1.SetMemoRequest:
		m.Source, m.Specs, m.Memo = "s", []string{"order"}, &spexv1.Memo{Key: "k"}
	case *spexv1.ListMemosRequest:
		m.Source = "s"
	case *spexv1.DiagnoseRequest:
		m.Id = "0123456789"
	case *spexv1.ListAffectedRequest:
		m.Id = "0123456789"
	case *spexv1.MarkDeviationsRequest:
		m.Ids, m.State = []string{"0123456789"}, "fixed"
	case *spexv1.CallsRequest:
		m.Calls = []*spexv1.Call{{Tag: 1, Request: &spexv1.Call_Transition{Transition: step}}}
	case *spexv1.ApplySpecificationRequest:
		m.Data, _ = proto.Marshal(&typesv1.Specification{Name: "order"})
	}
	return m
}

// outcome calls a method and returns the reason for which the caller is refused, "" if it is not, and what the
// caller is told.
func outcome(t testing.TB, ctx context.Context, h *apiHarness, name string, d protoreflect.MethodDescriptor) (reason, says string) {
	t.Helper()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := h.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, name)
	if err != nil {
		t.Fatal(err)
	}
	if err := stream.SendMsg(aboutShop(newMessage(t, d.Input()))); err != nil && !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	_ = stream.CloseSend()
	var told strings.Builder
	for {
		resp := newMessage(t, d.Output())
		if err = stream.RecvMsg(resp); err != nil {
			break
		}
		told.WriteString(prototext.Format(resp))
		if strings.HasSuffix(name, "/Watch") {
			break // it goes on for ever
		}
	}
	if err != nil && !errors.Is(err, io.EOF) {
		e := ErrorFromStatus(err)
		told.WriteString(e.Reason.String() + " " + e.Message)
	}
	for _, r := range []typesv1.Reason{typesv1.Reason_REASON_UNAUTHENTICATED, typesv1.Reason_REASON_PERMISSION_DENIED} {
		if strings.Contains(told.String(), r.String()) {
			reason = r.String()
		}
	}
	return reason, told.String()
}

// below has grants that do not suffice for a role, although they come close.
var below = map[typesv1.Role][]string{
	auth.Reader:   {"owner:bank", "backup"},
	auth.Writer:   {"reader:shop", "operator", "owner:bank", "backup"},
	auth.Owner:    {"writer:shop", "operator", "owner:bank", "backup"},
	auth.Backup:   {"owner:*"},
	auth.Operator: {"owner:*", "backup"},
	auth.Admin:    {"owner:*", "operator", "backup"},
}

// least has the least grant for a role.
var least = map[typesv1.Role]string{auth.Reader: "reader:shop", auth.Writer: "writer:shop", auth.Owner: "owner:shop", auth.Backup: "backup", auth.Operator: "operator", auth.Admin: "admin"}

func TestCallersSeeOnlyTheirNamespaces(t *testing.T) {
	h, known := startGuarded(t, &fakeBackend{spec: treeSpec}, guard.On, io.Discard)
	for grant, want := range map[string]string{"admin": "bank[loan]shop[cart order]", "reader:shop/order": "shop[order]", "backup": ""} {
		resp, err := spexv1.NewNamespaceServiceClient(h.conn).ListNamespaces(withToken(apiContext(t), known.create(t, time.Time{}, grant)), &spexv1.ListNamespacesRequest{})
		got := ""
		for _, n := range resp.GetNamespaces() {
			got += fmt.Sprintf("%s%v", n.GetName(), n.GetSpecs())
		}
		if err != nil || got != want {
			t.Errorf("%s sees %q, %v; want %q", grant, got, err, want)
		}
	}
}

// TestEveryMethodWantsARole calls every method of the server as callers of all kinds. A method that has no row
// in guard.Methods fails.
func TestEveryMethodWantsARole(t *testing.T) {
	h, known := startGuarded(t, &fakeBackend{spec: treeSpec}, guard.On, io.Discard)
	expired := known.create(t, time.Now().Add(-time.Second), "admin")
	revoked := known.create(t, time.Time{}, "admin")
	known.change(func() { delete(known.byID, strings.Split(revoked, "_")[1]) })
	stranger, _ := auth.NewToken([auth.RandomBytes]byte{200, auth.RandomBytes - 1: 200})
	wrong := known.create(t, time.Time{}, "admin")[:len("spex_aaaaaaaa_")] + strings.Split(stranger, "_")[2]
	tokens := map[string]string{}
	for _, grants := range below {
		for _, g := range grants {
			tokens[g] = known.create(t, time.Time{}, g)
		}
	}
	for _, g := range least {
		tokens[g] = known.create(t, time.Time{}, g)
	}
	nobody := known.create(t, time.Time{})
	const unknown, denied = "REASON_UNAUTHENTICATED", "REASON_PERMISSION_DENIED"
	rows := map[string]bool{}
	for name, d := range registered(t, h) {
		row, ok := guard.Methods[strings.TrimSuffix(name, protocol.StrictSuffix)]
		if rows[name] = true; strings.HasPrefix(name, healthPrefix) {
			if reason, _ := outcome(t, apiContext(t), h, name, d); ok || reason != "" {
				t.Errorf("%s: probes have no token", name)
			}
			continue
		}
		if !ok {
			t.Errorf("%s has no row in guard.Methods: decide which role it wants", name)
			continue
		}
		check := func(who, token, want, says string) {
			t.Helper()
			if reason, told := outcome(t, withToken(apiContext(t), token), h, name, d); reason != want || !strings.Contains(told, says) {
				t.Errorf("%s as %s: %q, want %q with %q; the caller is told: %s", name, who, reason, want, says, told)
			}
		}
		check("a caller without a token", "", unknown, "has no token")
		check("a stranger", stranger, unknown, "does not know the token")
		check("a wrong secret", wrong, unknown, "does not know the token")
		check("a malformed token", "hunter2", unknown, "form")
		check("an expired token", expired, unknown, "expired at")
		check("a revoked token", revoked, unknown, "revoked")
		if row.Role == auth.Anybody {
			check("anybody", nobody, "", "")
			continue
		}
		check("a caller without a grant", nobody, denied, "has no grant")
		for _, g := range below[row.Role] {
			check(g, tokens[g], denied, "token:ann may not do this")
		}
		check(least[row.Role], tokens[least[row.Role]], "", "")
		check("an admin", tokens["admin"], "", "")
	}
	for name := range guard.Methods {
		if !rows[name] {
			t.Errorf("guard.Methods has %s, which does not exist", name)
		}
	}
}

// TestOtherSpecificationsAreRefused calls the methods that name a specification as somebody who may only touch
// another one.
func TestOtherSpecificationsAreRefused(t *testing.T) {
	backend := &fakeBackend{spec: treeSpec}
	h, known := startGuarded(t, backend, guard.On, io.Discard)
	own, other := known.create(t, time.Time{}, "owner:shop/order"), known.create(t, time.Time{}, "owner:shop/loan", "owner:shop/sale")
	for name, d := range registered(t, h) {
		row := guard.Methods[strings.TrimSuffix(name, protocol.StrictSuffix)]
		names := d.Input().Fields().ByName("spec") != nil || row.Place == guard.Named || row.Place == guard.Upload
		if row.Role == auth.Anybody || !auth.Includes(auth.Owner, row.Role) || row.Place == guard.Cluster || strings.HasPrefix(name, healthPrefix) {
			continue
		}
		if reason, told := outcome(t, withToken(apiContext(t), own), h, name, d); reason != "" {
			t.Errorf("%s is refused to the owner: %s", name, told)
		}
		reason, told := outcome(t, withToken(apiContext(t), other), h, name, d)
		if names && reason != "REASON_PERMISSION_DENIED" {
			t.Errorf("%s is allowed to the owner of another specification: %s", name, told)
		}
		if !names {
			// The shard, or the list, decides: it gets the limits.
			ctx, req := backend.saw()
			limits := callctx.LimitsFrom(ctx)
			if w, ok := req.(*spexv1.WatchRequest); ok {
				limits = callctx.Limits{"shop": w.Specs}
			}
			if reason != "" || limits.Allow("shop", "order") || !limits.Allow("shop", "sale") {
				t.Errorf("%s: %q, and the backend got the limits %v", name, reason, limits)
			}
		}
	}
}

// A step of a batch that begins or deletes an instance is checked and recorded like an initialisation or a deletion.
func TestObservationsInBatchesAreGuarded(t *testing.T) {
	var log lockedBuffer
	t.Run("server", func(t *testing.T) {
		h, known := startGuarded(t, &fakeBackend{onSteps: func(_ context.Context, steps []*spexv1.TransitionRequest) (results []*spexv1.TransitionResult) {
			for _, s := range steps {
				if results = append(results, stepStored(s)); s.Forget {
					results[len(results)-1].GetResponse().Effect = typesv1.Effect_EFFECT_FORGOTTEN
				}
			}
			return results
		}}, guard.On, &log)
		resp, err := h.instances.TransitionBatch(withToken(apiContext(t), known.create(t, time.Time{}, "writer:shop/order")), &spexv1.TransitionBatchRequest{
			Transitions: []*spexv1.TransitionRequest{
				{Namespace: "shop", Id: "loan", Begins: true, Spec: "loan"}, {Namespace: "shop", Id: "kept", Begins: true, Spec: "order"}, {Namespace: "shop", Id: "gone", Forget: true},
			},
		})
		if r := resp.GetResults(); err != nil || r[0].GetError().GetReason() != typesv1.Reason_REASON_PERMISSION_DENIED || r[1].GetError() != nil || r[2].GetError() != nil {
			t.Errorf("%v, %v", resp, err)
		}
	})
	if text := log.String(); !strings.Contains(text, "namespace=shop deleted=1 instances=[gone]") { // the guard writes it when it ends
		t.Errorf("the log lacks the deletion:\n%s", text)
	}
}

// TestLogModeAdmitsAll: nobody is refused, and the log has what would be.
func TestLogModeAdmitsAll(t *testing.T) {
	var log lockedBuffer
	h, known := startGuarded(t, &fakeBackend{spec: treeSpec}, guard.Log, &log)
	reader := known.create(t, time.Time{}, "reader:shop")
	for name, d := range registered(t, h) {
		for _, token := range []string{"", reader, "hunter2"} {
			if reason, told := outcome(t, withToken(apiContext(t), token), h, name, d); reason != "" {
				t.Errorf("%s is refused: %s", name, told)
			}
		}
	}
	text := log.String()
	for _, want := range []string{"audit=true", "principal=token:ann", "principal=anonymous", "CreateToken needs the grant admin", "has reader:shop"} {
		if !strings.Contains(text, want) {
			t.Errorf("the log lacks %q", want)
		}
	}
	if strings.Contains(text, strings.Split(reader, "_")[2]) || strings.Contains(text, "hunter2") {
		t.Error("the log has a secret")
	}
}

// The log says who has deleted an instance, whichever way the request came.
func TestDeletionsHaveAuditRecords(t *testing.T) {
	var log lockedBuffer
	g, err := guard.New(guard.Config{Holders: newHolders(), Logger: slog.New(slog.NewTextHandler(&log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	h := startAPI(t, &fakeBackend{}, APIOptions{Authenticator: g})
	ctx, cancel := context.WithCancel(apiContext(t))
	if _, err := h.instances.DeleteInstance(ctx, &spexv1.DeleteInstanceRequest{Id: "alone"}); err != nil {
		t.Fatal(err)
	}
	calls, err := h.instances.Calls(ctx)
	if err == nil {
		err = calls.Send(&spexv1.CallsRequest{Calls: []*spexv1.Call{{Tag: 1, Request: &spexv1.Call_Delete{Delete: &spexv1.DeleteInstanceRequest{Id: "streamed"}}}}})
	}
	if err == nil {
		_, err = calls.Recv()
	}
	if err != nil {
		t.Fatal(err)
	}
	cancel()
	g.Run(ctx) // writes what there is, and ends
	if got := log.String(); !strings.Contains(got, "audit=true") || !strings.Contains(got, `deleted=2 instances="[alone streamed]"`) {
		t.Errorf("got %q", got)
	}
}

type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// TestOpenStreamsEndWithTheirToken: a stream ends, with the reason, when its token is revoked.
func TestOpenStreamsEndWithTheirToken(t *testing.T) {
	h, known := startGuarded(t, &fakeBackend{spec: treeSpec}, guard.On, io.Discard)
	methods := registered(t, h)
	for _, name := range []string{spexv1.WatchService_Watch_FullMethodName, spexv1.InstanceService_Calls_FullMethodName, spexv1.InstanceService_TransitionStream_FullMethodName} {
		for _, change := range []string{"revoked", "reader:bank"} {
			token := known.create(t, time.Time{}, "owner:shop")
			stream, err := h.conn.NewStream(withToken(apiContext(t), token), &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, name)
			if err != nil {
				t.Fatal(err)
			}
			receive := func() error { return stream.RecvMsg(newMessage(t, methods[name].Output())) }
			request, first := aboutShop(newMessage(t, methods[name].Input())), error(nil)
			if first = stream.SendMsg(request); !methods[name].IsStreamingClient() {
				first = errors.Join(first, stream.CloseSend())
			}
			if err := errors.Join(first, receive()); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			id := strings.Split(token, "_")[1]
			if change == "revoked" {
				known.change(func() { delete(known.byID, id) })
			} else {
				holder := known.byID[id]
				holder.Rights = rightsOf(t, change)
				known.change(func() { known.byID[id] = holder })
			}
			if change != "revoked" && guard.Methods[name].Place == guard.Each {
				// The stream goes on, and its steps are refused.
				for told := ""; !strings.Contains(told, "REASON_PERMISSION_DENIED"); {
					resp := newMessage(t, methods[name].Output())
					if err := errors.Join(stream.SendMsg(request), stream.RecvMsg(resp)); err != nil {
						t.Fatalf("%s: %v", name, err)
					}
					told = prototext.Format(resp)
				}
				continue
			}
			for err = receive(); err == nil; err = receive() {
			}
			if e := ErrorFromStatus(err); e.NotApplied != (guard.Methods[name].Place == guard.Each) || !strings.Contains(e.Message, "revoked") && !strings.Contains(e.Message, "have changed") {
				t.Errorf("%s after %s: %v", name, change, err)
			}
		}
	}
}

// A stream of calls whose token is revoked refuses new calls, but still answers those that it has begun. So the client
// knows that no call without an answer was applied.
func TestRevokedStreamsAnswerWhatTheyBegan(t *testing.T) {
	b := &leadingBackend{judged: make(chan struct{}), leader: "a:1"}
	h, known := startGuarded(t, b, guard.On, io.Discard)
	token := known.create(t, time.Time{}, "owner:*")
	stream, err := h.instances.Calls(withToken(apiContext(t), token))
	if err != nil {
		t.Fatal(err)
	}
	odd, pay := &spexv1.TransitionRequest{Id: "x", Action: "odd"}, &spexv1.TransitionRequest{Id: "x", Action: "pay"}
	send := func(steps ...*spexv1.TransitionRequest) {
		t.Helper()
		if err := stream.Send(stepCalls(steps...)); err != nil {
			t.Fatal(err)
		}
	}
	send(odd, pay)
	if a := recvAnswers(t, stream, 1); a[0].Tag != 2 {
		t.Fatalf("got %v first", a)
	}
	known.change(func() { delete(known.byID, strings.Split(token, "_")[1]) })
	for {
		send(pay)
		if e := recvAnswers(t, stream, 1)[0].GetError(); e != nil {
			if e.Reason != typesv1.Reason_REASON_UNAVAILABLE || !e.NotApplied {
				t.Errorf("a call after the revocation: %v", e)
			}
			break
		}
	}
	close(b.judged)
	if a := recvAnswers(t, stream, 1); a[0].GetStep().GetVerdict() != typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT {
		t.Errorf("the call that was under way: %v", a)
	}
	if _, err := stream.Recv(); ErrorFromStatus(err) == nil || !ErrorFromStatus(err).NotApplied || !strings.Contains(err.Error(), "revoked") {
		t.Errorf("the stream ended with %v", err)
	}
}

// A caller cannot say who it is with the headers of the HTTP front.
func TestForgedIdentityChangesNothing(t *testing.T) {
	h, known := startGuarded(t, &fakeBackend{spec: treeSpec}, guard.On, io.Discard)
	known.change(func() {
		known.byID["cert:boss"] = auth.Holder{ID: "cert:boss", Name: "boss", Principal: "cert:boss", Rights: auth.All}
	})
	ctx := metadata.AppendToOutgoingContext(apiContext(t), callctx.CertificateHeader, "boss", callctx.AddressHeader, "127.0.0.1:1", "principal", "admin")
	if _, err := h.instances.GetInstance(ctx, &spexv1.GetInstanceRequest{Id: "x"}); ErrorFromStatus(err) == nil || ErrorFromStatus(err).Reason != typesv1.Reason_REASON_UNAUTHENTICATED {
		t.Errorf("a caller with a forged name: %v", err)
	}
}
