package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/happened"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Manager records the steps of instances and judges them. Dial returns a Manager that talks to
// a cluster, and local.Open one that runs in this process. Both return the same responses,
// errors and verdicts, so that the tests of a program need no cluster.
//
// A later release may add methods to the interface, and this does not count as a breaking change. A
// type that implements Manager must therefore embed a Manager.
//
// A Manager is safe for concurrent use.
type Manager interface {
	// Init begins an instance; see Client.Init.
	Init(ctx context.Context, spec, id string, opts ...InitOption) (*spexv1.StepResponse, error)
	// Transition records a step; see Client.Transition.
	Transition(ctx context.Context, id, action, state string, opts ...StepOption) (*spexv1.StepResponse, error)
	// InitAsync queues an Init and does not wait for the answer; see Client.InitAsync.
	InitAsync(ctx context.Context, spec, id string, opts ...InitOption) error
	// TransitionAsync queues a Transition and does not wait for the answer; see Client.InitAsync.
	TransitionAsync(ctx context.Context, id, action, state string, opts ...StepOption) error
	// Flush waits until every asynchronous call that was queued before Flush has its answer.
	Flush(ctx context.Context) error

	// Get reads an instance without its history.
	Get(ctx context.Context, id string, opts ...ReadOption) (*spexv1.GetInstanceResponse, error)
	// History yields the steps of an instance that the manager still keeps. An error ends the
	// iteration.
	History(ctx context.Context, id string, opts ...ReadOption) iter.Seq2[*spexv1.Step, error]
	// List yields the instances that match. An error ends the iteration, except that a
	// *PartialError and an *UnevaluatedError come after all instances that could be read.
	List(ctx context.Context, filter ListFilter) iter.Seq2[*spexv1.Instance, error]
	// Delete deletes an instance; one that does not exist is not an error.
	Delete(ctx context.Context, id string, opts ...DeleteOption) (*spexv1.DeleteInstanceResponse, error)
	// DeleteMatching deletes the instances that match; see Client.DeleteMatching.
	DeleteMatching(ctx context.Context, filter DeleteFilter) (Deletion, error)
	// Mock puts an instance directly into a state, for tests; see Client.Mock.
	Mock(ctx context.Context, spec, id, state string, opts ...MockOption) (*spexv1.StepResponse, error)

	// ApplyYAML stores the specification of a YAML document; see Client.ApplyYAML.
	ApplyYAML(ctx context.Context, file string, data []byte) (*Applied, error)
	// ApplyYAMLAsync is ApplyYAML without waiting for a server; see Client.ApplyYAMLAsync.
	ApplyYAMLAsync(file string, data []byte) error
	// ApplySpecification stores a specification, or a new version of it, to which running instances move.
	ApplySpecification(ctx context.Context, spec *typesv1.Specification) (*spexv1.ApplySpecificationResponse, error)
	// ApplyWith is ApplySpecification with options. A manager in process opens no rollout, and its file always replaces a later one.
	ApplyWith(ctx context.Context, spec *typesv1.Specification, options *spexv1.ApplyOptions) (*spexv1.ApplySpecificationResponse, error)
	// GetSpecification reads a specification and its version; 0 asks for the newest.
	GetSpecification(ctx context.Context, name string, version uint64) (*typesv1.Specification, uint64, error)
	// MigrateInstances moves all instances that can move; see Client.MigrateInstances.
	MigrateInstances(ctx context.Context, name string) (*spexv1.MigrateInstancesResponse, error)
	// MigrateMatching moves those that an expression selects; see Client.MigrateMatching.
	MigrateMatching(ctx context.Context, name, where string) (*spexv1.MigrateInstancesResponse, error)
	// Models lists the models of the newest versions of all specifications, by name.
	Models(ctx context.Context) ([]*spexv1.ModelInfo, error)
	// GetModel reads a model, its transitions sorted; version 0 asks for the newest.
	GetModel(ctx context.Context, spec string, specVersion uint64) (*spexv1.ModelInfo, []*typesv1.Transition, error)
	// ImportModel adds transitions to the model of the newest version of a specification.
	ImportModel(ctx context.Context, spec string, learning bool, transitions []*typesv1.Transition) (*spexv1.ImportModelResponse, error)
	// ReplaceModel is like ImportModel, but also removes all other transitions from the model.
	ReplaceModel(ctx context.Context, spec string, learning bool, transitions []*typesv1.Transition) (*spexv1.ImportModelResponse, error)
	// ReadModel reads a model and how often each of its transitions happened; see
	// Client.ReadModel.
	ReadModel(ctx context.Context, req *spexv1.GetModelRequest) (*spexv1.GetModelResponse, error)
	// Import is like ImportModel or ReplaceModel, but the caller chooses what happens to
	// transitions that the specification forbids; see Client.Import.
	Import(ctx context.Context, req *spexv1.ImportModelRequest) (*spexv1.ImportModelResponse, error)
	// SealModel ends the learning of a model.
	SealModel(ctx context.Context, spec string) (*spexv1.SealModelResponse, error)
	// Seal is like SealModel, but the caller chooses what happens to transitions that the
	// specification forbids; see Client.Seal.
	Seal(ctx context.Context, req *spexv1.SealModelRequest) (*spexv1.SealModelResponse, error)
	// LearnModel starts the learning of a model again.
	LearnModel(ctx context.Context, spec string) (*spexv1.LearnModelResponse, error)
	// Deviations reads the distinct deviating transitions of a specification; an
	// empty name means all, and limit 0 means 1,000.
	Deviations(ctx context.Context, spec string, limit int) (*spexv1.ListDeviationsResponse, error)
	// AcceptDeviations adds deviating transitions to the model; see Client.AcceptDeviations.
	AcceptDeviations(ctx context.Context, a Acceptance) (*spexv1.AcceptDeviationsResponse, error)
	// RejectDeviations records that deviations are wrong; see Client.RejectDeviations.
	RejectDeviations(ctx context.Context, r Review) (*spexv1.RejectDeviationsResponse, error)
	// ModelHistory reads what happened to a model, newest first; see Client.ModelHistory.
	ModelHistory(ctx context.Context, spec string, specVersion uint64, limit int) (*spexv1.ListModelHistoryResponse, error)
	// ExportModels writes every model to a .spex file in a directory; see Client.ExportModels.
	ExportModels(ctx context.Context, dir string) ([]string, error)

	// FindDeviations reads the deviations that a request selects; see Client.FindDeviations.
	FindDeviations(ctx context.Context, req *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error)
	// MarkDeviations sets the state of deviations; see Client.MarkDeviations.
	MarkDeviations(ctx context.Context, req *spexv1.MarkDeviationsRequest) (*spexv1.MarkDeviationsResponse, error)
	// Diagnose says what the instances of a deviation have in common.
	Diagnose(ctx context.Context, req *spexv1.DiagnoseRequest) (*spexv1.DiagnoseResponse, error)
	// ListAffected returns a page of the instances of a deviation.
	ListAffected(ctx context.Context, req *spexv1.ListAffectedRequest) (*spexv1.ListAffectedResponse, error)

	// Watch yields reports as they are made: about deviations, timeouts, instances that begin or
	// end, and models that change their mode. It yields each report at least once, and the reports
	// of one shard in order. A *GapError states that reports are missing. Any other error ends the
	// iteration, and so do the end of ctx and Close. See Client.Watch. A manager that runs in
	// this process has one shard. Its Close does not wait for the loop over the reports, and its
	// watches end when the manager can no longer write its log.
	Watch(ctx context.Context, opts WatchOptions) iter.Seq2[Report, error]

	// Close ends the manager. Call Flush first: asynchronous calls without an answer fail with
	// ErrClosed, or stay in Async.Dir until the next start.
	Close() error
}

