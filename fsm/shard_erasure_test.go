package fsm

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/verdict/reports"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestShardErasesEveryMention(t *testing.T) {
	l, s := newOrders(t, sealed, payStep)
	key := func(id string) machine.Key { return machine.Key{Namespace: "default", ID: id} }
	ids := []string{"zelda-live", "zelda-deleted", "zelda-lost", "zelda-held"}
	for _, id := range []string{ids[0], ids[1], "other"} {
		l.Do(initCommand(key(id), &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: id + "/begin", Meta: map[string]string{"who": id}}))
	}
	for _, id := range ids[:3] {
		l.Do(stepCommand(key(id), "jump", "away", &statev1.Step{RequestId: id + "/jump", After: []string{id + "/cause"}}))
		l.Now = l.Now.Add(time.Hour)
		l.Do(&statev1.Command{Kind: &statev1.Command_EndHold{EndHold: &statev1.EndHold{Key: key(id).Proto()}}})
	}
	for _, c := range s.Cases(machine.StepRef{}, 100) {
		l.Do(verdictCommand(c.Ref, &typesv1.Judgement{Verdict: not, SpecVersion: 1, ModelVersion: c.ModelVersion, PendingVersion: c.PendingVersion}))
	}
	awaits := l.Do(stepCommand(key(ids[0]), "fall", "down", &statev1.Step{})).(*StepResult).Ref
	l.Do(deleteCommand(key(ids[1]), &statev1.DeleteInstance{}))
	l.Do(stepCommand(key(ids[3]), "pay", "paid", &statev1.Step{RequestId: "r", After: []string{"q"}}))
	if s.judge.Awaiting.Len() == 0 || s.judge.CatalogQueue.Len() == 0 || s.held.Len() == 0 || s.Lost(key(ids[2]), nil) == nil || l.Mentions("zelda-deleted/cause") == 0 {
		t.Fatal("the shard lacks a kind of record")
	}
	before, others, deviations := l.Mentions("zelda"), l.Mentions("other"), s.judge.Spec(orderKey).Deviations.Len()
	elsewhere := machinetest.EraseCommand(1, ids...)
	elsewhere.GetErase().Namespace = "shop"
	if l.Do(elsewhere); l.Mentions("zelda") != before {
		t.Fatal("an erasure has reached into another namespace")
	}
	l.DoBesideSnapshot(machinetest.EraseCommand(2, ids...))
	if l.Mentions("zelda") != 0 || l.Mentions("other") != others || s.liveCount != 1 || s.judge.Spec(orderKey).Deviations.Len() != deviations {
		t.Fatalf("after the erasure:\n%q", machinetest.Dump(t, s))
	}
	if l.Do(verdictCommand(awaits, &typesv1.Judgement{Verdict: not})); s.Erased() != (machine.ErasureMark{Number: 2, Index: l.Index}) || l.Mentions("zelda") != 0 {
		t.Errorf("after a late verdict in entry %d, the mark is %v", l.Index, s.Erased())
	}
	l.ContinueIn(NewShard())
}

func TestRetryDoesNotUndoErasure(t *testing.T) {
	l, _ := newOrders(t, learning)
	begin := initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "begin"})
	l.Do(begin)
	l.Do(machinetest.EraseCommand(1, key1.ID))
	s := NewShard()
	l.ContinueIn(s)
	if l.Refused(typesv1.Reason_REASON_OUTCOME_UNKNOWN, begin); s.Erased().Index != l.Index {
		t.Error("the entry of the retry would stay in the log")
	}
	l.Now = l.Now.Add(s.retention.requestWindow())
	l.Do(begin)
}

func TestErasureSparesLaterInstances(t *testing.T) {
	l, s := newOrders(t, learning)
	first := l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "a"})).(*StepResult).Ref
	l.Do(machinetest.EraseCommand(1, key1.ID))
	l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "b"}))
	matched := machinetest.EraseCommand(2, key1.ID)
	matched.GetErase().Instances[0].Incarnation = first.Incarnation
	for _, cmd := range []*statev1.Command{machinetest.EraseCommand(1, key1.ID), matched} {
		if l.Do(cmd); s.liveCount != 1 || s.Erased().Index != l.Index {
			t.Errorf("%v: %d instances, mark %v", cmd, s.liveCount, s.Erased())
		}
	}
}

