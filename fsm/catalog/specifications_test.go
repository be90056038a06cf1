package catalog

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// applyAtLevel1 applies a command in an entry of feature level 1, as a release of that level wrote it.
func applyAtLevel1(l *log, cmd *statev1.Command) {
	l.Helper()
	l.Index++
	data, err := proto.Marshal(&statev1.Entry{FeatureLevel: 1, TimeUnixNano: l.Now.UnixNano(), Commands: []*statev1.Command{cmd}})
	if err != nil {
		l.Fatal(err)
	}
	if res, err := l.Machine.Apply(l.Index, data); err != nil || res[0].Err != nil {
		l.Fatalf("entry %d: %v, %v", l.Index, res, err)
	}
}

// longer returns the order specification with more steps at its end.
func longer(steps ...string) *typesv1.Specification {
	def := machinetest.Order()
	for _, action := range steps {
		def.Transitions = append(def.Transitions, &typesv1.Transition{From: "shipped", Action: action, To: "new"})
	}
	return def
}

// TestADeletedSpecificationDoesNotComeBack, not even by an upgrade. Feature level 1 marked only the newest
// version as deleted.
func TestADeletedSpecificationDoesNotComeBack(t *testing.T) {
	for name, delete := range map[string]func(*log, *statev1.Command){
		"level 1": applyAtLevel1, "level 2": func(l *log, cmd *statev1.Command) { l.Do(cmd) },
	} {
		t.Run(name, func(t *testing.T) {
			l, c := newFormed(t, 1) // has version 1
			l.Do(machinetest.ImportCommand("order", machinetest.Inline(t, &statev1.ModelImport{Transitions: []*typesv1.Transition{machine.TransitionProto(payStep)}})))
			applyAtLevel1(l, machinetest.ApplySpecCommand("order", machinetest.Inline(t, longer("again"))))
			delete(l, machinetest.DeleteSpecCommand("order"))
			if version, ok := c.SameVersion("default", machinetest.Order()); ok {
				t.Errorf("version %d is deleted, and would come back", version)
			}
			for _, want := range []Result{{Version: 3, Changed: true}, {Version: 3}} {
				got := *l.Do(machinetest.IntroduceCommand("order", machinetest.Inline(t, &statev1.Introduction{Specification: machinetest.Order()}))).(*Result)
				if want.Index = l.Index; got != want {
					t.Errorf("got %+v, want %+v", got, want)
				}
			}
			if list, _, _ := c.ModelTransitions(machinetest.OrderVersion(3)); len(list) > 0 {
				t.Errorf("it begins with the model %v of the deleted specification", list)
			}
			if first := c.FirstVersion(machinetest.OrderVersion(3)); first != 3 {
				t.Errorf("steps are counted from version %d on", first)
			}
		})
	}
}

// TestTheFeatureLevelIsRaisedOnceAllNodesKnowIt: after that, the catalog refuses nodes that do not know the
// level.
func TestTheFeatureLevelIsRaisedOnceAllNodesKnowIt(t *testing.T) {
	l, c := newFormed(t, 1) // its node says nothing of a level, as those of the first release
	old, now := &statev1.Node{Id: "n2", Name: "two", FeatureLevel: 1}, &statev1.Node{Id: "n2", Name: "two", FeatureLevel: 2}
	l.Do(machinetest.RegisterCommand(&statev1.Node{Id: "n1", FeatureLevel: 2}))
	applyAtLevel1(l, machinetest.RegisterCommand(old))
	l.Refused(typesv1.Reason_REASON_FEATURE_LEVEL, machinetest.RaiseCommand(2))
	if level := c.Cluster().FeatureLevel; level >= 2 {
		t.Fatalf("the cluster has level %d", level)
	}
	l.Do(machinetest.RegisterCommand(now))
	for _, changed := range []bool{true, false} {
		if got := l.Do(machinetest.RaiseCommand(2)).(*Result); got.Changed != changed || c.Cluster().FeatureLevel != 2 {
			t.Errorf("got %+v at level %d", got, c.Cluster().FeatureLevel)
		}
	}
	l.Do(machinetest.RaiseCommand(1))
	if level := c.Cluster().FeatureLevel; level != 2 {
		t.Errorf("the level went back to %d", level)
	}
	l.Refused(typesv1.Reason_REASON_FEATURE_LEVEL, machinetest.RegisterCommand(old))
	l.Refused(typesv1.Reason_REASON_FEATURE_LEVEL, machinetest.RegisterCommand(&statev1.Node{Id: "n3"}))
	// The leader may not have noticed yet that the level was raised.
	l.Index++
	data := machinetest.Marshal(t, &statev1.Entry{FeatureLevel: 1, Commands: []*statev1.Command{machinetest.RegisterCommand(old)}})
	if res, err := c.Apply(l.Index, data); err != nil || refusal.ReasonOf(machinetest.AsErr(res[0])) != typesv1.Reason_REASON_FEATURE_LEVEL {
		t.Errorf("an entry of level 1 lets an old node in: %v, %v", res, err)
	}
}

func TestARolloutNeedsItsLevelAndIsNotOvertaken(t *testing.T) {
	l, _ := newFormed(t, 1)
	introduce := func(def *typesv1.Specification, seen uint64) *statev1.Command {
		return machinetest.IntroduceCommand("order", machinetest.Inline(t, &statev1.Introduction{Specification: def, FromVersion: seen}))
	}
	bridge := longer("again", "anew")
	bridge.Rollout = &typesv1.Rollout{FromVersion: 2}

	l.Level = feature.Rollout - 1
	l.Do(introduce(longer("again"), 0))
	l.Refused(typesv1.Reason_REASON_FEATURE_LEVEL, introduce(bridge, 2))

	l.Level = feature.Rollout
	l.Refused(typesv1.Reason_REASON_UNAVAILABLE, introduce(bridge, 1))
	l.Do(introduce(bridge, 2))
	l.Do(introduce(bridge, 2))
	l.Refused(typesv1.Reason_REASON_UNAVAILABLE, introduce(longer("anew"), 2))
	l.Do(introduce(longer("anew"), 3))
}
