package fsm

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/reports"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// TestStepsInAnyOrder reports a run that its specification allows, each step with the requests that it follows
// from, in any order, some twice, while replicas are restored. At the end the instance has every step once,
// after those that it follows from, and no step awaits a verdict.
func TestStepsInAnyOrder(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		chains := rapid.SliceOfN(rapid.IntRange(1, 3), 1, 3).Draw(rt, "chains")
		def, steps := sideBySide(chains)
		l, s := newShardLog(t)
		l.Do(installCommand(orderKey, machinetest.Inline(t, content(def, modelOf(def)...)), sealed, 1))
		arrivals := rapid.Permutation(append(slices.Clone(steps), steps[:rapid.IntRange(0, len(steps)).Draw(rt, "twice")]...)).Draw(rt, "order")
		for _, c := range arrivals {
			l.Now = l.Now.Add(rapid.SampledFrom([]time.Duration{0, time.Second, -time.Minute}).Draw(rt, "time"))
			for _, ref := range taken(l.Do(c).(*StepResult)) {
				if res, ok := s.Answer(ref); !ok || res.Verdict != typesv1.Verdict_VERDICT_OK {
					rt.Fatalf("%+v: %+v", ref, res)
				}
			}
			if rapid.IntRange(0, 5).Draw(rt, "restore") == 0 {
				before := machinetest.Hash(t, s)
				if err := s.Restore(bytes.NewReader(machinetest.Dump(t, s))); err != nil || machinetest.Hash(t, s) != before {
					rt.Fatalf("restore: %v", err)
				}
			}
		}
		v, ok := s.Instance(key1)
		if !ok || v.Seq != uint64(len(steps)) || len(v.Held) != 0 || v.Awaiting != 0 || v.OffModel {
			rt.Fatalf("the instance is %+v after %d steps", v, len(steps))
		}
		if s.heldCount != 0 || s.heldBytes != 0 || s.holdEnds.Len() != 0 {
			rt.Fatalf("%d steps of %d bytes and %d ends are left", s.heldCount, s.heldBytes, s.holdEnds.Len())
		}
	})
}

// TestUnsureSenders sends some of the steps without the requests that they follow from. These steps may be
// judged where they do not belong. But every step gets into the instance once, or is listed as too late, and none is held when
// everything has arrived.
func TestUnsureSenders(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		def, steps := sideBySide(rapid.SliceOfN(rapid.IntRange(1, 3), 1, 3).Draw(rt, "chains"))
		l, s := newShardLog(t)
		l.Do(installCommand(orderKey, machinetest.Inline(t, content(def, modelOf(def)...)), sealed, 1))
		for _, c := range steps[1:] {
			if rapid.Bool().Draw(rt, "unsure") {
				c.GetStep().After = []string{spec.Initialisation}
			}
		}
		for _, c := range rapid.Permutation(steps).Draw(rt, "order") {
			l.Do(c)
		}
		var dropped uint64
		entries, _ := s.Ledger("default", "")
		for _, e := range entries {
			if why, _ := e.Outcome(); why == ledger.TooLate {
				dropped += e.Count
			}
		}
		if v, ok := s.Instance(key1); !ok || v.Seq+dropped != uint64(len(steps)) || len(v.Held)+s.heldCount != 0 {
			rt.Fatalf("the instance is %+v after %d steps, and %d are held", v, len(steps), s.heldCount)
		}
	})
}

// taken lists the steps that a request added to an instance.
func taken(res *StepResult) []machine.StepRef {
	if res.Held != nil {
		return nil
	}
	return append([]machine.StepRef{res.Ref}, res.Released()...)
}

