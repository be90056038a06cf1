package fsm_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/node/deviations"
	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/storage/snapshot"
	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/seed"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/reports"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

var lifeShrink = flag.Bool("life.shrink", false, "after a failure of TestALongLife, leave out the events that it does not need, and print the rest")

// Features fail where they meet. A life mixes all that programs, people and leaders do to a cluster of bare state machines, on a fake
// clock and with the lowest limits. Nothing may halt, all replicas must give the same responses, and the books must balance.
func TestALongLife(t *testing.T) {
	lifetime, err := time.ParseDuration(cmp.Or(os.Getenv("SPEX_TEST_LIFETIME"), "0s"))
	if err != nil {
		t.Fatalf("SPEX_TEST_LIFETIME: %v", err)
	}
	const fewLives = 3 // with the default seed, these lives meet all cases
	lives, end := long.Pick(long.PickForGate[uint64](1, fewLives), 16), time.Now().Add(lifetime)
	seen, lived := map[string]int{}, uint64(0)
	for n := seed.First(); n < seed.First()+lives || time.Now().Before(end); n++ {
		before := lived
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			lived++
			l := &life{t: t, seed: n, seen: seen}
			events := drawEvents(n)
			l.live(events)
			if l.failure == "" {
				return
			}
			if *lifeShrink {
				l = shrink(l, events)
			}
			t.Errorf("%s\nshorten it with: SPEX_TEST_SEED=%d go test ./fsm -run 'TestALongLife/^%[2]d$' -life.shrink", l.failure, n)
		})
		if lived > 0 && lived == before { // -run has selected one life
			break
		}
	}
	t.Logf("%d lives have met %v", lived, seen)
	if t.Failed() || lived < max(lives, fewLives) || !seed.IsDefault() {
		return
	}
	kinds := new(statev1.Command).ProtoReflect().Descriptor().Oneofs().ByName("kind").Fields()
	for i := range kinds.Len() {
		if kind := string(kinds.Get(i).Name()); seen[kind] == 0 {
			t.Errorf("no machine has accepted the command %s: add it to an activity of the life", kind)
		}
	}
	for _, what := range mustMeet {
		if seen[what] == 0 {
			t.Errorf("no life has met the case %q", what)
		}
	}
}

// The cases without which the lives prove too little.
const (
	versionGone  = "a version has left the catalog"
	moved        = "an instance has moved to another version"
	lateStep     = "a late step has taken its place"
	withdrawal   = "a finding was withdrawn"
	reportsLost  = "the reports have overflowed"
	historyCut   = "a history has overflowed"
	idsForgotten = "OUTCOME_UNKNOWN"
)

var mustMeet = []string{
	versionGone, moved, lateStep, withdrawal, reportsLost, historyCut, idsForgotten,
	"previous REPORT_KIND_RULE_BROKEN", "previous REPORT_KIND_RULE_UNCHECKED", "every REPORT_KIND_RULE_BROKEN", "every REPORT_KIND_RULE_UNCHECKED",
}

// An activity is something that can happen in a life. weight is how often it does.
type activity struct {
	name   string
	weight int
	do     func(*life)
}

var activities = []activity{
	{"requests", 160, (*life).sendRequests},
	{"records", 70, (*life).sendRecords},
	{"jumble", 40, (*life).jumble},
	{"outboxes", 30, (*life).sendRows},
	{"retry", 15, (*life).retry},
	{"burst", 2, func(l *life) { l.burst(); l.cutLine() }},
	{"source", 12, (*life).reportSource},

	{"deploy", 16, (*life).deploy},
	{"migrate", 12, func(l *life) { l.migrate(l.someWorkflow()) }},
	{"review", 24, (*life).review},
	{"triage", 4, (*life).triage},
	{"erase", 5, (*life).erase},
	{"administer", 30, (*life).administer},
	{"settings", 4, (*life).changeSettings},
	{"nodes", 2, (*life).replaceNode},
	{"upgrade", 2, (*life).upgrade},

	{"wait", 60, (*life).wait},
	{"timers", 40, func(l *life) { l.fireTimers(l.someShard()) }},
	{"judge", 15, func(l *life) { l.judge(l.someShard()) }},
	{"follow", 50, func(l *life) { l.followCatalog(l.someShard()) }},
	{"catalog", 25, (*life).leadCatalog},

	{"disk", 70, (*life).disturbDisk},
	{"snapshot", 8, (*life).installSnapshot},
	{"failover", 10, (*life).failOver},
	{"grow", 2, (*life).grow},
	{"restore", 2, (*life).restore},
	{"recover", 1, (*life).recoverShard},
	{"audit", 8, (*life).audit},
}

