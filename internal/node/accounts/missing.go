package accounts

import (
	"cmp"
	"context"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/wire/protocol"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// maxUnsent bounds the marks that wait for their shards. Further ones are left out; their steps are counted all the same.
	maxUnsent = 10_000
	// marksAtOnce bounds the marks of one call that are on their way.
	marksAtOnce = 64
)

// MarkOfRefused returns the command that marks the instance of a malformed step, or nil if the step needs none. specs are the only
// specifications that the caller may write in the namespace.
func MarkOfRefused(namespace string, r *spexv1.TransitionRequest, why typesv1.Reason, specs []string) *statev1.RefuseStep {
	malformed := why == typesv1.Reason_REASON_INVALID_ARGUMENT || why == typesv1.Reason_REASON_LIMIT_EXCEEDED
	ofLog := r.GetExpectedSeq() != 0 || r.GetEventClock()
	noStep := r.GetSnapshot() || r.GetResync() || r.GetForget()
	step := &statev1.Step{
		Action: r.GetAction(), RequestId: r.GetRequestId(), Incarnation: r.GetIncarnation(), DoubtMillis: r.GetDoubtMillis(),
		Specs: specs, Stamp: string(provenance.OfProcess(r.GetSender(), r.GetProcess(), "", nil)),
	}
	if r.Version != nil {
		step.Version = new(*r.Version)
	}
	if r.GetBegins() {
		step.Action = spec.Initialisation
	} else if spec.CheckState("to_state", r.GetToState()) == nil {
		step.ToState = strings.Clone(r.GetToState())
	}
	tellsNothing := noStep || cmp.Or(step.Action, step.ToState) == ""
	if !malformed || ofLog || tellsNothing {
		return nil
	}
	return markOf(namespace, r.GetId(), step, r.GetEventTime(), missingstep.Refused, protocol.HasNegative(r.GetData()))
}

// AsStep returns what counts and marks need of a beginning.
func AsStep(r *spexv1.InitInstanceRequest) *spexv1.TransitionRequest {
	return &spexv1.TransitionRequest{Namespace: r.GetNamespace(), Spec: r.GetSpec(), Id: r.GetId(), Begins: true, EventClock: r.GetEventClock()}
}

// MarkOfDropped is MarkOfRefused for a step that its client has given up. In a long outage, a client names only the instance and the
// first time, for any number of steps.
func MarkOfDropped(namespace string, m *spexv1.MissingStep, specs []string) *statev1.RefuseStep {
	step := &statev1.Step{Action: m.GetAction(), RequestId: m.GetRequestId(), Specs: specs}
	coversLater := m.GetAction() == "" && m.GetRequestId() == ""
	if m.Version != nil && !coversLater {
		step.Version = new(*m.Version)
	}
	mark := markOf(namespace, m.GetId(), step, m.GetEventTime(), missingstep.Dropped, m.GetHasNegative())
	if mark != nil {
		mark.Several = coversLater
	}
	return mark
}

// markOf completes a step, and leaves out what is malformed. It returns nil if no instance can have had the step. at is nil or the Unix
// epoch for a step without an event time, whose arrival dates it. Any other value that is no possible time leaves the time unknown.
func markOf(namespace, id string, step *statev1.Step, at *timestamppb.Timestamp, reason string, hasNegative bool) *statev1.RefuseStep {
	usable := step.Action == "" || step.Action == spec.Initialisation || spec.CheckAction("action", step.Action) == nil
	if !usable || spec.CheckNamespace("namespace", namespace) != nil || spec.CheckIdentifier("id", id) != nil {
		return nil
	}
	if spec.CheckRequestID("request_id", step.RequestId) != nil {
		step.RequestId = ""
	}
	step.EventTime = nanosOf(at)
	hasTime := at.GetSeconds() != 0 || at.GetNanos() != 0
	step.Key = &statev1.Key{Namespace: strings.Clone(namespace), Id: strings.Clone(id)}
	step.Action, step.RequestId = strings.Clone(step.Action), strings.Clone(step.RequestId)
	return &statev1.RefuseStep{Step: step, Missing: reason, HasNegative: hasNegative, TimeUnknown: hasTime && step.EventTime == 0}
}

// Marks tells the shards of steps that have not reached them. It is safe for concurrent use.
type Marks struct {
	store func(context.Context, *statev1.RefuseStep) error
	wake  signal.Wake

	mu     sync.Mutex // guards unsent
	unsent []*statev1.RefuseStep
}

// NewMarks returns the Marks of a node. store has the shard of an instance apply a mark, and is idempotent.
func NewMarks(store func(context.Context, *statev1.RefuseStep) error) *Marks {
	return &Marks{store: store, wake: signal.NewWake()}
}

// Store waits briefly until the shards have some marks, so that the caller's next step finds them. Run sends the others again.
func (m *Marks) Store(ctx context.Context, marks []*statev1.RefuseStep) {
	ctx, cancel := context.WithTimeout(ctx, storePatience)
	defer cancel()
	m.keep(m.send(ctx, marks)...)
}

// Confirm returns nil once the shards have all of some marks. After an error, the caller must send them again.
func (m *Marks) Confirm(ctx context.Context, marks []*statev1.RefuseStep) error {
	if unsent := m.send(ctx, marks); len(unsent) > 0 {
		return refusal.Errorf(typesv1.Reason_REASON_UNAVAILABLE, "%d of %d missing steps have not reached their shards: try again", len(unsent), len(marks))
	}
	return nil
}

// send returns the marks that their shards may lack.
func (m *Marks) send(ctx context.Context, marks []*statev1.RefuseStep) (unsent []*statev1.RefuseStep) {
	var sending errgroup.Group
	sending.SetLimit(marksAtOnce)
	failed := make([]bool, len(marks))
	tried := 0
	for ; tried < len(marks) && ctx.Err() == nil; tried++ {
		i := tried
		sending.Go(func() error {
			failed[i] = m.store(ctx, marks[i]) != nil
			return nil
		})
	}
	_ = sending.Wait()                        // never fails
	unsent = append(unsent, marks[tried:]...) // these come first, or the marks of one dead shard would hold up all others
	for i, mark := range marks {
		if failed[i] {
			unsent = append(unsent, mark)
		}
	}
	return unsent
}

func (m *Marks) keep(marks ...*statev1.RefuseStep) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.unsent = append(m.unsent, marks[:min(len(marks), maxUnsent-len(m.unsent))]...)
	if len(m.unsent) > 0 {
		m.wake.Set()
	}
}

// Run sends marks again until ctx ends.
func (m *Marks) Run(ctx context.Context) {
	storeWhenWoken(ctx, m.wake, func(ctx context.Context) {
		m.mu.Lock()
		marks := m.unsent
		m.unsent = nil
		m.mu.Unlock()
		m.Store(ctx, marks)
	})
}