// sideBySide returns a specification in which chains of the given lengths run in parallel, and a run of it: the
// initialisation, and then each chain, whose steps follow one another.
func sideBySide(chains []int) (*typesv1.Specification, []*statev1.Command) {
	def := &typesv1.Specification{Name: "order", InitialState: fmt.Sprint(make([]int, len(chains)))}
	at := make([]int, len(chains))
	for more := true; more; {
		from := fmt.Sprint(at)
		for i := range at {
			if at[i] < chains[i] {
				at[i]++
				def.Transitions = append(def.Transitions, &typesv1.Transition{From: from, Action: fmt.Sprintf("%d.%d", i, at[i]), To: fmt.Sprint(at)})
				at[i]--
			}
		}
		more = false
		for i := range at {
			if at[i]++; at[i] <= chains[i] {
				more = true
				break
			}
			at[i] = 0
		}
	}
	steps := []*statev1.Command{initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "begin"})}
	for i, n := range chains {
		before := "begin"
		for k := 1; k <= n; k++ {
			id := fmt.Sprintf("%d.%d", i, k)
			steps = append(steps, stepCommand(key1, id, "", &statev1.Step{RequestId: id, After: []string{before}}))
			before = id
		}
	}
	return def, steps
}

func modelOf(def *typesv1.Specification) []model.Transition {
	list := []model.Transition{model.Init(def.GetInitialState())}
	for _, t := range def.GetTransitions() {
		list = append(list, machine.TransitionOf(t))
	}
	return list
}

// TestHeldAreBounded fills one identifier, and then the shard, with steps that wait.
func TestHeldAreBounded(t *testing.T) {
	l, s := newOrders(t, sealed, payStep)
	wait := func(key machine.Key, n int, after string) *statev1.Command {
		return stepCommand(key, "pay", "paid", &statev1.Step{RequestId: machinetest.Numbered("s", n), After: []string{after}})
	}
	for n := range MaxHeldOfOne {
		l.Do(wait(key1, n, "cause"))
	}
	l.Refused(typesv1.Reason_REASON_HELD_LIMIT, wait(key1, MaxHeldOfOne, "cause"))
	long := string(bytes.Repeat([]byte("x"), 1<<20))
	for n := 0; s.heldBytes+len(long)+heldOverhead+20 <= MaxHeldBytes; n++ {
		l.Do(wait(machine.Key{Namespace: "default", ID: machinetest.Numbered("k", n+2)}, 0, long))
	}
	l.Refused(typesv1.Reason_REASON_HELD_LIMIT, wait(machine.Key{Namespace: "default", ID: "another"}, 0, long))
	if st := s.Stats(); st.Held != s.heldCount || st.Held < MaxHeldOfOne {
		t.Errorf("the statistics say %+v, and %d are held", st, s.heldCount)
	}
	// Steps that are no longer held release their room.
	l.Now = l.Now.Add(spec.DefaultCauseTimeout + 1)
	due, _ := s.Due(l.Now, 10_000)
	for _, d := range due {
		l.Do(d.Command())
	}
	if s.heldCount != 0 || s.heldBytes != 0 {
		t.Errorf("%d steps of %d bytes are left", s.heldCount, s.heldBytes)
	}
	l.Do(wait(key1, 0, "cause"))
}

// teams is a shard with three specifications. order and loan have the action pay, and parcel has only send.
type teams struct {
	*log
	s *Shard
}

func newTeams(t *testing.T, level uint32) *teams {
	l, s := newShardLog(t)
	l.Level = level
	parcel := &typesv1.Specification{Name: "parcel", InitialState: "new", Transitions: []*typesv1.Transition{{From: "new", Action: "send", To: "sent"}}}
	loan := machinetest.Order()
	loan.Name = "loan"
	for _, def := range []*typesv1.Specification{machinetest.Order(), loan, parcel} {
		l.Do(installCommand(machine.SpecKey{Namespace: "default", Name: def.Name, Version: 1}, machinetest.Inline(t, content(def)), learning, 1))
	}
	return &teams{l, s}
}

// early is a step of key1 from a caller with some specifications, which waits for a request.
func early(id, action, cause string, specs ...string) *statev1.Command {
	data := rules.DataOf(map[string]string{"amount": "5"})
	return stepCommand(key1, action, "paid", &statev1.Step{RequestId: id, After: []string{cause}, Specs: specs, Data: string(data)})
}

// adopting is a held observation of key1, which would begin an instance of the caller's only specification.
func adopting(name string) *statev1.Command {
	cmd := early("s", "pay", "never", name)
	cmd.GetStep().Observation = &statev1.Observation{Mode: statev1.Observation_MODE_ADOPT, Spec: name, SpecVersion: 1}
	return cmd
}

