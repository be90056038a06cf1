package inproc

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/testkit/long"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// shop is one of two releases of a program. Both run at the same time during a deployment.
type shop struct {
	cl     *client.Client
	spec   string // its transitions, in the order in which its instances take them
	wrong  string // an action that only the other release allows
	n      int    // its index in the list of releases
	change func(*typesv1.Specification)
}

func (s *shop) apply(t testing.TB, name string) uint64 {
	t.Helper()
	def := &typesv1.Specification{Name: name, FirstModel: typesv1.FirstModel_FIRST_MODEL_LEARNED, Transitions: edges(t, s.spec)}
	if s.change != nil {
		s.change(def)
	}
	resp, err := s.cl.ApplySpecification(testContext(t), def)
	if err != nil {
		t.Fatal(err)
	}
	return resp.GetVersion()
}

func shops(c *Cluster) []*shop {
	return []*shop{
		{cl: c.ClientWith(client.Options{}), spec: oldShop, wrong: "pack"},
		{cl: c.ClientWith(client.Options{}), spec: newShop, wrong: "ship", n: 1},
	}
}

// TestTwoReleasesUnderLoad: during a deployment, two releases of a program apply their
// specification at each start. With a learned model, Spex always judges the instances of a release by
// the specification of that release.
func TestTwoReleasesUnderLoad(t *testing.T) {
	long.Only(t)
	inBubble(t, testTwoReleasesUnderLoad)
}

func testTwoReleasesUnderLoad(t *testing.T) {
	rounds := 100
	c := Start(t, Options{Shards: 2})
	two := shops(c)
	const name = "shop"
	watch := startWatch(t, c.Client(), client.WatchOptions{Kinds: []typesv1.ReportKind{kindDeviation, typesv1.ReportKind_REPORT_KIND_RUN_VIOLATION}})
	defer watch.stop()
	watch.awaitBegun(t)
	var mu sync.Mutex // guards forbidden
	var forbidden []string
	var work sync.WaitGroup
	for _, s := range two {
		if got := s.apply(t, name); got != uint64(s.n+1) {
			t.Fatalf("release %d has version %d", s.n, got)
		}
		work.Go(func() {
			for round := range rounds {
				time.Sleep(pause)
				if got := s.apply(t, name); got != uint64(s.n+1) {
					t.Errorf("release %d got version %d in round %d", s.n, got, round)
				}
				id := fmt.Sprint(name, s.n, "-", round)
				if s.runInstance(t, name, id, round%4 == 3) {
					mu.Lock()
					forbidden = append(forbidden, id)
					mu.Unlock()
				}
			}
		})
	}
	work.Wait()
	_, _, err := two[0].cl.GetSpecification(testContext(t), name, 3)
	wantReason(t, err, typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND)
	if len(forbidden) != len(two)*rounds/4 {
		t.Errorf("%d steps were forbidden", len(forbidden))
	}
	Eventually(t, "a report of each forbidden step", func() bool {
		told, proved := watch.instances(kindDeviation), watch.instances(typesv1.ReportKind_REPORT_KIND_RUN_VIOLATION)
		return !slices.ContainsFunc(forbidden, func(id string) bool { return told[id]+proved[id] == 0 })
	})
	for id := range watch.instances(kindDeviation) {
		if !slices.Contains(forbidden, id) {
			t.Errorf("%s took only allowed steps, but a deviation of it is reported", id)
		}
	}
	awaitAgreement(t, c, 0)
}

// runInstance takes an instance through the steps of this release, or up to a wrong step if "wrong"
// is set. It returns whether the instance took the wrong step.
func (s *shop) runInstance(t testing.TB, spec, id string, wrong bool) bool {
	resp, err := s.cl.Init(testContext(t), spec, id)
	if err != nil || resp.GetSpecVersion() != uint64(s.n+1) {
		t.Errorf("%s began with version %d: %v", id, resp.GetSpecVersion(), err)
		return false
	}
	steps := edges(t, s.spec)
	if wrong {
		steps[1].Action = s.wrong
		steps = steps[:2]
	}
	for i, step := range steps {
		resp, err := s.cl.Transition(testContext(t), id, step.GetAction(), step.GetTo())
		var d *client.DeviationError
		told := errors.As(err, &d) || resp.GetRunViolation().GetWhileLearning()
		if err != nil && d == nil || told != (wrong && i == 1) {
			t.Errorf("%s, step %s: %v, %v", id, step.GetAction(), resp, err)
		}
	}
	return wrong
}

// TestAManagerOutlivesItsVersion: a program has applied a version, and the cluster retires it
// because newer ones followed. The existing instances of the program continue in their version, and
// its new instances begin in the newest one.
func TestAManagerOutlivesItsVersion(t *testing.T) { inBubble(t, testAManagerOutlivesItsVersion) }

