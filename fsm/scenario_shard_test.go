package fsm

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// TestShardScenarios runs testdata/shard: every command of the shard machine, with its answers and refusals.
func TestShardScenarios(t *testing.T) {
	machinetest.RunScenarios(t, "testdata/shard/*.txt", func(s *scenario) {
		m := NewShard()
		s.Machine, s.Twin = m, NewShard()
		s.Command = shardLine
		s.Ask = func(a args) { askShard(a, m) }
		s.Describe = describe
	})
}

func shardLine(a args) *statev1.Command {
	switch a.Word(0) {
	case "install":
		key := a.Spec(1)
		c := &statev1.SpecificationContent{Specification: a.Definition(key.Name), Model: readModel(a)}
		if a.Value("table") != "" {
			table, err := FrontierTableOf(c.Specification)
			if err != nil {
				a.Scenario.Fatalf("%s: %v", a.At, err)
			}
			if c.FrontierTable = table; a.Value("table") == "bad" {
				table.Start = 99
			}
		}
		if a.Value("content") == "none" {
			c.Specification = nil
		}
		return installCommand(key, machinetest.Inline(a.Scenario, c), a.Mode(a.Value("mode")), a.Number("rev"))
	case "extend":
		return extendCommand(a.Spec(1), machinetest.Inline(a.Scenario, readModel(a)))
	case "mode":
		return modeCommand(a.Spec(1), a.Mode(a.Word(2)), a.Number("rev"), a.Number("model"))
	case "init":
		spec := a.Spec(2)
		c := &statev1.InitInstance{Spec: spec.Name, SpecVersion: spec.Version, InitialState: a.Value("state"), RequestId: a.ID(), EventTime: int64(a.Number("event"))}
		for _, m := range strings.Split(a.Value("meta"), ",") {
			if k, v, found := strings.Cut(m, ":"); found {
				if c.Meta == nil {
					c.Meta = map[string]string{}
				}
				c.Meta[k] = v
			}
		}
		return initCommand(a.Key(1), c)
	case "step":
		return stepCommand(a.Key(1), a.Word(2), strings.TrimPrefix(a.Word(3), "-"), &statev1.Step{
			RequestId: a.ID(), ExpectedSeq: a.Number("seq"), Incarnation: a.Number("inc"), EventTime: int64(a.Number("event")), After: a.After(),
		})
	case "end":
		return Due{Ref: StepRef{Key: a.Key(1)}, Held: true}.Command()
	case "mock":
		spec := a.Spec(2)
		return mockCommand(a.Key(1), &statev1.MockInstance{Spec: spec.Name, SpecVersion: spec.Version, State: a.Word(3), RequestId: a.ID()})
	case "delete":
		return deleteCommand(a.Key(1), &statev1.DeleteInstance{RequestId: a.ID(), Incarnation: a.Number("inc")})
	case "fire":
		return Due{Ref: readRef(a, 1)}.Command()
	case "prune":
		return Due{Ref: readRef(a, 1), Prune: true}.Command()
	case "verdict":
		return verdictCommand(readRef(a, 1), readJudgement(a))
	case "acknowledge":
		return ackCommand(a.Number("through"))
	case "lead":
		return machinetest.LeadCommand(a.Number("term"))
	}
	return nil
}

// readModel reads the versioned transitions t=from/action/to of from=0 to=1.
func readModel(a args) *statev1.ModelContent {
	c := &statev1.ModelContent{FromVersion: a.Number("from"), Version: a.Number("to")}
	for _, t := range a.Transitions("t") {
		if t.Action == "init" {
			t.Action = spec.Initialisation
		}
		if c.Version == 0 {
			c.Version = 1
		}
		c.Transitions = append(c.Transitions, &statev1.VersionedTransition{Transition: t, Version: c.Version})
	}
	return c
}

// readRef reads id#incarnation/seq.
func readRef(a args, i int) StepRef {
	id, rest, _ := strings.Cut(a.Word(i), "#")
	incarnation, seq, _ := strings.Cut(rest, "/")
	return StepRef{Key: Key{Namespace: "default", ID: id}, Incarnation: a.Parse(incarnation), Seq: a.Parse(seq)}
}

func readJudgement(a args) *typesv1.Judgement {
	verdicts := map[string]typesv1.Verdict{"ok": ok, "still": still, "not": not, "pending": waiting, "": 0}
	judgement := &typesv1.Judgement{
		Verdict: verdicts[a.Word(2)], WithPending: verdicts[a.Value("with")], Reason: a.Value("reason"),
		SpecVersion: 1, ModelVersion: a.Number("model"), PendingVersion: a.Number("pending"),
	}
	if a.Value("spec") != "" {
		judgement.SpecVersion = a.Number("spec")
	}
	return judgement
}

