package client

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"log/slog"
	"sync"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Engine answers requests in this process. NewManager returns a Manager that uses an engine.
// Programs call local.Open instead, which creates the engine and the Manager. Many goroutines call
// the methods concurrently. Each method owns the request that it receives. Errors are *Error or
// ErrClosed, unless the method states others.
type Engine interface {
	InitInstance(ctx context.Context, req *spexv1.InitInstanceRequest) (*spexv1.StepResponse, error)
	Transition(ctx context.Context, req *spexv1.TransitionRequest) (*spexv1.StepResponse, error)
	DeleteInstance(ctx context.Context, req *spexv1.DeleteInstanceRequest) (*spexv1.DeleteInstanceResponse, error)
	DeleteMatching(ctx context.Context, req *spexv1.DeleteMatchingRequest) (*spexv1.DeleteMatchingResponse, error)
	MockInstance(ctx context.Context, req *spexv1.MockInstanceRequest) (*spexv1.StepResponse, error)
	GetInstance(ctx context.Context, req *spexv1.GetInstanceRequest) (*spexv1.GetInstanceResponse, error)
	GetHistory(ctx context.Context, req *spexv1.GetHistoryRequest) (*spexv1.GetHistoryResponse, error)
	ListInstances(ctx context.Context, req *spexv1.ListInstancesRequest) (*spexv1.ListInstancesResponse, error)
	MigrateInstances(ctx context.Context, req *spexv1.MigrateInstancesRequest) (*spexv1.MigrateInstancesResponse, error)

	ApplySpecification(ctx context.Context, namespace string, spec *typesv1.Specification, options *spexv1.ApplyOptions) (*spexv1.ApplySpecificationResponse, error)
	GetSpecification(ctx context.Context, namespace, name string, version uint64) (*typesv1.Specification, uint64, error)
	ListModels(ctx context.Context, req *spexv1.ListModelsRequest) (*spexv1.ListModelsResponse, error)
	// ReadModel returns a whole model in one response. TakeModel receives a whole import in one
	// request.
	ReadModel(ctx context.Context, req *spexv1.GetModelRequest) (*spexv1.GetModelResponse, error)
	TakeModel(ctx context.Context, req *spexv1.ImportModelRequest) (*spexv1.ImportModelResponse, error)
	SealModel(ctx context.Context, req *spexv1.SealModelRequest) (*spexv1.SealModelResponse, error)
	LearnModel(ctx context.Context, req *spexv1.LearnModelRequest) (*spexv1.LearnModelResponse, error)
	ListDeviations(ctx context.Context, req *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error)
	AcceptDeviations(ctx context.Context, req *spexv1.AcceptDeviationsRequest) (*spexv1.AcceptDeviationsResponse, error)
	RejectDeviations(ctx context.Context, req *spexv1.RejectDeviationsRequest) (*spexv1.RejectDeviationsResponse, error)
	ListModelHistory(ctx context.Context, req *spexv1.ListModelHistoryRequest) (*spexv1.ListModelHistoryResponse, error)
	MarkDeviations(ctx context.Context, req *spexv1.MarkDeviationsRequest) (*spexv1.MarkDeviationsResponse, error)
	Diagnose(ctx context.Context, req *spexv1.DiagnoseRequest) (*spexv1.DiagnoseResponse, error)
	ListAffected(ctx context.Context, req *spexv1.ListAffectedRequest) (*spexv1.ListAffectedResponse, error)

	// Watch calls send for each response, on the goroutine of its caller, and waits until send
	// returns. The first response has no reports. Each later response has new reports or gaps,
	// or is an empty heartbeat. Watch returns the error of ctx or of send, or ErrClosed.
	Watch(ctx context.Context, req *spexv1.WatchRequest, send func(*spexv1.WatchResponse) error) error

	// Close ends the engine. Calls in flight may fail.
	Close() error
}

// ManagerOptions configures NewManager. Every field has a default.
type ManagerOptions struct {
	// Namespace of all calls; empty means "default".
	Namespace string
	// Timeout is the deadline of calls whose context has none; 0 means DefaultTimeout.
	Timeout time.Duration
	// Handler receives errors and deviations; see Options.Handler.
	Handler Handler
	// IgnoreTimeouts keeps timeouts of instances from the Handler.
	IgnoreTimeouts bool
	// Sender and TraceID tell where steps come from; see Options.
	Sender  *Sender
	TraceID func(context.Context) string
	// Async configures InitAsync and TransitionAsync.
	Async Async
	// NewRequestID generates the id of a request that has none; nil means UUIDv7. Many
	// goroutines call it concurrently.
	NewRequestID func() string
	// Logger receives messages for the operator; see Options.Logger.
	Logger *slog.Logger
}