// quoting is a till whose findings quote metadata, data and keys, and which is pruned when it is locked.
var quoting = byName + "cause_timeout: 48h\nprune_timeout: 1h\nprunable_states: [locked]\n" + withRules(
	"{name: own, action: put, require: data.k != meta.k}",
	"{name: small, action: put, require: data.n < 10}",
	"{name: taken, action: put, per: [k], expect: take, within: 1m}",
)

// spread begins an instance, and gets a value into a broken, an unchecked and an overdue rule, a deviation, and a held step.
func (w *tills) spread(id, value string) {
	key := machine.Key{Namespace: "default", ID: id}
	w.Do(initCommand(key, &statev1.InitInstance{Spec: "till", SpecVersion: w.newest.Version, Meta: map[string]string{"k": value}}))
	w.step(id, "put "+value+" "+value)
	w.step(id, "unlock>open 1 "+value)
	w.wait(time.Hour)
	w.Do(w.held(id, "take 1 "+value))
}

// held makes a step that waits for a request that never comes.
func (w *tills) held(id, text string) *statev1.Command {
	cmd := w.command(id, text)
	cmd.GetStep().After = []string{"never"}
	return cmd
}

// quotes lists the kinds of the reports that have a value.
func (w *tills) quotes(value string) (kinds []string) {
	for _, r := range w.s.Reports(0, reports.Filter{}, 1000).Reports {
		if strings.Contains(r.String(), value) {
			kinds = append(kinds, strings.TrimPrefix(r.Kind.String(), "REPORT_KIND_"))
		}
	}
	return kinds
}

func TestErasureReachesTheValuesOfEndedInstances(t *testing.T) {
	const everywhere = "[RULE_BROKEN RULE_UNCHECKED DEVIATION RULE_OVERDUE]"
	key := machine.Key{Namespace: "default", ID: "gone"}
	remove := func(w *tills) { w.Do(deleteCommand(key, &statev1.DeleteInstance{})) }
	ends := map[string]func(*tills){
		"deleted": remove,
		"pruned":  func(w *tills) { w.step("gone", "lock"); w.wait(2 * time.Hour) },
		"a step has come late": func(w *tills) {
			remove(w)
			w.Now = w.Now.Add(time.Minute)
			w.Do(w.held("gone", "take 1 secret"))
		},
		"its tombstone is forgotten": func(w *tills) {
			remove(w)
			w.Now = w.Now.Add(25 * time.Hour)
		},
		"another instance has the identifier": func(w *tills) {
			remove(w)
			w.wait(49 * time.Hour)
			w.begin("gone")
		},
		"its step is held for another instance": func(w *tills) {
			bound := w.held("gone", "take 1 secret")
			bound.GetStep().Incarnation = w.view("gone").Incarnation
			w.s.setHeld(key, nil)
			w.Do(bound)
			remove(w)
			w.begin("gone")
		},
	}
	for name, end := range ends {
		for _, onDisk := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/", onDisk), func(t *testing.T) {
				w := &tills{}
				w.log, w.s = newShardLog(t)
				if onDisk {
					w.s = mustOpen(t, kv.NewMemory(), 0)
					w.Machine = w.s
				}
				w.Level = feature.EraseEnded - 1 // what an earlier release has stored
				w.catalog, w.c = newFormed(t, 1)
				w.apply(quoting)
				w.spread("stays", "public")
				w.spread("gone", "secret")
				w.want("before", w.quotes("secret"), everywhere)
				end(w)
				w.Do(w.held("early", "put 1 public"))
				if w.Level = 0; onDisk {
					mustCheckpoint(t, w.s)
				}
				w.Do(machinetest.EraseCommand(1, "nobody"))
				w.Do(machinetest.EraseEndedCommand(2, "shop"))
				before, kept, named := w.Mentions("secret"), w.Mentions("public"), w.quotes(`"gone"`)
				if w.want("after other erasures", w.quotes("secret")[:4], everywhere); before == 0 {
					t.Fatal("the snapshot lacks the value")
				}

				w.DoBesideSnapshot(machinetest.EraseEndedCommand(3, "default"))
				if w.Mentions("secret") != 0 || w.Mentions("public") != kept {
					t.Errorf("left in %v; %d of %d values of others stay", w.quotes("secret"), w.Mentions("public"), kept)
				}
				w.want("the reports with the identifier", w.quotes(`"gone"`)[:len(named)], fmt.Sprint(named))
				lost := w.s.Reports(0, reports.Filter{Kinds: []typesv1.ReportKind{typesv1.ReportKind_REPORT_KIND_LOST_STEP}, Backward: true}, 1).Reports[0]
				if lost.Step.Key.Id != "gone" || lost.Transition.Action != "take" || w.s.heldStepsOf(machine.Key{Namespace: "default", ID: "early"}) == nil {
					t.Errorf("the last lost step is %v, and %d steps are held", lost, w.s.heldCount)
				}
				broken := w.s.Reports(0, reports.Filter{Kinds: []typesv1.ReportKind{rules.Broken}, Backward: true}, 1).Reports[0]
				w.want("the finding", w.s.Finding(broken).Explanation, `Step 2 "put" of "gone" breaks rule "own".`)
				w.reload()
			})
		}
	}
}

