package fsm

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/verdict/reports"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

type (
	scenario = machinetest.Scenario
	args     = machinetest.Args
)

// describe returns everything in a result as text.
func describe(r machine.Result) string {
	if r.Err != nil {
		return machinetest.Describe(r)
	}
	switch v := r.Value.(type) {
	case *StepResult:
		line := fmt.Sprintf("%s: %q --[%s]-> %q %s, %s, model %d, index %d", refText(v.Ref), v.From, v.Action, v.State, verdictText(v.Verdict), machinetest.SpecText(v.Spec), v.ModelVersion, v.Index)
		for _, flag := range []struct {
			set  bool
			text string
		}{{v.Duplicate, "duplicate"}, {v.Rejected, "rejected"}, {v.OffModel, "off the model"}} {
			if flag.set {
				line += ", " + flag.text
			}
		}
		line += judgementText(v.Judgement) + violationText(v.RunViolation)
		if v.Held != nil {
			line += ", " + heldText(v.Held)
		}
		return line + tookText(v.Released()) + observedText(v.Effect, v.Kind, v.Outcome, v.Judgement)
	case *EndHoldResult:
		return fmt.Sprintf("end of holds: %d lost%s", v.Lost, tookText(v.Took))
	case *DeleteResult:
		line := fmt.Sprintf("deleted=%t incarnation %d, index %d", v.Deleted, v.Incarnation, v.Index)
		if v.Duplicate {
			line += ", duplicate"
		}
		return line
	case *VerdictResult:
		return fmt.Sprintf("verdict on %s: first=%t%s", refText(v.Ref), v.First, judgementText(v.Judgement))
	case *ModeResult:
		line := fmt.Sprintf("changed=%t", v.Changed)
		for _, ref := range v.Settled {
			line += ", settled " + refText(ref)
		}
		return line
	case *TimeoutResult:
		return fmt.Sprintf("timeout of %s: fired=%t", refText(v.Ref), v.Fired)
	case *PruneResult:
		return fmt.Sprintf("prune of %s: pruned=%t", refText(v.Ref), v.Pruned)
	case *DropResult:
		return fmt.Sprintf("dropped=%t", v.Dropped)
	case []Move:
		return fmt.Sprintf("moved from version %d, stays=%q, unchecked=%t", v[0].From, v[0].Stays, v[0].Unchecked)
	default:
		return machinetest.Describe(r)
	}
}

// heldText describes a held step.
func heldText(h *HeldView) string {
	return fmt.Sprintf("held for %s from +%s until +%s", strings.Join(h.WaitsFor, ","), h.Time.Sub(base), h.Until.Sub(base))
}

func tookText(refs []machine.StepRef) string {
	line := ""
	for _, ref := range refs {
		line += ", took " + refText(ref)
	}
	return line
}

func refText(r machine.StepRef) string { return fmt.Sprintf("%s#%d/%d", r.ID, r.Incarnation, r.Seq) }

func verdictText(v typesv1.Verdict) string {
	return strings.ToLower(strings.TrimPrefix(v.String(), "VERDICT_"))
}

func judgementText(judgement *typesv1.Judgement) string {
	if judgement == nil {
		return ""
	}
	text := fmt.Sprintf(" (judged by model %d, pending %d", judgement.GetModelVersion(), judgement.GetPendingVersion())
	if w := judgement.GetWithPending(); w != 0 {
		text += ", with pending " + verdictText(w)
	}
	if judgement.GetCauseSeq() != 0 {
		text += fmt.Sprintf(", where %d led to %q", judgement.GetCauseSeq(), judgement.GetCauseState())
	}
	return text + ")"
}