// An event has dice of its own, so that it stays much the same if earlier events are left out.
type event struct {
	*activity
	seed uint64
}

// drawEvents gives each life other habits: some faults need a long time without a checkpoint, or without timers.
func drawEvents(seed uint64) []event {
	d := rand.New(rand.NewPCG(seed, 0))
	var urn []*activity
	for i := range activities {
		habit := []int{1, 4, 4, 12}[d.IntN(4)]
		urn = append(urn, slices.Repeat([]*activity{&activities[i]}, habit*activities[i].weight)...)
	}
	events := make([]event, 800)
	if seed%50 == 0 {
		events = make([]event, 8000)
	}
	for i := range events {
		events[i] = event{urn[d.IntN(len(urn))], d.Uint64()}
	}
	return events
}

// A life is a cluster with its users.
type life struct {
	t    *testing.T
	seed uint64
	// seen counts the kinds of accepted commands, the reasons of refusals, and the cases of mustMeet.
	seen    map[string]int
	tracing bool
	// failure is empty if all is well. rule is its kind, and age the number of events until then.
	failure, rule string
	age           int

	dice *rand.Rand
	now  time.Time
	machines
	senders senders
	books   books
}

// live plays events until one fails.
func (l *life) live(events []event) {
	p := panics.Catch(func() {
		l.begin()
		for _, e := range events {
			l.age++
			l.dice = rand.New(rand.NewPCG(e.seed, 0))
			l.trace("-- %s at %v", e.name, l.now.Sub(machinetest.Base))
			e.do(l)
		}
		l.trace("-- the end")
		l.audit()
		l.windUp()
	})
	l.notePanic(p)
}

func (l *life) begin() {
	l.dice, l.now = rand.New(rand.NewPCG(l.seed, 1)), machinetest.Base
	level := uint32(feature.Newest)
	if l.seed%4 == 0 {
		level = pick[uint32](l, feature.Released-1, feature.Released)
	}
	l.books = newBooks(level)
	l.form(level)
	l.changeSettings()
	for _, w := range workflows {
		l.introduce(w)
	}
}

// failf ends the life.
func (l *life) failf(format string, args ...any) {
	if l.failure == "" {
		l.failure, l.rule = fmt.Sprintf("event %d: ", l.age)+fmt.Sprintf(format, args...), format
	}
	panic(l.failure)
}

func (l *life) notePanic(p *panics.Panic) {
	if p != nil && l.failure == "" {
		l.failure, l.rule = fmt.Sprintf("event %d: panic: %v\n%s", l.age, p.Value, p.Stack), "panic"
	}
}

func (l *life) must(err error) {
	if err != nil {
		l.failf("%v", err)
	}
}

func (l *life) trace(format string, args ...any) {
	if l.tracing {
		fmt.Fprintf(l.t.Output(), format+"\n", args...)
	}
}

func (l *life) oneIn(n int) bool { return l.dice.IntN(n) == 0 }

func pick[T any](l *life, list ...T) T { return list[l.dice.IntN(len(list))] }

// shrink leaves out ever shorter runs of events, as long as the same rule fails. It returns the shortest life, which it has traced.
func shrink(failed *life, events []event) *life {
	again := func(events []event, tracing bool) *life {
		l := &life{t: failed.t, seed: failed.seed, seen: map[string]int{}, tracing: tracing}
		l.live(events)
		return l
	}
	events = events[:failed.age]
	for run := len(events) / 2; run > 0; run = run * 2 / 3 {
		for from := 0; from < len(events); {
			fewer := slices.Concat(events[:from], events[min(from+run, len(events)):])
			if l := again(fewer, false); l.rule == failed.rule {
				events = fewer[:l.age]
			} else {
				from += run
			}
		}
	}
	return again(events, true)
}

// differences describes the keys whose values differ. A missing key counts as the zero value.
func differences[V comparable](got, want map[string]V) string {
	all := maps.Clone(got)
	maps.Copy(all, want)
	var text strings.Builder
	for _, key := range slices.Sorted(maps.Keys(all)) {
		if got[key] != want[key] {
			fmt.Fprintf(&text, "\n%s:\n   got %v\n  want %v", key, got[key], want[key])
		}
	}
	return text.String()
}