func (w *teams) begin(name string) {
	w.Do(initCommand(key1, &statev1.InitInstance{Spec: name, SpecVersion: 1, RequestId: "begin-" + name}))
}

func (w *teams) endHolds() {
	w.Now = w.Now.Add(spec.DefaultCauseTimeout + time.Second)
	w.Do(Due{Ref: machine.StepRef{Key: key1}, Held: true}.Command())
}

// lostIn returns how many lost steps the list of deviations of a specification has.
func (w *teams) lostIn(name string) (n uint64) {
	entries, _ := w.s.Ledger("default", name)
	for _, e := range entries {
		outcome, _ := e.Outcome()
		if e.Kind == ledger.Lost || slices.Contains(slices.Collect(maps.Values(lostOutcomes)), outcome) {
			n += e.Count
		}
	}
	return n
}

func (w *teams) losses() []*statev1.ReportRecord {
	return w.s.Reports(0, reports.Filter{Kinds: []typesv1.ReportKind{typesv1.ReportKind_REPORT_KIND_LOST_STEP}}, 100).Reports
}

// In each story, a caller with only the specification order loses a step of an identifier that loan gets.
func TestAHeldStepLeavesOtherSpecificationsAlone(t *testing.T) {
	remove := deleteCommand(key1, &statev1.DeleteInstance{RequestId: "delete"})
	for name, story := range map[string]func(w *teams){
		"it waits for the instance": func(w *teams) {
			w.Do(early("s", "pay", spec.Initialisation, "order"))
			w.begin("loan")
		},
		"it waits for a request that never comes": func(w *teams) {
			w.Do(early("s", "pay", "never", "order"))
			w.begin("loan")
		},
		"the instance is mocked": func(w *teams) {
			w.Do(early("s", "pay", "never", "order"))
			w.Do(mockCommand(key1, &statev1.MockInstance{Spec: "loan", SpecVersion: 1, State: "new"}))
		},
		"it is lost before the instance begins": func(w *teams) {
			w.Do(early("s", "pay", "never", "order", "order"))
			w.endHolds()
			w.begin("loan")
		},
		"it was sent to an earlier instance": func(w *teams) {
			w.begin("order")
			w.Do(early("s", "pay", "never", "order"))
			w.Do(remove)
			w.begin("loan")
		},
		"it would adopt the instance": func(w *teams) {
			w.Do(adopting("order"))
			w.begin("loan")
		},
		"it is lost on a tombstone": func(w *teams) {
			w.begin("loan")
			w.Do(remove)
			cmd := adopting("order")
			cmd.GetStep().Observation.SpecVersion = 7 // so that it cannot begin its instance
			w.Do(cmd)
			w.endHolds()
			w.Do(initCommand(key1, &statev1.InitInstance{Spec: "loan", SpecVersion: 1}))
		},
		"it was held before the upgrade": func(w *teams) {
			w.Level = feature.HeldApart - 1
			w.Do(early("s", "pay", "never", "order"))
			w.begin("loan")
			w.Level = feature.HeldApart
			w.endHolds()
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newTeams(t, feature.Newest)
			story(w)
			v, _ := w.s.Instance(key1)
			if v.Spec.Name != "loan" || v.Seq != 1 || len(v.Held)+len(v.Lost) > 0 || v.Conformance != conformance.OK {
				t.Errorf("the instance of %s has seq %d, %d held and %d lost steps, and is %s", v.Spec.Name, v.Seq, len(v.Held), len(v.Lost), v.Conformance)
			}
			if loan, order := w.lostIn("loan"), w.lostIn("order"); loan != 0 || order != 1 {
				t.Errorf("loan has %d lost steps and order has %d, want 0 and 1", loan, order)
			}
			for _, r := range w.losses() {
				if r.GetStep().GetIncarnation() != 0 || r.GetTransition().GetFrom() != "" || r.GetState() != "paid" {
					t.Errorf("the report describes the instance of loan: %v", r)
				}
			}
		})
	}
}

