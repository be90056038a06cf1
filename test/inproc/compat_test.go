package inproc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/testkit/long"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Both managers give the same answers: every case of TestCompatibility runs on a cluster, in
// process in memory, and in process on a directory. The table behaviours refers to the cases by
// name.

// edges parses transitions: "s0 -a-> s1; s1 -b-> s2". The source "nil" stands for the
// initialisation, and the action "tau" for an internal step.
func edges(t testing.TB, text string) []*typesv1.Transition {
	t.Helper()
	var list []*typesv1.Transition
	for part := range strings.SplitSeq(text, ";") {
		f := strings.Fields(part)
		if len(f) == 0 {
			continue
		}
		if len(f) != 3 || !strings.HasPrefix(f[1], "-") || !strings.HasSuffix(f[1], "->") {
			t.Fatalf("%q is not FROM -ACTION-> TO", part)
		}
		tr := &typesv1.Transition{From: f[0], Action: strings.TrimSuffix(f[1][1:], "->"), To: f[2]}
		if tr.Action == "tau" {
			tr.Action = "__internal__"
		}
		if tr.From == "nil" {
			tr.From, tr.Action = "", "__initialisation__"
		}
		list = append(list, tr)
	}
	return list
}

const (
	treeEdges  = "s0 -a-> s1; s0 -a-> s2; s1 -b-> s3; s1 -c-> s4"
	cycleEdges = "s0 -a-> s1; s1 -b-> s2; s2 -c-> s0"
	oneEdge    = "s0 -a-> s1"
	cycleModel = "nil -init-> x0; x0 -a-> x1; x1 -b-> x2; x1 -b-> x2_; x2 -c-> x3; x2_ -c-> x3; x3 -tau-> x0; x3 -tau-> x4; x4 -tau-> x0"
)

// bench runs one case on a manager. The prefix of its names keeps the cases of a cluster apart.
type bench struct {
	testing.TB
	*fixture
	prefix string
	begun  int // instances that initInOneShard has begun
}

func (b *bench) spec(name string) string { return b.prefix + name }

// define applies a specification; change may be nil.
func (b *bench) define(name, text string, change func(*typesv1.Specification)) {
	b.Helper()
	s := &typesv1.Specification{Name: b.spec(name), FirstModel: typesv1.FirstModel_FIRST_MODEL_LEARNED, Transitions: edges(b, text)}
	if change != nil {
		change(s)
	}
	if _, err := b.m.ApplyWith(testContext(b), s, atOnce); err != nil {
		b.Fatalf("apply %s: %v", name, err)
	}
}

// load imports a model, seals it, and returns its description.
func (b *bench) load(name, text string) *spexv1.ModelInfo {
	b.Helper()
	if _, err := b.m.ImportModel(testContext(b), b.spec(name), false, edges(b, text)); err != nil {
		b.Fatalf("import %s: %v", name, err)
	}
	resp, err := b.m.SealModel(testContext(b), b.spec(name))
	if err != nil {
		b.Fatalf("seal %s: %v", name, err)
	}
	return resp.GetModel()
}

// init and step record a step, and check the answer: "ok", "still", "not" or "pending", followed by
// " rejected" if the step is rejected, or the name of the reason if the call fails.
func (b *bench) init(name, id, want string, opts ...client.InitOption) *spexv1.StepResponse {
	b.Helper()
	resp, err := b.m.Init(testContext(b), b.spec(name), b.prefix+id, opts...)
	b.check("init "+id, resp, err, want)
	return resp
}

func (b *bench) step(id, action, state, want string, opts ...client.StepOption) *spexv1.StepResponse {
	b.Helper()
	resp, err := b.m.Transition(testContext(b), b.prefix+id, action, state, opts...)
	b.check("step "+action+" of "+id, resp, err, want)
	return resp
}

func (b *bench) check(what string, resp *spexv1.StepResponse, err error, want string) {
	b.Helper()
	if got := stepOutcome(resp, err); got != want {
		b.Fatalf("%s: %s (%v), want %s", what, got, err, want)
	}
}

// stepOutcome returns the answer about a step as init and step expect it.
func stepOutcome(resp *spexv1.StepResponse, err error) string {
	var e *client.Error
	if errors.As(err, &e) {
		return strings.TrimPrefix(e.Reason.String(), "REASON_")
	}
	words := map[typesv1.Verdict]string{verdictOK: "ok", verdictStill: "still", verdictNot: "not", verdictPending: "pending"}
	word := words[resp.GetVerdict()]
	var d *client.DeviationError
	switch {
	case err == nil:
		return word
	case errors.As(err, &d) && d.Response == resp:
		return word + " rejected"
	}
	return err.Error()
}

func (b *bench) get(id string) *spexv1.Instance {
	b.Helper()
	resp, err := b.m.Get(testContext(b), b.prefix+id)
	if err != nil {
		b.Fatalf("get %s: %v", id, err)
	}
	return resp.GetInstance()
}

