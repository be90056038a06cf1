package transport

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/node/accounts"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/node/batch"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// fakeBackend records the request of the last call. It answers with `fail`, with the result of a
// hook, or with a small answer like that of a node.
type fakeBackend struct {
	mu sync.Mutex
	// All below guarded by mu; hooks are called without it.
	last  any
	ctx   context.Context
	calls map[string]int
	fail  error

	onCall  func(ctx context.Context) error // before every call but Transitions
	onSteps func(ctx context.Context, steps []*spexv1.TransitionRequest) []*spexv1.TransitionResult
	spec    *typesv1.Specification
	model   []*typesv1.Transition
}

// saw returns the request of the last call.
func (b *fakeBackend) saw() (context.Context, any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.ctx, b.last
}

func (b *fakeBackend) enter(ctx context.Context, method string, req any) error {
	b.mu.Lock()
	b.ctx, b.last = ctx, req
	if b.calls == nil {
		b.calls = make(map[string]int)
	}
	b.calls[method]++
	fail, hook := b.fail, b.onCall
	b.mu.Unlock()
	if fail == nil && hook != nil {
		return hook(ctx)
	}
	return fail
}

// fakeAnswer is the result of a fake method.
func fakeAnswer[T any](err error, response T) (T, error) {
	if err != nil {
		var none T
		return none, err
	}
	return response, nil
}

