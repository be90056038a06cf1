package inproc

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/storage/settings"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	oldShop = "new -pay-> paid; paid -ship-> done"
	newShop = "new -pay-> paid; paid -pack-> packed; packed -ship-> done"
)

// describeApply formats the response about an applied version.
func describeApply(r *spexv1.ApplySpecificationResponse) string {
	return fmt.Sprintf("v%d after v%d changed=%t restored=%t %s +[%s]%d -[%s]%d took %d",
		r.GetVersion(), r.GetPreviousVersion(), r.GetChanged(), r.GetRestored(), enumName(r.GetModelMode()), edgeText(r.GetAdded()), r.GetAddedCount(), edgeText(r.GetRemoved()), r.GetRemovedCount(), r.GetTakenOver())
}

// versionCases are about specifications that are applied again or changed.
var versionCases = []compatCase{
	{name: "applying an earlier version restores it with its model", run: func(b *bench) {
		b.want("first", describeApply(b.apply("Back", oldShop, nil)), "v1 after v0 changed=true restored=false LEARNING +[]0 -[]0 took 0")
		b.load("Back", "nil -init-> new; "+oldShop)
		b.apply("Back", newShop, nil)
		if _, err := b.m.LearnModel(testContext(b), b.spec("Back")); err != nil {
			b.Fatal(err)
		}
		b.want("back", describeApply(b.apply("Back", oldShop, nil)), "v1 after v2 changed=true restored=true SEALED +[paid -ship-> done]1 -[paid -pack-> packed; packed -ship-> done]2 took 0")
		b.want("again", describeApply(b.apply("Back", oldShop, nil)), "v1 after v1 changed=false restored=false SEALED +[]0 -[]0 took 0")
		b.want("new instances", b.init("Back", "x", "ok").GetSpecVersion(), 1)
		b.step("x", "pay", "paid", "ok")
		b.step("x", "pack", "packed", "not rejected")
		models, err := b.m.Models(testContext(b))
		for _, m := range models {
			if m.GetSpec() == b.spec("Back") {
				b.want("listed", spaced(m.GetSpecVersion(), enumName(m.GetMode()), m.GetTransitions(), err), "1 SEALED 3 <nil>")
			}
		}
		b.want("seal", b.load("Back", "").GetSpecVersion(), 1)
	}},
	{name: "applying two specifications in turn creates only two versions", run: func(b *bench) {
		for i := range 2 * settings.DefaultSpecVersions {
			text, action := oldShop, "ship"
			if i%2 == 1 {
				text, action = newShop, "pack"
			}
			b.apply("Turn", text, isModel)
			id := fmt.Sprint("turn", i)
			b.want("version", b.init("Turn", id, "ok").GetSpecVersion(), i%2+1)
			b.step(id, "pay", "paid", "ok")
			b.step(id, action, map[string]string{"ship": "done", "pack": "packed"}[action], "ok")
		}
		_, _, err := b.m.GetSpecification(testContext(b), b.spec("Turn"), 3)
		b.wantReason(err, typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND)
	}},
	{name: "a new version adopts what still holds, and continues to check", run: func(b *bench) {
		b.define("Next", oldShop+"; new -cancel-> gone", nil)
		b.load("Next", "nil -init-> new; "+oldShop)
		resp := b.apply("Next", newShop+"; new -cancel-> gone", nil)
		b.want("answer", describeApply(resp), "v2 after v1 changed=true restored=false SEALED +[paid -pack-> packed; packed -ship-> done]2 -[paid -ship-> done]1 took 2")
		b.want("model", b.model("Next"), []string{" -__initialisation__-> new", "new -pay-> paid"})
		b.init("Next", "x", "ok")
		b.step("x", "pay", "paid", "ok")
		if resp := b.step("x", "pack", "packed", "not"); !resp.GetAllowed() {
			b.Errorf("a step of the new version got %v", resp)
		}
		b.init("Next", "y", "ok")
		b.step("y", "pay", "paid", "ok")
		b.step("y", "ship", "done", "not rejected") // only the old version allows this step
		b.want("history", b.modelEvents("Next"), []string{"IMPORTED +2 -0"})

		if _, err := b.m.LearnModel(testContext(b), b.spec("Next")); err != nil {
			b.Fatal(err)
		}
		b.want("of a learning one", enumName(b.apply("Next", newShop, nil).GetModelMode()), "LEARNING")
		b.want("model: specification", enumName(b.apply("Next", newShop, isModel).GetModelMode()), "SEALED")
	}},
	{name: "instances can begin in a new version with another initial state", run: func(b *bench) {
		b.define("Start", "a -x-> b; b -y-> a", nil)
		b.load("Start", "nil -init-> a; a -x-> b; b -y-> a")
		b.want("mode", enumName(b.apply("Start", "b -y-> a; a -x-> b", nil).GetModelMode()), "SEALED")
		b.init("Start", "s", "ok")
		b.step("s", "y", "a", "ok")
		b.step("s", "y", "a", "not rejected")
	}},
	{name: "the version that was applied least recently is retired first", run: func(b *bench) {
		timeout := func(n int) func(*typesv1.Specification) {
			return func(s *typesv1.Specification) { s.TransitionTimeout = durationpb.New(time.Duration(n+1) * time.Hour) }
		}
		for n := range settings.DefaultSpecVersions + 3 {
			b.apply("Retire", oneEdge, timeout(n))
			b.apply("Retire", oneEdge, timeout(0)) // the first version stays recent
		}
		Eventually(b, "the second version to go", func() bool {
			_, _, err := b.m.GetSpecification(testContext(b), b.spec("Retire"), 2)
			return err != nil
		})
		b.want("in use", b.init("Retire", "r", "ok").GetSpecVersion(), 1)
		b.want("asked for", b.init("Retire", "s", "ok", client.WithSpecVersion(1)).GetSpecVersion(), 1)
		b.want("retired version applied again", describeApply(b.apply("Retire", oneEdge, timeout(1))), fmt.Sprintf("v%d after v1 changed=true restored=false LEARNING +[]0 -[]0 took 1", settings.DefaultSpecVersions+4))
	}},
}