// inProcess is the Manager of an Engine.
type inProcess struct {
	stepper
	engine Engine
	opts   ManagerOptions
	async  *asyncQueue
	cancel context.CancelFunc
	// background waits for the goroutines that run until cancel is called.
	background sync.WaitGroup
}

// NewManager returns a Manager that uses an engine. Closing the manager closes the engine.
func NewManager(engine Engine, opts ManagerOptions) (Manager, error) {
	if opts.Timeout < 0 {
		return nil, errors.New("client: ManagerOptions.Timeout is negative")
	}
	if opts.Timeout == 0 {
		opts.Timeout = DefaultTimeout
	}
	if opts.NewRequestID == nil {
		opts.NewRequestID = func() string { return uuid.Must(uuid.NewV7()).String() }
	}
	alarm := cmp.Or(opts.Logger, slog.Default())
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.DiscardHandler)
	}
	async, err := opts.Async.withDefaults()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	m := &inProcess{engine: engine, opts: opts, cancel: cancel}
	// Polls need no pause: the engine itself waits for a verdict, until its budget for judging is spent.
	m.stepper = stepper{handler: opts.Handler, timeout: opts.Timeout, exchange: m.exchangeStep, beforePoll: func(context.Context, int) {}}
	m.stamper = newStamper(opts.Sender, opts.TraceID)
	m.async = newAsyncQueue(ctx, async, opts.Handler, m, alarm)
	m.async.impatient = async.Dir == ""
	m.async.unbegun.alone = true
	if err := m.async.open(opts.Logger, func(bool) {}); err != nil {
		cancel()
		return nil, err
	}
	if opts.Handler != nil && !opts.IgnoreTimeouts {
		w := &timeoutWatch{handler: opts.Handler, watch: m.Watch, logger: opts.Logger}
		m.background.Go(func() { w.run(ctx) })
	}
	return m, nil
}

func (m *inProcess) requests() requests {
	return requests{namespace: m.opts.Namespace, newRequestID: m.opts.NewRequestID}
}

// asyncRequests returns the builder for the requests of asynchronous calls. With a directory, a
// restart may delay the requests, so the builder sets their event time to the time of the call.
// Without a directory, the clock of the engine is enough.
func (m *inProcess) asyncRequests() requests {
	if m.opts.Async.Dir == "" {
		return m.requests()
	}
	return m.requests().stamped()
}

// do calls the engine, unless ctx has ended. It sets the default deadline when ctx has none.
func (m *inProcess) do(ctx context.Context, call func(context.Context) error) error {
	if err := ctx.Err(); err != nil {
		return GivenUp(err, true)
	}
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, m.opts.Timeout)
		defer cancel()
	}
	return call(ctx)
}

// callEngine uses do to call a method of the engine, and returns the response.
func callEngine[Req, Resp any](ctx context.Context, m *inProcess, method func(context.Context, *Req) (*Resp, error), req *Req) (resp *Resp, err error) {
	err = m.do(ctx, func(ctx context.Context) error {
		resp, err = method(ctx, req)
		return err
	})
	return resp, err
}

// exchangeStep passes a step to the engine.
func (m *inProcess) exchangeStep(ctx context.Context, sc stepCall) (resp *spexv1.StepResponse, err error) {
	if sc.init != nil {
		resp, err = callEngine(ctx, m, m.engine.InitInstance, sc.init)
	} else {
		resp, err = callEngine(ctx, m, m.engine.Transition, sc.step)
	}
	return resp, named(err, sc.request().GetRequestId())
}

// launchStep returns false: each call of an engine needs a goroutine.
func (m *inProcess) launchStep(context.Context, stepCall, func(*spexv1.StepResponse, error)) bool {
	return false
}

// anyServerAlive returns true: the engine runs in this process.
func (m *inProcess) anyServerAlive(context.Context) bool { return true }

// named adds the request id to an *Error that has none.
func named(err error, requestID string) error {
	var e *Error
	if errors.As(err, &e) && e.RequestID == "" {
		e.RequestID = requestID
	}
	return err
}

func (m *inProcess) Init(ctx context.Context, spec, id string, opts ...InitOption) (*spexv1.StepResponse, error) {
	return m.record(ctx, m.requests().init(spec, id, opts))
}

func (m *inProcess) Transition(ctx context.Context, id, action, state string, opts ...StepOption) (*spexv1.StepResponse, error) {
	return m.record(ctx, m.requests().step(id, action, state, opts))
}

