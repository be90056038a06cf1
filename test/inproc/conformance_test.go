package inproc

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/backup"
	"github.com/spexio/spex/internal/server"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// repairEdges is the workflow of a repair shop. Its three final states are bisimilar.
const repairEdges = `received -inspect-> quoted; quoted -agree-> agreed; quoted -decline-> declined; agreed -note-> agreed;
	agreed -mend-> mended; agreed -scrap-> scrapped; mended -collect-> collected`

// workshop runs one case with one specification, whose name is the prefix.
type workshop struct{ *bench }

type specOption func(*typesv1.Specification)

func learnedFirst(s *typesv1.Specification) { s.FirstModel = typesv1.FirstModel_FIRST_MODEL_LEARNED }

func minuteTimeout(s *typesv1.Specification) { s.TransitionTimeout = durationpb.New(time.Minute) }

func (w workshop) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w workshop) specify(text string, opts ...specOption) *client.Applied {
	w.Helper()
	s := &typesv1.Specification{
		Name: w.prefix, Transitions: edges(w, text), FirstModel: typesv1.FirstModel_FIRST_MODEL_SPECIFICATION, CauseTimeout: durationpb.New(holdTime),
	}
	for _, change := range opts {
		change(s)
	}
	applied, err := w.m.ApplyWith(w.Context(), s, atOnce)
	w.must(err)
	return applied
}

// teach lets a model learn runs, seals it, and returns the warnings.
func (w workshop) teach(runs ...string) []string {
	w.Helper()
	for i, run := range runs {
		w.run(fmt.Sprint("lesson", i), run)
	}
	sealed, err := w.m.SealModel(w.Context(), w.prefix)
	w.must(err)
	return sealed.GetWarnings()
}

// tolerate forces an acceptance; a duration of 0 means forever.
func (w workshop) tolerate(text string, d time.Duration) {
	w.Helper()
	a := client.Acceptance{Review: client.Review{Spec: w.prefix, Transitions: edges(w, text), Owner: "tests", Reason: "tolerated"}, Force: true}
	if d > 0 {
		a.Expires = w.clock().Add(d)
	}
	_, err := w.m.AcceptDeviations(w.Context(), a)
	w.must(err)
}

// run begins an instance, and calls report.
func (w workshop) run(id, steps string, opts ...client.StepOption) *client.StepResponse {
	w.Helper()
	w.init("", id, "ok")
	return w.report(id, steps, opts...)
}

// report sends steps of the form "ACTION [STATE][: CONFORMANCE]; ...", and returns the last response. The default is ok.
func (w workshop) report(id, steps string, opts ...client.StepOption) (resp *client.StepResponse) {
	w.Helper()
	for text := range strings.SplitSeq(steps, "; ") {
		text, want, given := strings.Cut(text, ": ")
		if !given {
			want = "ok"
		}
		action, state, _ := strings.Cut(text, " ")
		var err error
		resp, err = w.m.Transition(w.Context(), w.prefix+id, action, state, opts...)
		if resp.GetConformance() != want || isDeviation(err) != (want == "forbidden") {
			w.Fatalf("%s of %s: got %v (%v), want %s", text, id, resp, err, want)
		}
		if field := contradiction(resp); field != "" {
			w.Fatalf("%s of %s: %s contradicts the conformance: %v", text, id, field, resp)
		}
	}
	return resp
}

// wait lets time pass, and timers take effect.
func (w workshop) wait(d time.Duration) {
	w.advance(d)
	time.Sleep(3 * time.Second)
}

func (w workshop) says(text string, pieces ...string) {
	w.Helper()
	for _, piece := range pieces {
		if !strings.Contains(text, piece) {
			w.Errorf("%q lacks %q", text, piece)
		}
	}
}

func (w workshop) steps(id string) (list []*client.Step) {
	w.Helper()
	for s, err := range w.m.History(w.Context(), w.prefix+id) {
		w.must(err)
		list = append(list, s)
	}
	return list
}

func (w workshop) deviations() []*spexv1.DeviationInfo {
	w.Helper()
	list, err := w.m.Deviations(w.Context(), w.prefix, 0)
	w.must(err)
	return list.GetDeviations()
}

// lists checks the deviations, each as "ACTION STATE: CONFORMANCE COUNT+CONSEQUENCES".
func (w workshop) lists(want ...string) {
	w.Helper()
	var got []string
	for _, d := range w.deviations() {
		m := moveOf(d.GetTransition())
		got = append(got, fmt.Sprintf("%s %s: %s %d+%d", m.action, m.to, d.GetConformance(), d.GetCount(), d.GetConsequences().GetCount()))
	}
	slices.Sort(got)
	slices.Sort(want)
	w.want("deviations", got, want)
}

func (w workshop) reports(kind client.ReportKind) []client.Report {
	return keptReports(w, w.m, w.prefix, kind)
}