var _ Manager = (*Client)(nil)

// Models lists the models of the newest versions of all specifications, by name. The models
// include every step that was acknowledged before the call. When shards did not answer, Models
// returns the list together with a *PartialError.
func (c *Client) Models(ctx context.Context) ([]*spexv1.ModelInfo, error) {
	resp, err := c.ListModels(ctx)
	if err != nil {
		return nil, err
	}
	return resp.GetModels(), partial(resp.GetFailures())
}

// ExportModels writes every model that has transitions or is sealed to a file in dir, which it
// creates. Each specification has one .spex file, which ExportModels replaces atomically. It
// returns the paths in the order of the specifications' names.
//
// The files state "Learning mode: false", so that a model that is exported from tests and imported
// elsewhere checks steps. If a learning model has transitions that its specification forbids, its
// file states "true": the model then learns after the import, and its seal decides about these
// transitions. ExportModels returns an error for a model that it cannot write (a .spex file cannot
// have names with " --[" in them), and still writes the other models.
//
// Unless the model is learned, a second file, .NAME.happened, has the transitions that instances
// took, also forbidden ones. `spex check` reads it.
func (c *Client) ExportModels(ctx context.Context, dir string) ([]string, error) {
	return ExportModels(ctx, c, dir)
}

// MockOption is an option of Mock.
type MockOption interface {
	applyMock(*spexv1.MockInstanceRequest)
}

type mockOption func(*spexv1.MockInstanceRequest)

func (f mockOption) applyMock(r *spexv1.MockInstanceRequest) { f(r) }

// WithMockMeta attaches data to a mocked instance, up to 64 keys and 8 KiB.
func WithMockMeta(meta map[string]string) MockOption {
	return mockOption(func(r *spexv1.MockInstanceRequest) { r.Meta = meta })
}

// WithMockSpecVersion mocks an instance of this version of the specification instead of the newest.
func WithMockSpecVersion(version uint64) MockOption {
	return mockOption(func(r *spexv1.MockInstanceRequest) { r.SpecVersion = version })
}

