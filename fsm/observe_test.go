package fsm

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// TestObservationScenarios runs testdata/observe. `see ID ACTION STATE` is an observation, in which - stands for nothing.
func TestObservationScenarios(t *testing.T) {
	runScenarios(t, "testdata/observe/*.txt", func(s *scenario) {
		m := NewShard()
		m.SetCacheBytes(0) // all records are packed between their steps
		m.records.Limits.Segments = tinyBounds.Segments
		s.m, s.twin = m, NewShard()
		s.command = func(a args) *statev1.Command { return observerLine(a, m) }
		s.ask = func(a args) { askObserver(a, m) }
	})
}

// installFile returns the command that installs a specification of testdata/observe.
func installFile(t testing.TB, name string) *statev1.Command {
	return installFileAs(t, name, SpecKey{"default", name, 1})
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
	m, mode := FirstModelContent(newCatalogMachine(), key, &statev1.Introduction{Specification: def})
	table, _ := FrontierTableOf(def)
	return installCommand(key, inline(t, &statev1.SpecificationContent{Specification: def, Model: m, FrontierTable: table}), mode, 1)
}

func observerLine(a args, m *Shard) *statev1.Command {
	switch a.word(0) {
	case "apply":
		return installFile(a.s, a.word(1))
	case "accept", "seal":
		sv := m.judge.Spec(a.spec(1))
		c := &statev1.ModelContent{FromVersion: sv.ModelVersion, Version: sv.ModelVersion + 1}
		added := sv.Learned.Through(m.judge.NextQueueID)
		if a.word(0) == "accept" {
			c.Accepted = args{a.s, a.at, []string{"t=" + a.word(2)}}.transitions("t")
			added = append(added, TransitionOf(c.Accepted[0]))
		}
		for _, t := range added {
			c.Transitions = append(c.Transitions, &statev1.VersionedTransition{Transition: TransitionProto(t), Version: c.Version})
		}
		a.s.entry([]*statev1.Command{extendCommand(sv.Key, inline(a.s, c))})
		return modeCommand(sv.Key, sealed, sv.ModeRevision+1, c.Version)
	case "version": // version SPEC:N FILE
		return installFileAs(a.s, a.word(2), a.spec(1))
	case "migrate": // migrate ID SPEC:N
		in := &statev1.MigratedInstance{Id: a.word(1), Version: m.loadRecord(a.key(1)).Spec.Version}
		return &statev1.Command{Kind: &statev1.Command_MigrateInstances{MigrateInstances: &statev1.MigrateInstances{Spec: a.spec(2).Proto(), Instances: []*statev1.MigratedInstance{in}}}}
	case "retire": // retire SPEC:N
		return dropCommand(a.spec(1))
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
		a.addRows(o)
		if n := a.value("n"); n != "" {
			c.Data = string(rules.DataOf(map[string]string{"n": n}))
		}
		if fields := a.value("data"); fields != "" {
			c.Data = dataOfList(fields)
		}
		return stepCommand(a.key(1), strings.TrimPrefix(a.word(2), "-"), strings.TrimPrefix(a.word(3), "-"), c)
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
	return stepCommand(Key{"default", id}, "", state, &statev1.Step{Observation: o})
}

func TestSourcesAreBounded(t *testing.T) {
	l, s := newShardLog(t)
	l.do(installFile(t, "job"))
	s.highWaterMarks.limit = 20
	from := func(id string, source int, global bool) *statev1.Command {
		at := &typesv1.Position{Source: numbered("file-", source), Major: 1, Global: global}
		return seen(id, "active", &statev1.Observation{Mode: statev1.Observation_MODE_ADOPT, Spec: "job", SpecVersion: 1, Position: at})
	}
	wantEffect := func(cmd *statev1.Command, want typesv1.Effect) {
		t.Helper()
		l.now = l.now.Add(time.Second)
		if got := l.do(cmd).(*StepResult).Effect; got != want {
			t.Fatalf("%v: %v, want %v", cmd, got, want)
		}
	}
	for n := range MaxSources {
		l.do(from("local", n, false))
		l.do(from("global", n, true))
	}
	l.refused(typesv1.Reason_REASON_LIMIT_EXCEEDED, from("local", MaxSources, false))
	for n := range 100 {
		wantEffect(from("global", MaxSources+n, true), typesv1.Effect_EFFECT_UNCHANGED)
		wantEffect(from("global", n, true), typesv1.Effect_EFFECT_ALREADY_READ) // the source that has just made room
	}
	if v, _ := s.Instance(Key{"default", "global"}); len(v.Positions()) != MaxSources || s.highWaterMarks.tree.Len() > 20 {
		t.Errorf("%d positions and %d marks", len(v.Positions()), s.highWaterMarks.tree.Len())
	}
	l.now = l.now.Add(DedupeWindow)
	wantEffect(from("local", MaxSources, false), typesv1.Effect_EFFECT_UNCHANGED)
}

func TestAnIdentifierThatChangesItsSpecificationKeepsBothMarks(t *testing.T) {
	l, _ := newShardLog(t)
	l.do(installFile(t, "job"))
	l.do(installFile(t, "order"))
	var records []*statev1.Command
	for i, name := range []string{"job", "job", "order", "order"} {
		mode := []statev1.Observation_Mode{statev1.Observation_MODE_BEGINS, statev1.Observation_MODE_FORGET}[i%2]
		records = append(records, seen("a", "", &statev1.Observation{Mode: mode, Spec: name, SpecVersion: 1, Position: &typesv1.Position{Source: "log", Major: uint64(i), Global: true}}))
	}
	l.entry(records...)
	l.entry(leadCommand(1))
	l.now = l.now.Add(2 * DedupeWindow)
	for i, res := range l.entry(records...) {
		if res.Err != nil || res.Value.(*StepResult).Effect != typesv1.Effect_EFFECT_ALREADY_READ {
			t.Errorf("record %d: %s", i, describe(res))
		}
	}
}

func TestDryRunsAndMigrationsOfObservedHistories(t *testing.T) {
	w := newTills(t, tillEnded+byName)
	w.do(seen("a", "locked", &statev1.Observation{Mode: statev1.Observation_MODE_ADOPT, Spec: "till", SpecVersion: 1}))
	w.do(seen("a", "ended", &statev1.Observation{}))
	w.do(seen("a", "open", &statev1.Observation{}))
	w.do(seen("a", "open", &statev1.Observation{FromState: "locked"}))
	w.step("a", "put 1")
	w.do(seen("a", "locked", &statev1.Observation{Mode: statev1.Observation_MODE_RESYNC}))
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
		w.level = feature.Proof - 1
		w.apply(byName + limit)
		w.begin("a", "put 1")
		w.wait(time.Hour)
		w.do(seen("a", "locked", &statev1.Observation{Mode: statev1.Observation_MODE_RESYNC}))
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
	s, entry := NewShard(), encode(t, base, seen("a", "active", &statev1.Observation{Position: at, Behind: at, SpecVersion: 300}))
	if allocations := testing.AllocsPerRun(10, func() { s.machine.Decoder.Decode(entry) }); allocations > 8 {
		t.Errorf("%v allocations", allocations)
	}
	at.ProtoReflect().SetUnknown([]byte{0xf8, 0x3f, 1})
	for name, data := range map[string][]byte{
		"an unknown field": encode(t, base, seen("a", "active", &statev1.Observation{Position: at})),
		"an unknown mode":  encode(t, base, seen("a", "active", &statev1.Observation{Mode: 99})),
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
	l.do(installFile(b, "job"))
	b.ReportAllocs()
	for n := 0; b.Loop(); {
		b.StopTimer()
		cmds := make([]*statev1.Command, stepsPerEntry)
		for i := range cmds {
			at := &typesv1.Position{Source: "jobs/postgres", Major: 1<<32 + uint64(n), Global: true}
			cmds[i] = seen(numbered("job-", n%32), []string{"created", "active"}[n/32%2], &statev1.Observation{Mode: statev1.Observation_MODE_ADOPT, Spec: "job", SpecVersion: 1, Position: at})
			cmds[i].GetStep().RequestId = requestID(l.now, n)
			n++
		}
		l.index, l.now = l.index+1, l.now.Add(time.Millisecond)
		data := encode(b, l.now, cmds...)
		b.StartTimer()
		if _, err := s.Apply(l.index, data); err != nil {
			b.Fatal(err)
		}
	}
}