func TestConformanceCases(t *testing.T) {
	for name, start := range map[string]func(*testing.T) *fixture{"cluster": onCluster, "memory": func(t *testing.T) *fixture { return inProcess(t, "") }} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				f := start(t)
				defer f.m.Close()
				for i, tt := range slices.Concat(lookupCases, acceptanceCases, learnedCases, waitingCases) {
					runPart(t, tt.name, func(t testing.TB) { tt.run(workshop{&bench{TB: t, fixture: f, prefix: fmt.Sprintf("c%d-", i)}}) })
				}
			})
		})
	}
}

// TestBatchStopsBehindAReusedRequestID: a step must not follow another caller's step that has only the request id in common
// with its predecessor.
func TestBatchStopsBehindAReusedRequestID(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		cl := Start(t, Options{Nodes: 1, Shards: 1, Replicas: 1}).Client()
		apply(t, cl, &typesv1.Specification{Name: "desk", FirstModel: typesv1.FirstModel_FIRST_MODEL_LEARNED, Transitions: edges(t, "open -call-> open; open -mail-> open; open -visit-> open")})
		for i := range 20 {
			id := fmt.Sprint("desk-", i)
			mustInit(t, cl, "desk", id)
			var rival sync.WaitGroup
			rival.Go(func() { _, _ = cl.Transition(t.Context(), id, "visit", "open", client.WithRequestID("shared")) }) // it may lose
			if i == 0 {
				rival.Wait()
			}
			results, err := cl.TransitionBatch(t.Context(), []*client.TransitionRequest{
				{Id: id, Action: "call", ToState: "open", RequestId: "shared", ExpectedSeq: 2},
				{Id: id, Action: "mail", ToState: "open", RequestId: "own", ExpectedSeq: 3},
			})
			rival.Wait()
			if err != nil || (results[0].GetError() == nil) != (results[1].GetError() == nil) || i == 0 && results[0].GetError() == nil {
				t.Fatalf("try %d: %v, %v", i, results, err)
			}
		}
	})
}

// TestConformanceSurvivesARestore restores a backup of two shards into a cluster of three.
func TestConformanceSurvivesARestore(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := workshop{&bench{TB: t, fixture: newFixture(), prefix: "repair"}}
		old := clockedCluster(t, w.fixture, Options{Nodes: 1, Shards: 2}, func(int, *server.Config) {})
		w.specify(repairEdges + "; quoted -agree-> declined")
		w.tolerate("quoted -mend-> mended", time.Hour)
		w.specify(repairEdges+"; quoted -agree-> declined", minuteTimeout)
		ids := []string{"lost", "late"}
		for i := range 4 {
			ids = append(ids, fmt.Sprint("astray", i))
			w.run(ids[len(ids)-1], "inspect shelved: forbidden; agree shelved: forbidden", client.WithEventTime(w.clock().AddDate(-i, 0, 0)))
			w.advance(time.Second)
		}
		w.run("lost", "inspect")
		w.report("lost", "agree: pending", client.WithAfter("never"))
		w.run("late", "inspect")
		w.wait(2 * time.Minute)
		w.report("late", "decline")
		w.want("lost steps and timeout", fmt.Sprint(w.get("lost").GetLost(), w.steps("late")[1].GetTimedOut()), "1 true")
		before := w.everything(ids)

		dir := backup.Dir(t.TempDir())
		made, err := backup.CreateWith(t.Context(), old.Client(), dir, backup.CreateOptions{Now: w.clock, Progress: silent})
		w.must(err)
		fresh := clockedCluster(t, w.fixture, Options{Nodes: 1, Shards: 3}, func(int, *server.Config) {})
		_, err = backup.Restore(t.Context(), fresh.Client(), dir, made.Name, backup.RestoreOptions{Progress: silent})
		w.must(err)
		for i, after := range w.everything(ids) {
			if !proto.Equal(after, before[i]) {
				t.Errorf("restored %v\nwant %v", after, before[i])
			}
		}
		w.want("origin", w.report("astray0", "mend mended: forbidden").GetOrigin().GetSeq(), 2)
		w.lists("inspect shelved: forbidden 4+5")
		w.run("accepted", "inspect; mend mended; collect scrapped: forbidden")
		w.wait(time.Hour)
		w.run("expired", "inspect; mend mended: forbidden")
	})
}

// everything returns what a restore must keep of the deviations, and of some instances.
func (w workshop) everything(ids []string) []proto.Message {
	list := []proto.Message{&spexv1.ListDeviationsResponse{Deviations: w.deviations()}}
	for _, id := range ids {
		got, err := w.m.Get(w.Context(), w.prefix+id)
		w.must(err)
		in := &client.Instance{Id: id, Conformance: got.GetInstance().GetConformance(), Lost: got.GetInstance().GetLost()}
		list = append(list, &spexv1.GetHistoryResponse{Instance: in, Steps: w.steps(id), Lost: got.GetLost()})
	}
	return list
}