// Nodes of the release before apply the same entries.
func TestAForeignHeldStepBeforeItsLevel(t *testing.T) {
	w := newTeams(t, feature.HeldApart-1)
	w.Do(early("s", "pay", "never", "order"))
	w.begin("loan")
	if v, _ := w.s.Instance(key1); len(v.Held) != 1 {
		t.Errorf("%d steps are held", len(v.Held))
	}
	w.endHolds()
	if loan, order := w.lostIn("loan"), w.lostIn("order"); loan != 1 || order != 0 {
		t.Errorf("loan has %d lost steps and order has %d, want 1 and 0", loan, order)
	}
}

func TestWhomALostStepWithoutAnInstanceConcerns(t *testing.T) {
	for _, tt := range []struct {
		specs  []string
		action string
		// want has the lost steps of order, loan and parcel.
		want     string
		withData bool
	}{
		{nil, "pay", "1 1 1", true},
		{[]string{"order"}, "send", "1 0 0", true},
		{[]string{"order", "parcel"}, "send", "0 0 1", false},
		{[]string{"order", "loan"}, "pay", "1 1 0", false},
		{[]string{"order", "parcel"}, "misspelt", "1 0 1", false},
	} {
		w := newTeams(t, feature.Newest)
		w.Do(early("s", tt.action, "never", tt.specs...))
		w.endHolds()
		if got := fmt.Sprint(w.lostIn("order"), w.lostIn("loan"), w.lostIn("parcel")); got != tt.want {
			t.Errorf("%q from a caller with %q: %s, want %s", tt.action, tt.specs, got, tt.want)
		}
		for _, r := range w.losses() {
			if (r.GetData() != "") != tt.withData {
				t.Errorf("%q from a caller with %q: the report has the data %q", tt.action, tt.specs, r.GetData())
			}
		}
	}
}

func TestWhoReadsTheStepsOfAnIdentifierWithoutAnInstance(t *testing.T) {
	w := newTeams(t, feature.Newest)
	w.Do(early("any", "pay", "never"))
	w.Do(early("order", "pay", "never", "order"))
	w.Do(early("both", "pay", "never", "order", "loan"))
	readers := map[string]string{"": "any order both", "order": "order", "loan": "", "loan order parcel": "order both"}
	for reader, want := range readers {
		var ids []string
		for _, h := range w.s.HeldFor(key1, strings.Fields(reader)) {
			ids = append(ids, h.RequestID)
		}
		if got := strings.Join(ids, " "); got != want {
			t.Errorf("a reader of %q sees the held steps %q, want %q", reader, got, want)
		}
	}
	held := func(spec string) uint64 { all, _ := w.s.CountHeld("default", spec); return all.Steps }
	if got := fmt.Sprint(held("order"), held("loan"), held("parcel")); got != "3 2 1" {
		t.Errorf("order, loan and parcel count %s held steps", got)
	}
	w.endHolds()
	restored := NewShard()
	if err := restored.Restore(bytes.NewReader(machinetest.Dump(t, w.s))); err != nil {
		t.Fatal(err)
	}
	for reader, want := range readers {
		var ids []string
		for _, l := range restored.Lost(key1, strings.Fields(reader)) {
			ids = append(ids, l.GetRequestId())
		}
		if got := strings.Join(ids, " "); got != want {
			t.Errorf("a reader of %q sees the lost steps %q, want %q", reader, got, want)
		}
	}
	w.begin("loan")
	if v, _ := w.s.Instance(key1); len(v.Lost) != 2 {
		t.Errorf("the instance takes over %v, want the two steps that may have been meant for it", v.Lost)
	}
}

func TestTheLimitOfHeldStepsNamesNoForeignRequest(t *testing.T) {
	w := newTeams(t, feature.Newest)
	for i := range MaxHeldOfOne {
		w.Do(early(machinetest.Numbered("s", i), "pay", "secret", "loan"))
	}
	for name, named := range map[string]bool{"loan": true, "order": false} {
		err := w.Refused(typesv1.Reason_REASON_HELD_LIMIT, early("more", "pay", "never", name))
		if strings.Contains(err.Error(), "secret") != named {
			t.Errorf("a caller with %s is told: %v", name, err)
		}
	}
}