func (b *fakeBackend) Watch(ctx context.Context, r *spexv1.WatchRequest, send func(*spexv1.WatchResponse) error) error {
	if err := b.enter(ctx, "Watch", r); err != nil {
		return err
	}
	for {
		if err := send(&spexv1.WatchResponse{Cursor: "fake", Reports: []*spexv1.Report{{Shard: 1, Id: 1}}}); err != nil {
			return err
		}
		select {
		case <-time.After(r.GetHeartbeat().AsDuration()):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (b *fakeBackend) MockInstance(ctx context.Context, r *spexv1.MockInstanceRequest) (*spexv1.StepResponse, error) {
	return fakeAnswer(b.enter(ctx, "MockInstance", r), &spexv1.StepResponse{Namespace: r.Namespace, Id: r.Id, Seq: 1, State: r.State})
}

func (b *fakeBackend) InitInstance(ctx context.Context, r *spexv1.InitInstanceRequest) (*spexv1.StepResponse, error) {
	return fakeAnswer(b.enter(ctx, "InitInstance", r), &spexv1.StepResponse{Namespace: r.Namespace, Id: r.Id, Seq: 1, Incarnation: 7})
}

func (b *fakeBackend) Transitions(ctx context.Context, steps []*spexv1.TransitionRequest) []*spexv1.TransitionResult {
	err := b.enter(ctx, "Transitions", steps)
	if b.onSteps != nil {
		return b.onSteps(ctx, steps)
	}
	results := make([]*spexv1.TransitionResult, len(steps))
	for i, s := range steps {
		if err != nil {
			results[i] = &spexv1.TransitionResult{Outcome: &spexv1.TransitionResult_Error{Error: detailFor(err)}}
			continue
		}
		results[i] = stepStored(s)
	}
	return results
}

func (b *fakeBackend) TakeSteps(ctx context.Context, steps []*batch.Step, ready batch.Ready) (forwarded bool) {
	batch.SetResults(steps, b.Transitions(ctx, batch.Requests(steps)))
	ready(steps)
	return false
}

func (*fakeBackend) Now() time.Time                                              { return time.Now() }
func (*fakeBackend) Routes() *spexv1.Routes                                      { return nil }
func (*fakeBackend) RoutesChanged() <-chan struct{}                              { return nil }
func (*fakeBackend) CountRefusal(context.Context, accounts.Refusal)              {}
func (*fakeBackend) CountDropped(context.Context, *spexv1.DroppedSteps) error    { return nil }
func (*fakeBackend) MarkMissing(context.Context, []*statev1.RefuseStep)          {}
func (*fakeBackend) ConfirmMissing(context.Context, []*statev1.RefuseStep) error { return nil }

func stepStored(s *spexv1.TransitionRequest) *spexv1.TransitionResult {
	return &spexv1.TransitionResult{Outcome: &spexv1.TransitionResult_Response{Response: &spexv1.StepResponse{
		Namespace: s.Namespace, Id: s.Id, Action: s.Action, State: s.ToState, Seq: s.ExpectedSeq, Verdict: typesv1.Verdict_VERDICT_OK,
	}}}
}

func (b *fakeBackend) GetInstance(ctx context.Context, r *spexv1.GetInstanceRequest) (*spexv1.GetInstanceResponse, error) {
	return fakeAnswer(b.enter(ctx, "GetInstance", r), &spexv1.GetInstanceResponse{Instance: &spexv1.Instance{Id: r.Id}})
}

func (b *fakeBackend) GetHistory(ctx context.Context, r *spexv1.GetHistoryRequest) (*spexv1.GetHistoryResponse, error) {
	return fakeAnswer(b.enter(ctx, "GetHistory", r), &spexv1.GetHistoryResponse{NextPageToken: "next"})
}

func (b *fakeBackend) ListInstances(ctx context.Context, r *spexv1.ListInstancesRequest) (*spexv1.ListInstancesResponse, error) {
	return fakeAnswer(b.enter(ctx, "ListInstances", r), &spexv1.ListInstancesResponse{NextPageToken: "next"})
}

func (b *fakeBackend) DeleteInstance(ctx context.Context, r *spexv1.DeleteInstanceRequest) (*spexv1.DeleteInstanceResponse, error) {
	return fakeAnswer(b.enter(ctx, "DeleteInstance", r), &spexv1.DeleteInstanceResponse{Deleted: true})
}

func (b *fakeBackend) EraseInstances(ctx context.Context, r *spexv1.EraseInstancesRequest) (*spexv1.EraseInstancesResponse, error) {
	return fakeAnswer(b.enter(ctx, "EraseInstances", r), &spexv1.EraseInstancesResponse{})
}

func (b *fakeBackend) ChangeRollout(ctx context.Context, r *spexv1.ChangeRolloutRequest, _ *typesv1.Specification) (*spexv1.ChangeRolloutResponse, error) {
	return fakeAnswer(b.enter(ctx, "ChangeRollout", r), &spexv1.ChangeRolloutResponse{})
}

func (b *fakeBackend) TrySpecification(ctx context.Context, r *spexv1.TrySpecificationRequest, _ *typesv1.Specification) (*spexv1.TrySpecificationResponse, error) {
	return fakeAnswer(b.enter(ctx, "TrySpecification", r), &spexv1.TrySpecificationResponse{})
}

func (b *fakeBackend) MigrateInstances(ctx context.Context, r *spexv1.MigrateInstancesRequest) (*spexv1.MigrateInstancesResponse, error) {
	return fakeAnswer(b.enter(ctx, "MigrateInstances", r), &spexv1.MigrateInstancesResponse{})
}

func (b *fakeBackend) GetErasure(ctx context.Context, r *spexv1.GetErasureRequest) (*spexv1.GetErasureResponse, error) {
	return fakeAnswer(b.enter(ctx, "GetErasure", r), &spexv1.GetErasureResponse{})
}

func (b *fakeBackend) CountInstances(ctx context.Context, r *spexv1.CountInstancesRequest) (*spexv1.CountInstancesResponse, error) {
	return fakeAnswer(b.enter(ctx, "CountInstances", r), &spexv1.CountInstancesResponse{})
}

func (b *fakeBackend) GetShards(ctx context.Context, r *spexv1.GetShardsRequest) (*spexv1.GetShardsResponse, error) {
	return fakeAnswer(b.enter(ctx, "GetShards", r), &spexv1.GetShardsResponse{})
}

func (b *fakeBackend) SetShards(ctx context.Context, r *spexv1.SetShardsRequest) (*spexv1.SetShardsResponse, error) {
	return fakeAnswer(b.enter(ctx, "SetShards", r), &spexv1.SetShardsResponse{})
}

func (b *fakeBackend) DeleteMatching(ctx context.Context, r *spexv1.DeleteMatchingRequest) (*spexv1.DeleteMatchingResponse, error) {
	return fakeAnswer(b.enter(ctx, "DeleteMatching", r), &spexv1.DeleteMatchingResponse{Deleted: 3, NextPageToken: "next"})
}

func (b *fakeBackend) ApplySpecification(ctx context.Context, namespace string, s *typesv1.Specification, _ *spexv1.ApplyOptions) (*spexv1.ApplySpecificationResponse, error) {
	err := b.enter(ctx, "ApplySpecification", namespace)
	b.mu.Lock()
	b.spec = s
	b.mu.Unlock()
	return fakeAnswer(err, &spexv1.ApplySpecificationResponse{Name: s.GetName(), Version: 1, Changed: true})
}

func (b *fakeBackend) GetSpecification(ctx context.Context, namespace, name string, version uint64) (*typesv1.Specification, uint64, error) {
	err := b.enter(ctx, "GetSpecification", namespace)
	return b.spec, max(version, 3), err
}

func (b *fakeBackend) ListSpecifications(ctx context.Context, r *spexv1.ListSpecificationsRequest) (*spexv1.ListSpecificationsResponse, error) {
	return fakeAnswer(b.enter(ctx, "ListSpecifications", r), &spexv1.ListSpecificationsResponse{Specifications: []*spexv1.SpecificationInfo{{Name: "order"}}})
}

func (b *fakeBackend) DeleteSpecification(ctx context.Context, r *spexv1.DeleteSpecificationRequest) (*spexv1.DeleteSpecificationResponse, error) {
	return fakeAnswer(b.enter(ctx, "DeleteSpecification", r), &spexv1.DeleteSpecificationResponse{CatalogIndex: 5})
}

func (b *fakeBackend) ListModels(ctx context.Context, r *spexv1.ListModelsRequest) (*spexv1.ListModelsResponse, error) {
	return fakeAnswer(b.enter(ctx, "ListModels", r), &spexv1.ListModelsResponse{Models: []*spexv1.ModelInfo{{Spec: "order"}}})
}

func (b *fakeBackend) ReadModel(ctx context.Context, r *spexv1.GetModelRequest) (*spexv1.GetModelResponse, error) {
	err := b.enter(ctx, "GetModel", r.Namespace)
	return fakeAnswer(err, &spexv1.GetModelResponse{Info: &spexv1.ModelInfo{Spec: r.Spec, SpecVersion: max(r.SpecVersion, 3)}, Transitions: b.model})
}

func (b *fakeBackend) TakeModel(ctx context.Context, r *spexv1.ImportModelRequest) (*spexv1.ImportModelResponse, error) {
	if r.Mode == spexv1.ImportMode_IMPORT_MODE_REPLACE {
		err := b.enter(ctx, "ReplaceModel", r.Namespace)
		return fakeAnswer(err, &spexv1.ImportModelResponse{Model: &spexv1.ModelInfo{Spec: r.Spec}, Removed: uint32(len(r.Transitions))})
	}
	err := b.enter(ctx, "ImportModel", r.Namespace)
	b.mu.Lock()
	b.model = r.Transitions
	b.mu.Unlock()
	mode := typesv1.ModelMode_MODEL_MODE_SEALED
	if r.Learning {
		mode = typesv1.ModelMode_MODEL_MODE_LEARNING
	}
	return fakeAnswer(err, &spexv1.ImportModelResponse{Model: &spexv1.ModelInfo{Spec: r.Spec, Mode: mode}, Added: uint32(len(r.Transitions))})
}

func (b *fakeBackend) AcceptDeviations(ctx context.Context, r *spexv1.AcceptDeviationsRequest) (*spexv1.AcceptDeviationsResponse, error) {
	return fakeAnswer(b.enter(ctx, "AcceptDeviations", r), &spexv1.AcceptDeviationsResponse{Added: uint32(len(r.Transitions))})
}

func (b *fakeBackend) RejectDeviations(ctx context.Context, r *spexv1.RejectDeviationsRequest) (*spexv1.RejectDeviationsResponse, error) {
	return fakeAnswer(b.enter(ctx, "RejectDeviations", r), &spexv1.RejectDeviationsResponse{CatalogIndex: 8})
}

func (b *fakeBackend) ListModelHistory(ctx context.Context, r *spexv1.ListModelHistoryRequest) (*spexv1.ListModelHistoryResponse, error) {
	return fakeAnswer(b.enter(ctx, "ListModelHistory", r), &spexv1.ListModelHistoryResponse{Events: make([]*spexv1.ModelEvent, 0), Truncated: r.Limit == api.MaxModelEvents})
}

func (b *fakeBackend) SealModel(ctx context.Context, r *spexv1.SealModelRequest) (*spexv1.SealModelResponse, error) {
	return fakeAnswer(b.enter(ctx, "SealModel", r), &spexv1.SealModelResponse{CatalogIndex: 6})
}

func (b *fakeBackend) LearnModel(ctx context.Context, r *spexv1.LearnModelRequest) (*spexv1.LearnModelResponse, error) {
	return fakeAnswer(b.enter(ctx, "LearnModel", r), &spexv1.LearnModelResponse{CatalogIndex: 7})
}

func (b *fakeBackend) ListDeviations(ctx context.Context, r *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error) {
	return fakeAnswer(b.enter(ctx, "ListDeviations", r), &spexv1.ListDeviationsResponse{Truncated: true})
}

func (b *fakeBackend) Status(ctx context.Context, r *spexv1.GetStatusRequest) (*spexv1.GetStatusResponse, error) {
	return fakeAnswer(b.enter(ctx, "Status", r), &spexv1.GetStatusResponse{ClusterId: "c1"})
}

func (b *fakeBackend) Settings(ctx context.Context, r *spexv1.GetSettingsRequest) (*spexv1.GetSettingsResponse, error) {
	return fakeAnswer(b.enter(ctx, "Settings", r), &spexv1.GetSettingsResponse{Settings: &spexv1.ClusterSettings{SpecVersions: 7}})
}

func (b *fakeBackend) ChangeSettings(ctx context.Context, r *spexv1.ChangeSettingsRequest) (*spexv1.ChangeSettingsResponse, error) {
	return fakeAnswer(b.enter(ctx, "ChangeSettings", r), &spexv1.ChangeSettingsResponse{Changed: true})
}

func (b *fakeBackend) GetPlan(ctx context.Context, r *spexv1.GetPlanRequest) (*spexv1.GetPlanResponse, error) {
	return fakeAnswer(b.enter(ctx, "GetPlan", r), &spexv1.GetPlanResponse{Replicas: 3})
}

func (b *fakeBackend) SetNodeState(ctx context.Context, r *spexv1.SetNodeStateRequest) (*spexv1.SetNodeStateResponse, error) {
	return fakeAnswer(b.enter(ctx, "SetNodeState", r), &spexv1.SetNodeStateResponse{NodeId: "n1-0001"})
}

func (b *fakeBackend) SendTestNotification(ctx context.Context, r *spexv1.SendTestNotificationRequest) (*spexv1.SendTestNotificationResponse, error) {
	return fakeAnswer(b.enter(ctx, "SendTestNotification", r), &spexv1.SendTestNotificationResponse{Tests: []*spexv1.NotificationTest{{NodeId: "n1-0001"}}})
}

func (b *fakeBackend) SetPlacement(ctx context.Context, r *spexv1.SetPlacementRequest) (*spexv1.SetPlacementResponse, error) {
	return fakeAnswer(b.enter(ctx, "SetPlacement", r), &spexv1.SetPlacementResponse{Changed: true})
}

func (b *fakeBackend) Transfer(ctx context.Context, r *spexv1.TransferLeadershipRequest) (*spexv1.TransferLeadershipResponse, error) {
	return fakeAnswer(b.enter(ctx, "Transfer", r), &spexv1.TransferLeadershipResponse{To: "n2-0001"})
}

func (b *fakeBackend) FinishUpgrade(ctx context.Context, r *spexv1.FinishUpgradeRequest) (*spexv1.FinishUpgradeResponse, error) {
	return fakeAnswer(b.enter(ctx, "FinishUpgrade", r), &spexv1.FinishUpgradeResponse{FeatureLevel: 1})
}

func (b *fakeBackend) ReadState(ctx context.Context, r *spexv1.ReadStateRequest, send func([]byte) error) error {
	if err := b.enter(ctx, "ReadState", r); err != nil {
		return err
	}
	return send([]byte("state"))
}

func (b *fakeBackend) RecordBackup(ctx context.Context, r *spexv1.RecordBackupRequest) (*spexv1.RecordBackupResponse, error) {
	return fakeAnswer(b.enter(ctx, "RecordBackup", r), &spexv1.RecordBackupResponse{Recorded: true})
}

func (b *fakeBackend) Restore(ctx context.Context, r *spexv1.RestoreRequest) (*spexv1.RestoreResponse, error) {
	return fakeAnswer(b.enter(ctx, "Restore", r), &spexv1.RestoreResponse{Revision: 1})
}

func (b *fakeBackend) CheckLoaded() error { return nil }

func (b *fakeBackend) Version() *spexv1.GetVersionResponse {
	return &spexv1.GetVersionResponse{Version: "v0", FeatureLevel: 1}
}

// apiHarness is a server on an in-memory listener, with a connection to it.
type apiHarness struct {
	conn      *grpc.ClientConn
	server    *grpc.Server
	lifecycle *Lifecycle
	instances spexv1.InstanceServiceClient
	specs     spexv1.SpecificationServiceClient
	models    spexv1.ModelServiceClient
	cluster   spexv1.ClusterServiceClient
}

// startAPI serves backend until the end of the test.
func startAPI(t testing.TB, backend Backend, opts APIOptions) *apiHarness {
	t.Helper()
	if opts.Lifecycle == nil {
		opts.Lifecycle = NewLifecycle()
		opts.Lifecycle.SetServing(true)
	}
	h := &apiHarness{server: NewAPIServer(backend, opts), lifecycle: opts.Lifecycle}
	listener := bufconn.Listen(1 << 20)
	served := make(chan error, 1)
	go func() { served <- h.server.Serve(listener) }()
	conn, err := grpc.NewClient("passthrough:///api",
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(MaxResponseBytes)))
	if err != nil {
		t.Fatal(err)
	}
	h.conn = conn
	h.instances = spexv1.NewInstanceServiceClient(conn)
	h.specs = spexv1.NewSpecificationServiceClient(conn)
	h.models = spexv1.NewModelServiceClient(conn)
	h.cluster = spexv1.NewClusterServiceClient(conn)
	t.Cleanup(func() {
		_ = conn.Close()
		h.server.Stop()
		h.lifecycle.Wait()
		// A test that makes no call can end before Serve begins.
		if err := <-served; err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			t.Errorf("serve: %v", err)
		}
	})
	return h
}

// apiContext ends long after a test should have ended, so that a test that hangs fails.
func apiContext(t testing.TB) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	t.Cleanup(cancel)
	return ctx
}