// Mock puts an instance directly into a state, for tests of programs. It checks nothing,
// changes no model, and overwrites an instance with the same id. The history is empty, and no
// timeout begins. The mocked state counts as seq 1; the next step gets seq 2.
func (c *Client) Mock(ctx context.Context, spec, id, state string, opts ...MockOption) (*spexv1.StepResponse, error) {
	req := c.requests().mock(spec, id, state, opts)
	cl := call{name: "MockInstance", write: true, requestID: req.RequestId}
	resp, err := c.versions.callWithVersion(spec, &req.SpecVersion, new(bool), func() (*spexv1.StepResponse, error) {
		return unary(ctx, c, cl, req, func(ep *endpoint) rpc[spexv1.MockInstanceRequest, spexv1.StepResponse] {
			return spexv1.NewInstanceServiceClient(ep.conn).MockInstance
		})
	})
	return resp, c.opts.Handler.decide(ctx, Event{Operation: "Mock", Spec: spec, ID: id, State: state, Response: resp}, err)
}

// requests builds requests from the options of a call, for a Client and for a manager in this process.
type requests struct {
	namespace    string
	catalogIndex uint64
	newRequestID func() string
	// stamp sets the event time of requests that have none to the current time.
	stamp bool
	// clock is nil for an engine in this process.
	clock *ownClock
}

func (c *Client) requests() requests {
	return requests{namespace: c.opts.Namespace, catalogIndex: c.CatalogIndex(), newRequestID: c.opts.NewRequestID, clock: c.clock}
}

// stamped returns a builder whose requests have the time at which they were built.
func (r requests) stamped() requests {
	r.stamp = true
	return r
}

func (r requests) init(spec, id string, opts []InitOption) stepCall {
	ic := stepCall{init: &spexv1.InitInstanceRequest{Namespace: r.namespace, Spec: spec, Id: id}}
	for _, o := range opts {
		o.applyInit(&ic)
	}
	if ic.init.RequestId == "" {
		ic.init.RequestId = r.newRequestID()
	}
	r.completeTime(&ic)
	return ic
}

func (r requests) step(id, action, state string, opts []StepOption) stepCall {
	sc := stepCall{step: &spexv1.TransitionRequest{Namespace: r.namespace, Id: id, Action: action, ToState: state}}
	for _, o := range opts {
		o.applyStep(&sc)
	}
	if sc.step.RequestId == "" {
		sc.step.RequestId = r.newRequestID()
	}
	r.completeTime(&sc)
	return sc
}

// completeTime stamps a call if that is wanted, and corrects a time that comes from the clock of this machine.
func (r requests) completeTime(sc *stepCall) {
	if r.stamp && sc.request().GetEventTime() == nil {
		now := time.Now
		if r.clock != nil {
			now = r.clock.now
		}
		sc.unchecked = now()
		sc.setEventTime(sc.unchecked)
	}
	r.clock.settle(sc)
}

func (r requests) delete(id string, opts []DeleteOption) *spexv1.DeleteInstanceRequest {
	req := &spexv1.DeleteInstanceRequest{Namespace: r.namespace, Id: id}
	for _, o := range opts {
		o.applyDelete(req)
	}
	if req.RequestId == "" {
		req.RequestId = r.newRequestID()
	}
	return req
}

func (r requests) mock(spec, id, state string, opts []MockOption) *spexv1.MockInstanceRequest {
	req := &spexv1.MockInstanceRequest{Namespace: r.namespace, Spec: spec, Id: id, State: state, MinCatalogIndex: r.catalogIndex}
	for _, o := range opts {
		o.applyMock(req)
	}
	if req.RequestId == "" {
		req.RequestId = r.newRequestID()
	}
	return req
}

// exportable reports whether ExportModels writes a file for a model: the model must have
// transitions or be sealed.
func exportable(m *spexv1.ModelInfo) bool {
	return m.GetTransitions() > 0 || m.GetMode() == typesv1.ModelMode_MODEL_MODE_SEALED
}

// ExportModels writes the models of any manager to dir; see Client.ExportModels.
func ExportModels(ctx context.Context, m Manager, dir string) ([]string, error) {
	models, err := m.Models(ctx)
	if err != nil {
		return nil, err
	}
	var paths []string
	var failures []error
	for _, info := range slices.DeleteFunc(models, func(i *spexv1.ModelInfo) bool { return !exportable(i) }) {
		_, transitions, err := m.GetModel(ctx, info.GetSpec(), info.GetSpecVersion())
		if err != nil {
			failures = append(failures, fmt.Errorf("client: export the model of %q: %w", info.GetSpec(), err))
			break
		}
		open, err := forbidden(ctx, m, info, transitions)
		if err != nil {
			failures = append(failures, fmt.Errorf("client: export the model of %q: %w", info.GetSpec(), err))
			break
		}
		path, err := writeModel(dir, &model.File{Spec: info.GetSpec(), Learning: open, Transitions: modelTransitions(transitions)})
		if err == nil {
			err = happened.Write(ctx, m, path, info)
		}
		if err != nil {
			failures = append(failures, fmt.Errorf("client: export the model of %q: %w", info.GetSpec(), err))
			continue
		}
		paths = append(paths, path)
	}
	return paths, errors.Join(failures...)
}