func TestReadingAgainDropsNoForeignHeldStep(t *testing.T) {
	w := newTeams(t, feature.Newest)
	read := func(name string, line uint64, again int64) *statev1.Command {
		cmd := adopting(name)
		step := cmd.GetStep()
		step.RequestId = machinetest.Numbered(name, int(line))
		step.Observation.Position = &typesv1.Position{Source: "m/f", Major: line, Global: true}
		step.Observation.Reading = &typesv1.Reading{First: true, Last: true, Mapping: 1, Again: again}
		return cmd
	}
	w.Do(read("loan", 1, 0))
	w.Do(read("order", 2, 0))
	if res := w.Do(read("order", 3, 1)).(*StepResult); len(res.Reading.GetReplaced()) == 0 {
		t.Fatalf("the identifier was not replaced: %+v", res)
	}
	var ids []string
	for _, h := range w.s.Held(key1) {
		ids = append(ids, h.RequestID)
	}
	if !slices.Equal(ids, []string{"loan1", "order3"}) {
		t.Errorf("the held steps are %q", ids)
	}
}

// A shard has no version of a specification before its first instance there.
func TestAForgottenSpecificationLeavesNoLostSteps(t *testing.T) {
	for _, name := range []string{"order", "not-on-this-shard"} {
		w := newTeams(t, feature.Newest)
		w.Do(early("s", "pay", "never", name))
		w.Do(early("other", "lend", "never", "loan"))
		w.endHolds()
		if n := w.lostIn(name); n != 1 {
			t.Fatalf("%s has %d lost steps", name, n)
		}
		drop := dropCommand(machine.SpecKey{Namespace: "default", Name: name, Version: 1})
		drop.GetDropSpecification().DeletedAt = w.Now.UnixNano()
		w.Do(drop)
		if own, other := w.lostIn(name), w.lostIn("loan"); own != 0 || other != 1 {
			t.Errorf("after %s is forgotten it has %d lost steps, and loan has %d", name, own, other)
		}
	}
}

// The caller has the grant writer:*/ghost, and no namespace has that specification.
func TestLostStepsOfSpecificationsThatDoNotExistAreBounded(t *testing.T) {
	const most = 5 * ledger.MaxNamed
	w := newTeams(t, feature.LostIsUnchecked-1) // from then on they count like refusals
	lose := func(n int, where func(i int) (namespace, action string)) {
		var steps, ends []*statev1.Command
		for i := range n {
			namespace, action := where(i)
			key := machine.Key{Namespace: namespace, ID: fmt.Sprint(action, i)}
			steps = append(steps, stepCommand(key, action, "paid", &statev1.Step{RequestId: "s", After: []string{"never"}, Specs: []string{"ghost"}}))
			ends = append(ends, Due{Ref: machine.StepRef{Key: key}, Held: true}.Command())
		}
		w.Entry(steps...)
		w.Now = w.Now.Add(spec.DefaultCauseTimeout + time.Second)
		w.Entry(ends...)
	}
	size := func() (entries int, steps uint64) {
		for e := range w.s.judge.Ledger.All() {
			if onlyInAccounts(e) { // TestRefusalsFillNoMemory has their bound
				continue
			}
			entries++
			steps += e.Count
		}
		return entries, steps
	}

	lose(2*ledger.MaxNamed, func(i int) (string, string) { return fmt.Sprint("few-", i%10), fmt.Sprint("action-", i) })
	if entries, _ := size(); entries > ledger.MaxNamed+10 || w.lostIn("order") != 0 {
		t.Errorf("many actions: %d entries, and order has %d lost steps", entries, w.lostIn("order"))
	}
	lose(most, func(i int) (string, string) { return fmt.Sprint("many-", i), "pay" })
	if entries, steps := size(); entries > most+1 || steps != 2*ledger.MaxNamed+most {
		t.Errorf("many namespaces: %d entries count %d steps", entries, steps)
	}

	w.Do(early("s", "pay", "never", "order"))
	w.endHolds()
	if entries, _ := w.s.Ledger("default", "order"); entries[0].Spec != "order" || entries[0].Transition.Action != "pay" {
		t.Errorf("a specification that exists gets the entry %v", entries[0].Key)
	}
}

