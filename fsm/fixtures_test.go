package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/verdict/reports"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	"github.com/spexio/spex/internal/verdict/sieve"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// till is the beginning of the specifications of these tests. More transitions may follow. Without byName, its model is learned.
const till = `name: till
data: {n: number, k: text}
transitions:
  - {from: open, action: put, to: open}
  - {from: open, action: take, to: open}
  - {from: open, action: lock, to: locked}
  - {from: locked, action: unlock, to: open}
`

const (
	byName    = "model: specification\n"
	covered   = "{name: covered, action: take, require: sum.take.n + data.n <= sum.put.n}"
	lockSoon  = "{name: soon, action: put, expect: lock, within: 5m}"
	tillEnded = "  - {from: locked, action: end, to: ended}\n"
)

func withRules(list ...string) string { return "rules: [" + strings.Join(list, ", ") + "]\n" }

// tills is a catalog and a shard with versions of till.
type tills struct {
	*log
	s        *Shard
	catalog  *log
	c        *catalog.Catalog
	newest   machine.SpecKey
	requests int
	read     uint64
}

func newTills(t testing.TB, rest string) *tills { return newTillsAt(t, feature.Newest, rest) }

func newTillsAt(t testing.TB, level uint32, rest string) *tills {
	w := &tills{}
	w.log, w.s = newShardLog(t)
	w.Level = level
	w.catalog, w.c = newFormed(t, 1)
	w.apply(rest)
	return w
}

func (w *tills) introduction(rest string) *statev1.Introduction {
	w.Helper()
	text := till + rest
	if !strings.Contains(rest, byName) {
		text += "\nmodel: learned"
	}
	s, err := compile.Parse("till", []byte(text))
	if err != nil {
		w.Fatal(err)
	}
	def, _ := compile.Specification(s.Proto())
	return &statev1.Introduction{Specification: def, FromVersion: w.newest.Version}
}

func (w *tills) apply(rest string) {
	w.Helper()
	i := w.introduction(rest)
	res := w.catalog.Do(&statev1.Command{Kind: &statev1.Command_IntroduceSpecification{IntroduceSpecification: &statev1.IntroduceSpecification{Namespace: "default", Name: "till", Payload: machinetest.Inline(w, i)}}})
	w.newest = machine.SpecKey{Namespace: "default", Name: "till", Version: res.(*catalog.Result).Version}
	m, status, _ := w.c.ModelContent(w.newest, 0)
	table, _ := FrontierTableOf(i.Specification)
	w.Do(installCommand(w.newest, machinetest.Inline(w, &statev1.SpecificationContent{Specification: i.Specification, Model: m, FrontierTable: table}), status.Mode, 1))
}

// begin begins an instance, and sends steps.
func (w *tills) begin(id string, steps ...string) {
	w.Do(initCommand(machine.Key{Namespace: "default", ID: id}, &statev1.InitInstance{Spec: "till", SpecVersion: w.newest.Version}))
	for _, st := range steps {
		w.step(id, st)
	}
}

// oneThread is the stamp of steps that are taken in turn.
var oneThread = string(provenance.OfProcess(nil, provenance.InThread("test", "1"), "", nil))

// command makes a step of "ACTION[>STATE] [N [K]]". One thread takes them all.
func (w *tills) command(id, text string) *statev1.Command {
	words, data := strings.Fields(text), map[string]string{}
	for i, v := range words[1:] {
		data["nk"[i:i+1]] = v
	}
	action, to, _ := strings.Cut(words[0], ">")
	w.requests++
	step := &statev1.Step{RequestId: machinetest.Numbered("r", w.requests), Data: string(rules.DataOf(data)), Stamp: oneThread}
	return stepCommand(machine.Key{Namespace: "default", ID: id}, action, to, step)
}

func (w *tills) step(id, text string) *StepResult { return w.Do(w.command(id, text)).(*StepResult) }

func (w *tills) wait(d time.Duration) {
	w.Now = w.Now.Add(d)
	due, _ := w.s.Due(w.Now, 100)
	for _, d := range due {
		w.Do(d.Command())
	}
}

