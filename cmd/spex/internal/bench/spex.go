package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// spex is a cluster of Spex servers.
type spex struct {
	*client.Client
	workload workload
	// catalogIndex is where the catalog has the specification.
	catalogIndex uint64
	// asyncFailed receives the error of each asynchronous call that failed. sendAsync sets it before the
	// first call.
	asyncFailed func(error)
}

// dialSpex connects to a cluster, and applies the specification of bench. The caller closes the client.
func dialSpex(ctx context.Context, opts client.Options, f flags) (*spex, error) {
	s := &spex{workload: f.workload}
	opts.Async = client.Async{Buffer: f.concurrency, Workers: f.concurrency, OnError: func(e *client.Event) {
		if err := ignoreDeviation(e.Err); err != nil {
			s.asyncFailed(err)
		}
	}}
	if f.traces {
		opts.Sender = &client.Sender{Service: "checkout", Release: "2.14.3", Replica: "checkout-7d9f8b6c5d-x2k4p"}
		opts.TraceID = randomTrace
	}
	var err error
	if s.Client, err = client.Dial(ctx, opts); err != nil {
		return nil, err
	}
	if err := s.applySpec(ctx); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// randomTrace returns an id of W3C Trace Context.
func randomTrace(context.Context) string {
	return fmt.Sprintf("%016x%016x", rand.Uint64(), rand.Uint64())
}

func (s *spex) begin(ctx context.Context, id string) error {
	_, err := s.Init(ctx, s.workload.specName(), id, client.WithMeta(s.workload.meta()))
	return ignoreDeviation(err)
}

func (s *spex) step(ctx context.Context, id string, t spec.Transition) error {
	_, err := s.Transition(ctx, id, t.Action, t.To, client.WithData(s.workload.data()))
	return ignoreDeviation(err)
}

func (s *spex) batch(ctx context.Context, steps []step) (acknowledged int64, err error) {
	requests := make([]*spexv1.TransitionRequest, len(steps))
	for i, st := range steps {
		requests[i] = s.request(st)
	}
	results, err := s.TransitionBatch(ctx, requests)
	acknowledged, failed := countResults(results)
	return acknowledged, errors.Join(err, failed)
}

// countResults returns how many steps of a batch are recorded, and the errors of the others.
func countResults(results []*spexv1.TransitionResult) (acknowledged int64, err error) {
	for _, result := range results {
		if stepErr := ignoreDeviation(client.ResultError(result)); stepErr != nil {
			err = errors.Join(err, stepErr)
			continue
		}
		acknowledged++
	}
	return acknowledged, err
}

func (s *spex) remove(ctx context.Context, id string) error {
	_, err := s.Delete(ctx, id)
	if errors.Is(err, client.ErrInstanceNotFound) {
		return nil // its initialisation has failed
	}
	return err
}

// finish deletes the specification, unless another run still has instances of it.
func (s *spex) finish(ctx context.Context) error {
	for _, err := range s.List(ctx, client.ListFilter{Spec: s.workload.specName()}) {
		return err
	}
	if _, err := s.DeleteSpecification(ctx, s.workload.specName()); !errors.Is(err, client.ErrSpecificationNotFound) {
		return err
	}
	return nil
}

// request returns a step as part of a batch or a stream.
func (s *spex) request(st step) *spexv1.TransitionRequest {
	r := &spexv1.TransitionRequest{Id: st.id, Action: st.Action, ToState: st.To, Data: s.workload.data()}
	if !st.at.IsZero() {
		r.EventTime = timestamppb.New(st.at)
	}
	if st.begins() {
		r.Begins, r.Spec, r.Meta, r.MinCatalogIndex = true, s.workload.specName(), s.workload.meta(), s.catalogIndex
	}
	return r
}

func newRequestID() string { return uuid.Must(uuid.NewV7()).String() }

// ignoreDeviation drops the error of a step that is recorded: bench measures recording, not verdicts.
func ignoreDeviation(err error) error {
	var deviation *client.DeviationError
	if errors.As(err, &deviation) {
		return nil
	}
	return err
}

// applySpec applies the specification of bench. It fails if the namespace has another
// specification of that name.
func (s *spex) applySpec(ctx context.Context) error {
	want, err := s.workload.specification()
	if err != nil {
		return err
	}
	have, _, err := s.GetSpecification(ctx, want.Name, 0)
	switch {
	case errors.Is(err, client.ErrSpecificationNotFound):
	case err != nil:
		return err
	case !proto.Equal(compile.Source(have), want.Proto()):
		return fmt.Errorf("the namespace has a different specification called %q: choose another --namespace, or delete that specification", want.Name)
	}
	applied, err := s.ApplySpecification(ctx, want.Proto())
	s.catalogIndex = applied.GetCatalogIndex()
	return err
}
