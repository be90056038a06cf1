package inproc

import (
	"fmt"
	"strings"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// edgeText formats transitions as the text that edges parses.
func edgeText(list []*typesv1.Transition) string {
	var parts []string
	for _, t := range list {
		parts = append(parts, fmt.Sprintf("%s -%s-> %s", t.GetFrom(), t.GetAction(), t.GetTo()))
	}
	return strings.Join(parts, "; ")
}

// learnForbidden makes a model learn two steps that the specification allows and one that it
// forbids.
func (b *bench) learnForbidden(name string) {
	b.Helper()
	b.define(name, "s0 -a-> s1; s1 -b-> s0", nil)
	b.init(name, name, "ok")
	b.step(name, "a", "s1", "ok")
	b.step(name, "b", "s0", "ok")
	b.step(name, "b", "s0", "ok")
}

// seal seals a model, and says what to do about steps that the specification forbids.
func (b *bench) seal(name string, action spexv1.Forbidden_Action) (*spexv1.SealModelResponse, error) {
	f := &spexv1.Forbidden{Action: action}
	if action == spexv1.Forbidden_ACTION_ACCEPT {
		f.Owner, f.Reason = "ops", "ticket 7"
	}
	return b.m.Seal(testContext(b), &spexv1.SealModelRequest{Spec: b.spec(name), Forbidden: f})
}

// forbiddenCases are about models that have steps which their specification forbids.
var forbiddenCases = []compatCase{
	{name: "a learning model reports steps that the specification forbids", run: func(b *bench) {
		w := startWatch(b, b.m, client.WatchOptions{Specs: []string{b.spec("Told")}, Kinds: []typesv1.ReportKind{typesv1.ReportKind_REPORT_KIND_RUN_VIOLATION}})
		defer w.stop()
		w.awaitBegun(b)
		b.define("Told", "s0 -a-> s1; s1 -b-> s2", nil)
		b.init("Told", "own names", "ok", client.WithInitialState("x0"))
		for _, id := range []string{"t", "own names"} {
			if id == "t" {
				b.init("Told", id, "ok")
			}
			if v := b.step(id, "a", id+"1", "ok").GetRunViolation(); v != nil {
				b.Fatalf("%s: an allowed step got the violation %v", id, v)
			}
			resp := b.step(id, "c", id+"2", "ok")
			v := resp.GetRunViolation()
			b.want("violation of "+id, spaced(resp.GetRejected(), resp.GetOffModel(), enumName(v.GetKind()), v.GetSeq(), v.GetWhileLearning()), "false false FORBIDDEN 3 true")
			if !strings.Contains(v.GetExplanation(), "c") {
				b.Errorf("the explanation does not name the action: %q", v.GetExplanation())
			}
		}
		waitFor(b, w, typesv1.ReportKind_REPORT_KIND_RUN_VIOLATION, []string{b.prefix + "t", b.prefix + "own names"})
		w.mu.Lock()
		defer w.mu.Unlock()
		for _, r := range w.reports {
			b.want("report", spaced(r.GetSeq(), r.GetTransition().GetAction(), r.GetRejected(), r.GetRunViolation().GetWhileLearning()), "3 c false true")
		}
		b.want("kept", b.get("t").GetRunViolation().GetSeq(), 3)
	}},
	{name: "deviations list the forbidden steps that a model learned", run: func(b *bench) {
		b.learnForbidden("Listed")
		b.init("Listed", "again", "ok")
		b.step("again", "a", "s1", "ok")
		b.step("again", "b", "s0", "ok")
		b.step("again", "b", "s0", "ok")
		resp, err := b.m.Deviations(testContext(b), b.spec("Listed"), 0)
		if err != nil || len(resp.GetDeviations()) != 1 {
			b.Fatalf("got %v, %v", resp, err)
		}
		d := resp.GetDeviations()[0]
		b.want("deviation", spaced(edgeText([]*typesv1.Transition{d.GetTransition()}), d.GetVerdict(), enumName(d.GetRunViolation().GetKind()), d.GetRunViolation().GetWhileLearning(), d.GetAllowed(), d.GetCount()),
			spaced("s0 -b-> s0", verdictOK, "FORBIDDEN", true, false, 2))
	}},
	{name: "a seal leaves out the steps that the specification forbids", run: func(b *bench) {
		b.learnForbidden("Out")
		resp, err := b.m.SealModel(testContext(b), b.spec("Out"))
		b.want("seal", spaced(enumName(resp.GetModel().GetMode()), resp.GetModel().GetEquivalent(), edgeText(resp.GetForbidden()), err), "SEALED true s0 -b-> s0 <nil>")
		b.want("model", b.model("Out"), []string{" -__initialisation__-> s0", "s0 -a-> s1", "s1 -b-> s0"})
		b.want("history", b.modelEvents("Out"), []string{"SEALING +0 -0", "SEALED +0 -1"})
		b.init("Out", "new", "ok")
		b.step("new", "b", "s0", "not rejected")
		again, err := b.m.SealModel(testContext(b), b.spec("Out"))
		b.want("again", spaced(edgeText(again.GetForbidden()), again.GetModel().GetTransitions(), err), "3 <nil>")

		if _, err := b.m.LearnModel(testContext(b), b.spec("Out")); err != nil {
			b.Fatal(err)
		}
		b.init("Out", "late", "ok")
		b.want("reported again", b.step("late", "b", "s0", "ok").GetRunViolation().GetWhileLearning(), true)
		b.want("learned again", len(b.model("Out")), 4)
	}},
	{name: "a seal that is refused changes nothing", run: func(b *bench) {
		b.learnForbidden("Refused")
		before := b.model("Refused")
		_, err := b.seal("Refused", spexv1.Forbidden_ACTION_REFUSE)
		b.wantReason(err, typesv1.Reason_REASON_MODEL_NOT_EQUIVALENT)
		if !strings.Contains(err.Error(), "s0 --[b]-> s0") {
			b.Errorf("the error does not name the step: %v", err)
		}
		info, _, err := b.m.GetModel(testContext(b), b.spec("Refused"), 0)
		b.want("mode", spaced(enumName(info.GetMode()), err), "LEARNING <nil>")
		b.want("model", b.model("Refused"), before)
		b.init("Refused", "new", "ok")
		b.want("the model still learns", b.step("new", "z", "s9", "ok").GetRunViolation().GetWhileLearning(), true)
		b.want("learned", len(b.model("Refused")), len(before)+1)

		b.learnForbidden("Clean") // the first seal leaves out the forbidden step, so that the second has nothing to refuse
		if _, err := b.m.SealModel(testContext(b), b.spec("Clean")); err != nil {
			b.Fatal(err)
		}
		if _, err := b.m.LearnModel(testContext(b), b.spec("Clean")); err != nil {
			b.Fatal(err)
		}
		resp, err := b.seal("Clean", spexv1.Forbidden_ACTION_REFUSE)
		b.want("clean", spaced(enumName(resp.GetModel().GetMode()), resp.GetModel().GetTransitions(), err), "SEALED 3 <nil>")
	}},
	{name: "a person can answer for forbidden steps and keep them", run: func(b *bench) {
		b.learnForbidden("Kept")
		for _, f := range []*spexv1.Forbidden{
			{Action: spexv1.Forbidden_ACTION_ACCEPT}, {Action: spexv1.Forbidden_ACTION_ACCEPT, Owner: "ops"},
			{Action: spexv1.Forbidden_ACTION_REFUSE, Owner: "ops", Reason: "r"}, {Action: 9},
		} {
			_, err := b.m.Seal(testContext(b), &spexv1.SealModelRequest{Spec: b.spec("Kept"), Forbidden: f})
			b.wantReason(err, typesv1.Reason_REASON_INVALID_ARGUMENT)
		}
		resp, err := b.seal("Kept", spexv1.Forbidden_ACTION_ACCEPT)
		b.want("seal", spaced(enumName(resp.GetModel().GetMode()), edgeText(resp.GetForbidden()), resp.GetModel().GetTransitions(), err), "SEALED s0 -b-> s0 4 <nil>")
		b.want("history", b.modelEvents("Kept"), []string{"SEALING +0 -0", "SEALED +0 -0 ops ticket 7"})
		events, err := b.m.ModelHistory(testContext(b), b.spec("Kept"), 0, 1)
		b.want("event", spaced(edgeText(events.GetEvents()[0].GetTransitions()), err), "s0 -b-> s0 <nil>")
		b.init("Kept", "new", "ok")
		b.step("new", "b", "s0", "ok")
		b.want("nothing deviates", len(b.deviations("Kept")), 0)

		for _, action := range []spexv1.Forbidden_Action{spexv1.Forbidden_ACTION_REFUSE, spexv1.Forbidden_ACTION_UNSPECIFIED} {
			if _, err := b.m.LearnModel(testContext(b), b.spec("Kept")); err != nil {
				b.Fatal(err)
			}
			again, err := b.seal("Kept", action)
			b.want("a second seal", spaced(edgeText(again.GetForbidden()), again.GetModel().GetTransitions(), err), "4 <nil>")
		}
		if _, err := b.m.LearnModel(testContext(b), b.spec("Kept")); err != nil {
			b.Fatal(err)
		}
		b.step("new", "z", "s9", "ok")
		_, err = b.seal("Kept", spexv1.Forbidden_ACTION_REFUSE)
		b.wantReason(err, typesv1.Reason_REASON_MODEL_NOT_EQUIVALENT) // because of the new forbidden step
		if strings.Contains(err.Error(), "s0 --[b]-> s0") {
			b.Errorf("the error names a step that was accepted before: %v", err)
		}
	}},
	{name: "a step is not rejected for a forbidden step that was accepted before", run: func(b *bench) {
		b.define("Word", "s0 -a-> s0; s0 -b-> s1", nil)
		b.init("Word", "first", "ok")
		b.step("first", "odd", "s0", "ok")
		if _, err := b.seal("Word", spexv1.Forbidden_ACTION_ACCEPT); err != nil {
			b.Fatal(err)
		}
		b.init("Word", "next", "ok")
		b.step("next", "odd", "s0", "ok")
		resp := b.step("next", "a", "s0", "not") // allowed, and the first step that the model did not know
		b.want("the accepted step is no violation", spaced(resp.GetAllowed(), resp.GetRunViolation().GetSeq()), "true 0")
		b.step("next", "evil", "s0", "not rejected")
	}},
	{name: "an import reports which of its transitions the specification forbids", run: func(b *bench) {
		const bad = "nil -init-> s0; s0 -a-> s1; s1 -evil-> s0"
		b.define("Import", "s0 -a-> s1; s1 -b-> s0", nil)
		for _, mode := range []spexv1.ImportMode{spexv1.ImportMode_IMPORT_MODE_MERGE, spexv1.ImportMode_IMPORT_MODE_REPLACE} {
			_, err := b.m.Import(testContext(b), &spexv1.ImportModelRequest{
				Spec: b.spec("Import"), Mode: mode, Transitions: edges(b, bad), Forbidden: &spexv1.Forbidden{Action: spexv1.Forbidden_ACTION_REFUSE},
			})
			b.wantReason(err, typesv1.Reason_REASON_MODEL_NOT_EQUIVALENT)
			b.want("a refused import changes nothing", spaced(len(b.model("Import")), len(b.modelEvents("Import"))), "0 0")
		}
		some, err := b.m.Import(testContext(b), &spexv1.ImportModelRequest{Spec: b.spec("Import"), Learning: true, Transitions: edges(b, bad), Forbidden: &spexv1.Forbidden{Action: spexv1.Forbidden_ACTION_LEAVE_OUT}})
		b.want("without the forbidden transition", spaced(some.GetAdded(), edgeText(some.GetForbidden()), err), "2 s1 -evil-> s0 <nil>")
		all, err := b.m.ImportModel(testContext(b), b.spec("Import"), false, edges(b, bad))
		b.want("all", spaced(all.GetAdded(), edgeText(all.GetForbidden()), err), "1 s1 -evil-> s0 <nil>")
		if _, err := b.m.SealModel(testContext(b), b.spec("Import")); err != nil {
			b.Fatal(err)
		}
		b.init("Import", "i", "ok")
		b.step("i", "a", "s1", "ok")
		b.step("i", "evil", "s0", "ok") // the second import named this transition, so the seal keeps it
	}},
}