func askShard(a args, m *Shard) {
	s := a.Scenario
	switch a.Word(0) {
	case "show":
		v, found := m.Instance(a.Key(1))
		if !found {
			s.Printf("no instance")
			return
		}
		s.Printf("%s#%d of %s: seq %d, %s, created +%s, updated +%s, off=%t, awaiting %d, kept from %d, meta %v", v.Key.ID, v.Incarnation, machinetest.SpecText(v.Spec), v.Seq, v.State,
			v.CreatedAt.Sub(base), v.UpdatedAt.Sub(base), v.OffModel, v.Awaiting, v.FirstKept, v.Meta)
		for seq := v.FirstKept; seq <= v.Seq; seq++ {
			st, _ := v.Step(seq)
			event := ""
			if !st.EventTime.IsZero() {
				event = ", event " + st.EventTime.UTC().Format(time.RFC3339Nano)
			}
			s.Printf("  %d: %q --[%s]-> %q %s at +%s%s%s", st.Seq, st.From, st.Action, st.State, verdictText(st.Verdict), st.Time.Sub(base), event, judgementText(st.Judgement)+violationText(st.RunViolation))
		}
		if f, anywhere, followed := v.Frontier(); followed {
			s.Printf("  followed: %v or %v, anywhere=%t%s", f.Strict, f.Weak, anywhere, violationText(v.RunViolation))
		}
		for _, h := range v.Held {
			s.Printf("  %s to %q: %s", h.Action, h.State, heldText(h))
		}
	case "held":
		for _, h := range m.Held(a.Key(1)) {
			s.Printf("%s to %q: %s", h.Action, h.State, heldText(h))
		}
	case "due":
		askDue(a, m)
	case "events":
		for _, e := range eventsOf(m) {
			s.Printf("%s", e)
		}
	case "lost":
		for _, r := range m.Reports(0, ReportFilter{Kinds: []typesv1.ReportKind{typesv1.ReportKind_REPORT_KIND_LOST_STEP}}, 100).Reports {
			s.Printf("%s: %s", refText(StepRefOf(r.GetStep())), transitionsText([]model.Transition{machine.TransitionOf(r.GetTransition())}))
		}
	case "runs":
		for _, r := range m.Reports(0, ReportFilter{Kinds: []typesv1.ReportKind{typesv1.ReportKind_REPORT_KIND_RUN_VIOLATION}}, 100).Reports {
			s.Printf("%s in %s: %s rejected=%t%s", refText(StepRefOf(r.GetStep())), r.GetState(), transitionsText([]model.Transition{machine.TransitionOf(r.GetTransition())}), r.GetRejected(),
				violationText(m.RunViolation(SpecKeyOf(r.GetSpec()), r.GetRunViolation())))
		}
	case "specs":
		for _, p := range m.Specs() {
			s.Printf("%s: installed=%t, %s rev %d, model %d, learned %d", machinetest.SpecText(p.Key), p.Installed, machinetest.ModeText(p.Mode), p.ModeRevision, p.ModelVersion, p.Learned)
		}
	case "evidence":
		e, found := m.Evidence(a.Spec(1), a.Number("model"), a.Number("pending"))
		s.Printf("found=%t, model %s, pending %s", found, transitionsText(e.Model), transitionsText(e.Pending))
	case "cases":
		for _, c := range m.Cases(StepRef{}, 100) {
			s.Printf("%s: %s by %s, model %d, pending %d", refText(c.Ref), transitionsText([]model.Transition{c.Transition}), machinetest.SpecText(c.Spec), c.ModelVersion, c.PendingVersion)
		}
	case "deviations":
		for _, d := range m.Deviations("default", "") {
			s.Printf("%s %s %s: %d times, first %s at +%s, last %s at +%s", transitionsText([]model.Transition{d.Transition}), verdictText(d.Verdict), d.Reason, d.Count,
				refText(d.First), d.FirstAt.Sub(base), refText(d.Last), d.LastAt.Sub(base))
			if !d.LastEvent.IsZero() {
				s.Printf("  happened first at %s, last at %s", d.FirstEvent.Sub(base), d.LastEvent.Sub(base))
			}
		}
	case "outbox":
		for _, item := range m.Outbox(100) {
			kind := "learned"
			if d := item.GetDeviation(); d != nil {
				kind = verdictText(d.GetVerdict()) + " first " + refText(StepRefOf(d.GetFirst()))
			}
			s.Printf("%d: %s %s", item.GetId(), transitionsText([]model.Transition{machine.TransitionOf(item.GetTransition())}), kind)
		}
	case "unsent":
		s.Printf("unsent=%t", m.Unsent(a.Spec(1)))
	case "answer":
		if res, found := m.Answer(readRef(a, 1)); found {
			s.Printf("%s", describe(Result{Value: res}))
		} else {
			s.Printf("no answer")
		}
	case "stats":
		st := m.Stats()
		s.Printf("%d instances, %d awaiting, %d in the outbox, %d specifications, %d identifiers, term %d", st.Instances, st.Awaiting, st.Outbox, st.Specs, m.records.Len(), m.LedTerm())
	case "list":
		list, last, more := m.List("default", a.Value("spec"), a.Value("state"), a.Value("after"), int(a.Number("limit")))
		var ids []string
		for _, v := range list {
			ids = append(ids, v.Key.ID)
		}
		s.Printf("%v, last %q, more=%t", ids, last, more)
	default:
		s.Fatalf("%s: %q is nothing that a shard knows", a.At, a.Word(0))
	}
}

func transitionsText(list []model.Transition) string {
	var texts []string
	for _, t := range list {
		texts = append(texts, t.From+"/"+strings.ReplaceAll(t.Action, spec.Initialisation, "init")+"/"+t.To)
	}
	slices.Sort(texts)
	return "[" + strings.Join(texts, " ") + "]"
}