func (w *tills) plan() ([]Move, *statev1.Command) {
	plan, cmd, _, err := w.s.PlanMigration(w.newest, 1, "", &sieve.Migration{})
	if err != nil {
		w.Fatal(err)
	}
	return plan, cmd
}

func (w *tills) migrate(rest string) []Move {
	w.apply(rest)
	if _, cmd := w.plan(); cmd != nil {
		return w.Do(cmd).([]Move)
	}
	return nil
}

// reload replaces the shard by its snapshot, which also packs its records.
func (w *tills) reload() {
	next := NewShard()
	if err := next.Restore(bytes.NewReader(machinetest.Dump(w, w.s))); err != nil || machinetest.Hash(w, next) != machinetest.Hash(w, w.s) {
		w.Fatalf("the snapshot gives another state: %v", err)
	}
	w.s, w.Machine = next, next
}

func (w *tills) view(id string) *InstanceView {
	v, _ := w.s.Instance(machine.Key{Namespace: "default", ID: id})
	return v
}

// news returns the reports about deadlines and broken rules since the last call.
func (w *tills) news() (list []string) {
	for _, r := range w.s.Reports(w.read, reports.Filter{}, 1000).Reports {
		if r.Kind == rules.Timeout || r.Finding != nil && r.Kind != rules.Unchecked {
			list = append(list, fmt.Sprint(strings.TrimPrefix(r.Kind.String(), "REPORT_KIND_"), " ", r.Step.Seq, " ", r.Finding.GetRule()))
		}
	}
	w.read = w.s.LastReport()
	return list
}

func (w *tills) want(what string, got any, want string) {
	w.Helper()
	if fmt.Sprint(got) != want {
		w.Errorf("%s: got %v, want %s", what, got, want)
	}
}

// said returns all that is said about a step itself.
func said(o judge.Outcome, judgement *typesv1.Judgement) string {
	text := fmt.Sprint(o.Conformance, judgement.GetExplanation(), o.Proof.GetExplanation())
	for _, f := range o.Findings.List() {
		if f.Deadline == nil {
			text += " " + f.Explanation
		}
	}
	return text
}

// rental is a shard with the one instance "a", for tests that ask only what is held against it in the end.
type rental struct {
	*testing.T
	shard *Shard
	level uint32
	now   time.Time
	lines []string
}

var (
	rentalKey  = machine.Key{Namespace: "default", ID: "a"}
	rentalSpec = machine.SpecKey{Namespace: "default", Name: "rental", Version: 1}
)

// newRental installs a file of testdata/observe. The name "sealed" stands for a learned model that has seen every transition.
func newRental(t *testing.T, file string, level uint32) *rental {
	r := &rental{T: t, shard: NewShard(), level: level, now: base.Add(10 * time.Minute)}
	r.shard.SetCacheBytes(0)
	r.shard.records.Limits.Segments = tinyBounds.Segments
	if file != "sealed" {
		r.apply(installFileAs(t, file, rentalSpec))
		return r
	}
	r.apply(installFileAs(t, "rental_learned", rentalSpec))
	version := r.shard.judge.Spec(rentalSpec)
	c := &statev1.ModelContent{FromVersion: version.ModelVersion, Version: version.ModelVersion + 1}
	for _, state := range []string{"new", "paid", "lent", "closed"} {
		for _, tr := range version.Graph().Into(state) {
			c.Transitions = append(c.Transitions, &statev1.VersionedTransition{Transition: machine.TransitionProto(tr), Version: c.Version})
		}
	}
	r.apply(extendCommand(rentalSpec, machinetest.Inline(t, c)))
	r.apply(modeCommand(rentalSpec, sealed, version.ModeRevision+1, c.Version))
	return r
}