// reasonIn returns the reason in the error of a call.
func reasonIn(err error) typesv1.Reason {
	if err == nil {
		return typesv1.Reason_REASON_UNSPECIFIED
	}
	return ErrorFromStatus(err).Reason
}

// mustMarshal encodes a message that can be encoded.
func mustMarshal(m proto.Message) []byte {
	data, err := proto.Marshal(m)
	if err != nil {
		panic(err)
	}
	return data
}

var errNoLeader = &refusal.Error{Reason: typesv1.Reason_REASON_NO_LEADER, Message: "shard 3 has no leader", Shard: 3, NotApplied: true}

const (
	invalid  = typesv1.Reason_REASON_INVALID_ARGUMENT
	limit    = typesv1.Reason_REASON_LIMIT_EXCEEDED
	reserved = typesv1.Reason_REASON_RESERVED_NAME
	fine     = typesv1.Reason_REASON_UNSPECIFIED
)

func text(n int) string { return strings.Repeat("x", n) }

func (b *fakeBackend) CreateToken(ctx context.Context, r *spexv1.CreateTokenRequest) (*spexv1.CreateTokenResponse, error) {
	return fakeAnswer(b.enter(ctx, "CreateToken", r), &spexv1.CreateTokenResponse{Token: "spex_"})
}

