package api

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// reviewer notes what a review asks of its manager, and fails where it is told to.
type reviewer struct {
	calls   []string
	fail    map[string]error
	harmful bool // the model would not be equivalent
	cmd     *statev1.Command
}

func (r *reviewer) note(call string) error {
	r.calls = append(r.calls, call)
	return r.fail[call]
}

func (r *reviewer) review() *Review {
	return &Review{
		Catalog: catalog.New(),
		Spec: func(_ context.Context, namespace, name string, version uint64) (catalog.SpecView, error) {
			return catalog.SpecView{Key: machine.SpecKey{Namespace: namespace, Name: name, Version: max(version, 4)}, Model: catalog.ModelStatus{Version: 9}}, r.note("spec")
		},
		Seen: func(context.Context, machine.SpecKey, []*typesv1.Transition) error { return r.note("seen") },
		Compare: func(context.Context, catalog.SpecView, []*typesv1.Transition) (before, after *Comparison, err error) {
			if err := r.note("compare"); err != nil {
				return nil, nil, err
			}
			return &Comparison{Equivalent: true}, &Comparison{Equivalent: !r.harmful}, nil
		},
		Change: func(_ context.Context, cmd *statev1.Command) (*catalog.Result, error) {
			r.cmd = cmd
			return &catalog.Result{Added: 1, Index: 5, Changed: true}, r.note("change")
		},
	}
}

func TestTheSequenceOfAReview(t *testing.T) {
	changed := refusal.Errorf(typesv1.Reason_REASON_MODEL_CHANGED, "changed")
	for name, tt := range map[string]struct {
		force, harmful bool
		fails          string
		err            error
		want           string
		reason         typesv1.Reason
	}{
		"accepted":                     {want: "spec seen compare change"},
		"forced":                       {force: true, want: "spec compare change"},
		"forced without a comparison":  {force: true, fails: "compare", err: errors.New("late"), want: "spec compare change"},
		"harmful":                      {harmful: true, want: "spec seen compare", reason: typesv1.Reason_REASON_MODEL_NOT_EQUIVALENT},
		"harmful and forced":           {harmful: true, force: true, want: "spec compare change"},
		"not seen":                     {fails: "seen", err: NotSeen(machine.SpecKey{Version: 1}, make([]model.Transition, 1), nil), want: "spec seen", reason: typesv1.Reason_REASON_DEVIATION_NOT_FOUND},
		"a comparison that takes long": {fails: "compare", err: NotCompared("s"), want: "spec seen compare", reason: typesv1.Reason_REASON_UNAVAILABLE},
		"a model that always changes":  {fails: "change", err: changed, want: strings.TrimSpace(strings.Repeat("spec seen compare change ", reviewAttempts)), reason: typesv1.Reason_REASON_MODEL_CHANGED},
	} {
		r := &reviewer{fail: map[string]error{tt.fails: tt.err}, harmful: tt.harmful}
		v, resp, err := r.review().Accept(t.Context(), &spexv1.AcceptDeviationsRequest{Namespace: "n", Spec: "s", Transitions: []*typesv1.Transition{{From: "s", Action: "a", To: "s"}}, Force: tt.force, Owner: "o"})
		if got := strings.Join(r.calls, " "); got != tt.want || refusal.ReasonOf(err) != tt.reason {
			t.Errorf("%s: %s, %v; want %s, %v", name, got, err, tt.want, tt.reason)
		}
		if tt.reason != fine {
			continue
		}
		if v.Key.Version != 4 || resp.GetAdded() != 1 || resp.GetCatalogIndex() != 5 || !resp.GetChanged() {
			t.Errorf("%s: got %v, %v", name, v.Key, resp)
		}
		// Whoever forces answers for the model as it is by then.
		if c := r.cmd.GetAcceptDeviations(); c.GetOwner() != "o" || (c.GetIfVersion() == 9) == tt.force {
			t.Errorf("%s: the command is %v", name, c)
		}
	}
}

func TestARejectionComparesNothing(t *testing.T) {
	r := &reviewer{}
	_, resp, err := r.review().Reject(t.Context(), &spexv1.RejectDeviationsRequest{Namespace: "n", Spec: "s", Reason: "wrong"})
	if got := strings.Join(r.calls, " "); err != nil || got != "spec seen change" || resp.GetCatalogIndex() != 5 || r.cmd.GetRejectDeviations().GetReason() != "wrong" {
		t.Errorf("got %s, %v, %v, %v", got, resp, r.cmd, err)
	}
}

func TestWhatIsWithdrawn(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for name, tt := range map[string]struct {
		m    catalog.ModelStatus
		want bool
	}{
		"nothing expires":      {catalog.ModelStatus{}, false},
		"it expires now":       {catalog.ModelStatus{NextExpiry: now}, false},
		"it has expired":       {catalog.ModelStatus{NextExpiry: now.Add(-1)}, true},
		"expired while sealed": {catalog.ModelStatus{NextExpiry: now.Add(-1), Mode: typesv1.ModelMode_MODEL_MODE_SEALING}, false},
	} {
		if got := Withdraw(tt.m, now); (got != nil) != tt.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestCheckerOfAVersion(t *testing.T) {
	cache := model.NewCache[ModelKey, uint64](model.CacheLimits{})
	kept := cache.Keep(ModelKey{machine.SpecKey{Name: "s"}, 3}, &model.Checker{})
	for version, want := range map[uint64]typesv1.Reason{3: fine, 4: typesv1.Reason_REASON_MODEL_CHANGED} {
		c, err := Checker(cache, catalog.New(), catalog.SpecView{Key: machine.SpecKey{Name: "s"}, Model: catalog.ModelStatus{Version: version}})
		if refusal.ReasonOf(err) != want || err == nil && c != kept {
			t.Errorf("version %d: %v, %v", version, c, err)
		}
	}
}
