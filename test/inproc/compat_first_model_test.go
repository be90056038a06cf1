package inproc

import (
	"errors"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	actionAccept = typesv1.ErrorAction_ERROR_ACTION_ACCEPT
	actionReject = typesv1.ErrorAction_ERROR_ACTION_REJECT
)

// isModel makes the specification itself the first model of its instances.
func isModel(s *typesv1.Specification) {
	s.FirstModel = typesv1.FirstModel_FIRST_MODEL_SPECIFICATION
}

// apply is define for cases that check the response.
func (b *bench) apply(name, text string, change func(*typesv1.Specification)) *spexv1.ApplySpecificationResponse {
	b.Helper()
	s := &typesv1.Specification{Name: b.spec(name), FirstModel: typesv1.FirstModel_FIRST_MODEL_LEARNED, Transitions: edges(b, text)}
	if change != nil {
		change(s)
	}
	resp, err := b.m.ApplyWith(testContext(b), s, atOnce)
	if err != nil {
		b.Fatalf("apply %s: %v", name, err)
	}
	return resp
}

// enumName returns the name of an enumeration value without the prefix of its type.
func enumName(v fmt.Stringer) string {
	s := v.String()
	for _, prefix := range []string{"MODEL_MODE_", "FIRST_MODEL_", "RUN_VIOLATION_KIND_"} {
		s = strings.TrimPrefix(s, prefix)
	}
	return s
}

