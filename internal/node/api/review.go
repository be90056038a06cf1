package api

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// reviewAttempts bounds the attempts of a review. A review begins again if the model has changed
// during the review, as a model does while it learns.
const reviewAttempts = 8

// Review reviews deviations. Its fields are the parts of a review that each manager does in its own
// way.
type Review struct {
	// Catalog has what this process knows of the models.
	Catalog *catalog.Catalog
	// Spec finds a version of a specification with its newest model. Version 0 stands for the
	// newest version.
	Spec func(ctx context.Context, namespace, name string, version uint64) (catalog.SpecView, error)
	// Seen returns an error if list has a transition by which no step has deviated. Managers
	// implement it with Unseen and NotSeen.
	Seen func(ctx context.Context, key machine.SpecKey, list []*typesv1.Transition) error
	// Compare calls the function Compare for the model of a specification, with a time limit.
	Compare func(ctx context.Context, v catalog.SpecView, list []*typesv1.Transition) (before, after *Comparison, err error)
	// Change sends a command to the catalog, and returns the result.
	Change func(ctx context.Context, cmd *statev1.Command) (*catalog.Result, error)
}

// Accept adds transitions to a model if the result is Acceptable, or if the request forces it. The
// caller adds the ModelInfo of v to the answer.
func (r *Review) Accept(ctx context.Context, req *spexv1.AcceptDeviationsRequest) (v catalog.SpecView, resp *spexv1.AcceptDeviationsResponse, err error) {
	for attempt := 1; ; attempt++ {
		v, resp, err = r.acceptOnce(ctx, req)
		if refusal.ReasonOf(err) != typesv1.Reason_REASON_MODEL_CHANGED || attempt == reviewAttempts {
			return v, resp, err
		}
	}
}

func (r *Review) acceptOnce(ctx context.Context, req *spexv1.AcceptDeviationsRequest) (v catalog.SpecView, resp *spexv1.AcceptDeviationsResponse, err error) {
	if v, err = r.Spec(ctx, req.GetNamespace(), req.GetSpec(), req.GetSpecVersion()); err != nil {
		return v, nil, err
	}
	if !req.GetForce() {
		if err := r.Seen(ctx, v.Key, req.GetTransitions()); err != nil {
			return v, nil, err
		}
	}
	before, after, err := r.Compare(ctx, v, req.GetTransitions())
	if err != nil && !req.GetForce() && !req.GetDryRun() {
		return v, nil, err
	}
	if req.GetDryRun() {
		return v, r.preview(v, before, after, err), nil
	}
	open, err := r.undecided(v, req.GetTransitions())
	if err != nil {
		return v, nil, err
	}
	c := &statev1.AcceptDeviations{Spec: v.Key.Proto(), Transitions: open, Owner: req.GetOwner(), Reason: req.GetReason(), ExpiresAt: UnixNanos(req.GetExpiresAt())}
	if !req.GetForce() {
		if err := Acceptable(v.Key.Name, before, after); err != nil {
			return v, nil, err
		}
		c.IfVersion = v.Model.Version
	}
	if len(open) == 0 {
		return v, &spexv1.AcceptDeviationsResponse{Before: before.Message(), After: after.Message(), CatalogIndex: r.Catalog.Applied()}, nil
	}
	res, err := r.Change(ctx, &statev1.Command{Kind: &statev1.Command_AcceptDeviations{AcceptDeviations: c}})
	if err != nil {
		return v, nil, err
	}
	return v, &spexv1.AcceptDeviationsResponse{
		Added: uint32(res.Added), Changed: res.Changed, Before: before.Message(), After: after.Message(), CatalogIndex: res.Index,
	}, nil
}

// undecided leaves out the transitions that need no decision: the model learned or imported them, and
// the specification allows them. They stay in the model, even if the acceptance ends.
func (r *Review) undecided(v catalog.SpecView, list []*typesv1.Transition) ([]*typesv1.Transition, error) {
	content, _, _ := r.Catalog.ModelTransitions(v.Key)
	kept := map[model.Transition]bool{}
	for _, t := range ModelTransitions(list) {
		_, known := slices.BinarySearchFunc(content, t, model.Compare)
		_, reviewed := r.Catalog.Review(v.Key, t)
		if known && !reviewed {
			kept[t] = true
		}
	}
	if len(kept) == 0 {
		return list, nil
	}
	found, err := FindForbidden(v.Definition, content, func(t model.Transition) bool { return !kept[t] }, nil)
	if err != nil {
		return nil, err
	}
	for _, t := range found.steps {
		delete(kept, t)
	}
	return slices.DeleteFunc(slices.Clone(list), func(t *typesv1.Transition) bool { return kept[transitionOf(t)] }), nil
}

