package fsm

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func eraseEndedCommand(number uint64, namespace string) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_Erase{Erase: &statev1.Erasure{Number: number, Namespace: namespace, Ended: true}}}
}

// quoting is a till whose findings quote metadata, data and keys, and which is pruned when it is locked.
var quoting = byName + "cause_timeout: 48h\nprune_timeout: 1h\nprunable_states: [locked]\n" + withRules(
	"{name: own, action: put, require: data.k != meta.k}",
	"{name: small, action: put, require: data.n < 10}",
	"{name: taken, action: put, per: [k], expect: take, within: 1m}",
)

// spread begins an instance, and gets a value into a broken, an unchecked and an overdue rule, a deviation, and a held step.
func (w *tills) spread(id, value string) {
	key := Key{"default", id}
	w.do(initCommand(key, &statev1.InitInstance{Spec: "till", SpecVersion: w.newest.Version, Meta: map[string]string{"k": value}}))
	w.step(id, "put "+value+" "+value)
	w.step(id, "unlock>open 1 "+value)
	w.wait(time.Hour)
	w.do(w.held(id, "take 1 "+value))
}

// held makes a step that waits for a request that never comes.
func (w *tills) held(id, text string) *statev1.Command {
	cmd := w.command(id, text)
	cmd.GetStep().After = []string{"never"}
	return cmd
}

// quotes lists the kinds of the reports that have a value.
func (w *tills) quotes(value string) (kinds []string) {
	for _, r := range w.s.Reports(0, ReportFilter{}, 1000).Reports {
		if strings.Contains(r.String(), value) {
			kinds = append(kinds, strings.TrimPrefix(r.Kind.String(), "REPORT_KIND_"))
		}
	}
	return kinds
}

func TestErasureReachesTheValuesOfEndedInstances(t *testing.T) {
	const everywhere = "[RULE_BROKEN RULE_UNCHECKED DEVIATION RULE_OVERDUE]"
	key := Key{"default", "gone"}
	remove := func(w *tills) { w.do(deleteCommand(key, &statev1.DeleteInstance{})) }
	ends := map[string]func(*tills){
		"deleted": remove,
		"pruned":  func(w *tills) { w.step("gone", "lock"); w.wait(2 * time.Hour) },
		"a step has come late": func(w *tills) {
			remove(w)
			w.now = w.now.Add(time.Minute)
			w.do(w.held("gone", "take 1 secret"))
		},
		"its tombstone is forgotten": func(w *tills) {
			remove(w)
			w.now = w.now.Add(25 * time.Hour)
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
			w.do(bound)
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
					w.m = w.s
				}
				w.level = feature.EraseEnded - 1 // what an earlier release has stored
				w.catalog, w.c = newFormed(t, 1)
				w.apply(quoting)
				w.spread("stays", "public")
				w.spread("gone", "secret")
				w.want("before", w.quotes("secret"), everywhere)
				end(w)
				w.do(w.held("early", "put 1 public"))
				if w.level = 0; onDisk {
					mustCheckpoint(t, w.s)
				}
				w.do(eraseCommand(1, "nobody"))
				w.do(eraseEndedCommand(2, "shop"))
				before, kept, named := w.mentions("secret"), w.mentions("public"), w.quotes(`"gone"`)
				if w.want("after other erasures", w.quotes("secret")[:4], everywhere); before == 0 {
					t.Fatal("the snapshot lacks the value")
				}

				w.doBesideSnapshot(eraseEndedCommand(3, "default"))
				if w.mentions("secret") != 0 || w.mentions("public") != kept {
					t.Errorf("left in %v; %d of %d values of others stay", w.quotes("secret"), w.mentions("public"), kept)
				}
				w.want("the reports with the identifier", w.quotes(`"gone"`)[:len(named)], fmt.Sprint(named))
				lost := w.s.Reports(0, ReportFilter{Kinds: []typesv1.ReportKind{typesv1.ReportKind_REPORT_KIND_LOST_STEP}, Backward: true}, 1).Reports[0]
				if lost.Step.Key.Id != "gone" || lost.Transition.Action != "take" || w.s.heldBy(Key{"default", "early"}) == nil {
					t.Errorf("the last lost step is %v, and %d steps are held", lost, w.s.heldCount)
				}
				broken := w.s.Reports(0, ReportFilter{Kinds: []typesv1.ReportKind{rules.Broken}, Backward: true}, 1).Reports[0]
				w.want("the finding", w.s.Finding(broken).Explanation, `Step 2 "put" of "gone" breaks rule "own".`)
				w.reload()
			})
		}
	}
}

func TestErasureReachesWhatAChildHasLeftWithItsParent(t *testing.T) {
	w := newTills(t, quoting)
	w.spread("gone", "secret")
	w.do(splitCommand(allButOneSlot()))
	child := divided(t, w.s)
	if _, moved := child.Instance(Key{"default", "gone"}); !moved || w.mentions("secret") == 0 {
		t.Fatal("the parent does not have the reports about an instance of the child")
	}
	if w.do(eraseEndedCommand(1, "default")); w.mentions("secret") != 0 {
		t.Errorf("left in %v", w.quotes("secret"))
	}
}

func TestErasureEmptiesTheFindingsOfNotifications(t *testing.T) {
	l, _ := newFormed(t, 1)
	topic := func(namespace, rule, finding string) *statev1.Topic {
		seen := &statev1.Seen{LastInstance: "o-1", Finding: finding}
		return &statev1.Topic{Namespace: namespace, Rule: rule, Seen: seen, Message: &statev1.NotifyMessage{Seen: seen}}
	}
	state := &statev1.NotifyState{Topics: []*statev1.Topic{topic("default", "own", "secret"), topic("shop", "own", "public"), topic("default", "", "public")}}
	l.do(&statev1.Command{Kind: &statev1.Command_KeepNote{KeepNote: &statev1.Note{Name: notifyNote, Value: marshal(t, state)}}})
	for _, c := range []struct {
		erasure *statev1.Command
		left    int
	}{{eraseCommand(0, "nobody"), 2}, {eraseEndedCommand(0, "default"), 0}} {
		number := l.do(c.erasure).(*CatalogResult).Version
		l.continueIn(NewCatalog())
		l.do(&statev1.Command{Kind: &statev1.Command_ReportShard{ReportShard: &statev1.ReportShard{Shard: 1, Erasure: number}}})
		if l.mentions("secret") != c.left || l.mentions("public") != 4 || l.mentions("o-1") != 6 {
			t.Errorf("after %v:\n%q", c.erasure, dump(t, l.m))
		}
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
		l.level = level
		l.entry(follow(1, statev1.RestorePhase_RESTORE_PHASE_LOADING), upload("a large instance"), follow(2, statev1.RestorePhase_RESTORE_PHASE_COMPLETE))
		l.now = l.now.Add(time.Second)
		l.entry(upload("a large model"), eraseCommand(1, "large"))
		if l.mentions("a large instance") != left || l.mentions("a large model") != 1 {
			t.Errorf("at level %d:\n%q", level, dump(t, l.m))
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
	w := &tills{log: &log{TB: t, m: s, now: base}, s: s}
	w.catalog, w.c = newFormed(t, 1)
	w.apply(byName)
	w.begin("a")
	mustCheckpoint(t, s)
	w.do(&statev1.Command{Kind: &statev1.Command_MockInstance{MockInstance: &statev1.MockInstance{Key: Key{"default", "a"}.Proto(), Spec: "till", SpecVersion: 1, State: "open"}}})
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
		w.do(eraseEndedCommand(n, "default"))
	}
}
