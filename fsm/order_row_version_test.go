package fsm

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/internal/verdict/conformance"
)

// stepOfRow sends a step of the till "a" that happened some time after base. version may be nil.
func (w *tills) stepOfRow(action string, version *uint64, after time.Duration) {
	cmd := w.command("a", action)
	cmd.GetStep().Version, cmd.GetStep().EventTime = version, base.Add(after).UnixNano()
	w.Do(cmd)
	w.reload()
}

// Neither the arrival nor the times matter. A step that shares its version with its copy is still a second step.
func TestVersionsOrderSteps(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		actions := []string{"lock", "unlock", "lock", "sell", "fetch"}
		sent := []int{0, 1, 2, 3, 4}
		twice := rapid.Bool().Draw(r, "twice")
		if twice {
			sent = append(sent, rapid.SampledFrom(sent).Draw(r, "copy"))
		}
		spread := rapid.SampledFrom([]time.Duration{0, time.Millisecond, time.Minute}).Draw(r, "spread")
		when := func() time.Duration { return time.Second + spread*time.Duration(rapid.IntRange(0, 9).Draw(r, "time")) }
		w := newTills(t, tillSold)
		w.begin("a")
		w.Now = w.Now.Add(time.Hour)
		steps := 1 + len(sent)
		for _, i := range rapid.Permutation(sent).Draw(r, "arrival") {
			w.stepOfRow(actions[i], new(uint64(3*i)), when())
			if rapid.Bool().Draw(r, "a step without a version") {
				w.stepOfRow("bill", nil, when())
				steps++
			}
		}
		v := w.view("a")
		right := v.State == "fetched" && (v.Conformance == conformance.Forbidden) == twice
		if !right || int(v.Seq) != steps || v.OrderUnknown && !twice {
			r.Fatalf("%s, %s after %d of %d steps in the order %v, unknown: %t", v.State, v.Conformance, v.Seq, steps, v.InOrder(), v.OrderUnknown)
		}
	})
}

func TestTimesOrderTheStepsOfOneVersion(t *testing.T) {
	w := newTills(t, tillSold)
	w.begin("a")
	w.Now = w.Now.Add(time.Hour)
	w.stepOfRow("sell", new(uint64(1)), 2*time.Minute)
	w.stepOfRow("lock", new(uint64(1)), time.Minute)
	if v := w.view("a"); v.Conformance != conformance.OK || !slices.Equal(v.InOrder(), []uint64{1, 3, 2}) {
		t.Errorf("%s in the order %v", v.Conformance, v.InOrder())
	}
}

func TestVersionsProveAWrongOrderOfCloseSteps(t *testing.T) {
	w := newTills(t, tillSold)
	w.begin("a")
	w.Now = w.Now.Add(time.Hour)
	w.stepOfRow("lock", new(uint64(2)), time.Minute)
	w.stepOfRow("sell", new(uint64(1)), time.Minute+time.Millisecond)
	w.want("the sale before the lock", w.view("a").Conformance, conformance.Forbidden)
}