// preview answers a dry run. failed is the error of the comparison.
func (r *Review) preview(v catalog.SpecView, before, after *Comparison, failed error) *spexv1.AcceptDeviationsResponse {
	if failed == nil {
		failed = Acceptable(v.Key.Name, before, after)
	}
	resp := &spexv1.AcceptDeviationsResponse{Before: before.Message(), After: after.Message()}
	if failed != nil {
		resp.Refusal = failed.Error()
	}
	return resp
}

// Reject records that a reviewer found deviations to be wrong. The caller adds the ModelInfo of v
// to the answer.
func (r *Review) Reject(ctx context.Context, req *spexv1.RejectDeviationsRequest) (v catalog.SpecView, resp *spexv1.RejectDeviationsResponse, err error) {
	if v, err = r.Spec(ctx, req.GetNamespace(), req.GetSpec(), req.GetSpecVersion()); err != nil {
		return v, nil, err
	}
	if err := r.Seen(ctx, v.Key, req.GetTransitions()); err != nil {
		return v, nil, err
	}
	res, err := r.Change(ctx, &statev1.Command{Kind: &statev1.Command_RejectDeviations{RejectDeviations: &statev1.RejectDeviations{
		Spec: v.Key.Proto(), Transitions: req.GetTransitions(), Owner: req.GetOwner(), Reason: req.GetReason(),
	}}})
	if err != nil {
		return v, nil, err
	}
	return v, &spexv1.RejectDeviationsResponse{Changed: res.Changed, CatalogIndex: res.Index}, nil
}

// Withdraw returns the command that removes from a model the transitions whose acceptance has
// expired, and nil if none has. A model that is being sealed keeps them. now decides only whether
// the command is sent: when the catalog applies it, the time of the log counts.
func Withdraw(m catalog.ModelStatus, now time.Time) *statev1.Command {
	if m.NextExpiry.IsZero() || m.Mode == typesv1.ModelMode_MODEL_MODE_SEALING || !now.After(m.NextExpiry) {
		return nil
	}
	return &statev1.Command{Principal: "spex/review", Kind: &statev1.Command_WithdrawAcceptances{WithdrawAcceptances: &statev1.WithdrawAcceptances{Spec: m.Key.Proto()}}}
}

// Comparison is the result of comparing a model with its specification.
type Comparison struct {
	Equivalent bool
	model.Graded
}

// Compare grades the model of a checker as it is, and then with the transitions of list. It may
// take as long as a full refinement of both models.
func Compare(c *model.Checker, list []*typesv1.Transition) (before, after *Comparison) {
	grade := func(c *model.Checker) *Comparison {
		eq, _ := c.Equivalent()
		return &Comparison{eq, c.Grade()}
	}
	return grade(c), grade(c.With(ModelTransitions(list)))
}

// NotCompared is the error of a review whose comparison took too long.
func NotCompared(name string) error {
	return refusal.Errorf(typesv1.Reason_REASON_UNAVAILABLE, "comparing the model of %q with its specification took too long: try again when the machine is less busy, or force the acceptance", name)
}

// Acceptable returns an error with REASON_MODEL_NOT_EQUIVALENT if the model would not be equivalent
// to its specification after an acceptance. Exception: a model that had only a coverage gap before
// may still have one. before and after are the results of Compare for the accepted transitions.
func Acceptable(name string, before, after *Comparison) error {
	if after.Equivalent || before.Incomplete() && after.Incomplete() {
		return nil
	}
	trace := ""
	if len(after.Trace) > 0 {
		trace = fmt.Sprintf(": it could do %s, which the specification does not allow", strings.Join(after.Trace, ", "))
	}
	return refusal.Errorf(typesv1.Reason_REASON_MODEL_NOT_EQUIVALENT,
		"the model of %q would not be equivalent to its specification (grade before %s, after %s)%s. Reject the deviation, change the specification, or force the acceptance",
		name, before.word(), after.word(), trace)
}

