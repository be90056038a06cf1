package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/examples"
	"github.com/spexio/spex/internal/logs/logcheck"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/test/inproc"
)

// Each run of the page gives a cluster the verdict that the page prints. TestRecipesThroughAnOutbox needs a database, and the tag e2e.
func TestRecipesThroughAClientAndAMapping(t *testing.T) {
	cluster := startSteadyNode(t)
	for name, report := range map[string]func(*cookbook){
		"init": (*cookbook).callInit, "with-begins": (*cookbook).callWithBegins, "mapping": (*cookbook).ingest,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := openCookbook(t, cluster, name)
			report(b)
			b.check()
		})
	}
}

// startSteadyNode starts a node whose clock does not skip, since clients and relays compare it with their own.
func startSteadyNode(t *testing.T) *inproc.Cluster {
	return inproc.Start(t, inproc.Options{Nodes: 1, Replicas: 1, Shards: 1, Loopback: true, Configure: func(_ int, cfg *server.Config) {
		cfg.RouteBudget, cfg.JudgeBudget = inproc.Patience, inproc.Patience
	}})
}

// A cookbook is the page of recipes, whose specifications are applied in a namespace of their own.
type cookbook struct {
	*trip
	runs []recipeRun
}

// A recipeRun is one run of a recipe, as the requests for an instance.
type recipeRun struct {
	spec, id string
	requests []*spexv1.TransitionRequest
	// needsTimes is set if the verdict depends on the times of the run, so that no way in may date the steps itself.
	needsTimes bool
	// want has what the page prints about a faulty run, and is empty for a correct one.
	want []string
}

// openCookbook has each run twice: as it is written, and with a beginning before each step, as if each process began the instance.
func openCookbook(t *testing.T, cluster *inproc.Cluster, namespace string) *cookbook {
	const file = "../../docs/recipes.md"
	b := &cookbook{trip: &trip{T: t, dir: t.TempDir(), namespace: namespace}}
	b.use(cluster)
	page, err := os.ReadFile(file)
	b.must(err)
	sections, err := examples.Sections(file, string(page))
	b.must(err)
	quotes := quotesOfRecipes(string(page))
	if headings := strings.Count(string(page), "\n## "); headings == 0 || len(sections) != headings || len(quotes) != headings {
		t.Fatalf("%d recipes have %d specifications with runs, and %d quotes", headings, len(sections), len(quotes))
	}
	for i, section := range sections {
		_, err := b.client.ApplyYAML(t.Context(), file, []byte(section.Spec.Text))
		b.must(err)
		b.addRuns(file, section, quotes[i])
	}
	return b
}

func (b *cookbook) addRuns(file string, section examples.Section, quote string) {
	s, err := compile.Parse(file, []byte(section.Spec.Text))
	b.must(err)
	runs, err := examples.Parse(file, section.Examples[0].Line, section.Examples[0].Text, s)
	b.must(err)
	for _, r := range runs {
		for _, manner := range []string{"begun-once", "begun-often"} {
			run := recipeRun{spec: s.Name, id: fmt.Sprint(s.Name, "-", r.Column, "-", manner)}
			run.requests = r.Requests(run.spec, run.id)
			if manner == "begun-often" {
				run.requests = beginBeforeEachStep(run.requests)
			}
			run.needsTimes = logcheck.HasDeadlines(s.Proto()) || strings.Contains(section.Spec.Text, "time")
			if r.Faulty {
				run.want = []string{strings.ReplaceAll(quote, `"`+s.Name+`-1"`, `"`+run.id+`"`)}
			}
			b.runs = append(b.runs, run)
		}
	}
}

// beginBeforeEachStep repeats the first request before each further step, with the time of that step.
func beginBeforeEachStep(requests []*spexv1.TransitionRequest) []*spexv1.TransitionRequest {
	all := slices.Clone(requests[:1])
	for _, step := range requests[1:] {
		again := proto.CloneOf(requests[0])
		again.EventTime = step.EventTime
		all = append(all, again, step)
	}
	return all
}

// options returns those with which the Go client makes one of the run's requests.
func (r recipeRun) options(req *spexv1.TransitionRequest) []client.StepOption {
	opts := []client.StepOption{client.WithData(req.Data)}
	if req.Begins {
		opts = append(opts, client.WithBegins(r.spec), client.WithInstanceMeta(req.Meta))
	}
	if r.needsTimes {
		opts = append(opts, client.WithEventTime(req.EventTime.AsTime()))
	}
	return opts
}