func (m *inProcess) InitAsync(ctx context.Context, spec, id string, opts ...InitOption) error {
	ic := m.asyncRequests().init(spec, id, opts)
	m.versions.pin(spec, &ic.init.SpecVersion, &ic.pinned)
	return m.async.add(ctx, m.stamp(ctx, ic))
}

func (m *inProcess) TransitionAsync(ctx context.Context, id, action, state string, opts ...StepOption) error {
	sc := m.asyncRequests().step(id, action, state, opts)
	return m.async.add(ctx, m.stamp(ctx, sc))
}

func (m *inProcess) Flush(ctx context.Context) error { return m.async.flush(ctx) }

func (m *inProcess) Delete(ctx context.Context, id string, opts ...DeleteOption) (*spexv1.DeleteInstanceResponse, error) {
	req := m.requests().delete(id, opts)
	resp, err := callEngine(ctx, m, m.engine.DeleteInstance, req)
	return resp, m.opts.Handler.decide(ctx, Event{Operation: "Delete", ID: id}, named(err, req.RequestId))
}

func (m *inProcess) DeleteMatching(ctx context.Context, filter DeleteFilter) (Deletion, error) {
	done, err := deleteMatching(ctx, m.opts.Namespace, filter, func(ctx context.Context, req *spexv1.DeleteMatchingRequest) (*spexv1.DeleteMatchingResponse, error) {
		return callEngine(ctx, m, m.engine.DeleteMatching, req)
	})
	return done, m.opts.Handler.decide(ctx, Event{Operation: "DeleteMatching", Spec: filter.Spec}, err)
}

func (m *inProcess) Mock(ctx context.Context, spec, id, state string, opts ...MockOption) (*spexv1.StepResponse, error) {
	req := m.requests().mock(spec, id, state, opts)
	resp, err := m.versions.callWithVersion(spec, &req.SpecVersion, new(bool), func() (*spexv1.StepResponse, error) { return callEngine(ctx, m, m.engine.MockInstance, req) })
	return resp, m.opts.Handler.decide(ctx, Event{Operation: "Mock", Spec: spec, ID: id, State: state, Response: resp}, named(err, req.RequestId))
}

func (m *inProcess) Get(ctx context.Context, id string, opts ...ReadOption) (*spexv1.GetInstanceResponse, error) {
	r := readOptions(opts)
	return callEngine(ctx, m, m.engine.GetInstance, &spexv1.GetInstanceRequest{Namespace: cmp.Or(r.namespace, m.opts.Namespace), Id: id, Consistency: r.consistency, MinIndex: r.minIndex})
}

func (m *inProcess) History(ctx context.Context, id string, opts ...ReadOption) iter.Seq2[*spexv1.Step, error] {
	r := readOptions(opts)
	return stepsOf(func(token string) (*spexv1.GetHistoryResponse, error) {
		return callEngine(ctx, m, m.engine.GetHistory, &spexv1.GetHistoryRequest{
			Namespace: cmp.Or(r.namespace, m.opts.Namespace), Id: id, Consistency: r.consistency, MinIndex: r.minIndex,
			PageSize: r.pageSize, PageToken: token, NewestFirst: r.newestFirst,
		})
	})
}

func (m *inProcess) List(ctx context.Context, filter ListFilter) iter.Seq2[*spexv1.Instance, error] {
	return list(m.opts.Namespace, filter, func(req *spexv1.ListInstancesRequest) (*spexv1.ListInstancesResponse, error) {
		return callEngine(ctx, m, m.engine.ListInstances, req)
	})
}

func (m *inProcess) ApplySpecification(ctx context.Context, spec *typesv1.Specification) (*spexv1.ApplySpecificationResponse, error) {
	return m.ApplyWith(ctx, spec, nil)
}

func (m *inProcess) ApplyWith(ctx context.Context, spec *typesv1.Specification, options *spexv1.ApplyOptions) (resp *spexv1.ApplySpecificationResponse, err error) {
	err = m.do(ctx, func(ctx context.Context) error {
		resp, err = m.engine.ApplySpecification(ctx, m.opts.Namespace, spec, options)
		return err
	})
	m.versions.noteApplied(spec, resp, err)
	return resp, err
}

func (m *inProcess) GetSpecification(ctx context.Context, name string, version uint64) (spec *typesv1.Specification, got uint64, err error) {
	err = m.do(ctx, func(ctx context.Context) error {
		spec, got, err = m.engine.GetSpecification(ctx, m.opts.Namespace, name, version)
		return err
	})
	return spec, got, err
}

