package fsm

import (
	"os"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/rules"
	"github.com/spexio/spex/internal/rules/compile"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// TestObservationScenarios runs testdata/observe. `see ID ACTION STATE` is an observation, in which - stands for nothing.
func TestObservationScenarios(t *testing.T) {
	runScenarios(t, "testdata/observe/*.txt", func(s *scenario) {
		m := NewShard()
		m.records.limit = 0 // all records are packed between their steps
		s.m, s.twin = m, NewShard()
		s.command = func(a args) *statev1.Command { return observerLine(a, m) }
		s.ask = func(a args) { askObserver(a, m) }
	})
}

// installFile returns the command that installs a specification of testdata/observe.
func installFile(t testing.TB, name string) *statev1.Command {
	text, err := os.ReadFile("testdata/observe/" + name + ".yaml")
	if err != nil {
		t.Fatal(err)
	}
	parsed, err := compile.Parse(name, text)
	if err != nil {
		t.Fatal(err)
	}
	def, _ := compile.Specification(parsed.Proto())
	key := SpecKey{"default", name, 1}
	m, mode := NewCatalog().newModel(key, &statev1.Introduction{Specification: def})
	table, _ := FrontierTableOf(def)
	return installCommand(key, inline(t, &statev1.SpecificationContent{Specification: def, Model: m, FrontierTable: table}), mode, 1)
}

func observerLine(a args, m *Shard) *statev1.Command {
	switch a.word(0) {
	case "apply":
		return installFile(a.s, a.word(1))
	case "accept", "seal":
		p := m.spec(a.spec(1))
		c := &statev1.ModelContent{FromVersion: p.modelVersion, Version: p.modelVersion + 1}
		added := p.learned.Through(m.nextOutbox)
		if a.word(0) == "accept" {
			c.Accepted = args{a.s, a.at, []string{"t=" + a.word(2)}}.transitions("t")
			added = append(added, transitionOf(c.Accepted[0]))
		}
		for _, t := range added {
			c.Transitions = append(c.Transitions, &statev1.VersionedTransition{Transition: transitionProto(t), Version: c.Version})
		}
		a.s.entry([]*statev1.Command{extendCommand(p.key, inline(a.s, c))})
		return modeCommand(p.key, sealed, p.modeRevision+1, c.Version)
	case "erase":
		return eraseCommand(a.s.index, a.word(1))
	case "see":
		o := &statev1.Observation{
			Mode: statev1.Observation_Mode(statev1.Observation_Mode_value["MODE_"+strings.ToUpper(a.value("mode"))]), FromState: a.value("from"),
			Spec: a.value("spec"), SpecVersion: 1, Refused: a.value("refused"), NoMemory: a.value("memory"), Position: a.position("at"), Behind: a.position("behind"),
		}
		if version := a.position("version"); version != nil {
			o.Position, version.Global = version, false
		}
		c := &statev1.Step{RequestId: a.id(), After: a.after(), Specs: strings.Fields(a.value("only")), Observation: o}
		if n := a.value("n"); n != "" {
			c.Data = string(rules.DataOf(map[string]string{"n": n}))
		}
		return stepCommand(a.key(1), strings.TrimPrefix(a.word(2), "-"), strings.TrimPrefix(a.word(3), "-"), c)
	}
	return shardLine(a)
}

// position reads source/major.minor.
func (a args) position(key string) *typesv1.Position {
	source, place, found := strings.Cut(a.value(key), "/")
	if !found {
		return nil
	}
	major, minor, _ := strings.Cut(place, ".")
	return &typesv1.Position{Source: source, Major: a.parse(major), Minor: a.parse("0" + minor), Global: true}
}

func askObserver(a args, m *Shard) {
	s := a.s
	switch a.word(0) {
	case "tick": // what a leader does, and then the reports that it made
		seen := m.LastReport()
		due, _ := m.Due(s.now, 100)
		for _, d := range due {
			s.entry([]*statev1.Command{d.Command()})
		}
		for _, r := range m.Reports(seen, ReportFilter{}, 100).Reports {
			s.printf("  %s of %s", strings.TrimSpace(lowerName(r.GetKind(), "REPORT_KIND_")+" "+r.GetFinding().GetRule()), refText(StepRefOf(r.GetStep())))
		}
	case "history":
		v, found := m.Instance(a.key(1))
		if !found {
			s.printf("no instance")
			return
		}
		s.printf("%s: %s, %s, adopted=%t, overdue=%t", v.Key.ID, v.State, v.Conformance, v.Adopted, v.Overdue())
		for seq := v.FirstKept; seq <= v.Seq; seq++ {
			st, _ := v.Step(seq)
			s.printf("  %d: %q --[%s]-> %q %s%s", seq, st.From, st.Action, st.State, st.Conformance, observedText(0, st.Kind, st.Outcome, nil))
		}
		for _, p := range v.Positions() {
			s.printf("  read %s/%d.%d", p.Source, p.Major, p.Minor)
		}
	default:
		askShard(a, m)
	}
}

func lowerName(v interface{ String() string }, prefix string) string {
	return strings.ToLower(strings.TrimPrefix(v.String(), prefix))
}

// observedText describes what only observations and rules add to a step.
func observedText(effect typesv1.Effect, kind typesv1.StepKind, o Outcome, j *typesv1.Judgement) (text string) {
	if effect != 0 {
		text += ", " + lowerName(effect, "EFFECT_")
	}
	if kind != 0 {
		text += ", kind " + lowerName(kind, "STEP_KIND_")
	}
	for _, f := range o.Findings.List() {
		if text += ", " + strings.TrimSpace(lowerName(f.Kind, "REPORT_KIND_")+" "+f.Rule); f.Withdrawn {
			text += " (withdrawn)"
		}
	}
	if j.GetExplanation() != "" && (text != "" || j.GetReason() == "MISSED_STEP") {
		text += "\n  " + j.GetExplanation()
	}
	return text
}