// callInit reports with synchronous calls, and ignores the error that an instance exists.
func (b *cookbook) callInit() {
	for _, r := range b.runs {
		for _, req := range r.requests {
			if !req.Begins {
				resp, err := b.client.Transition(b.Context(), r.id, req.Action, req.ToState, r.options(req)...)
				if resp == nil { // a forbidden step has both
					b.must(err)
				}
				continue
			}
			opts := []client.InitOption{client.WithMeta(req.Meta)}
			if r.needsTimes {
				opts = append(opts, client.WithEventTime(req.EventTime.AsTime()))
			}
			_, err := b.client.Init(b.Context(), r.spec, r.id, opts...)
			if !errors.Is(err, client.ErrInstanceInUse) {
				b.must(err)
			}
		}
	}
}

// callWithBegins reports with asynchronous calls. A repeated beginning is an option of the step after it.
func (b *cookbook) callWithBegins() {
	for _, r := range b.runs {
		for i, req := range r.requests {
			if req.Begins && i > 0 {
				continue
			}
			opts := r.options(req)
			if i > 1 && r.requests[i-1].Begins {
				opts = append(opts, client.WithBegins(r.spec))
			}
			b.must(b.client.TransitionAsync(b.Context(), r.id, req.Action, req.ToState, opts...))
		}
	}
	b.must(b.client.Flush(b.Context()))
}

// ingest writes a log, and a mapping with a step for each shape of its records.
func (b *cookbook) ingest() {
	var log strings.Builder
	var steps []string
	for _, r := range b.runs {
		for _, req := range r.requests {
			record, step := recordOf(r.spec, req)
			if !slices.Contains(steps, step) {
				steps = append(steps, step)
			}
			record["shape"] = fmt.Sprint("s", slices.Index(steps, step))
			b.must(json.NewEncoder(&log).Encode(record))
		}
	}
	mapping := fmt.Sprintf("name: recipes\nsource: {jsonl: {file: %q, state_dir: %q}}\nsteps:\n", b.write("app.log", log.String()), b.path("state"))
	for i, step := range steps {
		mapping += fmt.Sprintf("  - {when: 'e.shape == \"s%d\"', %s}\n", i, step)
	}
	b.spex("ingest", noGate, b.write("mapping.yaml", mapping))
}

// recordOf returns a request as a record of a log, and the keys of the mapping's step that reads it.
func recordOf(spec string, req *spexv1.TransitionRequest) (record map[string]any, step string) {
	record = map[string]any{"id": req.Id, "action": req.Action, "at": req.EventTime.AsTime().Format(time.RFC3339)}
	step = "spec: " + spec + ", id: e.id, action: e.action, time: e.at"
	key, fields := "data", req.Data
	if req.Begins {
		record["action"], step = "created", step+`, begins: 'e.action == "created"'`
		key, fields = "meta", req.Meta
	}
	if req.ToState != "" {
		record["state"], step = req.ToState, step+", state: e.state"
	}
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		pairs = append(pairs, name+": e.fields."+name)
	}
	if len(pairs) > 0 {
		record["fields"], step = fields, fmt.Sprintf("%s, %s: {%s}", step, key, strings.Join(pairs, ", "))
	}
	return record, step
}

// check waits until all is judged. Each run must then have what the page prints, and nothing may be left in doubt.
func (b *cookbook) check() {
	var spots []*spexv1.BlindSpot
	waits := func(spot *spexv1.BlindSpot) bool {
		return slices.Contains([]string{triage.Held, triage.Pending, triage.Due, triage.SourceBehind}, spot.GetKind())
	}
	isUnsettled := func(spot *spexv1.BlindSpot) bool { return spot.GetKind() == triage.Unsettled }
	inproc.Eventually(b.T, "the verdicts", func() bool {
		list, err := b.client.FindDeviations(b.Context(), &spexv1.ListDeviationsRequest{OnlyList: true, WithDue: true})
		b.must(err)
		spots = slices.DeleteFunc(list.GetBlindSpots(), isUnsettled) // no step is on its way
		return !slices.ContainsFunc(spots, waits)
	})
	for _, spot := range spots {
		b.Errorf("not checked: %s: %s", spot.GetKind(), spot.GetText())
	}
	for _, r := range b.runs {
		if got := b.explanations(r.id); !slices.Equal(got, r.want) {
			b.Errorf("%s:\ngot  %q\nwant %q", r.id, got, r.want)
		}
	}
}

// explanations returns what Spex holds against an instance.
func (b *cookbook) explanations(id string) (texts []string) {
	for step, err := range b.client.History(b.Context(), id) {
		b.must(err)
		if step.GetJudgement() != nil && step.GetConformance() == "forbidden" {
			texts = append(texts, step.GetExplanation())
		}
		for _, f := range step.GetFindings() {
			if !f.GetWithdrawn() && f.GetKind() != rules.Unchecked {
				texts = append(texts, f.GetExplanation())
			}
		}
	}
	return texts
}