func (r *rental) apply(cmd *statev1.Command) {
	r.now = r.now.Add(time.Millisecond)
	entry := &statev1.Entry{FeatureLevel: r.level, TimeUnixNano: r.now.UnixNano(), Commands: []*statev1.Command{cmd}}
	if _, err := r.shard.Apply(r.shard.machine.Index+1, machinetest.Marshal(r, entry)); err != nil {
		r.Fatalf("%v after %s", err, r)
	}
}

func (r *rental) String() string { return strings.Join(r.lines, "; ") }

// play applies lines that semicolons separate. A step is "action" or "action>state", with the options of TestOrderScenarios.
func (r *rental) play(script string) {
	for line := range strings.SplitSeq(script, ";") {
		words := strings.Fields(line)
		r.lines = append(r.lines, strings.TrimSpace(line))
		switch words[0] {
		case "wait":
			r.wait()
			continue
		case "tick":
			r.fireDue()
			continue
		case "minutes_later":
			r.now = r.now.Add(5 * time.Minute)
			continue
		case "judge":
			r.judge()
			continue
		case "restore", "move":
			r.restore(words[0] == "move", false)
			continue
		case "restore_with_feed":
			r.restore(false, true)
			continue
		case "recover":
			r.apply(recoverCommand(r.now.UnixNano()))
			continue
		case "upgrade":
			r.level = feature.Newest
			continue
		case "retire":
			r.retire()
			continue
		case "migrate":
			r.apply(installFileAs(r, words[1], machine.SpecKey{Namespace: "default", Name: "rental", Version: 2}))
			words = []string{"migrate", "a", "rental:2"}
		case "begin":
			words = []string{"init", "a", "rental:1", "t=1s"}
		default:
			action, state, _ := strings.Cut(words[0], ">")
			words = append([]string{"see", "a", action, cmp.Or(state, "-")}, words[1:]...)
		}
		r.apply(timedLine(args{Scenario: &scenario{T: r.T, Now: r.now}, At: line, Words: words}, r.shard))
	}
}

// wait lets all deadlines pass.
func (r *rental) wait() {
	r.now = r.now.Add(3 * time.Hour)
	r.fireDue()
}

// fireDue does what the timers would do now.
func (r *rental) fireDue() {
	for range 10 {
		due, _ := r.shard.Due(r.now, 1)
		if len(due) == 0 {
			return
		}
		r.apply(due[0].Command())
	}
	r.Fatalf("the timers come to no rest after %s", r)
}

// judge forbids the steps that await a verdict, since the sealed model has all that are allowed.
func (r *rental) judge() {
	for _, w := range r.shard.judge.Awaiting.Items() {
		r.apply(verdictCommand(w.Ref, &typesv1.Judgement{
			Verdict: typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT, Reason: model.ReasonActionNotEnabled,
			SpecVersion: 1, ModelVersion: w.ModelVersion, PendingVersion: w.PendingVersion,
		}))
	}
}

// retire drops the first version, which the instance must have left.
func (r *rental) retire() {
	r.apply(ackCommand(r.shard.judge.NextQueueID))
	r.apply(dropCommand(rentalSpec))
	if r.shard.judge.Spec(rentalSpec) != nil {
		r.Fatalf("the first version is still in use after %s", r)
	}
}

// restore loads the instance again as a restore does. The counts of the shard stay, as those of a backup would.
func (r *rental) restore(nothingLost, withFeed bool) {
	state := &statev1.Restore{Revision: 1, Phase: statev1.RestorePhase_RESTORE_PHASE_LOADING, StepsLost: !nothingLost}
	r.shard.restore.set(state, 0)
	content := &statev1.RestoredRecords{}
	if rec := r.shard.records.Peek(rentalKey); rec != nil {
		_ = writeInstanceRecords(rec, func(one *statev1.Record) error {
			content.Records = append(content.Records, proto.CloneOf(one))
			return nil
		})
	}
	r.apply(&statev1.Command{Kind: &statev1.Command_RestoreRecords{RestoreRecords: &statev1.RestoreRecords{Revision: 1, Payload: machinetest.Inline(r, content)}}})
	end := &statev1.Restore{Revision: 2, Phase: statev1.RestorePhase_RESTORE_PHASE_COMPLETE, StepsLost: !nothingLost}
	if withFeed {
		end.BackupBeganAt = r.now.UnixNano()
		for _, report := range r.shard.Reports(0, reports.Filter{}, 100).Reports {
			r.shard.restore.reports = append(r.shard.restore.reports, &statev1.ReportRecord{Time: report.Time, Step: report.Step, Spec: report.Spec})
		}
	}
	r.apply(&statev1.Command{Kind: &statev1.Command_FollowRestore{FollowRestore: end}})
}

