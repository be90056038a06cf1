package local

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/node/api"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TestComparisonFails: the error of a review names the reason why the model was not compared.
func TestComparisonFails(t *testing.T) {
	ctx := testContext(t)
	opts := Options{JudgeBudget: time.Minute, SnapshotBytes: DefaultSnapshotBytes, Now: time.Now}
	opts.Logger = discard()
	e, err := newEngine(ctx, opts, memory{})
	if err != nil {
		t.Fatal(err)
	}
	m, err := client.NewManager(e, client.ManagerOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer closed(t, m)
	must(m.ApplySpecification(ctx, point("order")))(t)
	known := []*typesv1.Transition{{Action: "__initialisation__", To: "s"}, {From: "s", Action: "a", To: "s"}}
	must(m.ImportModel(ctx, "order", false, known))(t)
	st, _ := e.catalog.Model(machine.SpecKey{Namespace: "default", Name: "order", Version: 1})
	e.cache = model.NewCache[api.ModelKey, pendingKey](model.CacheLimits{})
	e.cache.Keep(api.ModelKey{Spec: st.Key, Version: st.Version}, &model.Checker{}) // panics
	accept := client.Acceptance{Review: client.Review{Spec: "order", Transitions: known, Owner: "o", Reason: "r"}}
	var failed *client.Error
	if _, err = m.AcceptDeviations(ctx, accept); !errors.As(err, &failed) || failed.Reason != typesv1.Reason_REASON_INTERNAL {
		t.Errorf("after a panic: %v, want an internal error", err)
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	if err := e.computeWithin(ctx, st.Key, func() {}); err != errClosed {
		t.Errorf("after Close: %v, want %v", err, errClosed)
	}
}

// TestAnswerForALearnedStep: a person answers for a forbidden step that the model has learned, until a time. Then the
// seal demands no other answer, and the step is forbidden after that time. A learned step that is allowed stays.
func TestAnswerForALearnedStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, m := t.Context(), open(t, Options{})
		defer closed(t, m)
		must(m.ApplySpecification(ctx, point("order")))(t)
		must(m.Init(ctx, "order", "o1"))(t)
		must(m.Transition(ctx, "o1", "a", "s"))(t)
		must(m.Transition(ctx, "o1", "evil", "s"))(t)
		review := client.Review{Spec: "order", Transitions: steps([3]string{"s", "a", "s"}, [3]string{"s", "evil", "s"}), Owner: "o", Reason: "until it is fixed"}
		resp := must(m.AcceptDeviations(ctx, client.Acceptance{Review: review, Expires: time.Now().Add(time.Hour), Force: true}))(t)
		if !resp.GetChanged() || resp.GetAdded() != 0 {
			t.Errorf("the acceptance answers %v", resp)
		}
		must(m.SealModel(ctx, "order"))(t)
		for _, want := range []typesv1.Verdict{typesv1.Verdict_VERDICT_OK, typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT} {
			must(m.Transition(ctx, "o1", "a", "s"))(t)
			resp, err := m.Transition(ctx, "o1", "evil", "s")
			if resp.GetVerdict() != want {
				t.Errorf("the forbidden step gets %v, %v; want %v", resp.GetVerdict(), err, want)
			}
			time.Sleep(2 * time.Hour)
		}
		review.Transitions = review.Transitions[:1]
		if resp := must(m.AcceptDeviations(ctx, client.Acceptance{Review: review, Expires: time.Now().Add(time.Hour)}))(t); resp.GetChanged() {
			t.Errorf("to accept an allowed step answers %v", resp)
		}
	})
}

// fullAfter is a disk that refuses the entry after the next room entries, and none if room is negative.
type fullAfter struct {
	memory
	room atomic.Int64
}

func (f *fullAfter) append(uint64, target, []byte, bool) error {
	if f.room.Add(-1) == -1 {
		return errors.New("no space left on device")
	}
	return nil
}

// TestRefusedSealOnAFullDisk: whichever entry of a refused seal cannot be written, the caller is told of the disk, and
// not of the forbidden step. That includes the entries that return the model to learning.
func TestRefusedSealOnAFullDisk(t *testing.T) {
	for room, full := int64(0), true; full; room++ {
		st := &fullAfter{}
		st.room.Store(-1)
		_, m := inEngine(t, st)
		ctx := testContext(t)
		must(m.ApplySpecification(ctx, point("order")))(t)
		must(m.Init(ctx, "order", "o1"))(t)
		must(m.Transition(ctx, "o1", "evil", "s"))(t)
		st.room.Store(room)
		_, err := m.Seal(ctx, &spexv1.SealModelRequest{Spec: "order", Forbidden: &spexv1.Forbidden{Action: spexv1.Forbidden_ACTION_REFUSE}})
		want := typesv1.Reason_REASON_MODEL_NOT_EQUIVALENT
		if full = st.room.Load() < 0; full {
			want = typesv1.Reason_REASON_UNAVAILABLE
		}
		if failed := (*client.Error)(nil); !errors.As(err, &failed) || failed.Reason != want {
			t.Errorf("with room for %d entries: %v, want %v", room, err, want)
		}
		closed(t, m)
	}
}

// An acceptance of a transition that the model has already leaves its version as it is. It still changes how other steps are judged.
func TestAnAcceptanceOutdatesJudgements(t *testing.T) {
	conformanceAfter := func(judgedBefore bool) string {
		ctx, m := testContext(t), open(t, Options{})
		defer closed(t, m)
		own := steps([3]string{"cart", "pay", "paid"}, [3]string{"paid", "ship", "shipped"})
		must(m.ApplySpecification(ctx, &typesv1.Specification{Name: "order", Transitions: own, OnMissingModel: typesv1.OnMissingModel_ON_MISSING_MODEL_REJECT}))(t)
		// Only the second import makes the second payment reachable, so that nobody has answered for it.
		twice := steps([3]string{"PAID", "pay", "TWICE"})
		must(m.ImportModel(ctx, "order", false, append(steps([3]string{"", "__initialisation__", "CART"}), twice...)))(t)
		must(m.ImportModel(ctx, "order", false, steps([3]string{"CART", "pay", "PAID"})))(t)
		ship := func(id string) string {
			must(m.Mock(ctx, "order", id, "TWICE"))(t)
			return must(m.Transition(ctx, id, "ship", "SHIPPED"))(t).GetConformance()
		}
		if judgedBefore {
			ship("o1")
		}
		review := client.Review{Spec: "order", Transitions: twice, Owner: "o", Reason: "until it is fixed"}
		must(m.AcceptDeviations(ctx, client.Acceptance{Review: review, Force: true}))(t)
		return ship("o2")
	}
	if fresh, again := conformanceAfter(false), conformanceAfter(true); fresh != client.ConformanceUnclear || again != fresh {
		t.Errorf("the step is %s, and %s if it was also taken before the acceptance; want unclear", fresh, again)
	}
}
