package fsm_test

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/seed"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

var lifeShrink = flag.Bool("life.shrink", false, "after a failure of TestALongLife, leave out the events that it does not need, and print the rest")

// Features fail where they meet. A life mixes all that programs, people and leaders do to a cluster of bare state machines, on a fake
// clock and with the lowest limits. Nothing may halt, all replicas must give the same responses, and the books must balance.
func TestALongLife(t *testing.T) {
	// Each hash allocates a large buffer while the heap is small, so the collector would run all the time.
	defer debug.SetGCPercent(debug.SetGCPercent(800))
	lifetime, err := time.ParseDuration(cmp.Or(os.Getenv("SPEX_TEST_LIFETIME"), "0s"))
	if err != nil {
		t.Fatalf("SPEX_TEST_LIFETIME: %v", err)
	}
	lives, end := long.Pick[uint64](8, 16), time.Now().Add(lifetime)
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
	if t.Failed() || lived < lives || !seed.IsDefault() {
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
	{"burst", 2, (*life).burst},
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
	level := uint32(fsm.FeatureLevel)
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