// word returns the grade for an error message. A model has a grade only if it has exactly one
// initialisation.
func (c *Comparison) word() string {
	if c.Grade == "" {
		return "none, because there is not exactly one initialisation"
	}
	return string(c.Grade)
}

// Message converts the comparison for an answer, and nil to nil.
func (c *Comparison) Message() *spexv1.ModelGrade {
	if c == nil {
		return nil
	}
	return &spexv1.ModelGrade{Equivalent: c.Equivalent, Grade: string(c.Grade), Trace: c.Trace}
}

// ModelTransitions converts transitions to the type of package model.
func ModelTransitions(list []*typesv1.Transition) []model.Transition {
	out := make([]model.Transition, len(list))
	for i, t := range list {
		out[i] = model.Transition{From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo()}
	}
	return out
}

// Unseen lists the transitions that are neither in the model, nor reviewed, nor among the
// deviations of the catalog. Such a transition is probably a typing error, unless a shard has the
// deviation and has not yet sent it to the catalog.
func Unseen(catalog *catalog.Catalog, key machine.SpecKey, list []*typesv1.Transition) []model.Transition {
	var open []model.Transition
	v, _ := catalog.Spec(key.Namespace, key.Name, key.Version)
	mayBeWithdrawn := lookup.Judges(v.Definition) // only the shards know
	for _, t := range ModelTransitions(list) {
		if _, reviewed := catalog.Review(key, t); !reviewed && (mayBeWithdrawn || !catalog.Deviated(key, t)) {
			open = append(open, t)
		}
	}
	if len(open) == 0 {
		return nil
	}
	content, _, _ := catalog.ModelTransitions(key)
	return slices.DeleteFunc(open, func(t model.Transition) bool { return slices.Contains(content, t) })
}

// NotSeen returns an error if the list open has a transition that is not among the known deviations
// of the version in key. The error names the first such transition. known has the deviations of all
// versions, so that the error can name the right version.
func NotSeen(key machine.SpecKey, open []model.Transition, known []*spexv1.DeviationInfo) error {
	seen := map[model.Transition]uint64{} // the version in key if it has the deviation, or else the newest that has it
	for _, d := range known {
		t := ModelTransitions([]*typesv1.Transition{d.GetTransition()})[0]
		if v := d.GetSpecVersion(); seen[t] != key.Version && (v == key.Version || v > seen[t]) {
			seen[t] = v
		}
	}
	i := slices.IndexFunc(open, func(t model.Transition) bool { return seen[t] != key.Version })
	if i < 0 {
		return nil
	}
	t := open[i]
	if v := seen[t]; v != 0 {
		return refusal.Errorf(typesv1.Reason_REASON_DEVIATION_NOT_FOUND, "no step of version %d of %q has deviated by %s, but version %d has such a deviation: give that version (--spec-version %d)", key.Version, key.Name, t, v, v)
	}
	return refusal.Errorf(typesv1.Reason_REASON_DEVIATION_NOT_FOUND, "no step of version %d of %q has deviated by %s: `spex deviations --spec %s` lists the deviations", key.Version, key.Name, t, key.Name)
}

// History returns an answer with the newest events of a model, at most limit. events begins with
// the oldest event, and the answer with the newest.
func History(info *spexv1.ModelInfo, events []*statev1.ModelEvent, limit uint32) *spexv1.ListModelHistoryResponse {
	// When the history is full, older events may have been dropped.
	resp := &spexv1.ListModelHistoryResponse{Model: info, Truncated: len(events) == catalog.MaxModelEvents}
	for _, e := range slices.Backward(events) {
		if len(resp.Events) == int(limit) {
			resp.Truncated = true
			break
		}
		resp.Events = append(resp.Events, &spexv1.ModelEvent{
			Kind: e.GetKind(), Time: timestamppb.New(time.Unix(0, e.GetTime())), FirstTime: timestampOf(e.GetFirstTime()),
			Version: e.GetVersion(), ModeRevision: e.GetModeRevision(), Added: e.GetAdded(), Removed: e.GetRemoved(),
			Principal: e.GetPrincipal(), Owner: e.GetOwner(), Reason: e.GetReason(), ExpiresAt: timestampOf(e.GetExpiresAt()), Transitions: e.GetTransitions(),
		})
	}
	return resp
}