// firstCases are about specifications that are the model from the first step on, and about steps
// that a specification allows.
var firstCases = []compatCase{
	{name: "a specification is the model of its instances from the first step on", run: func(b *bench) {
		resp := b.apply("Own", "s0 -a-> s1; s1 -b-> s2; s1 -tau-> s3; s3 -c-> s2", isModel)
		b.want("answer", spaced(resp.GetVersion(), enumName(resp.GetModelMode()), enumName(resp.GetFirstModel())), "1 SEALED SPECIFICATION")
		info, _, err := b.m.GetModel(testContext(b), b.spec("Own"), 0)
		b.want("model", spaced(enumName(info.GetMode()), info.GetVersion(), info.GetTransitions(), info.GetEquivalent(), err), "SEALED 1 5 true <nil>")
		b.want("transitions", b.model("Own"), []string{" -__initialisation__-> s0", "s0 -a-> s1", "s1 -__internal__-> s3", "s1 -b-> s2", "s3 -c-> s2"})

		b.init("Own", "good", "ok")
		b.step("good", "a", "s1", "ok")
		b.step("good", "__internal__", "s3", "ok")
		b.step("good", "c", "s2", "ok")
		b.init("Own", "bad", "ok")
		b.step("bad", "b", "s2", "not rejected")
		b.init("Own", "elsewhere", "not rejected", client.WithInitialState("s1"))
	}},
	{name: "a specification that names no model is its own, unless it is stored as learned", run: func(b *bench) {
		const longer = oneEdge + "; s1 -z-> s2"
		unnamed := func(s *typesv1.Specification) { s.FirstModel = typesv1.FirstModel_FIRST_MODEL_UNSPECIFIED }
		applied := func(name, text string, change func(*typesv1.Specification), want string) {
			b.Helper()
			resp := b.apply(name, text, change)
			b.want(name, spaced(resp.GetVersion(), resp.GetChanged(), enumName(resp.GetModelMode()), enumName(resp.GetFirstModel())), want)
		}
		applied("Silent", oneEdge, unnamed, "1 true SEALED SPECIFICATION")
		applied("Silent", oneEdge, isModel, "1 false SEALED SPECIFICATION")
		b.init("Silent", "checked", "ok")
		b.step("checked", "other", "s9", "not rejected")

		applied("Said", oneEdge, nil, "1 true LEARNING LEARNED")
		applied("Said", oneEdge, unnamed, "1 false LEARNING LEARNED")
		applied("Said", longer, unnamed, "2 true LEARNING LEARNED")
		b.init("Said", "learns", "ok")
		b.step("learns", "other", "s9", "ok")
		applied("Said", longer, isModel, "3 true SEALED SPECIFICATION")
		applied("Said", longer, unnamed, "3 false SEALED SPECIFICATION")
	}},
	{name: "the stored form of a learned specification stays learned under any name", run: func(b *bench) {
		b.apply("Stored", oneEdge, nil)
		stored, _, err := b.m.GetSpecification(testContext(b), b.spec("Stored"), 0)
		b.want("what earlier releases store and send", spaced(enumName(stored.GetFirstModel()), err), "UNSPECIFIED <nil>")
		stored = proto.CloneOf(stored)
		stored.Name = b.spec("Copy")
		resp, err := b.m.ApplySpecification(testContext(b), stored)
		b.want("the copy", spaced(enumName(resp.GetFirstModel()), err), "LEARNED <nil>")
	}},
	{name: "what only a learned model allows is refused until the model is learned", run: func(b *bench) {
		s := &typesv1.Specification{Name: b.spec("Empty")}
		_, err := b.m.ApplySpecification(testContext(b), s)
		b.wantReason(err, typesv1.Reason_REASON_INVALID_ARGUMENT)
		if !strings.Contains(err.Error(), "model: learned") {
			b.Errorf("the error does not name the way out: %v", err)
		}
		b.apply("Empty", oneEdge, nil)
		resp, err := b.m.ApplySpecification(testContext(b), s)
		b.want("after a learned version", spaced(enumName(resp.GetFirstModel()), err), "LEARNED <nil>")
	}},
	{name: "an unknown first model is refused", run: func(b *bench) {
		s := &typesv1.Specification{Name: b.spec("Odd"), Transitions: edges(b, oneEdge), FirstModel: 7}
		_, err := b.m.ApplySpecification(testContext(b), s)
		b.wantReason(err, typesv1.Reason_REASON_INVALID_ARGUMENT)
		if !strings.Contains(err.Error(), "specification or learned") {
			b.Errorf("the error does not name the valid values: %v", err)
		}
		_, _, err = b.m.GetSpecification(testContext(b), b.spec("Odd"), 0)
		b.wantReason(err, typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND)
	}},
	{name: "an allowed step is not rejected, even if the model has not seen it", run: func(b *bench) {
		const all = "s0 -a-> s1; s0 -b-> s2; s1 -c-> s3; s2 -d-> s3; s3 -e-> s0; s3 -tau-> s4; s4 -f-> s0"
		for i, seen := range []string{"s0 -a-> s1", "s0 -b-> s2; s2 -d-> s3", "s3 -e-> s0", "s0 -a-> s1; s1 -c-> s3; s3 -tau-> s4"} {
			name := fmt.Sprint("Gap", i)
			b.define(name, all, nil)
			b.load(name, "nil -init-> s0; "+seen)
			b.init(name, name, "ok")
			known := map[string]bool{}
			for _, line := range b.model(name) {
				known[line] = true
			}
			from := "s0"
			for _, t := range edges(b, "s0 -a-> s1; s1 -c-> s3; s3 -e-> s0; s0 -b-> s2; s2 -d-> s3; s3 -tau-> s4; s4 -f-> s0") {
				resp, err := b.m.Transition(testContext(b), b.prefix+name, t.GetAction(), t.GetTo())
				ok := known[fmt.Sprintf("%s -%s-> %s", from, t.GetAction(), t.GetTo())]
				if err != nil || resp.GetRejected() || resp.GetRunViolation() != nil || resp.GetAllowed() == ok || (resp.GetVerdict() == verdictOK) != ok {
					b.Fatalf("%s knows %q: %s -%s-> %s got %v, %v", name, seen, from, t.GetAction(), t.GetTo(), resp, err)
				}
				from = t.GetTo()
			}
			b.step(name, "d", "s3", "not rejected") // the specification does not allow d in s0
		}
	}},
	{name: "the policy decides about allowed steps that the model has not seen", run: func(b *bench) {
		for i, tt := range []struct {
			still, gap typesv1.ErrorAction
			rejected   bool
		}{
			{0, 0, false},
			{actionAccept, 0, false},
			{actionReject, 0, true}, // coverage_gap follows deviation_still_equivalent
			{0, actionReject, true},
			{actionReject, actionAccept, false},
			{actionAccept, actionAccept, false},
		} {
			name := fmt.Sprint("Policy", i)
			b.define(name, "s0 -a-> s1; s0 -b-> s2", func(s *typesv1.Specification) {
				s.ErrorPolicy = &typesv1.ErrorPolicy{DeviationStillEquivalent: tt.still, CoverageGap: tt.gap}
			})
			b.load(name, "nil -init-> s0; s0 -a-> s1")
			b.init(name, name, "ok")
			resp, err := b.m.Transition(testContext(b), b.prefix+name, "b", "s2")
			var d *client.DeviationError
			b.want(fmt.Sprint(tt), spaced(resp.GetRejected(), errors.As(err, &d), resp.GetAllowed()), spaced(tt.rejected, tt.rejected, true))
			b.init(name, name+"x", "ok")
			b.step(name+"x", "evil", "s2", "not rejected") // forbidden, whatever coverage_gap says
		}
	}},
	{name: "the answer to a rejected step has the metadata and last steps of its instance", run: func(b *bench) {
		b.define("Context", "s0 -a-> s0", isModel)
		b.init("Context", "x", "ok", client.WithMeta(map[string]string{"order": "7"}))
		for range 12 {
			if resp := b.step("x", "a", "s0", "ok"); len(resp.GetMeta()) != 0 || len(resp.GetLastSteps()) != 0 {
				b.Fatalf("the answer to an ordinary step has metadata %v and last steps %v, want neither", resp.GetMeta(), resp.GetLastSteps())
			}
		}
		_, err := b.m.Transition(testContext(b), b.prefix+"x", "evil", "s0")
		var d *client.DeviationError
		if !errors.As(err, &d) {
			b.Fatalf("got %v", err)
		}
		b.want("meta", d.Response.GetMeta(), map[string]string{"order": "7"})
		var steps []string
		for _, s := range d.Response.GetLastSteps() {
			steps = append(steps, fmt.Sprint(s.GetSeq(), s.GetAction()))
		}
		b.want("steps", steps, "[5a 6a 7a 8a 9a 10a 11a 12a 13a 14evil]")
	}},
}