// books is what a bystander knows of the audited workflow, who sees each request and watches the reports. Whatever happens in a life,
// the list of deviations must say the same.
type books struct {
	// exact is set if the life has only had the newest feature level. Earlier levels must keep their wrong counts.
	exact    bool
	requests uint64
	// findings has the reports less their withdrawals, by the id of their deviation. It is nil once the watcher has missed a report.
	findings map[string]int64
}

func newBooks(level uint32) books {
	return books{exact: level == feature.Newest, findings: map[string]int64{}}
}

// enter notes an entry that a shard has applied.
func (l *life) enter(g *group, cmds []*statev1.Command, results []machine.Result) {
	for i, cmd := range cmds {
		if countsAsRequest(cmd, results[i].Err) {
			l.books.requests++
		}
		if step, ok := results[i].Value.(*fsm.StepResult); ok && step.Late {
			l.seen[lateStep]++
		}
	}
	news := g.memory.Reports(g.watched, reports.Filter{}, math.MaxInt32).Reports
	if g.memory.LastReport() != g.watched+uint64(len(news)) && cmds[0].GetRecover() == nil { // a recovery skips ids
		l.books.findings = nil
	}
	g.watched = g.memory.LastReport()
	if cmds[0].GetFollowRestore() != nil { // it repeats the reports of the findings that have not settled
		return
	}
	for _, r := range news {
		l.trace("    report %v", r)
		l.enterReport(r)
	}
}

func countsAsRequest(cmd *statev1.Command, refusal *refusal.Error) bool {
	if counts := cmd.GetCountRecords().GetCounts(); len(counts) > 0 {
		return counts[0].GetNamespace() == audited.namespace
	}
	if refusal != nil {
		sourceCounts := cmd.GetStep().GetObservation().GetReading() != nil
		nodeRetries := refusal.Reason == typesv1.Reason_REASON_SPECIFICATION_NOT_INSTALLED || refusal.Reason == typesv1.Reason_REASON_UNAVAILABLE
		if sourceCounts || nodeRetries {
			return false
		}
	}
	if cmd.GetRefuseStep().GetMissing() != "" {
		return false
	}
	key := cmp.Or(cmd.GetInitInstance().GetKey(), cmd.GetStep().GetKey(), cmd.GetRefuseStep().GetStep().GetKey())
	return key.GetNamespace() == audited.namespace
}

func (l *life) enterReport(r *statev1.ReportRecord) {
	key, counts := ledger.KeyOf(r)
	countsElsewhere := r.GetOrigin().GetDeviates() || r.GetAlsoDeviation()
	isUnchecked := key.Kind == ledger.Unchecked || key.Kind == ledger.Lost && l.level() >= feature.LostIsUnchecked
	isFinding := counts && !isUnchecked && !countsElsewhere
	if !isFinding || key.Namespace != audited.namespace || l.books.findings == nil {
		return
	}
	if r.GetKind() != typesv1.ReportKind_REPORT_KIND_WITHDRAWN {
		l.books.findings[key.ID()]++
		return
	}
	l.seen[withdrawal]++
	l.books.findings[key.ID()]--
	if l.books.exact && l.books.findings[key.ID()] < 0 {
		l.failf("a withdrawal has no finding: %v", r)
	}
}

// balance compares the books with what the shards have counted.
func (l *life) balance() {
	if !l.books.exact {
		return
	}
	var requests uint64
	outcomes := map[string]uint64{}
	for _, g := range l.shards {
		entries, _ := g.memory.Ledger(audited.namespace, "")
		for _, e := range entries {
			if outcome, ok := e.Outcome(); ok && e.Reporter != "" && outcome != ledger.LostCommit { // that counts instances
				requests += e.Count
				outcomes[outcome.String()] += e.Count
			}
		}
	}
	if requests != l.books.requests || outcomes[ledger.Unaccounted.String()] > 0 {
		l.failf("%d requests have %d outcomes: %v", l.books.requests, requests, outcomes)
	}
	if l.books.findings == nil {
		return
	}
	listed := map[string]int64{}
	for _, d := range l.list(l.deviations(0), audited.namespace).GetList() {
		l.trace("line %s: %d of %s %s %v", d.GetId(), d.GetCount(), d.GetKind(), d.GetRule(), d.GetTransition())
		listed[d.GetId()] += int64(d.GetCount())
	}
	if diff := differences(listed, l.books.findings); diff != "" {
		l.failf("the list differs from the reports in%s", diff)
	}
}