// accusations returns what the counts of the shard hold against the instance.
func (r *rental) accusations() (list []string) {
	add := func(name string, found, withdrawn uint64) {
		if withdrawn > found {
			r.Fatalf("%s is withdrawn more often than found after %s", name, r)
		}
		list = append(list, slices.Repeat([]string{name}, int(found-withdrawn))...)
	}
	for _, d := range r.shard.Deviations("default", "") {
		add(d.Transition.Action, d.Count, d.Withdrawn)
	}
	entries, _ := r.shard.Ledger("default", "")
	for _, e := range entries {
		switch e.Kind {
		case ledger.Broken, ledger.Overdue:
			add(e.Rule, e.Count, e.Withdrawn)
		case ledger.Timeout, ledger.Lost, ledger.Step:
			add(lowerName(e.Kind, "REPORT_KIND_"), e.Count, e.Withdrawn)
		}
	}
	slices.Sort(list)
	return list
}

// outcome returns the accusations, and in brackets why the instance is unchecked. It reads them from a snapshot, and checks that the
// instance agrees with the counts.
func (r *rental) outcome() string {
	r.judge()
	snapshot := machinetest.Dump(r, r.shard)
	r.shard = NewShard()
	if err := r.shard.Restore(bytes.NewReader(snapshot)); err != nil {
		r.Fatalf("%v after %s", err, r)
	}
	list := r.accusations()
	v, exists := r.shard.Instance(rentalKey)
	if !exists {
		return strings.Join(list, " ")
	}
	broken, overdue, _ := v.Rules()
	looksFaulty := v.Conformance == conformance.Forbidden || v.Overdue() || len(broken)+len(overdue) > 0
	if len(list) == 0 && (looksFaulty || v.deviations != nil) {
		r.Fatalf("nothing is listed, but the instance is %s with %v, %v and %v after %s", v.Conformance, broken, overdue, v.deviations, r)
	}
	doubt := func(is bool, text string) {
		if is {
			list = append(list, text)
		}
	}
	doubt(v.LacksStep, "(lacks)")
	doubt(r.counted(ledger.LacksStep), "(excused)")
	doubt(v.OrderUnknown && r.counted(ledger.OrderUnknown), "(order)")
	doubt(v.ImpossibleTime(), "(time)")
	return strings.Join(list, " ")
}

func (r *rental) counted(why ledger.Outcome) bool {
	entries, _ := r.shard.Ledger("default", "")
	for _, e := range entries {
		_, doubt := e.Fault()
		ofDoubt := e.Key == ledger.OutcomeKey("default", "rental", "", why) || e.Kind == ledger.Possible && doubt == why
		if ofDoubt && e.Count != e.Withdrawn {
			return true
		}
	}
	return false
}

// rentalCase is a script with its outcome, and with that at the level before unless that is empty. There, "-" is no finding.
type rentalCase struct{ name, file, script, want, before string }

func playRentals(t *testing.T, level uint32, cases []rentalCase) {
	for _, tt := range cases {
		t.Run(tt.name, func(t *testing.T) {
			play := func(level uint32, want string) {
				r := newRental(t, tt.file, level)
				r.play(tt.script)
				if got := r.outcome(); got != want {
					t.Errorf("level %d: got %q, want %q", level, got, want)
				}
			}
			play(level, tt.want)
			if tt.before != "" {
				play(level-1, strings.TrimPrefix(tt.before, "-"))
			}
		})
	}
}
