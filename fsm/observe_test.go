package fsm

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/catalog"
	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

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
	return installFileAs(t, name, SpecKey{Namespace: "default", Name: name, Version: 1})
}

func installFileAs(t testing.TB, name string, key SpecKey) *statev1.Command {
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
		for _, r := range m.Reports(seen, ReportFilter{}, 100).Reports {
			s.Printf("  %s of %s", strings.TrimSpace(lowerName(r.GetKind(), "REPORT_KIND_")+" "+r.GetFinding().GetRule()), refText(StepRefOf(r.GetStep())))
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
func observedText(effect typesv1.Effect, kind typesv1.StepKind, o Outcome, judgement *typesv1.Judgement) (text string) {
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

// seen is an observation of a state.
func seen(id, state string, o *statev1.Observation) *statev1.Command {
	return stepCommand(Key{Namespace: "default", ID: id}, "", state, &statev1.Step{Observation: o})
}

func TestSourcesAreBounded(t *testing.T) {
	l, s := newShardLog(t)
	l.Do(installFile(t, "job"))
	s.highWaterMarks.limit = 20
	from := func(id string, source int, global bool) *statev1.Command {
		at := &typesv1.Position{Source: machinetest.Numbered("file-", source), Major: 1, Global: global}
		return seen(id, "active", &statev1.Observation{Mode: statev1.Observation_MODE_ADOPT, Spec: "job", SpecVersion: 1, Position: at})
	}
	wantEffect := func(cmd *statev1.Command, want typesv1.Effect) {
		t.Helper()
		l.Now = l.Now.Add(time.Second)
		if got := l.Do(cmd).(*StepResult).Effect; got != want {
			t.Fatalf("%v: %v, want %v", cmd, got, want)
		}
	}
	for n := range MaxSources {
		l.Do(from("local", n, false))
		l.Do(from("global", n, true))
	}
	l.Refused(typesv1.Reason_REASON_LIMIT_EXCEEDED, from("local", MaxSources, false))
	for n := range 100 {
		wantEffect(from("global", MaxSources+n, true), typesv1.Effect_EFFECT_UNCHANGED)
		wantEffect(from("global", n, true), typesv1.Effect_EFFECT_ALREADY_READ) // the source that has just made room
	}
	if v, _ := s.Instance(Key{Namespace: "default", ID: "global"}); len(v.Positions()) != MaxSources || s.highWaterMarks.tree.Len() > 20 {
		t.Errorf("%d positions and %d marks", len(v.Positions()), s.highWaterMarks.tree.Len())
	}
	l.Now = l.Now.Add(DedupeWindow)
	wantEffect(from("local", MaxSources, false), typesv1.Effect_EFFECT_UNCHANGED)
}

func TestAnIdentifierThatChangesItsSpecificationKeepsBothMarks(t *testing.T) {
	l, _ := newShardLog(t)
	l.Do(installFile(t, "job"))
	l.Do(installFile(t, "order"))
	var records []*statev1.Command
	for i, name := range []string{"job", "job", "order", "order"} {
		mode := []statev1.Observation_Mode{statev1.Observation_MODE_BEGINS, statev1.Observation_MODE_FORGET}[i%2]
		records = append(records, seen("a", "", &statev1.Observation{Mode: mode, Spec: name, SpecVersion: 1, Position: &typesv1.Position{Source: "log", Major: uint64(i), Global: true}}))
	}
	l.Entry(records...)
	l.Entry(machinetest.LeadCommand(1))
	l.Now = l.Now.Add(2 * DedupeWindow)
	for i, res := range l.Entry(records...) {
		if res.Err != nil || res.Value.(*StepResult).Effect != typesv1.Effect_EFFECT_ALREADY_READ {
			t.Errorf("record %d: %s", i, describe(res))
		}
	}
}

func TestDryRunsAndMigrationsOfObservedHistories(t *testing.T) {
	w := newTills(t, tillEnded+byName)
	w.Do(seen("a", "locked", &statev1.Observation{Mode: statev1.Observation_MODE_ADOPT, Spec: "till", SpecVersion: 1}))
	w.Do(seen("a", "ended", &statev1.Observation{}))
	w.Do(seen("a", "open", &statev1.Observation{}))
	w.Do(seen("a", "open", &statev1.Observation{FromState: "locked"}))
	w.step("a", "put 1")
	w.Do(seen("a", "locked", &statev1.Observation{Mode: statev1.Observation_MODE_RESYNC}))
	w.step("a", "unlock")
	w.step("a", "take 5")
	w.wait(time.Hour)
	const reopens = "  - {from: ended, action: reopen, to: open}\n"
	for next, want := range map[string]string{
		tillEnded + byName + "description: the same\n": "[]",
		tillEnded + reopens + byName:                   "[allowed3]",
		reopens + byName:                               "[allowed3 forbidden2]",
		// More puts may have been in the gap, and before the adoption. Both end with a lock, so no deadline is open.
		tillEnded + byName + withRules(covered, lockSoon): "[unchecked9]",
	} {
		if res, got := w.try(next, 100); fmt.Sprint(got) != want || res.Undecided > 0 {
			t.Errorf("with %s: %v and %d undecided, want %s", next, got, res.Undecided, want)
		}
	}
	if moves := w.migrate(tillEnded + byName + withRules(covered, lockSoon)); len(moves) != 1 || !moves[0].Unchecked || moves[0].Overdue {
		t.Errorf("the migration: %+v", moves)
	}
	w.reload()
	if res := w.step("a", "take 5"); !w.view("a").Adopted || len(res.Findings.Rules(rules.Unchecked)) != 1 {
		t.Errorf("after the migration: %s", describe(Result{Value: res}))
	}
}

func TestBelowProofAGapDoesNotClaimThatAStepWasInTime(t *testing.T) {
	for _, limit := range []string{withRules(lockSoon), "timeouts: {open: 5m}\n", "transition_timeout: 5m\n"} {
		w := &tills{}
		w.log, w.s = newShardLog(t)
		w.catalog, w.c = newFormed(t, 1)
		w.Level = feature.Proof - 1
		w.apply(byName + limit)
		w.begin("a", "put 1")
		w.wait(time.Hour)
		w.Do(seen("a", "locked", &statev1.Observation{Mode: statev1.Observation_MODE_RESYNC}))
		var found []*typesv1.Finding
		for seq := range uint64(2) {
			st, _ := w.view("a").Step(seq + 1)
			found = append(found, st.Findings.List()...)
		}
		if len(found) != 1 || !found[0].Withdrawn || !strings.Contains(found[0].Explanation, "its source had a gap") {
			t.Errorf("with %s: %v", limit, found)
		}
	}
}

func TestObservationsAreDecodedQuickly(t *testing.T) {
	at := &typesv1.Position{Source: "log", Major: 1 << 40, Minor: 200, Global: true}
	s, entry := NewShard(), machinetest.Encode(t, base, seen("a", "active", &statev1.Observation{Position: at, Behind: at, SpecVersion: 300}))
	if allocations := testing.AllocsPerRun(10, func() { s.machine.Decoder.Decode(entry) }); allocations > 8 {
		t.Errorf("%v allocations", allocations)
	}
	at.ProtoReflect().SetUnknown([]byte{0xf8, 0x3f, 1})
	for name, data := range map[string][]byte{
		"an unknown field": machinetest.Encode(t, base, seen("a", "active", &statev1.Observation{Position: at})),
		"an unknown mode":  machinetest.Encode(t, base, seen("a", "active", &statev1.Observation{Mode: 99})),
		"no text":          bytes.ReplaceAll(entry, []byte("log"), []byte("l\xffg")),
	} {
		if _, err := s.Apply(1, data); err == nil {
			t.Errorf("an entry with %s was applied", name)
		}
	}
}

// BenchmarkObservations applies entries of 16 states with positions to 32 instances.
func BenchmarkObservations(b *testing.B) {
	l, s := newShardLog(b)
	l.Do(installFile(b, "job"))
	b.ReportAllocs()
	for n := 0; b.Loop(); {
		b.StopTimer()
		cmds := make([]*statev1.Command, stepsPerEntry)
		for i := range cmds {
			at := &typesv1.Position{Source: "jobs/postgres", Major: 1<<32 + uint64(n), Global: true}
			cmds[i] = seen(machinetest.Numbered("job-", n%32), []string{"created", "active"}[n/32%2], &statev1.Observation{Mode: statev1.Observation_MODE_ADOPT, Spec: "job", SpecVersion: 1, Position: at})
			cmds[i].GetStep().RequestId = machinetest.RequestID(l.Now, n)
			n++
		}
		l.Index, l.Now = l.Index+1, l.Now.Add(time.Millisecond)
		data := machinetest.Encode(b, l.Now, cmds...)
		b.StartTimer()
		if _, err := s.Apply(l.Index, data); err != nil {
			b.Fatal(err)
		}
	}
}