func violationText(v *typesv1.RunViolation) string {
	if v == nil {
		return ""
	}
	kind := strings.ToLower(strings.TrimPrefix(v.GetKind().String(), "RUN_VIOLATION_KIND_"))
	return fmt.Sprintf(" [run %s at %d, found at %d: %s]", kind, v.GetSeq(), v.GetFoundSeq(), v.GetExplanation())
}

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
		return Due{Ref: machine.StepRef{Key: a.Key(1)}, Held: true}.Command()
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
func readRef(a args, i int) machine.StepRef {
	id, rest, _ := strings.Cut(a.Word(i), "#")
	incarnation, seq, _ := strings.Cut(rest, "/")
	return machine.StepRef{Key: machine.Key{Namespace: "default", ID: id}, Incarnation: a.Parse(incarnation), Seq: a.Parse(seq)}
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
		for _, r := range m.Reports(0, reports.Filter{Kinds: []typesv1.ReportKind{typesv1.ReportKind_REPORT_KIND_LOST_STEP}}, 100).Reports {
			s.Printf("%s: %s", refText(machine.StepRefOf(r.GetStep())), transitionsText([]model.Transition{machine.TransitionOf(r.GetTransition())}))
		}
	case "runs":
		for _, r := range m.Reports(0, reports.Filter{Kinds: []typesv1.ReportKind{typesv1.ReportKind_REPORT_KIND_RUN_VIOLATION}}, 100).Reports {
			s.Printf("%s in %s: %s rejected=%t%s", refText(machine.StepRefOf(r.GetStep())), r.GetState(), transitionsText([]model.Transition{machine.TransitionOf(r.GetTransition())}), r.GetRejected(),
				violationText(m.RunViolation(machine.SpecKeyOf(r.GetSpec()), r.GetRunViolation())))
		}
	case "specs":
		for _, p := range m.Specs() {
			s.Printf("%s: installed=%t, %s rev %d, model %d, learned %d", machinetest.SpecText(p.Key), p.Installed, machinetest.ModeText(p.Mode), p.ModeRevision, p.ModelVersion, p.Learned)
		}
	case "evidence":
		e, found := m.Evidence(a.Spec(1), a.Number("model"), a.Number("pending"))
		s.Printf("found=%t, model %s, pending %s", found, transitionsText(e.Model), transitionsText(e.Pending))
	case "cases":
		for _, c := range m.Cases(machine.StepRef{}, 100) {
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
				kind = verdictText(d.GetVerdict()) + " first " + refText(machine.StepRefOf(d.GetFirst()))
			}
			s.Printf("%d: %s %s", item.GetId(), transitionsText([]model.Transition{machine.TransitionOf(item.GetTransition())}), kind)
		}
	case "unsent":
		s.Printf("unsent=%t", m.Unsent(a.Spec(1)))
	case "answer":
		if res, found := m.Answer(readRef(a, 1)); found {
			s.Printf("%s", describe(machine.Result{Value: res}))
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

// addRows reads past=ACTIONS opening=ACTIONS steps=ACTION:N:KEY,... part=more,continues once=KEY row=fresh|ends links=IDS total=N.
func addRows(a args, o *statev1.Observation) {
	list := func(key string) []string {
		return strings.FieldsFunc(a.Value(key), func(r rune) bool { return r == ',' })
	}
	if a.Value("past")+a.Value("opening")+a.Value("part") != "" {
		o.Past = &statev1.PastPart{
			Actions: list("past"), OpeningActions: list("opening"), More: strings.Contains(a.Value("part"), "more"), Continues: strings.Contains(a.Value("part"), "continues"),
		}
	}
	for _, text := range list("steps") {
		f := strings.Split(text+":", ":")
		o.Past.Steps = append(o.Past.Steps, &statev1.PastRow{Action: f[0], Data: string(rules.DataOf(map[string]string{"n": f[1]})), Once: a.Parse("0" + f[2])})
	}
	for _, word := range a.Words {
		if row, found := strings.CutPrefix(word, "row:"); found { // row:ACTION=k:v,k:v
			action, fields, _ := strings.Cut(row, "=")
			o.Past.Steps = append(o.Past.Steps, &statev1.PastRow{Action: action, Data: dataOfList(fields)})
		}
	}
	if key := a.Number("once"); key != 0 {
		o.Once = &typesv1.Once{Key: key, Fresh: a.Value("row") == "fresh", Ends: a.Value("row") == "ends"}
	}
	if o.Links = list("links"); a.Value("total") != "" {
		o.Meta = string(rules.DataOf(map[string]string{"total": a.Value("total")}))
	}
}

func askRows(a args, m *Shard) {
	if a.Word(0) == "ledger" {
		entries, _ := m.Ledger("default", "")
		for _, e := range entries {
			if onlyInAccounts(e) {
				continue
			}
			if why, dropped := e.Outcome(); dropped {
				a.Scenario.Printf("%d dropped as %s", e.Count, why)
			} else if d := e.Recent[0].GetPossible(); d != nil {
				a.Scenario.Printf("%d times possible: rule %s, for %s", e.Count, d.Rule, d.Reason)
			} else {
				f := m.Finding(e.Recent[0])
				a.Scenario.Printf("%d times %s, lately: %s", e.Count, lowerName(e.Kind, "REPORT_KIND_"), cmp.Or(f.CauseAndCure, f.Explanation))
			}
		}
		return
	}
	v, found := m.Instance(a.Key(1))
	if !found {
		a.Scenario.Printf("no instance")
		return
	}
	broken, _, unchecked := v.Rules()
	links, _ := v.Links()
	a.Scenario.Printf("%s: %s, broken %v, unchecked %v, links %v", v.Key.ID, v.Conformance, broken, unchecked, links)
}

// TestObservationScenarios runs testdata/observe. `see ID ACTION STATE` is an observation, in which - stands for nothing.
func TestObservationScenarios(t *testing.T) {
	machinetest.RunScenarios(t, "testdata/observe/*.txt", func(s *scenario) {
		m := NewShard()
		m.SetCacheBytes(0) // all records are packed between their steps
		m.records.Limits.Segments = tinyBounds.Segments
		s.Machine, s.Twin = m, NewShard()
		s.Command = func(a args) *statev1.Command { return observerLine(a, m) }
		s.Ask = func(a args) { askObserver(a, m) }
		s.Describe = describe
	})
}

// installFile returns the command that installs a specification of testdata/observe.
func installFile(t testing.TB, name string) *statev1.Command {
	return installFileAs(t, name, machine.SpecKey{Namespace: "default", Name: name, Version: 1})
}

func installFileAs(t testing.TB, name string, key machine.SpecKey) *statev1.Command {
	text, err := os.ReadFile("testdata/observe/" + name + ".yaml")
	if err != nil {
		t.Fatal(err)
	}
	parsed, err := compile.Parse(name, text)
	if err != nil {
		t.Fatal(err)
	}
	def, _ := compile.Specification(parsed.Proto())
	m, mode := catalog.FirstModelContent(catalog.New(), key, &statev1.Introduction{Specification: def})
	table, _ := FrontierTableOf(def)
	return installCommand(key, machinetest.Inline(t, &statev1.SpecificationContent{Specification: def, Model: m, FrontierTable: table}), mode, 1)
}

func observerLine(a args, m *Shard) *statev1.Command {
	switch a.Word(0) {
	case "apply":
		return installFile(a.Scenario, a.Word(1))
	case "accept", "seal":
		sv := m.judge.Spec(a.Spec(1))
		c := &statev1.ModelContent{FromVersion: sv.ModelVersion, Version: sv.ModelVersion + 1}
		added := sv.Learned.Through(m.judge.NextQueueID)
		if a.Word(0) == "accept" {
			c.Accepted = args{Scenario: a.Scenario, At: a.At, Words: []string{"t=" + a.Word(2)}}.Transitions("t")
			added = append(added, machine.TransitionOf(c.Accepted[0]))
		}
		for _, t := range added {
			c.Transitions = append(c.Transitions, &statev1.VersionedTransition{Transition: machine.TransitionProto(t), Version: c.Version})
		}
		a.Scenario.Entry([]*statev1.Command{extendCommand(sv.Key, machinetest.Inline(a.Scenario, c))})
		return modeCommand(sv.Key, sealed, sv.ModeRevision+1, c.Version)
	case "version": // version SPEC:N FILE
		return installFileAs(a.Scenario, a.Word(2), a.Spec(1))
	case "migrate": // migrate ID SPEC:N
		in := &statev1.MigratedInstance{Id: a.Word(1), Version: m.loadRecord(a.Key(1)).Spec.Version}
		return &statev1.Command{Kind: &statev1.Command_MigrateInstances{MigrateInstances: &statev1.MigrateInstances{Spec: a.Spec(2).Proto(), Instances: []*statev1.MigratedInstance{in}}}}
	case "retire": // retire SPEC:N
		return dropCommand(a.Spec(1))
	case "erase":
		return machinetest.EraseCommand(a.Scenario.Index, a.Word(1))
	case "see":
		o := &statev1.Observation{
			Mode: statev1.Observation_Mode(statev1.Observation_Mode_value["MODE_"+strings.ToUpper(a.Value("mode"))]), FromState: a.Value("from"),
			Spec: a.Value("spec"), SpecVersion: 1, Refused: a.Value("refused"), NoMemory: a.Value("memory"), Position: readPosition(a, "at"), Behind: readPosition(a, "behind"),
		}
		if version := readPosition(a, "version"); version != nil {
			o.Position, version.Global = version, false
		}
		c := &statev1.Step{RequestId: a.ID(), After: a.After(), Specs: strings.Fields(a.Value("only")), Observation: o}
		if o.Position == nil {
			c.Stamp = oneThread
		}
		addRows(a, o)
		if n := a.Value("n"); n != "" {
			c.Data = string(rules.DataOf(map[string]string{"n": n}))
		}
		if fields := a.Value("data"); fields != "" {
			c.Data = dataOfList(fields)
		}
		return stepCommand(a.Key(1), strings.TrimPrefix(a.Word(2), "-"), strings.TrimPrefix(a.Word(3), "-"), c)
	}
	return shardLine(a)
}

// dataOfList reads k:v,k:v.
func dataOfList(list string) string {
	fields := map[string]string{}
	for field := range strings.SplitSeq(list, ",") {
		name, value, _ := strings.Cut(field, ":")
		fields[name] = value
	}
	return string(rules.DataOf(fields))
}

// readPosition reads source/major.minor.
func readPosition(a args, key string) *typesv1.Position {
	source, place, found := strings.Cut(a.Value(key), "/")
	if !found {
		return nil
	}
	major, minor, _ := strings.Cut(place, ".")
	return &typesv1.Position{Source: source, Major: a.Parse(major), Minor: a.Parse("0" + minor), Global: true}
}

func askObserver(a args, m *Shard) {
	s := a.Scenario
	switch a.Word(0) {
	case "tick": // what a leader does, and then the reports that it made
		seen := m.LastReport()
		due, _ := m.Due(s.Now, 100)
		for _, d := range due {
			s.Entry([]*statev1.Command{d.Command()})
		}
		for _, r := range m.Reports(seen, reports.Filter{}, 100).Reports {
			s.Printf("  %s of %s", strings.TrimSpace(lowerName(r.GetKind(), "REPORT_KIND_")+" "+r.GetFinding().GetRule()), refText(machine.StepRefOf(r.GetStep())))
		}
	case "history":
		v, found := m.Instance(a.Key(1))
		if !found {
			s.Printf("no instance")
			return
		}
		s.Printf("%s: %s, %s, adopted=%t, overdue=%t", v.Key.ID, v.State, v.Conformance, v.Adopted, v.Overdue())
		for seq := v.FirstKept; seq <= v.Seq; seq++ {
			st, _ := v.Step(seq)
			s.Printf("  %d: %q --[%s]-> %q %s%s", seq, st.From, st.Action, st.State, st.Conformance, observedText(0, st.Kind, st.Outcome, nil))
		}
		for _, p := range v.Positions() {
			s.Printf("  read %s/%d.%d", p.Source, p.Major, p.Minor)
		}
	case "rows", "ledger":
		askRows(a, m)
	default:
		askShard(a, m)
	}
}

func lowerName(v interface{ String() string }, prefix string) string {
	return strings.ToLower(strings.TrimPrefix(v.String(), prefix))
}

// observedText describes what only observations and rules add to a step.
func observedText(effect typesv1.Effect, kind typesv1.StepKind, o judge.Outcome, judgement *typesv1.Judgement) (text string) {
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
	if judgement.GetExplanation() != "" && (text != "" || judgement.GetReason() == "MISSED_STEP") {
		text += "\n  " + judgement.GetExplanation()
	}
	return text
}

// TestOrderScenarios runs testdata/order, whose lines are those of testdata/observe. `t=2s` is an event time, counted from the
// beginning of the scenario, and `db=1` makes it the time of a commit in that database, unless `commit=3s` gives that. `doubt=20s`
// is the doubt about the time, and `by=a pid=1` the replica and its process, and `v=1` the version of a row. A process has one thread,
// unless `thread=2` names another one, or `thread=none` none. `service=shop` names the service.
// A step with `seq=3` asks for that sequence number, so it keeps its place, and its arrival is not its time.
// With `missing=refused`, the shard only hears that the step is missing, and with `time=unknown` that its time is unreadable.
// `record=bad` stands for a record of a source that ingest could not map. `log=plain` is a record of a file, `log=whole` one of
// a whole history, and `log=ahead` one that was read while another file was behind.
// `tie=2 of=3` is a row of an export among three tied steps from step 2 on, and `earlier=yes` one whose instance may have begun before.
func TestOrderScenarios(t *testing.T) {
	machinetest.RunScenarios(t, "testdata/order/*.txt", func(s *scenario) {
		m := NewShard()
		m.SetCacheBytes(0) // all records are packed between their steps
		m.records.Limits.Segments = tinyBounds.Segments
		s.Machine, s.Twin = m, NewShard()
		s.Command = func(a args) *statev1.Command { return timedLine(a, m) }
		s.Ask = func(a args) { askOrder(a, m) }
		s.Describe = describe
	})
}

func timedLine(a args, m *Shard) *statev1.Command {
	cmd := observerLine(a, m)
	var at int64
	if a.Value("t") != "" {
		at = base.Add(a.Duration(a.Value("t"))).UnixNano()
	}
	var doubt uint32
	if a.Value("doubt") != "" {
		doubt = uint32(a.Duration(a.Value("doubt")).Milliseconds())
	}
	if init := cmd.GetInitInstance(); init != nil {
		init.EventTime, init.DoubtMillis = at, doubt
	}
	if step := cmd.GetStep(); step != nil {
		step.EventTime, step.DoubtMillis = at, doubt
		if a.Value("seq") != "" {
			step.ExpectedSeq = a.Number("seq")
		}
		if a.Value("v") != "" {
			step.Version = new(a.Number("v"))
		}
		if a.Value("tie")+a.Value("earlier") != "" {
			step.ExportRow = &typesv1.ExportRow{TieStart: a.Number("tie"), TieSize: uint32(a.Number("of")), MayHaveBegunEarlier: a.Value("earlier") != ""}
		}
		process := cmp.Or(a.Value("pid"), "0")
		if step.GetObservation().GetPosition() != nil {
			process = a.Value("pid")
		} else if a.Value("thread") != "none" && process != provenance.Typed {
			process = provenance.InThread(process, a.Value("thread"))
		}
		step.Stamp = string(provenance.OfProcess(&typesv1.Sender{Service: a.Value("service"), Replica: a.Value("by")}, process, "", nil))
	}
	if why := a.Value("missing"); why != "" {
		mark := &statev1.RefuseStep{Step: cmd.GetStep(), Missing: why, Several: a.Value("several") != ""}
		mark.TimeUnknown = a.Value("time") == "unknown"
		return &statev1.Command{Kind: &statev1.Command_RefuseStep{RefuseStep: mark}}
	}
	if a.Value("record") == "bad" {
		cmd.GetStep().GetObservation().Reading = &typesv1.Reading{Skipped: true}
	}
	if o := cmd.GetStep().GetObservation(); a.Value("db") != "" {
		o.Reading = &typesv1.Reading{First: true, Last: true, Mapping: 1, Database: uint32(a.Number("db"))}
		if a.Value("commit") != "" {
			o.Reading.CommitTime = base.Add(a.Duration(a.Value("commit"))).UnixNano()
		}
	}
	if o, log := cmd.GetStep().GetObservation(), a.Value("log"); log != "" { // a record that only its time orders
		o.Reading = &typesv1.Reading{
			First: true, Last: true, Mapping: 1, SkewMillis: 1000, AllowedSkewMillis: 300_000,
			SeveralStreams: log == "ahead", WholeHistory: log == "whole",
			Skipped: a.Value("record") == "bad", Database: o.Reading.GetDatabase(),
		}
		o.SourceBehind = log == "ahead"
	}
	return cmd
}

func askOrder(a args, m *Shard) {
	switch a.Word(0) {
	case "story":
		tellStory(a.Scenario, m, a.Key(1))
	case "findings":
		tellFindings(a.Scenario, m, a.Key(1))
	case "counts":
		tellCounts(a.Scenario, m, a.Spec(1))
	case "versions":
		tellVersions(a.Scenario, m, a.Word(1))
	default:
		askObserver(a, m)
	}
}

// tellStory prints the steps of an instance in the order in which they happened.
func tellStory(s *scenario, m *Shard, key machine.Key) {
	v, _ := m.Instance(key)
	s.Printf("%s: %s, %s, overdue=%t, order unknown=%t", key.ID, v.State, v.Conformance, v.Overdue(), v.OrderUnknown)
	for _, seq := range v.InOrder() {
		st, _ := v.Step(seq)
		text := observedText(0, st.Kind, st.Outcome, nil)
		for _, mark := range []struct {
			set  bool
			text string
		}{{st.Late, "late"}, {st.ToldTwice, "told twice"}, {st.TimedOut, "timed out"}, {st.Revision != nil, "was " + st.Revision.GetConformance()}} {
			if mark.set {
				text += ", " + mark.text
			}
		}
		if broken := st.Revision.GetBrokenRules(); len(broken) > 0 {
			text += " by " + strings.Join(broken, " and ")
		}
		s.Printf("  %d: %q --[%s]-> %q %s%s", seq, st.From, st.Action, st.State, st.Conformance, text)
	}
}

// tellFindings prints the findings of rules that stand, each after the number of its step.
func tellFindings(s *scenario, m *Shard, key machine.Key) {
	v, _ := m.Instance(key)
	var list []string
	for seq := v.FirstKept; seq <= v.Seq; seq++ {
		st, _ := v.Step(seq)
		var ofStep []string
		for _, f := range st.Findings.List() {
			words := []string{fmt.Sprint(seq), lowerName(f.Kind, "REPORT_KIND_RULE_"), cmp.Or(f.Rule, "transition")}
			for _, failed := range f.FailedKeys {
				words = append(words, failed.Values...)
			}
			if !f.Withdrawn {
				ofStep = append(ofStep, strings.Join(words, " "))
			}
		}
		slices.Sort(ofStep)
		list = append(list, ofStep...)
	}
	s.Printf("%s has %d steps: %s", key.ID, v.Seq, cmp.Or(strings.Join(list, ", "), "no finding"))
}

// tellCounts prints what stands after all withdrawals.
func tellCounts(s *scenario, m *Shard, key machine.SpecKey) {
	var tallies []string
	for _, t := range m.Tallies(key, false, s.Now) {
		tallies = append(tallies, fmt.Sprintf("%s %d", t.GetTransition().GetAction(), t.GetCount()))
	}
	s.Printf("ok: %s", strings.Join(tallies, ", "))
	for _, d := range m.Deviations(key.Namespace, key.Name) {
		s.Printf("%s: %d and %d consequences, first %s, last %s", transitionsText([]model.Transition{d.Transition}), d.Count, d.Consequences.GetCount(), d.First.ID, d.Last.ID)
	}
	for _, r := range m.Rules(key.Namespace, key.Name) {
		if c := r.Counts; c.Passed+c.Broken+c.Overdue+c.Unchecked > c.Withdrawn {
			s.Printf("rule %s: %d passed, %d failed, %d unchecked", r.Rule.GetName(), c.Passed, c.Broken+c.Overdue-c.Withdrawn, c.Unchecked)
		}
	}
	entries, _ := m.Ledger(key.Namespace, key.Name)
	for _, e := range entries {
		what := lowerName(e.Kind, "REPORT_KIND_")
		if why, dropped := e.Outcome(); e.Key == ledger.OrderUnknownKey(key.Namespace, key.Name) {
			what = "order unknown"
		} else if e.Kind == ledger.Possible {
			fault, doubt := e.Fault()
			what = fmt.Sprintf("possibly, by %s, %s %s%s", doubt, fault.KindName(), fault.Rule, fault.Transition.Action)
		} else if why == ledger.TooLate {
			what = "too late"
		} else if why == ledger.DataDiffers {
			what = "data differs"
		} else if dropped {
			what = why.String()
		}
		if e.Count != e.Withdrawn && !onlyInAccounts(e) {
			s.Printf("%s: %d", what, int64(e.Count-e.Withdrawn))
		}
	}
}

// tellVersions prints the forbidden steps and the failed rules that each version has, less its withdrawals.
func tellVersions(s *scenario, m *Shard, name string) {
	var list []string
	add := func(version uint64, what string, found, withdrawn uint64) {
		if found != withdrawn {
			list = append(list, fmt.Sprintf("v%d %s %d", version, what, int64(found-withdrawn)))
		}
	}
	for _, d := range m.Deviations("default", name) {
		add(d.Spec.Version, d.Transition.Action, d.Count, d.Withdrawn)
	}
	entries, _ := m.Ledger("default", name)
	for _, e := range entries {
		if e.Kind == ledger.Step {
			add(e.Version, e.Transition.Action, e.Count, e.Withdrawn)
		}
	}
	for _, r := range m.Rules("default", name) {
		add(r.Spec.Version, r.Rule.GetName(), r.Counts.Broken+r.Counts.Overdue, r.Counts.Withdrawn)
	}
	s.Printf("counted: [%s]", strings.Join(list, ", "))
}
