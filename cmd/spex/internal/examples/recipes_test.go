package examples

import (
	"context"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/backup"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/node/models"
	"github.com/spexio/spex/internal/testkit/bare"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A mapping without begins sends no beginning. Each of its records may adopt the instance, and has the metadata.
func TestRecipesAfterAnAdoption(t *testing.T) {
	eachRecipe(t, func(t *testing.T, def *typesv1.Specification, r *Run) {
		for from := 1; from < len(r.steps); from++ {
			if r.Faulty && from > 1 { // the fault may lie in the unseen steps
				break
			}
			s := newSite(t, def, r)
			for _, st := range r.steps[from:] {
				s.send(st, &statev1.Observation{
					Mode: statev1.Observation_MODE_ADOPT, Spec: def.Name, SpecVersion: 1, Meta: string(rules.DataOf(r.steps[0].fields)),
					Position: &typesv1.Position{Source: "log", Major: uint64(st.line), Global: true},
					Reading:  &typesv1.Reading{First: true, Last: true},
				})
			}
			s.check(fmt.Sprintf("adopted at step %d", from+1))
		}
	})
}

// The backup is taken after each step in turn. A correct run also loses any number of its next steps.
func TestRecipesAfterARestoreWithALoss(t *testing.T) {
	long.InGate(t)
	eachRecipe(t, func(t *testing.T, def *typesv1.Specification, r *Run) {
		for kept := 1; kept <= len(r.steps); kept++ {
			for next := kept; next <= len(r.steps); next++ {
				if r.Faulty && next > kept { // the fault may lie in the lost steps
					break
				}
				s := newSite(t, def, r)
				s.begin()
				for _, st := range r.steps[1:kept] {
					s.send(st, nil)
				}
				s.restoreAt(r.steps[next-1].at)
				for _, st := range r.steps[next:] {
					s.send(st, nil)
				}
				s.check(fmt.Sprintf("restored to step %d after step %d", kept, next))
			}
		}
	})
}

// eachRecipe runs a test for each run of the manual's recipes.
func eachRecipe(t *testing.T, test func(*testing.T, *typesv1.Specification, *Run)) {
	eachRunOf(t, "../../../../docs/rules.md", test)
	eachRunOf(t, "../../../../docs/recipes.md", test)
}

func eachRunOf(t *testing.T, file string, test func(*testing.T, *typesv1.Specification, *Run)) {
	page, err := os.ReadFile(file)
	must(t, err)
	sections, err := Sections(file, string(page))
	if len(sections) == 0 {
		t.Fatal("the page has no recipes:", err)
	}
	for _, section := range sections {
		s, err := compile.Parse(file, []byte(section.Spec.Text))
		must(t, err)
		def, err := compile.Specification(s.Proto())
		must(t, err)
		for _, block := range section.Examples {
			runs, err := Parse(file, block.Line, block.Text, s)
			must(t, err)
			for _, r := range runs {
				t.Run(s.Name+"/"+r.Heading(), func(t *testing.T) { test(t, def, r) })
			}
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A site is a catalog and a shard, which hear of each step of one run when it happens.
type site struct {
	*testing.T
	run     *Run
	key     machine.Key
	cluster *bare.Cluster
	shard   *fsm.Shard
}

func newSite(t *testing.T, def *typesv1.Specification, r *Run) *site {
	s := &site{T: t, run: r, key: machine.Key{Namespace: "default", ID: def.Name}}
	s.form("first", r.steps[0].at)
	payload, _, err := machine.NewPayload(&statev1.Introduction{Specification: def})
	must(t, err)
	introduce := &statev1.IntroduceSpecification{Namespace: s.key.Namespace, Name: def.Name, Payload: payload}
	s.do(0, &statev1.Command{Kind: &statev1.Command_IntroduceSpecification{IntroduceSpecification: introduce}})
	follower := models.Follower{Catalog: s.cluster.Catalog, Upload: func(_ context.Context, cmds []*statev1.Command) error {
		s.do(1, cmds[0])
		return nil
	}}
	view, _ := s.cluster.Catalog.Spec(s.key.Namespace, def.Name, 1)
	must(t, follower.Install(t.Context(), view))
	return s
}

// form replaces the machines by empty ones.
func (s *site) form(id string, now time.Time) {
	s.shard = fsm.NewShard()
	s.cluster = &bare.Cluster{Catalog: catalog.New(), Shards: 1, Now: now, Propose: s.propose, Leader: func(uint32) *fsm.Shard { return s.shard }}
	form, err := bare.Form(id, 1, feature.Newest)
	must(s.T, err)
	s.do(0, form)
}

func (s *site) propose(shard uint32, cmd *statev1.Command) machine.Result {
	entry, err := proto.Marshal(&statev1.Entry{FeatureLevel: feature.Newest, TimeUnixNano: s.cluster.Now.UnixNano(), Commands: []*statev1.Command{cmd}})
	must(s.T, err)
	apply, applied := s.shard.Apply, s.shard.Applied()
	if shard == 0 {
		apply, applied = s.cluster.Catalog.Apply, s.cluster.Catalog.Applied()
	}
	results, err := apply(applied+1, entry)
	must(s.T, err)
	return results[0]
}

func (s *site) do(shard uint32, cmd *statev1.Command) {
	res := s.propose(shard, cmd)
	if res.Err != nil {
		s.Fatalf("%v: %v", cmd, res.Err)
	}
}

func (s *site) waitUntil(now time.Time) {
	s.cluster.Now = now
	due, _ := s.shard.Due(now, 100)
	for _, d := range due {
		s.do(1, d.Command())
	}
}

func (s *site) begin() {
	first := s.run.steps[0]
	init := &statev1.InitInstance{Key: s.key.Proto(), Spec: s.key.ID, SpecVersion: 1, Meta: first.fields, EventTime: first.at.UnixNano()}
	s.do(1, &statev1.Command{Kind: &statev1.Command_InitInstance{InitInstance: init}})
}

func (s *site) send(st step, o *statev1.Observation) {
	s.waitUntil(st.at)
	c := st.command()
	c.Key, c.Observation = s.key.Proto(), o
	s.do(1, &statev1.Command{Kind: &statev1.Command_Step{Step: c}})
}

// restoreAt takes a backup now, and restores it at a time.
func (s *site) restoreAt(now time.Time) {
	dir := backup.Dir(s.TempDir())
	manifest, err := backup.CreateWith(s.Context(), s.cluster, dir, backup.CreateOptions{Now: func() time.Time { return s.cluster.Now }, Progress: func(int) {}})
	must(s.T, err)
	s.form("second", now)
	_, err = backup.Restore(s.Context(), s.cluster, dir, manifest.Name, backup.RestoreOptions{Progress: func(int) {}})
	must(s.T, err)
}

// check lets the run end, and compares the verdicts with its heading. A forbidden step and a timeout have the name "".
func (s *site) check(how string) {
	end := s.run.end
	if end.IsZero() {
		end = s.cluster.Now.AddDate(1, 0, 0)
	}
	s.waitUntil(end)
	var proved, possible []string
	if v, exists := s.shard.Instance(s.key); exists {
		proved = deviationsOf(v)
		for _, d := range v.PossibleDeviations() {
			possible = append(possible, d.GetRule())
		}
	}
	s.Logf("%s: deviations %q, possible %q", how, proved, possible)
	wanted := s.run.Breaks
	if s.run.Faulty && len(wanted) == 0 {
		wanted = []string{""}
	}
	for _, name := range proved {
		if !slices.Contains(wanted, name) {
			s.Errorf("%s: the run is accused of %q", how, name)
		}
	}
	for _, name := range wanted {
		if !slices.Contains(proved, name) && !slices.Contains(possible, name) {
			s.Errorf("%s: the fault %q is neither a deviation nor a possible one", how, name)
		}
	}
}

func deviationsOf(v *fsm.InstanceView) []string {
	broken, overdue, _ := v.Rules()
	names := slices.Concat(broken, overdue)
	for _, seq := range v.InOrder() {
		if st, _ := v.Step(seq); st.TimedOut || st.Verdict != typesv1.Verdict_VERDICT_OK {
			names = append(names, "")
		}
	}
	return names
}