func (b *fakeBackend) ListTokens(ctx context.Context, r *spexv1.ListTokensRequest) (*spexv1.ListTokensResponse, error) {
	return fakeAnswer(b.enter(ctx, "ListTokens", r), &spexv1.ListTokensResponse{})
}

func (b *fakeBackend) RevokeToken(ctx context.Context, r *spexv1.RevokeTokenRequest) (*spexv1.RevokeTokenResponse, error) {
	return fakeAnswer(b.enter(ctx, "RevokeToken", r), &spexv1.RevokeTokenResponse{Revoked: true})
}

func (b *fakeBackend) ListChanges(ctx context.Context, r *spexv1.ListChangesRequest) (*spexv1.ListChangesResponse, error) {
	return fakeAnswer(b.enter(ctx, "ListChanges", r), &spexv1.ListChangesResponse{})
}

func failedStep(step *spexv1.TransitionRequest, d *typesv1.ErrorDetail) *spexv1.TransitionResult {
	return &spexv1.TransitionResult{RequestId: step.GetRequestId(), Outcome: &spexv1.TransitionResult_Error{Error: d}}
}

func (b *fakeBackend) FlushSteps(ctx context.Context, r *spexv1.FlushStepsRequest) error {
	return b.enter(ctx, "FlushSteps", r)
}

