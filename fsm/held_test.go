package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// TestStepsInAnyOrder reports a run that its specification allows, each step with the requests that it follows
// from, in any order, some twice, while replicas are restored. At the end the instance has every step once,
// after those that it follows from, and no step awaits a verdict.
func TestStepsInAnyOrder(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		chains := rapid.SliceOfN(rapid.IntRange(1, 3), 1, 3).Draw(rt, "chains")
		def, steps := sideBySide(chains)
		l, s := newShardLog(t)
		l.Do(installCommand(orderKey, machinetest.Inline(t, content(def, modelOf(def)...)), sealed, 1))
		arrivals := rapid.Permutation(append(slices.Clone(steps), steps[:rapid.IntRange(0, len(steps)).Draw(rt, "twice")]...)).Draw(rt, "order")
		for _, c := range arrivals {
			l.Now = l.Now.Add(rapid.SampledFrom([]time.Duration{0, time.Second, -time.Minute}).Draw(rt, "time"))
			for _, ref := range taken(l.Do(c).(*StepResult)) {
				if res, ok := s.Answer(ref); !ok || res.Verdict != typesv1.Verdict_VERDICT_OK {
					rt.Fatalf("%+v: %+v", ref, res)
				}
			}
			if rapid.IntRange(0, 5).Draw(rt, "restore") == 0 {
				before := machinetest.Hash(t, s)
				if err := s.Restore(bytes.NewReader(machinetest.Dump(t, s))); err != nil || machinetest.Hash(t, s) != before {
					rt.Fatalf("restore: %v", err)
				}
			}
		}
		v, ok := s.Instance(key1)
		if !ok || v.Seq != uint64(len(steps)) || len(v.Held) != 0 || v.Awaiting != 0 || v.OffModel {
			rt.Fatalf("the instance is %+v after %d steps", v, len(steps))
		}
		if s.heldCount != 0 || s.heldBytes != 0 || s.holdEnds.Len() != 0 {
			rt.Fatalf("%d steps of %d bytes and %d ends are left", s.heldCount, s.heldBytes, s.holdEnds.Len())
		}
	})
}

// TestUnsureSenders sends some of the steps without the requests that they follow from. These steps may be
// judged where they do not belong. But every step gets into the instance once, and none is held when everything
// has arrived.
func TestUnsureSenders(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		def, steps := sideBySide(rapid.SliceOfN(rapid.IntRange(1, 3), 1, 3).Draw(rt, "chains"))
		l, s := newShardLog(t)
		l.Do(installCommand(orderKey, machinetest.Inline(t, content(def, modelOf(def)...)), sealed, 1))
		for _, c := range steps[1:] {
			if rapid.Bool().Draw(rt, "unsure") {
				c.GetStep().After = []string{spec.Initialisation}
			}
		}
		for _, c := range rapid.Permutation(steps).Draw(rt, "order") {
			l.Do(c)
		}
		if v, ok := s.Instance(key1); !ok || v.Seq != uint64(len(steps)) || len(v.Held) != 0 || s.heldCount != 0 {
			rt.Fatalf("the instance is %+v after %d steps, and %d are held", v, len(steps), s.heldCount)
		}
	})
}

// taken lists the steps that a request added to an instance.
func taken(res *StepResult) []StepRef {
	if res.Held != nil {
		return nil
	}
	return append([]StepRef{res.Ref}, res.Released()...)
}

// sideBySide returns a specification in which chains of the given lengths run in parallel, and a run of it: the
// initialisation, and then each chain, whose steps follow one another.
func sideBySide(chains []int) (*typesv1.Specification, []*statev1.Command) {
	def := &typesv1.Specification{Name: "order", InitialState: fmt.Sprint(make([]int, len(chains)))}
	at := make([]int, len(chains))
	for more := true; more; {
		from := fmt.Sprint(at)
		for i := range at {
			if at[i] < chains[i] {
				at[i]++
				def.Transitions = append(def.Transitions, &typesv1.Transition{From: from, Action: fmt.Sprintf("%d.%d", i, at[i]), To: fmt.Sprint(at)})
				at[i]--
			}
		}
		more = false
		for i := range at {
			if at[i]++; at[i] <= chains[i] {
				more = true
				break
			}
			at[i] = 0
		}
	}
	steps := []*statev1.Command{initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "begin"})}
	for i, n := range chains {
		before := "begin"
		for k := 1; k <= n; k++ {
			id := fmt.Sprintf("%d.%d", i, k)
			steps = append(steps, stepCommand(key1, id, "", &statev1.Step{RequestId: id, After: []string{before}}))
			before = id
		}
	}
	return def, steps
}

func modelOf(def *typesv1.Specification) []model.Transition {
	list := []model.Transition{model.Init(def.GetInitialState())}
	for _, t := range def.GetTransitions() {
		list = append(list, machine.TransitionOf(t))
	}
	return list
}

// TestHeldAreBounded fills one identifier, and then the shard, with steps that wait.
func TestHeldAreBounded(t *testing.T) {
	l, s := newOrders(t, sealed, payStep)
	wait := func(key Key, n int, after string) *statev1.Command {
		return stepCommand(key, "pay", "paid", &statev1.Step{RequestId: machinetest.Numbered("s", n), After: []string{after}})
	}
	for n := range MaxHeldOfOne {
		l.Do(wait(key1, n, "cause"))
	}
	l.Refused(typesv1.Reason_REASON_HELD_LIMIT, wait(key1, MaxHeldOfOne, "cause"))
	long := string(bytes.Repeat([]byte("x"), 1<<20))
	for n := 0; s.heldBytes+len(long)+heldOverhead+20 <= MaxHeldBytes; n++ {
		l.Do(wait(Key{Namespace: "default", ID: machinetest.Numbered("k", n+2)}, 0, long))
	}
	l.Refused(typesv1.Reason_REASON_HELD_LIMIT, wait(Key{Namespace: "default", ID: "another"}, 0, long))
	if st := s.Stats(); st.Held != s.heldCount || st.Held < MaxHeldOfOne {
		t.Errorf("the statistics say %+v, and %d are held", st, s.heldCount)
	}
	// Steps that are no longer held release their room.
	l.Now = l.Now.Add(spec.DefaultCauseTimeout + 1)
	due, _ := s.Due(l.Now, 10_000)
	for _, d := range due {
		l.Do(d.Command())
	}
	if s.heldCount != 0 || s.heldBytes != 0 {
		t.Errorf("%d steps of %d bytes are left", s.heldCount, s.heldBytes)
	}
	l.Do(wait(key1, 0, "cause"))
}