// story returns the actions after the first step, in the order in which they happened.
func (r *relayed) story() string {
	v, exists := r.shard.Instance(rentalKey)
	if !exists {
		return "unknown"
	}
	var actions []string
	for _, seq := range v.InOrder()[1:] {
		st, _ := v.Step(seq)
		actions = append(actions, st.Action)
	}
	return strings.Join(actions, " ")
}

func TestRowsWaitForOtherSources(t *testing.T) {
	const adopt = " mode=adopt others=behind"
	crowd := strings.Repeat("; C note"+adopt, MaxHeldOfOne/2-1)
	for _, tt := range []struct{ name, script, story, outcome string }{
		{"a waiting row leaves no trace", "B book others=behind; wait; A begin; B pay", "pay", "pay"},
		{"a row waits for its cause", "A begin; B pay after=row-9 others=behind; wait", "", ""},
		{"a known instance waits for nobody", "A begin others=behind; B book others=behind", "book", ""},
		{"a busy instance of two outboxes waits", "A begin; A book" + strings.Repeat("; B note", maxStepsAhead) + "; B pay others=passed stored=1", "book", ""},
		{"that of one outbox goes on", "B begin; B book" + strings.Repeat("; B note", maxStepsAhead) + "; B pay others=behind stored=1", "book pay", ""},
		{"and so does a calm one", "A begin; A book; B pay others=behind stored=1", "book pay", ""},
		{"the only source adopts at once", "C lend mode=adopt", "lend", ""},
		{"the earliest row adopts", "C lend" + adopt + "; B pay ahead=-9s" + adopt + "; wait", "pay lend", ""},
		{"and its fault is found", "C lend" + adopt + "; B pay ahead=-9s" + adopt + "; B pay ahead=-9s others=behind; wait", "pay pay lend", "pay"},
		{"a clock is ahead", "C lend" + adopt + "; B pay ahead=-1700ms" + adopt + "; wait", "pay lend", "(order)"},
		{"a beginning ends the contest", "C note" + adopt + "; A begin ahead=-9s", "note", ""},
		{"without room, a row waits", "C lend" + adopt + crowd + "; B pay ahead=-200s" + adopt, "unknown", ""},
		{"until it is the earliest", "C lend" + adopt + crowd + "; B pay ahead=-200s mode=adopt others=passed", "pay lend", ""},
		{"or follows the earliest", "C lend" + adopt + crowd + "; B return mode=adopt others=passed", "lend return", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := newRelayed(t, "booking")
			r.play(tt.script)
			if story, outcome := strings.ReplaceAll(r.story(), " note", ""), r.outcome(); story != tt.story || outcome != tt.outcome {
				t.Errorf("got %q and %q, want %q and %q", story, outcome, tt.story, tt.outcome)
			}
		})
	}
}

func TestAnAdoptionIsDueOnceTheSourcesHavePassedItsFirstRow(t *testing.T) {
	r := newRelayed(t, "booking")
	r.play("B pay mode=adopt others=behind; C lend mode=adopt others=behind")
	for behind, want := range map[time.Duration]bool{3 * time.Second: false, time.Second: true} {
		horizon := func(machine.SpecKey) int64 { return r.now.Add(-behind).UnixNano() }
		due, _ := r.shard.listDue(r.now.Add(24*time.Hour), 1, horizon, judge.PruneDeadline)
		if gateWaits := r.shard.Unreported(r.now, horizon); len(due) > 0 != want || gateWaits != want {
			t.Errorf("%s behind: %v is due, and a gate waits: %t", behind, due, gateWaits)
		}
	}
}

// A shard may know the mode of a version before it has the version.
func TestRowsOfAVersionThatIsNotInstalled(t *testing.T) {
	r := newRelayed(t, "booking")
	r.play("B pay mode=adopt others=behind")
	held := r.shard.heldStepsOf(rentalKey).all()
	r.shard = NewShard()
	r.apply(modeCommand(rentalSpec, sealed, 1, 1))

	r.play("B pay mode=adopt others=behind")
	if n := r.shard.Stats().Held; n != 0 {
		t.Errorf("the shard holds %d rows that it cannot judge", n)
	}

	r.shard.setHeld(rentalKey, held)
	r.wait()
	if lost := r.shard.records.Peek(rentalKey).Lost; len(lost) != 1 {
		t.Errorf("got the lost steps %v, want the row that was held", lost)
	}
}