// holdings returns what neither a split nor a restore may change.
func (l *life) holdings(namespaces ...string) map[string]string {
	all := map[string]string{}
	for _, namespace := range namespaces {
		for _, key := range keysOf(namespace) {
			s := l.owner(key).memory
			all[key.ID] = fmt.Sprintln("held", len(s.Held(key)), "lost", len(s.Lost(key, nil)))
			if v, exists := s.Instance(key); exists {
				all[key.ID] += fmt.Sprintln(v.Spec, v.Incarnation, v.State, v.Meta, v.InOrder(), len(v.Expected())) + fmt.Sprint(v.Rules())
			}
		}
		if !l.books.exact {
			continue
		}
		list := l.list(l.deviations(0), namespace)
		for _, d := range list.GetList() {
			all[namespace+" "+d.GetId()] = fmt.Sprintln(d.GetSpec(), d.GetKind(), d.GetCount())
		}
		// Like a deviation, a possible one counts in every state. A reset of the time can date it before the version that allows it.
		for _, b := range slices.Concat(list.GetBlindSpots(), triage.PossibleDeviations(list.GetMarkedBlindSpots())) {
			if namespace == audited.namespace && b.GetCount() > 0 && b.GetKind() != triage.Restored { // a restore adds that line
				all[b.GetKind()+" "+b.GetId()] = fmt.Sprint(b.GetCount())
			}
		}
		for _, c := range list.GetChecked() {
			if namespace == audited.namespace {
				all["checked "+c.GetSpec()] = fmt.Sprint(c.GetSteps(), c.GetInstances(), c.GetExisting())
			}
		}
	}
	return all
}

// windUp ends a life. Without requests, all that waits must end. Without instances, all old versions must go.
func (l *life) windUp() {
	for _, namespace := range namespaces {
		l.setWatermarks(&statev1.SetWatermarks{Remove: l.catalog.Watermarks(namespace, "")})
	}
	if !l.books.exact { // see feature.HeldAnew
		l.now = l.now.AddDate(5, 0, 0)
	}
	l.rest()
	for _, g := range l.shards {
		if stats := g.memory.Stats(); stats.Awaiting+stats.Held+stats.Outbox > 0 {
			l.failf("shard %d is at rest with %+v", g.id, stats)
		}
	}
	l.audit()
	for _, namespace := range namespaces {
		for _, key := range keysOf(namespace) {
			l.send(request{key, &statev1.Command{Kind: &statev1.Command_DeleteInstance{DeleteInstance: &statev1.DeleteInstance{Key: key.Proto()}}}})
		}
	}
	l.rest()
	for _, m := range l.catalog.Models() {
		if m.Retiring {
			l.failf("%v has no instances, and never goes", m.Key)
		}
	}
	l.audit()
}

// This part compares the replicas of a life: their states, and their responses to reads.

var namespaces = []string{"shop", "default"}

// audit compares the replicas, and balances the books. It is an event like any other, since reads leave traces in caches.
func (l *life) audit() {
	l.sameState(0, l.twin.Snapshot(), l.bytesOf(l.catalog.Snapshot()))
	if got, want := l.text(l.twin.Models()), l.text(l.catalog.Models()); got != want {
		l.failf("the catalogs list other models:\n   got %s\n  want %s", got, want)
	}
	for _, g := range l.shards {
		state, want := l.bytesOf(g.memory.Snapshot()), l.readShard(g.memory)
		for i, c := range g.stored {
			l.sameState(g.id, c.Snapshot(), state)
			if diff := differences(l.readShard(c.Shard), want); diff != "" {
				l.failf("replica %d of shard %d differs from the one in memory in%s", i+1, g.id, diff)
			}
		}
		if g.memory.LostReports() > 0 {
			l.seen[reportsLost]++
		}
	}
	namespace := pick(l, namespaces...)
	diff := differences(l.readList(2, namespace), l.readList(0, namespace))
	if diff != "" && l.books.exact { // after an upgrade, an index knows less about the instances that its replica has not written again
		l.failf("the list of deviations depends on the replicas in%s", diff)
	}
	l.comparePages(namespace)
	l.balance()
}

func (l *life) sameState(shard uint32, s machine.Snapshot, want *bytes.Buffer) {
	got := l.bytesOf(s)
	if bytes.Equal(got.Bytes(), want.Bytes()) {
		return
	}
	records := func(b *bytes.Buffer) map[string]int {
		all := map[string]int{}
		l.must(snapshot.Read(b, func(raw []byte) error {
			return snapshot.Decode(raw, func(r *statev1.Record) error {
				all[r.String()]++
				return nil
			})
		}))
		return all
	}
	l.failf("the replicas of shard %d have diverged in%s", shard, differences(records(got), records(want)))
}