func testAManagerOutlivesItsVersion(t *testing.T) {
	c := Start(t, Options{Nodes: 1, Replicas: 1, Shards: 2})
	two := shops(c)
	old, other := two[0], two[1]
	old.apply(t, "shop")
	other.apply(t, "shop")
	if got := mustInit(t, old.cl, "shop", "first").GetSpecVersion(); got != 1 {
		t.Errorf("an instance has version %d, want version 1, which its manager applied", got)
	}
	if got := mustInit(t, c.Client(), "shop", "of nobody").GetSpecVersion(); got != 2 {
		t.Errorf("an instance of a manager that applied nothing has version %d, want the newest one", got)
	}
	if resp, err := old.cl.Mock(testContext(t), "shop", "mocked", "paid"); err != nil || resp.GetSpecVersion() != 1 {
		t.Errorf("a mocked instance got %v, %v", resp, err)
	}

	for n := range settings.DefaultSpecVersions {
		other.change = func(s *typesv1.Specification) { s.TransitionTimeout = durationpb.New(time.Duration(n+1) * time.Hour) }
		other.apply(t, "shop")
	}
	newest := uint64(settings.DefaultSpecVersions + 2)
	Eventually(t, "the first version to be retired", func() bool {
		_, err := c.Client().Init(testContext(t), "shop", requestID(), client.WithSpecVersion(1))
		return errors.Is(err, client.ErrSpecificationNotFound)
	})
	if got := step(t, old.cl, "first", "pay", "paid").GetSpecVersion(); got != 1 {
		t.Errorf("the instance has moved to version %d", got)
	}
	if got := mustInit(t, old.cl, "shop", "second").GetSpecVersion(); got != newest {
		t.Errorf("a new instance has version %d, not the newest one %d", got, newest)
	}

	if _, err := c.Client().DeleteSpecification(testContext(t), "shop"); err != nil {
		t.Fatal(err)
	}
	_, err := old.cl.Init(testContext(t), "shop", "none")
	wantReason(t, err, typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND)
	if got := other.apply(t, "shop"); got != newest+1 {
		t.Errorf("after a delete the specification has version %d, not %d", got, newest+1)
	}
	if got := mustInit(t, old.cl, "shop", "third").GetSpecVersion(); got != newest+1 {
		t.Errorf("a new instance has version %d, not %d", got, newest+1)
	}
}

// TestADeletedSpecificationCountsAnew: when a deleted specification is applied again, its counts
// start from zero on all shards, including those without an instance.
func TestADeletedSpecificationCountsAnew(t *testing.T) {
	inBubble(t, testADeletedSpecificationCountsAnew)
}

func testADeletedSpecificationCountsAnew(t *testing.T) {
	c := Start(t, Options{Nodes: 1, Replicas: 1, Shards: 2})
	cl := c.Client()
	steps := func(when string, want uint64) {
		t.Helper()
		resp, err := cl.ReadModel(testContext(t), &spexv1.GetModelRequest{Spec: "again"})
		if err != nil {
			t.Fatal(err)
		}
		var got uint64
		for _, a := range resp.GetActivity() {
			got += a.GetCount()
		}
		if seen := resp.GetCoverage().GetSeen(); got != want || seen != uint32(min(want, 1)) {
			t.Errorf("%s: %d steps, and %d transitions seen, want %d steps", when, got, seen, want)
		}
	}
	def := pingPong("again")
	isModel(def)
	apply(t, cl, def)
	for i := range 8 {
		mustInit(t, cl, "again", fmt.Sprint(i))
		step(t, cl, fmt.Sprint(i), "ping", "right")
	}
	steps("before", 16)
	step(t, cl, "0", "ping", "right") // forbidden in this state
	deviations := func() int {
		resp, err := cl.Deviations(testContext(t), "", 0)
		if err != nil {
			t.Fatal(err)
		}
		return len(resp.GetDeviations())
	}
	if n := deviations(); n != 1 {
		t.Errorf("%d deviations, want one", n)
	}
	if _, err := cl.DeleteSpecification(testContext(t), "again"); err != nil {
		t.Fatal(err)
	}
	if n := deviations(); n != 0 {
		t.Errorf("%d deviations of a deleted specification are listed", n)
	}
	apply(t, cl, def)
	steps("after", 0)
	step(t, cl, "0", "pong", "left") // of the version that was deleted
	steps("after a step of an old instance", 0)
	mustInit(t, cl, "again", "new")
	step(t, cl, "new", "ping", "right")
	steps("after a new instance", 2)
}