func (b *fakeBackend) SetWatermark(ctx context.Context, r *spexv1.SetWatermarkRequest) (*spexv1.SetWatermarkResponse, error) {
	return fakeAnswer(b.enter(ctx, "SetWatermark", r), &spexv1.SetWatermarkResponse{})
}

func (b *fakeBackend) MarkDeviations(ctx context.Context, r *spexv1.MarkDeviationsRequest) (*spexv1.MarkDeviationsResponse, error) {
	return fakeAnswer(b.enter(ctx, "MarkDeviations", r), &spexv1.MarkDeviationsResponse{})
}

func (b *fakeBackend) ListNamespaces(ctx context.Context, r *spexv1.ListNamespacesRequest) (*spexv1.ListNamespacesResponse, error) {
	return fakeAnswer(b.enter(ctx, "ListNamespaces", r), &spexv1.ListNamespacesResponse{Namespaces: []*spexv1.NamespaceInfo{
		{Name: "bank", Specs: []string{"loan"}}, {Name: "shop", Specs: []string{"cart", "order"}},
	}})
}

func (b *fakeBackend) MarkLostCommits(ctx context.Context, r *spexv1.MarkLostCommitsRequest) (*spexv1.MarkLostCommitsResponse, error) {
	return fakeAnswer(b.enter(ctx, "MarkLostCommits", r), &spexv1.MarkLostCommitsResponse{})
}

func (b *fakeBackend) SetMemo(ctx context.Context, r *spexv1.SetMemoRequest) (*spexv1.SetMemoResponse, error) {
	return fakeAnswer(b.enter(ctx, "SetMemo", r), &spexv1.SetMemoResponse{})
}

func (b *fakeBackend) ListMemos(ctx context.Context, r *spexv1.ListMemosRequest) (*spexv1.ListMemosResponse, error) {
	return fakeAnswer(b.enter(ctx, "ListMemos", r), &spexv1.ListMemosResponse{})
}

func (b *fakeBackend) Diagnose(ctx context.Context, req *spexv1.DiagnoseRequest) (*spexv1.DiagnoseResponse, error) {
	return fakeAnswer(b.enter(ctx, "Diagnose", req), &spexv1.DiagnoseResponse{})
}

func (b *fakeBackend) ListAffected(ctx context.Context, req *spexv1.ListAffectedRequest) (*spexv1.ListAffectedResponse, error) {
	return fakeAnswer(b.enter(ctx, "ListAffected", req), &spexv1.ListAffectedResponse{})
}