func TestWaitingRowsLeaveRoomForOtherNamespaces(t *testing.T) {
	g := NewShard().earlyOutboxRows()
	for i := range 10 {
		key, rows := machine.Key{Namespace: fmt.Sprint("team-", i)}, 0
		for ; g.canHoldMore(key); key.ID = fmt.Sprint(rows) {
			g.shard.setHeld(key, []heldStep{{cmd: &statev1.Step{}}})
			rows++
		}
		if rows < 1000 || g.shard.heldCount > MaxHeld/2 {
			t.Fatalf("%s has room for %d rows, and %d are held", key.Namespace, rows, g.shard.heldCount)
		}
	}
}

// The rows arrive in the order of their times, which one clock has got wrong.
func TestTheClocksOfOutboxes(t *testing.T) {
	for _, tt := range []struct{ script, want string }{
		{"C lend; B pay ahead=-1700ms", "lend?clocks"},
		{"C lend v=7; B pay ahead=-1700ms", "lend?clocks"},
		{"C lend; B pay ahead=-900ms", "lend pay"},
		{"B lend; B pay ahead=-1700ms", "lend pay"},
		{"B pay; C pay ahead=-1700ms", "pay"},
	} {
		r := newRelayed(t, "booking")
		r.play("A begin; A book; " + tt.script)
		if got := r.verdicts(); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.script, got, tt.want)
		}
	}
	r := newRelayed(t, "booking")
	r.shard = newRental(t, "booking", feature.Outbox).shard
	r.level = feature.Outbox
	r.play("A begin; A book; C lend; B pay ahead=-1700ms")
	if got := r.outcome(); got != "lend pay" {
		t.Errorf("the released level finds %q", got)
	}
}

func TestDeadlinesBetweenOutboxes(t *testing.T) {
	for _, limit := range []struct {
		file, before, action, name, accused string
		within                              time.Duration
	}{
		{"booking", "A begin; A book; A pay", "lend", "handed", "handed", time.Hour},
		{"rental", "A begin", "pay", "", "timeout", 2 * time.Hour},
		{"errand", "A begin; A pay", "close", "", "timeout", time.Hour},
	} {
		for next, want := range map[string]string{
			"B %s ahead=-2300ms": "", "B %s ahead=-1700ms": limit.name + "?clocks", "B %s ahead=-900ms": limit.accused, "A %s ahead=-1700ms": limit.accused,
		} {
			r := newRelayed(t, limit.file)
			r.play(limit.before)
			r.now = r.now.Add(limit.within)
			r.play(fmt.Sprintf(next, limit.action))
			if got := r.verdicts(); got != want {
				t.Errorf("%s: got %q, want %q", r, got, want)
			}
		}
	}
}