func TestErasureReachesWhatAChildHasLeftWithItsParent(t *testing.T) {
	w := newTills(t, quoting)
	w.spread("gone", "secret")
	w.Do(machinetest.SplitCommand(machinetest.AllButOneSlot()))
	child := divided(t, w.s)
	if _, moved := child.Instance(machine.Key{Namespace: "default", ID: "gone"}); !moved || w.Mentions("secret") == 0 {
		t.Fatal("the parent does not have the reports about an instance of the child")
	}
	if w.Do(machinetest.EraseEndedCommand(1, "default")); w.Mentions("secret") != 0 {
		t.Errorf("left in %v", w.quotes("secret"))
	}
}

func TestErasureDropsTheUploadsOfARestore(t *testing.T) {
	upload := func(text string) *statev1.Command {
		id := sha256.Sum256([]byte(text))
		return &statev1.Command{Kind: &statev1.Command_StageChunk{StageChunk: &statev1.StageChunk{UploadId: id[:], Count: 1, Data: []byte(text)}}}
	}
	follow := func(revision uint64, phase statev1.RestorePhase) *statev1.Command {
		return &statev1.Command{Kind: &statev1.Command_FollowRestore{FollowRestore: &statev1.Restore{Revision: revision, Phase: phase}}}
	}
	for level, left := range map[uint32]int{feature.EraseEnded - 1: 1, feature.EraseEnded: 0} {
		l, _ := newShardLog(t)
		l.Level = level
		l.Entry(follow(1, statev1.RestorePhase_RESTORE_PHASE_LOADING), upload("a large instance"), follow(2, statev1.RestorePhase_RESTORE_PHASE_COMPLETE))
		l.Now = l.Now.Add(time.Second)
		l.Entry(upload("a large model"), machinetest.EraseCommand(1, "large"))
		if l.Mentions("a large instance") != left || l.Mentions("a large model") != 1 {
			t.Errorf("at level %d:\n%q", level, machinetest.Dump(t, l.Machine))
		}
	}
}

// removalCounter counts the keys whose earlier values a purge would remove.
type removalCounter struct {
	*kv.Memory
	removed int
}

func (c *removalCounter) Write(b kv.Batch) error {
	for _, p := range b.Pairs {
		if p.Removed {
			c.removed++
		}
	}
	return c.Memory.Write(b)
}

