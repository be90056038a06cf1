package fsm

import (
	"testing"

	"google.golang.org/protobuf/proto"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func introduceCommand(name string, p *statev1.Payload) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_IntroduceSpecification{IntroduceSpecification: &statev1.IntroduceSpecification{Namespace: "default", Name: name, Payload: p}}}
}

func raiseCommand(level uint32) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_RaiseFeatureLevel{RaiseFeatureLevel: &statev1.RaiseFeatureLevel{Level: level}}}
}

func deleteSpecCommand(name string) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_DeleteSpecification{DeleteSpecification: &statev1.DeleteSpecification{Namespace: "default", Name: name}}}
}

// old applies a command in an entry of feature level 1, as a release of that level wrote it.
func (l *log) old(cmd *statev1.Command) {
	l.Helper()
	l.index++
	data, err := proto.Marshal(&statev1.Entry{FeatureLevel: 1, TimeUnixNano: l.now.UnixNano(), Commands: []*statev1.Command{cmd}})
	if err != nil {
		l.Fatal(err)
	}
	if res, err := l.m.Apply(l.index, data); err != nil || res[0].Err != nil {
		l.Fatalf("entry %d: %v, %v", l.index, res, err)
	}
}

// longer returns the order specification with more steps at its end.
func longer(steps ...string) *typesv1.Specification {
	def := order()
	for _, action := range steps {
		def.Transitions = append(def.Transitions, &typesv1.Transition{From: "shipped", Action: action, To: "new"})
	}
	return def
}

// TestADeletedSpecificationDoesNotComeBack, not even by an upgrade. Feature level 1 marked only the newest
// version as deleted.
func TestADeletedSpecificationDoesNotComeBack(t *testing.T) {
	for name, delete := range map[string]func(*log, *statev1.Command){
		"level 1": (*log).old, "level 2": func(l *log, cmd *statev1.Command) { l.do(cmd) },
	} {
		t.Run(name, func(t *testing.T) {
			l, c := newFormed(t, 1) // has version 1
			l.do(importCommand("order", inline(t, &statev1.ModelImport{Transitions: []*typesv1.Transition{TransitionProto(payStep)}})))
			l.old(applySpecCommand("order", inline(t, longer("again"))))
			delete(l, deleteSpecCommand("order"))
			if version, ok := c.SameVersion("default", order()); ok {
				t.Errorf("version %d is deleted, and would come back", version)
			}
			for _, want := range []CatalogResult{{Version: 3, Changed: true}, {Version: 3}} {
				got := *l.do(introduceCommand("order", inline(t, &statev1.Introduction{Specification: order()}))).(*CatalogResult)
				if want.Index = l.index; got != want {
					t.Errorf("got %+v, want %+v", got, want)
				}
			}
			if list, _, _ := c.ModelTransitions(orderVersion(3)); len(list) > 0 {
				t.Errorf("it begins with the model %v of the deleted specification", list)
			}
			if first := c.FirstVersion(orderVersion(3)); first != 3 {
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
	l.do(registerCommand(&statev1.Node{Id: "n1", FeatureLevel: 2}))
	l.old(registerCommand(old))
	l.refused(typesv1.Reason_REASON_FEATURE_LEVEL, raiseCommand(2))
	if level := c.Cluster().FeatureLevel; level >= 2 {
		t.Fatalf("the cluster has level %d", level)
	}
	l.do(registerCommand(now))
	for _, changed := range []bool{true, false} {
		if got := l.do(raiseCommand(2)).(*CatalogResult); got.Changed != changed || c.Cluster().FeatureLevel != 2 {
			t.Errorf("got %+v at level %d", got, c.Cluster().FeatureLevel)
		}
	}
	l.do(raiseCommand(1))
	if level := c.Cluster().FeatureLevel; level != 2 {
		t.Errorf("the level went back to %d", level)
	}
	l.refused(typesv1.Reason_REASON_FEATURE_LEVEL, registerCommand(old))
	l.refused(typesv1.Reason_REASON_FEATURE_LEVEL, registerCommand(&statev1.Node{Id: "n3"}))
	// The leader may not have noticed yet that the level was raised.
	l.index++
	data := marshal(t, &statev1.Entry{FeatureLevel: 1, Commands: []*statev1.Command{registerCommand(old)}})
	if res, err := c.Apply(l.index, data); err != nil || ReasonOf(asErr(res[0])) != typesv1.Reason_REASON_FEATURE_LEVEL {
		t.Errorf("an entry of level 1 lets an old node in: %v, %v", res, err)
	}
}