// text returns the exported fields of values. An empty list is the same as none.
func (l *life) text(values ...any) string {
	data, err := json.Marshal(values)
	l.must(err)
	return string(bytes.ReplaceAll(data, []byte("[]"), []byte("null")))
}

// responses returns the results of an entry as their callers get them.
func (l *life) responses(results []machine.Result) string {
	var values []any
	for _, res := range results {
		switch step, isStep := res.Value.(*fsm.StepResult); {
		case res.Err != nil:
			values = append(values, res.Err.Detail())
		case isStep:
			values = append(values, api.StepResponse(0, step))
		default:
			values = append(values, res.Value)
		}
	}
	return l.text(values...)
}

// readShard returns the responses of a replica by their questions. The indexes must agree with the instances.
func (l *life) readShard(s *fsm.Shard) map[string]string {
	read := map[string]string{"stats": l.text(s.Stats(), s.Specs()), "cases": l.text(s.Cases(machine.StepRef{}, 10))}
	for _, ahead := range []time.Duration{0, time.Hour} {
		due, _ := s.Due(l.now.Add(ahead), 1000)
		read[fmt.Sprint("due in ", ahead)] = l.text(due, s.Unreported(l.now.Add(ahead), l.catalog.Horizon()))
	}
	for _, m := range l.catalog.Models() {
		read[fmt.Sprint("droppable ", m.Key)] = fmt.Sprint(s.Droppable(m.Key))
	}
	l.must(s.Err())
	for _, namespace := range namespaces {
		var existing []string
		for _, key := range keysOf(namespace) {
			if v, exists := s.Instance(key); exists {
				existing = append(existing, key.ID)
				read[key.ID] = l.readInstance(s, v)
			}
		}
		counted := 0
		for _, c := range s.CountStates(namespace, "") {
			counted += c.Instances
		}
		if found := searchByID(s, namespace, fsm.Only{}); counted != len(existing) || !slices.Equal(found, existing) {
			l.failf("%v exist, but a search finds %v, and %d are counted", existing, found, counted)
		}
		for i, only := range []fsm.Only{{Created: true}, {OffModel: true}, {Overdue: true}, {Findings: true}, {Unfinished: true}} {
			read[fmt.Sprint("search ", i, " in ", namespace)] = fmt.Sprint(searchByID(s, namespace, only), searchByTime(s, namespace, only))
		}
	}
	l.must(s.Err())
	return read
}

// readInstance also reads through views with one step or none, as the API does.
func (l *life) readInstance(s *fsm.Shard, v *fsm.InstanceView) string {
	if v.FirstKept > 1 {
		l.seen[historyCut]++
	}
	bare, _, _ := s.InstanceWith(v.Key, nil)
	values := []any{api.Instance(0, bare), v.InOrder()}
	for seq := v.Seq; seq >= max(v.FirstKept, 1) && v.Seq-seq < 12; seq-- {
		page := v
		if seq%4 == 0 {
			page, _, _ = s.InstanceWith(v.Key, func(_, _ uint64) (from, through uint64) { return seq, seq })
		}
		step, _ := page.Step(seq)
		if step.Place > v.Seq && l.books.exact {
			l.failf("step %d of %s has no place", seq, v.Key.ID)
		}
		for _, f := range step.Findings.List() {
			l.seen[f.Rule+" "+f.Kind.String()]++
		}
		values = append(values, api.Step(step))
	}
	return l.text(values...)
}

func searchByID(s *fsm.Shard, namespace string, only fsm.Only) (ids []string) {
	for after, more := "", true; more; {
		var page []fsm.Candidate
		page, after, more = s.Search(namespace, "", "", after, only, 4)
		for _, c := range page {
			ids = append(ids, c.Key.ID)
		}
	}
	return ids
}

func searchByTime(s *fsm.Shard, namespace string, only fsm.Only) (ids []string) {
	for after, more := (fsm.Place{}), true; more; {
		var page []fsm.Candidate
		page, after, more = s.Latest(namespace, "", "", only, after, 4)
		for _, c := range page {
			ids = append(ids, c.Key.ID)
		}
	}
	return ids
}