func (b *bench) wantReason(err error, want typesv1.Reason) {
	b.Helper()
	var e *client.Error
	if !errors.As(err, &e) || e.Reason != want || e.Code != api.CodeOf(want) {
		b.Fatalf("error %v, want %s", err, want)
	}
}

// model returns the transitions of a model as text.
func (b *bench) model(name string) []string {
	b.Helper()
	_, list, err := b.m.GetModel(testContext(b), b.spec(name), 0)
	if err != nil {
		b.Fatalf("model of %s: %v", name, err)
	}
	var lines []string
	for _, t := range list {
		lines = append(lines, fmt.Sprintf("%s -%s-> %s", t.GetFrom(), t.GetAction(), t.GetTo()))
	}
	return lines
}

// awaitLearned waits until a model has n transitions, and returns them. In a cluster a learned
// transition reaches the catalog shortly after the step was acknowledged.
func (b *bench) awaitLearned(name string, n int) []string {
	b.Helper()
	ctx := testContext(b)
	for {
		lines := b.model(name)
		if len(lines) == n {
			return lines
		}
		select {
		case <-time.After(5 * time.Millisecond):
		case <-ctx.Done():
			b.Fatalf("the model of %s has %v, want %d transitions", name, lines, n)
		}
	}
}

func (b *bench) history(id string) []string {
	b.Helper()
	var lines []string
	for s, err := range b.m.History(testContext(b), b.prefix+id) {
		if err != nil {
			b.Fatalf("history of %s: %v", id, err)
		}
		lines = append(lines, fmt.Sprintf("%d %s %s", s.GetSeq(), s.GetAction(), s.GetState()))
	}
	return lines
}

func (b *bench) want(what string, got, want any) {
	b.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		b.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

// instanceReports returns the reports of a watch about instances, without run violations.
func (b *bench) instanceReports(w *collector) []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	lines := []string{}
	for _, r := range w.reports {
		kind := strings.TrimPrefix(r.GetKind().String(), "REPORT_KIND_")
		if r.GetInstance() == "" || kind == "RUN_VIOLATION" {
			continue
		}
		line := fmt.Sprint(kind, " ", strings.TrimPrefix(r.GetInstance(), b.prefix), " ", r.GetSeq(), " ", r.GetState(), " ", r.GetTransition().GetAction())
		lines = append(lines, strings.TrimSpace(line))
	}
	return lines
}

// currentCursor returns the cursor at which a watch of this manager would begin now.
func (b *bench) currentCursor(m client.Manager) (cursor string) {
	b.Helper()
	ctx, cancel := context.WithCancel(testContext(b))
	defer cancel()
	for _, err := range m.Watch(ctx, client.WatchOptions{OnProgress: func(p client.WatchProgress) { cursor = p.Cursor; cancel() }}) {
		if !errors.Is(err, context.Canceled) {
			b.Fatal(err)
		}
	}
	return cursor
}

// firstReport returns the first report of a watch, and ends the watch.
func (b *bench) firstReport(opts client.WatchOptions) client.Report {
	b.Helper()
	ctx, cancel := context.WithTimeout(testContext(b), Patience)
	defer cancel()
	for r, err := range b.m.Watch(ctx, opts) {
		if err != nil {
			b.Fatal(err)
		}
		return r
	}
	b.Fatal("the watch ended without a report")
	return client.Report{}
}

// watchError returns the first error of a watch, or nil.
func (b *bench) watchError(m client.Manager, opts client.WatchOptions) error {
	b.Helper()
	ctx, cancel := context.WithTimeout(testContext(b), 5*time.Second)
	defer cancel()
	for _, err := range m.Watch(ctx, opts) {
		return err
	}
	return nil
}

// compatCase is a behaviour that both managers share.
type compatCase struct {
	name string
	run  func(b *bench)
	// restarts is set if the case restarts the manager, which loses the state of a manager in memory.
	restarts bool
}

var compatibility = slices.Concat(basicCases, inputCases, instanceCases, modelCases, timeCases, firstCases, forbiddenCases, versionCases, countCases)

func TestCompatibility(t *testing.T) {
	long.InGate(t)
	for name, start := range map[string]func(*testing.T) *fixture{
		"cluster": onCluster, "memory": func(t *testing.T) *fixture { return inProcess(t, "") }, "disk": func(t *testing.T) *fixture { return inProcess(t, t.TempDir()) },
	} {
		t.Run(name, func(t *testing.T) {
			if name == "disk" {
				long.Only(t)
			}
			inBubble(t, func(t *testing.T) {
				s := start(t)
				for i, tt := range compatibility {
					if tt.restarts && s.whileStopped == nil {
						continue // a manager in memory loses everything in a restart
					}
					runPart(t, tt.name, func(t testing.TB) {
						s.reset()
						tt.run(&bench{TB: t, fixture: s, prefix: fmt.Sprintf("c%d-", i)})
					})
				}
				if err := s.m.Close(); err != nil {
					t.Error(err)
				}
			})
		})
	}
}
