package transport

import (
	"context"
	"log/slog"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/reflection"

	"github.com/spexio/spex/internal/auth/guard"
	"github.com/spexio/spex/internal/node/accounts"
	"github.com/spexio/spex/internal/node/batch"
	"github.com/spexio/spex/internal/wire/capacity"
	"github.com/spexio/spex/internal/wire/frames"
	"github.com/spexio/spex/internal/wire/protocol"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Backend is what the public API serves: a node of a cluster.
//
// The API server checks and completes every request before it calls the Backend: all fields are
// within their limits, the namespace is never empty, steps, initialisations and deletions have a
// request id, a consistency is LINEARIZABLE or STALE, and page sizes and limits are set. The
// context has a deadline, the caller's name (callctx.Principal) and its trace (callctx.TraceFrom).
// The Backend owns the request and may keep or change it.
//
// Methods are called concurrently and must return soon after ctx is done. For every failure that
// has a reason they return an *refusal.Error. The server logs any other error, unless it comes from the
// context, and answers it as REASON_INTERNAL. An answer must stay below MaxResponseBytes: pages end
// early rather than exceed it.
type Backend interface {
	InitInstance(ctx context.Context, req *spexv1.InitInstanceRequest) (*spexv1.StepResponse, error)
	MockInstance(ctx context.Context, req *spexv1.MockInstanceRequest) (*spexv1.StepResponse, error)
	// Transitions applies 1 to spec.MaxBatch steps, and returns one result for each, in the order
	// of the steps. It applies the steps of one instance in their order. After one of them failed,
	// the later ones of that instance are not applied and get an error with NotApplied. Instances
	// do not affect each other. A result may leave its request_id empty.
	Transitions(ctx context.Context, steps []*spexv1.TransitionRequest) []*spexv1.TransitionResult
	// TakeSteps is Transitions, but passes steps to ready as soon as their outcomes are known. It reports whether any step went to
	// another node.
	TakeSteps(ctx context.Context, steps []*batch.Step, ready batch.Ready) (forwarded bool)
	// FlushSteps has the deferred steps of some instances proposed at once.
	FlushSteps(ctx context.Context, req *spexv1.FlushStepsRequest) error
	// Routes returns the leaders of the shards, or nil while the node does not know them.
	Routes() *spexv1.Routes
	// RoutesChanged returns a channel that is closed when the routes may have changed.
	RoutesChanged() <-chan struct{}

	// CountRefusal counts a step that no shard will see, and CountDropped the steps that a client has given up.
	CountRefusal(ctx context.Context, r accounts.Refusal)
	CountDropped(ctx context.Context, dropped *spexv1.DroppedSteps) error
	// MarkMissing marks the instances that lack a step. ConfirmMissing also tells whether the marks are stored.
	MarkMissing(ctx context.Context, marks []*statev1.RefuseStep)
	ConfirmMissing(ctx context.Context, marks []*statev1.RefuseStep) error

	GetInstance(ctx context.Context, req *spexv1.GetInstanceRequest) (*spexv1.GetInstanceResponse, error)
	GetHistory(ctx context.Context, req *spexv1.GetHistoryRequest) (*spexv1.GetHistoryResponse, error)
	ListInstances(ctx context.Context, req *spexv1.ListInstancesRequest) (*spexv1.ListInstancesResponse, error)
	DeleteInstance(ctx context.Context, req *spexv1.DeleteInstanceRequest) (*spexv1.DeleteInstanceResponse, error)
	// DeleteMatching receives a request whose field Where is not empty. Like ListInstances, it
	// compiles the expression in this field itself.
	DeleteMatching(ctx context.Context, req *spexv1.DeleteMatchingRequest) (*spexv1.DeleteMatchingResponse, error)
	CountInstances(ctx context.Context, req *spexv1.CountInstancesRequest) (*spexv1.CountInstancesResponse, error)
	EraseInstances(ctx context.Context, req *spexv1.EraseInstancesRequest) (*spexv1.EraseInstancesResponse, error)
	GetErasure(ctx context.Context, req *spexv1.GetErasureRequest) (*spexv1.GetErasureResponse, error)

	SetWatermark(ctx context.Context, req *spexv1.SetWatermarkRequest) (*spexv1.SetWatermarkResponse, error)
	SetMemo(ctx context.Context, req *spexv1.SetMemoRequest) (*spexv1.SetMemoResponse, error)
	ListMemos(ctx context.Context, req *spexv1.ListMemosRequest) (*spexv1.ListMemosResponse, error)
	MarkLostCommits(ctx context.Context, req *spexv1.MarkLostCommitsRequest) (*spexv1.MarkLostCommitsResponse, error)

	// ApplySpecification receives a specification that spec.FromProto accepts, in canonical form.
	ApplySpecification(ctx context.Context, namespace string, s *typesv1.Specification, options *spexv1.ApplyOptions) (*spexv1.ApplySpecificationResponse, error)
	// GetSpecification returns a version of a specification, and the number of that version.
	// Version 0 means the newest.
	GetSpecification(ctx context.Context, namespace, name string, version uint64) (*typesv1.Specification, uint64, error)
	ListSpecifications(ctx context.Context, req *spexv1.ListSpecificationsRequest) (*spexv1.ListSpecificationsResponse, error)
	DeleteSpecification(ctx context.Context, req *spexv1.DeleteSpecificationRequest) (*spexv1.DeleteSpecificationResponse, error)
	// TrySpecification gets the document of the request compiled.
	TrySpecification(ctx context.Context, req *spexv1.TrySpecificationRequest, s *typesv1.Specification) (*spexv1.TrySpecificationResponse, error)
	MigrateInstances(ctx context.Context, req *spexv1.MigrateInstancesRequest) (*spexv1.MigrateInstancesResponse, error)
	ChangeRollout(ctx context.Context, req *spexv1.ChangeRolloutRequest, s *typesv1.Specification) (*spexv1.ChangeRolloutResponse, error)

	ListModels(ctx context.Context, req *spexv1.ListModelsRequest) (*spexv1.ListModelsResponse, error)
	// ReadModel returns the whole model of a version of a specification, where 0 means the newest.
	// Its transitions are sorted, and their activity is in the same order.
	ReadModel(ctx context.Context, req *spexv1.GetModelRequest) (*spexv1.GetModelResponse, error)
	// TakeModel imports a model. It receives all transitions of the import at once: at most
	// spec.MaxModelTransitions, with valid names, perhaps with repetitions.
	TakeModel(ctx context.Context, req *spexv1.ImportModelRequest) (*spexv1.ImportModelResponse, error)
	SealModel(ctx context.Context, req *spexv1.SealModelRequest) (*spexv1.SealModelResponse, error)
	LearnModel(ctx context.Context, req *spexv1.LearnModelRequest) (*spexv1.LearnModelResponse, error)
	ListDeviations(ctx context.Context, req *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error)
	// AcceptDeviations and RejectDeviations receive 1 to api.MaxReviewed transitions with valid
	// names.
	AcceptDeviations(ctx context.Context, req *spexv1.AcceptDeviationsRequest) (*spexv1.AcceptDeviationsResponse, error)
	RejectDeviations(ctx context.Context, req *spexv1.RejectDeviationsRequest) (*spexv1.RejectDeviationsResponse, error)
	ListModelHistory(ctx context.Context, req *spexv1.ListModelHistoryRequest) (*spexv1.ListModelHistoryResponse, error)
	MarkDeviations(ctx context.Context, req *spexv1.MarkDeviationsRequest) (*spexv1.MarkDeviationsResponse, error)
	// ListNamespaces lists all of them, whoever asks.
	ListNamespaces(ctx context.Context, req *spexv1.ListNamespacesRequest) (*spexv1.ListNamespacesResponse, error)
	Diagnose(ctx context.Context, req *spexv1.DiagnoseRequest) (*spexv1.DiagnoseResponse, error)
	ListAffected(ctx context.Context, req *spexv1.ListAffectedRequest) (*spexv1.ListAffectedResponse, error)

	// Watch sends the reports of all shards until ctx ends or send fails, and
	// returns why. It must not call send concurrently.
	Watch(ctx context.Context, req *spexv1.WatchRequest, send func(*spexv1.WatchResponse) error) error

	Status(ctx context.Context, req *spexv1.GetStatusRequest) (*spexv1.GetStatusResponse, error)
	Settings(ctx context.Context, req *spexv1.GetSettingsRequest) (*spexv1.GetSettingsResponse, error)
	// ChangeSettings receives at least one setting, and all are within their bounds.
	ChangeSettings(ctx context.Context, req *spexv1.ChangeSettingsRequest) (*spexv1.ChangeSettingsResponse, error)
	GetShards(ctx context.Context, req *spexv1.GetShardsRequest) (*spexv1.GetShardsResponse, error)
	SetShards(ctx context.Context, req *spexv1.SetShardsRequest) (*spexv1.SetShardsResponse, error)
	GetPlan(ctx context.Context, req *spexv1.GetPlanRequest) (*spexv1.GetPlanResponse, error)
	// SetNodeState receives the name of a node, and a valid state.
	SetNodeState(ctx context.Context, req *spexv1.SetNodeStateRequest) (*spexv1.SetNodeStateResponse, error)
	// SetPlacement receives at least one change, within its bounds.
	SetPlacement(ctx context.Context, req *spexv1.SetPlacementRequest) (*spexv1.SetPlacementResponse, error)
	// Transfer receives the number of a shard, at most ring.MaxShards, or 0 for the catalog. It may
	// also receive the id or the name of a node.
	Transfer(ctx context.Context, req *spexv1.TransferLeadershipRequest) (*spexv1.TransferLeadershipResponse, error)
	FinishUpgrade(ctx context.Context, req *spexv1.FinishUpgradeRequest) (*spexv1.FinishUpgradeResponse, error)
	// SendTestNotification receives the name of a node, or "".
	SendTestNotification(ctx context.Context, req *spexv1.SendTestNotificationRequest) (*spexv1.SendTestNotificationResponse, error)
	// CreateToken, RevokeToken and ListChanges receive what the checks of package api accept.
	CreateToken(ctx context.Context, req *spexv1.CreateTokenRequest) (*spexv1.CreateTokenResponse, error)
	ListTokens(ctx context.Context, req *spexv1.ListTokensRequest) (*spexv1.ListTokensResponse, error)
	RevokeToken(ctx context.Context, req *spexv1.RevokeTokenRequest) (*spexv1.RevokeTokenResponse, error)
	ListChanges(ctx context.Context, req *spexv1.ListChangesRequest) (*spexv1.ListChangesResponse, error)
	Backups
	// Now returns the time of the cluster's clock.
	Now() time.Time
	// Version returns the release of this node. It does no I/O.
	Version() *spexv1.GetVersionResponse
}

// Defaults of APIOptions.
const (
	DefaultMaxTimeout     = 60 * time.Second
	DefaultMaxSealTimeout = 5 * time.Minute
	DefaultStreamWindow   = 256
	DefaultStreamCalls    = 16
)

// MaxConnectionCalls bounds the concurrent calls of one client connection.
const MaxConnectionCalls = 4096

// The windows of flow control for clients, in bytes.
const apiStreamWindow, apiConnWindow = 1 << 20, 4 << 20

// APIOptions configures NewAPIServer. The zero value is valid.
type APIOptions struct {
	// Authenticator identifies the caller. By default every caller is admitted under the name
	// guard.Anonymous. Health checks are not authenticated.
	Authenticator Authenticator
	// Logger receives internal errors and panics. Default: nothing is logged.
	Logger *slog.Logger
	// Metrics registers the metrics of the API. Default: they are not registered.
	Metrics prometheus.Registerer
	// Lifecycle answers whether the node serves, and stops streams when the node drains. Default: a
	// Lifecycle that serves from the start.
	Lifecycle *Lifecycle

	// DefaultTimeout is the deadline of calls that have none. Default DefaultRequestTimeout.
	DefaultTimeout time.Duration
	// MaxTimeout caps the deadlines that callers set. Default DefaultMaxTimeout.
	MaxTimeout time.Duration
	// MaxSealTimeout is the cap for SealModel, which waits for every shard.
	// Default DefaultMaxSealTimeout.
	MaxSealTimeout time.Duration

	// Trace adds the trace of a call that the metadata of the call does not name; see callctx.WithTrace. It may be nil.
	Trace func(context.Context) context.Context

	// SlowRequest is how long a request may take before a line in the log says where its time went.
	// Default DefaultSlowRequest; negative: never.
	SlowRequest time.Duration
	// DeferSteps lets steps for which nobody waits be deferred for up to 100 ms, so that many share a log entry.
	DeferSteps bool
	// StreamWindow is how many steps of one TransitionStream may be unanswered
	// before the server stops reading. Default DefaultStreamWindow.
	StreamWindow int
	// StreamCalls is how many Backend.Transitions calls of one TransitionStream may be under way.
	// Steps that arrive meanwhile go into the next call. Default DefaultStreamCalls.
	StreamCalls int

	// NewRequestID creates the ids of requests that have none. It must return UUIDv7s and be safe
	// for concurrent use. Default uuid.NewV7.
	NewRequestID func() (string, error)
	// Now is the clock of the latency metrics. Default time.Now.
	Now func() time.Time
	// ClusterTime returns the time by which the wrong clocks of callers are corrected, or false while the node cannot vouch for it.
	// Default: no clock is corrected.
	ClusterTime func() (time.Time, bool)
	// ServerOptions are passed to gRPC unchanged, for example for transport credentials.
	ServerOptions []grpc.ServerOption
	// AdmitFirst leaves a unary request encoded until its caller is admitted, so that a stranger cannot have one decoded.
	// Do not combine it with grpc.UnaryInterceptor in ServerOptions: that interceptor would see empty requests.
	AdmitFirst bool
	// Interceptors surround the unary calls of admitted callers, also those of InProcess.
	Interceptors []grpc.UnaryServerInterceptor
	// InProcess, if set, gets the methods that record steps: the HTTP front of a server calls them without gRPC.
	InProcess *DirectConn
	// Budget, if set, bounds the bytes of the requests under way. Unary requests count only with AdmitFirst.
	Budget *capacity.Budget
}

func (o APIOptions) withDefaults() APIOptions {
	if o.Authenticator == nil {
		o.Authenticator = (*guard.Guard)(nil)
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Lifecycle == nil {
		o.Lifecycle = NewLifecycle()
		o.Lifecycle.SetServing(true)
	}
	if o.DefaultTimeout <= 0 {
		o.DefaultTimeout = DefaultRequestTimeout
	}
	if o.MaxTimeout <= 0 {
		o.MaxTimeout = DefaultMaxTimeout
	}
	if o.MaxSealTimeout <= 0 {
		o.MaxSealTimeout = DefaultMaxSealTimeout
	}
	if o.SlowRequest == 0 {
		o.SlowRequest = DefaultSlowRequest
	}
	if o.StreamWindow <= 0 {
		o.StreamWindow = DefaultStreamWindow
	}
	if o.StreamCalls <= 0 {
		o.StreamCalls = DefaultStreamCalls
	}
	if o.NewRequestID == nil {
		o.NewRequestID = newUUIDv7
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.ClusterTime == nil {
		o.ClusterTime = func() (time.Time, bool) { return time.Time{}, false }
	}
	return o
}

func newUUIDv7() (string, error) {
	id, err := uuid.NewV7()
	return id.String(), err
}

// apiServer implements the services of spex.v1 on a Backend. It is safe for concurrent
// use.
type apiServer struct {
	spexv1.UnimplementedInstanceServiceServer
	spexv1.UnimplementedSpecificationServiceServer
	spexv1.UnimplementedModelServiceServer
	spexv1.UnimplementedClusterServiceServer
	spexv1.UnimplementedAccessServiceServer
	spexv1.UnimplementedFlushServiceServer

	backend Backend
	opts    APIOptions
	metrics *apiMetrics
	slow    *slowRequests
	crowd   crowd
	clocks  *callerClocks
	// calls and watches count what is under way.
	calls, watches places
	// graphs has an element for each graph that is being drawn.
	graphs chan struct{}
}

// NewAPIServer returns a gRPC server with the public API of backend, health checks and reflection.
// The caller serves it on a listener. To stop it, the caller calls, in this order: Lifecycle.Drain,
// GracefulStop within the time it has, Stop, and Lifecycle.Wait.
func NewAPIServer(backend Backend, opts APIOptions) *grpc.Server {
	opts = opts.withDefaults()
	s := &apiServer{backend: backend, opts: opts, metrics: newAPIMetrics(opts.Metrics), slow: &slowRequests{limit: opts.SlowRequest, logger: opts.Logger}, graphs: make(chan struct{}, maxGraphs)}
	s.clocks = newCallerClocks(opts.Logger)
	unary := append([]grpc.UnaryServerInterceptor{s.interceptUnary}, opts.Interceptors...)
	if c := opts.InProcess; c != nil {
		c.Addr, c.MaxRequest = guard.InProcess{}, MaxRequestBytes
		c.Admission, c.Unreadable = s.admitEarly, s.countUnreadable
		HandleDirect(c, spexv1.InstanceService_InitInstance_FullMethodName, s.InitInstance, unary)
		HandleDirect(c, spexv1.InstanceService_Transition_FullMethodName, s.Transition, unary)
		HandleDirect(c, spexv1.InstanceService_TransitionBatch_FullMethodName, s.TransitionBatch, unary)
	}
	server := countingRegistrar{admitFirst: opts.AdmitFirst, Server: grpc.NewServer(append([]grpc.ServerOption{
		grpc.ChainUnaryInterceptor(unary...),
		grpc.ChainStreamInterceptor(s.countStreams, s.interceptStream),
		grpc.KeepaliveParams(ServerKeepalive()),
		grpc.KeepaliveEnforcementPolicy(ServerKeepalivePolicy()),
		grpc.MaxRecvMsgSize(MaxRequestBytes),
		grpc.MaxSendMsgSize(MaxResponseBytes),
		grpc.MaxConcurrentStreams(MaxConnectionCalls),
		// With windows that adapt, gRPC answers most messages with a ping.
		grpc.StaticStreamWindowSize(apiStreamWindow), grpc.StaticConnWindowSize(apiConnWindow),
		grpc.WaitForHandlers(true),
		grpc.ForceServerCodecV2(guardedCodec{frames.Codec, s.panicked}),
	}, opts.ServerOptions...)...)}
	server.RegisterService(protocol.StrictInstanceService(), s)
	spexv1.RegisterFlushServiceServer(server, s)
	spexv1.RegisterSpecificationServiceServer(server, s)
	spexv1.RegisterModelServiceServer(server, s)
	spexv1.RegisterClusterServiceServer(server, s)
	spexv1.RegisterWatchServiceServer(server, &watchServer{api: s})
	spexv1.RegisterAccessServiceServer(server, s)
	spexv1.RegisterBackupServiceServer(server, &backupServer{backend: backend})
	spexv1.RegisterMigrationServiceServer(server, &migrationServer{backend: backend})
	spexv1.RegisterRolloutServiceServer(server, &rolloutServer{backend: backend})
	spexv1.RegisterShardServiceServer(server, &shardServer{backend: backend})
	spexv1.RegisterCountServiceServer(server, &countServer{backend: backend})
	both := &triageServer{backend: backend}
	spexv1.RegisterTriageServiceServer(server, both)
	spexv1.RegisterNamespaceServiceServer(server, both)
	spexv1.RegisterDiagnosisServiceServer(server, &diagnosisServer{backend: backend})
	spexv1.RegisterSourceServiceServer(server, &sourceServer{backend: backend})
	spexv1.RegisterOutboxServiceServer(server, &outboxServer{backend: backend})
	spexv1.RegisterErasureServiceServer(server, &erasureServer{backend: backend})
	healthpb.RegisterHealthServer(server, explainedHealth{opts.Lifecycle.health, opts.Lifecycle})
	reflection.Register(server)
	return server.Server
}