// deviations returns the service of a node that has the nth replica of each shard.
func (l *life) deviations(n int) deviations.Service {
	return deviations.Service{
		Catalog: l.catalog, Now: func() time.Time { return l.now }, Propose: l.changeCatalog,
		Ask: func(_ context.Context, req *spexv1.ListDeviationsRequest) (all deviations.Answers) {
			for _, g := range l.shards {
				all.Shards = append(all.Shards, deviations.OfShard(g.replicas()[n], l.catalog, req, math.MaxInt, l.now))
			}
			return all
		},
		Probe: func(ctx context.Context, req *peerv1.ProbeRequest) (all deviations.Probes) {
			for _, g := range l.shards {
				resp, err := deviations.ProbeShard(ctx, g.replicas()[n], req, l.now)
				l.must(err)
				all.Shards = append(all.Shards, resp)
			}
			return all
		},
	}
}

func (l *life) list(service deviations.Service, namespace string) *spexv1.ListDeviationsResponse {
	return service.List(l.t.Context(), &spexv1.ListDeviationsRequest{Namespace: namespace, OnlyList: true, Limit: api.MaxDeviations})
}

// readList returns the lines of the list of deviations that the nth replicas give, each with the instances that it affects.
func (l *life) readList(n int, namespace string) map[string]string {
	list := l.list(l.deviations(n), namespace)
	read := map[string]string{"accounts": l.text(list.GetAccounts())}
	for _, d := range list.GetList() {
		read[d.GetId()] = fmt.Sprintln(d.GetKind(), d.GetState(), d.GetCount(), d.GetExplanation())
		for _, g := range l.shards {
			affected, _, err := g.replicas()[n].Impacts(namespace, d.GetSpec()).Affected(d.GetId(), fsm.Place{}, math.MaxInt)
			l.must(err)
			read[d.GetId()] += fmt.Sprint(affected)
		}
	}
	for _, b := range list.GetBlindSpots() {
		read[b.GetKind()+" "+b.GetId()] = fmt.Sprint(b.GetCount())
	}
	return read
}

// comparePages compares pages and counts that come from outlines with those that come from whole parts.
func (l *life) comparePages(namespace string) {
	whole, paged := l.deviations(0), l.deviations(0)
	var earlier uint32 // a shard that sends no outlines, like one of an earlier release
	paged.Outline = func(_ context.Context, req *spexv1.ListDeviationsRequest) deviations.Answers {
		all := deviations.Answers{Outlined: true}
		for _, g := range l.shards {
			read := deviations.OutlineOfShard
			if g.id == earlier {
				read = deviations.OfShard
			}
			all.Shards = append(all.Shards, read(g.replicas()[0], l.catalog, req, math.MaxInt, l.now))
		}
		return all
	}
	paged.Ask = func(ctx context.Context, req *spexv1.ListDeviationsRequest) deviations.Answers {
		if len(req.GetIds()) == 0 {
			l.failf("the page for %v does not fit its outlines", req)
		}
		return whole.Ask(ctx, req)
	}
	ctx := l.t.Context()
	if got, want := paged.Count(ctx, namespace), whole.Count(ctx, namespace); !reflect.DeepEqual(got, want) {
		l.failf("the outlines count %v, want %v", got, want)
	}
	for i, req := range []*spexv1.ListDeviationsRequest{
		{Limit: 3, Settling: &spexv1.Settling{}, WithDue: true},
		{Limit: 2, Order: spexv1.DeviationOrder_DEVIATION_ORDER_NEWEST, Unreviewed: true},
		{Limit: 9, Order: spexv1.DeviationOrder_DEVIATION_ORDER_WORST, OnlyList: true, Settling: settle.AwaitNone()},
		{Limit: 2, Kinds: []string{triage.RuleBroken, triage.Timeout}, Since: timestamppb.New(l.now.Add(-time.Hour))},
		{Limit: 4, States: []string{triage.Back, triage.Fixed}, OnlyList: true},
		{Limit: 3, Order: spexv1.DeviationOrder_DEVIATION_ORDER_LAST_SEEN, Unassigned: true, OnlyList: true},
		{Limit: 2, Order: spexv1.DeviationOrder_DEVIATION_ORDER_FIRST_SEEN, Search: "rule", OnlyList: true},
	} {
		req.Namespace = namespace
		earlier = uint32(i % 2)
		if got, want := paged.List(ctx, req), whole.List(ctx, req); !proto.Equal(got, want) {
			l.failf("the page for %v is\n%v, want\n%v", req, got, want)
		}
	}
}
