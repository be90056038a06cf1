package fsm

import (
	"fmt"
	"testing"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/wire/protocol"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// onlyInAccounts reports whether an entry counts requests whose responses have shown their outcome, or that other entries have too.
func onlyInAccounts(e *ledger.Entry) bool {
	o, isOutcome := e.Outcome()
	elsewhere := o == ledger.Held || o == ledger.LostStep
	return isOutcome && (!o.IsUnchecked() || o.IsRefusal() || elsewhere)
}

func TestANewWayToDropAStepIsUnaccounted(t *testing.T) {
	var a outcomeCounter
	for name, res := range map[string]Result{
		"no response":            {},
		"a response of no step":  {Value: &StepResult{}},
		"a new effect":           {Value: &StepResult{Ref: StepRef{Seq: 3}, Effect: 99}},
		"dropped without a note": {Value: &StepResult{Ref: StepRef{Seq: 3}, Effect: typesv1.Effect_EFFECT_OUT_OF_ORDER}},
	} {
		if got := a.outcomeOf(&statev1.Step{}, res); got != ledger.Unaccounted || !got.IsUnchecked() {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestRefusalsOfADrillAreItsOwn(t *testing.T) {
	for level, want := range map[uint32]string{feature.DrillRefusals - 1: "", feature.DrillRefusals: protocol.DrillSpec} {
		l, s := newShardLog(t)
		l.Level = level
		l.Entry(stepCommand(Key{Namespace: "default", ID: protocol.DrillSpec + "-1"}, "pay", "paid", &statev1.Step{}))
		if entries, _ := s.Ledger("default", ""); len(entries) != 1 || entries[0].Spec != want {
			t.Errorf("level %d: %v", level, entries)
		}
	}
}

func TestRefusalsFillNoMemory(t *testing.T) {
	steps := long.Pick(5*ledger.MaxNamed+50, 12*ledger.MaxNamed) // more than either limit
	for name, vary := range map[string]func(i int, cmd *statev1.Command){
		"identifiers":    func(int, *statev1.Command) {},
		"namespaces":     func(i int, cmd *statev1.Command) { cmd.GetStep().Key.Namespace = fmt.Sprint("n", i) },
		"specifications": func(i int, cmd *statev1.Command) { cmd.GetStep().Specs = []string{fmt.Sprint("s", i)} },
		"sources": func(i int, cmd *statev1.Command) {
			cmd.GetStep().Observation = &statev1.Observation{Spec: "order", Position: &typesv1.Position{Source: fmt.Sprint("s", i), Major: 1}}
		},
	} {
		l, s := newOrders(t, typesv1.ModelMode_MODEL_MODE_LEARNING)
		s.retention.tombstones = MinTombstones
		var cmds []*statev1.Command
		for i := range steps {
			cmds = append(cmds, stepCommand(Key{Namespace: "default", ID: fmt.Sprint("unknown-", i)}, "pay", "paid", &statev1.Step{}))
			vary(i, cmds[i])
		}
		l.Entry(cmds...)
		var entries, awaited, counted int
		for e := range s.judge.Ledger.All() {
			entries, awaited, counted = entries+1, awaited+len(e.Awaited), counted+int(e.Count)
		}
		if counted != steps || s.records.Len() > MinTombstones/2 {
			t.Errorf("%s: %d of %d steps are counted, and the shard has %d records", name, counted, steps, s.records.Len())
		}
		if entries > 5*ledger.MaxNamed+1 || awaited > ledger.MaxAwaited {
			t.Errorf("%s: %d entries await %d steps", name, entries, awaited)
		}
	}
}

func TestAHeldStepThatIsRemovedHasAnOutcome(t *testing.T) {
	ofProgram := func() *statev1.Command {
		return stepCommand(Key{Namespace: "default", ID: "a"}, "fetch", "active", &statev1.Step{Stamp: "shop"})
	}
	again := []*statev1.Command{readingOf("job", "", "created", 0, 1)}
	ended := []*statev1.Command{deleteCommand(Key{Namespace: "default", ID: "a"}, &statev1.DeleteInstance{}), machinetest.EraseEndedCommand(1, "default")}
	for name, c := range map[string]struct {
		held *statev1.Command
		then []*statev1.Command
		want ledger.Outcome
	}{
		"its instance is erased":     {ofProgram(), []*statev1.Command{machinetest.EraseCommand(1, "a")}, ledger.Deleted},
		"ended instances are erased": {ofProgram(), ended, ledger.LostStep},
		"its source reads again":     {readingOf("job", "fetch", "active", 1, 0), again, ledger.Repeated},
		"another source reads again": {ofProgram(), again, ledger.Held},
	} {
		for level, want := range map[uint32]uint64{feature.HeldCounted - 1: 0, feature.HeldCounted: 1} {
			l, s := newShardLog(t)
			l.Level = level
			l.Do(installFile(t, "job"))
			l.Do(readingOf("job", "", "created", 0, 0))
			c.held.GetStep().After = []string{"missing"}
			l.Do(c.held)
			l.Entry(c.then...)
			var got uint64
			entries, _ := s.Ledger("default", "")
			for _, e := range entries {
				if outcome, _ := e.Outcome(); outcome == c.want {
					got += e.Count
				}
			}
			if got != want {
				t.Errorf("%s, level %d: %d steps are %s, want %d", name, level, got, c.want, want)
			}
		}
	}
}