func (m *inProcess) Models(ctx context.Context) ([]*spexv1.ModelInfo, error) {
	resp, err := callEngine(ctx, m, m.engine.ListModels, &spexv1.ListModelsRequest{Namespace: m.opts.Namespace})
	return resp.GetModels(), err
}

func (m *inProcess) GetModel(ctx context.Context, spec string, specVersion uint64) (*spexv1.ModelInfo, []*typesv1.Transition, error) {
	resp, err := m.ReadModel(ctx, &spexv1.GetModelRequest{Spec: spec, SpecVersion: specVersion})
	return resp.GetInfo(), resp.GetTransitions(), err
}

func (m *inProcess) ReadModel(ctx context.Context, req *spexv1.GetModelRequest) (*spexv1.GetModelResponse, error) {
	req = proto.CloneOf(req)
	req.Namespace = m.opts.Namespace
	return callEngine(ctx, m, m.engine.ReadModel, req)
}

func (m *inProcess) ImportModel(ctx context.Context, spec string, learning bool, transitions []*typesv1.Transition) (*spexv1.ImportModelResponse, error) {
	return m.Import(ctx, &spexv1.ImportModelRequest{Spec: spec, Learning: learning, Mode: spexv1.ImportMode_IMPORT_MODE_MERGE, Transitions: transitions})
}

func (m *inProcess) ReplaceModel(ctx context.Context, spec string, learning bool, transitions []*typesv1.Transition) (*spexv1.ImportModelResponse, error) {
	return m.Import(ctx, &spexv1.ImportModelRequest{Spec: spec, Learning: learning, Mode: spexv1.ImportMode_IMPORT_MODE_REPLACE, Transitions: transitions})
}

func (m *inProcess) Import(ctx context.Context, req *spexv1.ImportModelRequest) (*spexv1.ImportModelResponse, error) {
	req = proto.CloneOf(req)
	req.Namespace = m.opts.Namespace
	return callEngine(ctx, m, m.engine.TakeModel, req)
}

func (m *inProcess) AcceptDeviations(ctx context.Context, a Acceptance) (*spexv1.AcceptDeviationsResponse, error) {
	return callEngine(ctx, m, m.engine.AcceptDeviations, a.request(m.opts.Namespace))
}

func (m *inProcess) RejectDeviations(ctx context.Context, r Review) (*spexv1.RejectDeviationsResponse, error) {
	return callEngine(ctx, m, m.engine.RejectDeviations, r.request(m.opts.Namespace))
}

func (m *inProcess) ModelHistory(ctx context.Context, spec string, specVersion uint64, limit int) (*spexv1.ListModelHistoryResponse, error) {
	return callEngine(ctx, m, m.engine.ListModelHistory, historyRequest(m.opts.Namespace, spec, specVersion, limit))
}

func (m *inProcess) SealModel(ctx context.Context, spec string) (*spexv1.SealModelResponse, error) {
	return m.Seal(ctx, &spexv1.SealModelRequest{Spec: spec})
}

func (m *inProcess) Seal(ctx context.Context, req *spexv1.SealModelRequest) (*spexv1.SealModelResponse, error) {
	req = proto.CloneOf(req)
	req.Namespace = m.opts.Namespace
	return callEngine(ctx, m, m.engine.SealModel, req)
}

func (m *inProcess) LearnModel(ctx context.Context, spec string) (*spexv1.LearnModelResponse, error) {
	return callEngine(ctx, m, m.engine.LearnModel, &spexv1.LearnModelRequest{Namespace: m.opts.Namespace, Spec: spec})
}

func (m *inProcess) Deviations(ctx context.Context, spec string, limit int) (*spexv1.ListDeviationsResponse, error) {
	return callEngine(ctx, m, m.engine.ListDeviations, &spexv1.ListDeviationsRequest{
		Namespace: m.opts.Namespace, Spec: spec, Consistency: spexv1.Consistency_CONSISTENCY_LINEARIZABLE, Limit: uint32(max(0, limit)),
	})
}

func (m *inProcess) ExportModels(ctx context.Context, dir string) ([]string, error) {
	return ExportModels(ctx, m, dir)
}

func (m *inProcess) Close() error {
	m.cancel()
	err := m.async.close()
	m.background.Wait()
	return errors.Join(err, m.engine.Close())
}

// ErrorFromDetail returns the Error that a client would build from a server's answer with this
// detail. Engines use it. code is the gRPC status code of the answer.
func ErrorFromDetail(d *typesv1.ErrorDetail, code codes.Code) *Error {
	e := fromDetail(d)
	e.Code, e.Attempts = code, 1
	return e
}
