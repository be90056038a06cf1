package inproc

import (
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/spexio/spex/client/local"
	"github.com/spexio/spex/internal/testkit/long"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TestWhatIsAllowedIsNotRejected: a sealed model accepts every run that its specification allows,
// however little the model has learned, and rejects every action that the specification forbids.
func TestWhatIsAllowedIsNotRejected(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	m, err := local.Open(testContext(t), local.Options{JudgeBudget: Patience}) // so that no verdict is pending on a busy machine
	if err != nil {
		t.Fatal(err)
	}
	s := &fixture{m: m}
	n := 0
	rapid.Check(t, func(rt *rapid.T) {
		n++
		w := walker{T: rt, b: &bench{TB: t, fixture: s, prefix: fmt.Sprint("w", n, "-")}}
		for range rapid.IntRange(1, 8).Draw(rt, "transitions") {
			tr := &typesv1.Transition{From: w.name("from"), Action: rapid.SampledFrom([]string{"a", "b", "c", "__internal__"}).Draw(rt, "action"), To: w.name("to")}
			if !slices.ContainsFunc(w.list, func(other *typesv1.Transition) bool { return proto.Equal(other, tr) }) {
				w.list = append(w.list, tr)
			}
		}
		def := &typesv1.Specification{Name: w.b.spec("W"), FirstModel: typesv1.FirstModel_FIRST_MODEL_LEARNED, Transitions: w.list}
		if rapid.IntRange(0, 3).Draw(rt, "model") == 0 {
			isModel(def)
		}
		if _, err := s.m.ApplySpecification(testContext(t), def); err != nil {
			rt.Fatal(err)
		}
		w.walk("learns", rapid.IntRange(0, 6).Draw(rt, "learned"))
		if _, err := s.m.Seal(testContext(t), &spexv1.SealModelRequest{Spec: def.Name, Forbidden: &spexv1.Forbidden{Action: spexv1.Forbidden_ACTION_REFUSE}}); err != nil {
			rt.Fatalf("seal a model that has only allowed steps: %v", err)
		}
		for i := range 3 {
			id := fmt.Sprint("run", i)
			may := w.walk(id, rapid.IntRange(0, 6).Draw(rt, "steps"))
			for _, action := range []string{"a", "b", "c", "d"} {
				if may[action] {
					continue
				}
				resp, err := s.m.Transition(testContext(t), w.b.prefix+id, action, w.name("wrong"))
				if !isDeviation(err) || !resp.GetRejected() {
					rt.Fatalf("%v: after %v, %q got %v, %v", w.list, w.done, action, resp, err)
				}
				break
			}
		}
	})
	if err := m.Close(); err != nil {
		t.Error(err)
	}
}

// walker follows a specification by its definition, without the code of Spex.
type walker struct {
	*rapid.T
	b    *bench
	list []*typesv1.Transition
	done []string
}

func (w *walker) name(what string) string {
	return rapid.SampledFrom([]string{"s0", "s1", "s2", "s3"}).Draw(w.T, what)
}

// walk takes random steps that the specification allows, and checks the answers. It returns the
// actions that a run with the same visible actions can take next.
func (w *walker) walk(id string, steps int) map[string]bool {
	w.done = nil
	resp, err := w.b.m.Init(testContext(w.b), w.b.spec("W"), w.b.prefix+id)
	if err != nil {
		w.Fatalf("%v: init got %v, %v", w.list, resp, err)
	}
	state, places := w.list[0].GetFrom(), w.afterInternalSteps([]string{w.list[0].GetFrom()})
	for range steps {
		var next []*typesv1.Transition
		for _, t := range w.list {
			if t.GetFrom() == state {
				next = append(next, t)
			}
		}
		if len(next) == 0 {
			break
		}
		t := rapid.SampledFrom(next).Draw(w.T, "step")
		resp, err := w.b.m.Transition(testContext(w.b), w.b.prefix+id, t.GetAction(), t.GetTo())
		w.done = append(w.done, t.GetAction()+" "+t.GetTo())
		if err != nil || resp.GetRejected() || resp.GetRunViolation() != nil || resp.GetAllowed() != (resp.GetVerdict() != verdictOK) {
			w.Fatalf("%v: %v got %v, %v", w.list, w.done, resp, err)
		}
		if state = t.GetTo(); t.GetAction() != "__internal__" {
			var after []string
			for _, other := range w.list {
				if other.GetAction() == t.GetAction() && slices.Contains(places, other.GetFrom()) {
					after = append(after, other.GetTo())
				}
			}
			places = w.afterInternalSteps(after)
		}
	}
	may := map[string]bool{}
	for _, t := range w.list {
		if slices.Contains(places, t.GetFrom()) {
			may[t.GetAction()] = true
		}
	}
	return may
}

// afterInternalSteps adds the states that internal steps lead to.
func (w *walker) afterInternalSteps(places []string) []string {
	for i := 0; i < len(places); i++ {
		for _, t := range w.list {
			if t.GetFrom() == places[i] && t.GetAction() == "__internal__" && !slices.Contains(places, t.GetTo()) {
				places = append(places, t.GetTo())
			}
		}
	}
	return places
}