func TestAStepThatOvertakesAHeldStepIsNotAccused(t *testing.T) {
	const (
		ship, deliver, pay = "; ship id=s after=p t=3s", "; deliver t=9s", "; pay id=p t=2s"
		overtaken          = "begin" + ship + deliver
		doubted            = "new --[deliver]-> delivered (cause)"
		adopted            = "->paid mode=snapshot spec=rental t=2s"
		uncovered          = "begin; pay t=2s; lend after=p t=5s; credit data=n:5 t=9s"
	)
	late := "begin; bill t=2s data=due:" + base.Add(time.Minute).Format(time.RFC3339) + "; settle after=p t=4s; tick"
	playStanding(t, feature.AwaitedCauses, []rentalCase{
		{"while the hold lasts", "depot", overtaken, doubted, "deliver"},
		{"if the held step arrives second", "depot", "begin" + deliver + ship, doubted, "deliver"},
		{"if it names the beginning", "depot", "begin" + ship + "; deliver after=__initialisation__ t=9s", "-", "-"},
		{"if the cause is held too", "depot", overtaken + "; pay id=p after=n t=2s", doubted, "deliver"},
		{"after one of two causes", "depot", "begin; ship id=s after=p,n t=3s" + deliver + "; note id=n t=1.5s", doubted, "deliver"},
		{"after the cause", "depot", overtaken + pay, "soon=1", "soon=1"},
		{"after a chain of causes", "depot", overtaken + "; pay id=p after=n t=2s; note id=n t=1.5s", "soon=1", "soon=1"},
		{"if the cause never comes", "depot", overtaken + "; wait", "new --[ship]-> shipped (cause)", "new --[ship]-> shipped (cause)"},
		{"a fault after the cause", "depot", overtaken + "; note id=p t=2s", "ship", "ship"},
		{"a second delivery", "depot", overtaken + "; deliver t=12s", "deliver; " + doubted, "deliver; deliver"},
		{"a second delivery after the cause", "depot", overtaken + "; deliver t=12s" + pay, "deliver soon=1", "deliver soon=1"},
		{"a fault before the held step", "depot", "begin; deliver t=2s; note after=v7:9m t=9m30s", "deliver", "deliver"},
		{"a fault that nothing explains", "depot", "begin" + ship + "; fly t=9s", "fly", "fly"},
		{"a correct step", "depot", "begin" + ship + "; note t=9s", "-", "-"},
		{"a rule", "rental", uncovered, `rule "covered" is broken (cause) ?3`, "covered"},
		{"a rule that was kept", "rental", uncovered + "; charge id=p data=n:5 t=3s", "covered=1", "covered=1"},
		{"a rule that was broken", "rental", uncovered + "; charge id=p data=n:4 t=3s", "covered", "covered"},
		{"a rule beyond help", "rental", "begin; pay t=2s; insure t=3s; lend after=p t=5s; insure t=9s", "once once=1", "once once=1"},
		{"a deadline", "kiln", "begin; close after=p t=3s; bake t=2s; tick", `timeout in state "hot" (cause) ?2`, "timeout"},
		{"a deadline that was met", "kiln", "begin; close after=p t=4s; bake t=2s; tick; bake id=p t=3s", "-", "-"},
		{"a deadline that was missed", "kiln", "begin; close after=p t=5m; bake t=2s; tick; bake id=p t=4m30s", "timeout", "timeout"},
		{"a deadline that no replay reaches", "depot", adopted + "; wait; note after=p t=4s; note id=p t=3s", "soon", "soon"},
		{"a rule's deadline", "depot", late, `rule "due" is overdue (cause) ?2`, "due"},
		{"a rule's deadline that was met", "depot", late + "; note id=p t=3s", "due=1", "due=1"},
		{"a rule's deadline that was missed", "depot", strings.Replace(late, "settle", "note", 1) + "; note id=p t=3s; tick", "due", "due"},
		{"a learned model", "depot_learned", overtaken, "deliver", "deliver"},
	})
}

func TestAStepThatOutlastsItsTombstoneKeepsItsPosition(t *testing.T) {
	for level, want := range map[uint32]int{feature.HeldPositions - 1: 0, feature.HeldPositions: 1} {
		r := newRental(t, "rental", level)
		r.play("insure t=5s at=log/1 after=pay-1")
		r.now = r.now.Add(72 * time.Hour)
		r.play("begin; pay t=4s id=pay-1")
		if got := r.shard.loadRecord(rentalKey).Positions.All(); len(got) != want {
			t.Errorf("level %d: the instance has the positions %v, want %d", level, got, want)
		}
	}
}

func TestAnAwaitedCauseIsLostOnlyAfterTheHold(t *testing.T) {
	const overtaken = "begin; ship after=p t=3s; deliver t=9s; deliver t=12s"
	const arrives = "; pay id=p t=2s"
	for script, want := range map[string]uint64{overtaken: 0, overtaken + arrives: 0, overtaken + "; wait": 1, overtaken + "; wait" + arrives: 0} {
		r := newRental(t, "depot", feature.AwaitedCauses)
		r.play(script)
		entries, _ := r.shard.Ledger("default", "")
		i := slices.IndexFunc(entries, func(e *ledger.Entry) bool { return e.Key == lostCausesKey(r.shard.loadRecord(rentalKey)) })
		var got uint64
		if i >= 0 {
			got = entries[i].Count - entries[i].Withdrawn
		}
		if got != want {
			t.Errorf("%d causes are counted after %s, want %d", got, script, want)
		}
	}
}