func TestTheStoreLearnsThatAMockHasEndedAnInstance(t *testing.T) {
	store := &removalCounter{Memory: kv.NewMemory()}
	s := mustOpen(t, store, 0)
	w := &tills{log: newLog(t, s), s: s}
	w.catalog, w.c = newFormed(t, 1)
	w.apply(byName)
	w.begin("a")
	mustCheckpoint(t, s)
	w.Do(&statev1.Command{Kind: &statev1.Command_MockInstance{MockInstance: &statev1.MockInstance{Key: machine.Key{Namespace: "default", ID: "a"}.Proto(), Spec: "till", SpecVersion: 1, State: "open"}}})
	if mustCheckpoint(t, s); store.removed != 1 {
		t.Errorf("%d keys are noted as removed", store.removed)
	}
}

// BenchmarkEraseEnded is the worst case by default: two full classes of reports, each with values of another instance that exists.
func BenchmarkEraseEnded(b *testing.B) {
	w := newTills(b, quoting)
	for i := range 10_000 {
		w.begin(fmt.Sprint(i), "put 11 x", "unlock>open x")
		w.step(fmt.Sprint(i), "put x x")
	}
	for n := uint64(1); b.Loop(); n++ {
		w.Do(machinetest.EraseEndedCommand(n, "default"))
	}
}

func rereading(run int64) *typesv1.Reading {
	return &typesv1.Reading{First: true, Last: true, Mapping: 1, Again: run}
}

// inGroupOf returns another identifier with the same marks.
func inGroupOf(id string) string {
	for n := 0; ; n++ {
		if other := machinetest.Numbered("other", n); groupOf(machine.Key{ID: other}) == groupOf(machine.Key{ID: id}) {
			return other
		}
	}
}

func TestAnInstanceThatWasErasedLongAfterItsEndStaysAway(t *testing.T) {
	for level, want := range map[uint32]judge.ObservationEffect{feature.Readings: judge.EffectAdopted, feature.ReadAgain: judge.EffectMaybeErased} {
		l, s := newShardLog(t)
		l.Level = level
		l.Do(installFile(t, "job"))
		r := &reader{l, t, s}
		r.gets(judge.EffectAdopted, ingested("a", "completed", 1, 0, only(1)))
		r.gets(judge.EffectAdopted, ingested("b", "completed", 2, 0, only(1)))
		for range 2 { // they are pruned, and then forgotten
			r.Now = r.Now.Add(2*time.Hour + settings.DedupeWindow)
			due, _ := r.s.Due(r.Now, 100)
			for _, d := range due {
				r.Do(d.Command())
			}
		}
		r.Do(machinetest.EraseCommand(r.Index, "a"))
		r.gets(want, ingested("a", "completed", 1, 0, rereading(1)))
		r.gets(judge.EffectAdopted, ingested("b", "completed", 2, 0, rereading(1)))
		r.gets(judge.EffectAdopted, ingested(inGroupOf("a"), "created", 3, 0, rereading(1)))
	}
}

func TestAnErasureSparesTheOtherInstancesOfItsGroup(t *testing.T) {
	r, other := newReader(t), inGroupOf("a")
	r.gets(judge.EffectAdopted, ingested(other, "created", 1, 0, only(1)))
	r.gets(0, ingested(other, "active", 2, 0, only(1)))
	r.gets(judge.EffectAdopted, ingested("a", "created", 3, 0, only(1)))
	r.Do(machinetest.EraseCommand(r.Index, "a"))
	r.gets(judge.EffectAdopted, ingested(other, "created", 1, 0, rereading(1)))
	r.gets(0, ingested(other, "active", 2, 0, rereading(1)))

	firstVersion := func(id string, at time.Time) *statev1.Command {
		cmd := ingested(id, "created", 1, 0, only(1))
		cmd.GetStep().EventTime = at.UnixNano()
		cmd.GetStep().Observation.Position = &typesv1.Position{Source: "m", Major: 1}
		return cmd
	}
	then := r.Now
	r.gets(judge.EffectAdopted, firstVersion("b", then))
	r.Do(machinetest.EraseCommand(r.Index, "b"))
	r.Now = r.Now.Add(time.Second)
	r.gets(judge.EffectMaybeErased, firstVersion("b", then))
	r.gets(judge.EffectAdopted, firstVersion(inGroupOf("b"), r.Now))
}
