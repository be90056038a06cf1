package backup

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/testkit/long"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func mustRestore(t *testing.T, c *machines, dir Dir, m *Manifest, opts RestoreOptions) {
	t.Helper()
	opts.Progress = silent
	if _, err := Restore(t.Context(), c, dir, m.Name, opts); err != nil {
		t.Fatal(err)
	}
	c.work()
	c.checkReplicas()
}

// TestSealUnderWayIsAborted backs up while a model is being sealed. A step that arrived meanwhile is learned.
func TestSealUnderWayIsAborted(t *testing.T) {
	old := newMachines(t, 2, start)
	spec := old.introduce("order", false)
	old.begin(spec, "i", "init")
	old.step("i", "go", "b", "r1")
	old.work()
	old.must(0, &statev1.Command{Kind: &statev1.Command_ChangeModelMode{ChangeModelMode: &statev1.ChangeModelMode{Spec: spec.Proto(), Mode: typesv1.ModelMode_MODEL_MODE_SEALING, TimeoutNanos: int64(time.Minute)}}})
	st, _ := old.catalog.Model(spec)
	group := old.slots.ShardOf("default", "i")
	old.must(group, &statev1.Command{Kind: &statev1.Command_SetModelMode{SetModelMode: &statev1.SetModelMode{Spec: spec.Proto(), Mode: st.Mode, ModeRevision: st.ModeRevision}}})
	if res := old.step("i", "jump", "z", "r2"); res.Err != nil || res.Value.(*fsm.StepResult).Verdict != typesv1.Verdict_VERDICT_PENDING {
		t.Fatalf("the step during the seal: %+v", res)
	}
	dir := Dir(t.TempDir())
	next := newMachines(t, 3, start)
	mustRestore(t, next, dir, take(t, old, dir), RestoreOptions{})
	if m, ok := next.catalog.Model(spec); !ok || m.Mode != typesv1.ModelMode_MODEL_MODE_LEARNING || m.ModeRevision <= st.ModeRevision {
		t.Errorf("the model is %+v", m)
	}
	all, _, _ := next.catalog.ModelTransitions(spec)
	if !slices.Contains(all, model.Transition{From: "b", Action: "jump", To: "z"}) {
		t.Errorf("the model has not learned the step of the seal: %v", all)
	}
	if res := next.step("i", "jump", "z", "r2"); res.Err != nil || res.Value.(*fsm.StepResult).Verdict != typesv1.Verdict_VERDICT_OK || !res.Value.(*fsm.StepResult).Duplicate {
		t.Errorf("the step has now %+v", res)
	}
}

// TestLearnedTransitionsAreNotLost backs up before a shard has handed over what it learned.
func TestLearnedTransitionsAreNotLost(t *testing.T) {
	old := newMachines(t, 2, start)
	spec := old.introduce("order", false)
	old.begin(spec, "i", "init")
	old.step("i", "go", "b", "r1") // no work follows
	dir := Dir(t.TempDir())
	next := newMachines(t, 1, start)
	mustRestore(t, next, dir, take(t, old, dir), RestoreOptions{})
	all, _, _ := next.catalog.ModelTransitions(spec)
	for _, want := range []model.Transition{model.Init("a"), {From: "a", Action: "go", To: "b"}} {
		if !slices.Contains(all, want) {
			t.Errorf("the model lacks %v: %v", want, all)
		}
	}
}

// TestAwaitedVerdictIsJudgedAgain restores a step without a verdict.
func TestAwaitedVerdictIsJudgedAgain(t *testing.T) {
	old := machinesOfLevel(t, 2, start, feature.Lookup-1) // the last level at which such a step awaits a verdict
	spec := old.introduce("order", true)
	old.begin(spec, "i", "init")
	old.step("i", "jump", "z", "r1")
	dir := Dir(t.TempDir())
	next := newMachines(t, 3, start)
	mustRestore(t, next, dir, take(t, old, dir), RestoreOptions{})
	shard := next.shards[next.slots.ShardOf("default", "i")-1]
	cases := shard.Cases(machine.StepRef{}, 10)
	if len(cases) != 1 || cases[0].Transition != (model.Transition{From: "a", Action: "jump", To: "z"}) {
		t.Fatalf("to be judged are %+v", cases)
	}
	if e, ok := shard.Evidence(spec, cases[0].ModelVersion, cases[0].PendingVersion); !ok || len(e.Model) == 0 {
		t.Errorf("the shard has no model for the verdict: %+v", e)
	}
}

// TestVersionThatOnlyShardsHave takes the catalog of a later time, when a version of the specification had gone.
func TestVersionThatOnlyShardsHave(t *testing.T) {
	old := newMachines(t, 2, start)
	spec := old.introduce("order", false)
	old.begin(spec, "i", "init")
	dir := Dir(t.TempDir())
	m := take(t, old, dir)
	later := newMachines(t, 2, start)
	swapCatalog(t, dir, m, later)
	next := newMachines(t, 3, start)
	mustRestore(t, next, dir, m, RestoreOptions{})
	if _, ok := next.catalog.Spec("default", "order", spec.Version); !ok {
		t.Error("the version is not in the catalog")
	}
	if res := next.step("i", "go", "b", "r"); res.Err != nil {
		t.Errorf("the next step: %v", res.Err)
	}
}

// swapCatalog replaces the catalog of a backup.
func swapCatalog(t *testing.T, dir Dir, m *Manifest, from *machines) {
	t.Helper()
	other := take(t, from, Dir(filepath.Join(string(dir), "other")))
	last := len(m.Files) - 1
	m.Files[last] = other.Files[last]
	data, err := os.ReadFile(filepath.Join(string(dir), "other", other.Name, fileName(0)))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(dir.String(join(m.Name, fileName(0))), data, 0o600); err != nil {
		t.Fatal(err)
	}
	if data, err = m.encode(); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(dir.String(join(m.Name, ManifestName)), data, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestTokensOnlyIfAsked(t *testing.T) {
	old := newMachines(t, 1, start)
	old.introduce("order", false)
	old.must(0, &statev1.Command{Principal: "ann", Kind: &statev1.Command_PutToken{PutToken: &statev1.PutToken{Token: &statev1.Token{Id: "abc", Name: "shop", Hash: []byte("hash")}}}})
	dir := Dir(t.TempDir())
	m := take(t, old, dir)
	for _, asked := range []bool{false, true} {
		next := newMachines(t, 1, start)
		mustRestore(t, next, dir, m, RestoreOptions{Tokens: asked})
		if _, ok := next.catalog.Holder("abc"); ok != asked {
			t.Errorf("asked=%t: there is a token: %t", asked, ok)
		}
	}
}

// TestLargeInstance restores a history that is larger than a log entry.
func TestLargeInstance(t *testing.T) {
	long.InGate(t)
	old := newMachines(t, 2, start)
	spec := old.introduce("order", false)
	old.begin(spec, "i", "init")
	for n := range 990 {
		name := fmt.Sprintf("%0200d", n)
		if res := old.step("i", name, name, "r"+name); res.Err != nil {
			t.Fatal(res.Err)
		}
	}
	dir := Dir(t.TempDir())
	m := take(t, old, dir)
	if m.Files[0].Bytes+m.Files[1].Bytes < 512<<10 {
		t.Fatalf("the backup has only %d bytes", m.Bytes())
	}
	next := newMachines(t, 3, start)
	mustRestore(t, next, dir, m, RestoreOptions{})
	if got, want := next.ids([]string{"i"}), old.ids([]string{"i"}); got != want {
		t.Errorf("restored is %s instead of %s", got, want)
	}
}

func TestCountsAddUp(t *testing.T) {
	one := func(count uint64, first, last int64, minutes ...uint32) *statev1.TallyRecord {
		return &statev1.TallyRecord{Namespace: "n", Spec: "s", FirstVersion: 1, Tallies: []*statev1.Tally{{
			Transition: &typesv1.Transition{From: "a", Action: "x", To: "b"}, Count: count, FirstTime: first, LastTime: last, Minutes: minutes,
		}}}
	}
	c := &content{tallies: map[specName]*statev1.TallyRecord{}}
	c.count(one(3, 20, 90, 1, 2, 5, 1))
	c.count(one(4, 10, 80, 1, 1, 2, 3))
	if got, want := c.tallies[specName{"n", "s"}], one(7, 10, 90, 1, 3, 2, 3, 5, 1); !proto.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// TestVeryLongHistoriesLoseTheirOldestSteps restores what no upload could hold.
func TestVeryLongHistoriesLoseTheirOldestSteps(t *testing.T) {
	old := newMachines(t, 1, start)
	spec := old.introduce("order", false)
	old.begin(spec, "i", "init")
	for n := range 400 {
		old.step("i", "stay", "b", fmt.Sprint("r", n))
	}
	var whole *identifier
	if err := read(t.Context(), old, 1, io.Discard, func(r io.Reader) error {
		return scan(r, visitor{one: func(i *identifier) error { whole = i; return nil }})
	}); err != nil {
		t.Fatal(err)
	}
	records, size := len(whole.records), 0
	for _, r := range whole.records {
		size += proto.Size(r) + 8
	}
	whole.shorten(size - 1)
	if len(whole.records) != records-1 || whole.head.GetFirstKept() != 129 || whole.head.GetSeq() != 401 {
		t.Fatalf("%d of %d records are left, with %v", len(whole.records), records, whole.head)
	}
	next := newMachines(t, 1, start)
	b := &statev1.Restore{Backup: []byte("b")}
	next.must(0, &statev1.Command{Kind: &statev1.Command_BeginRestore{BeginRestore: b}})
	next.work()
	def, _ := old.catalog.Spec(spec.Namespace, spec.Name, spec.Version)
	table, err := fsm.FrontierTableOf(def.Definition)
	if err != nil {
		t.Fatal(err)
	}
	whole.records = append([]*statev1.Record{{Kind: &statev1.Record_Spec{Spec: &statev1.SpecRecord{Spec: spec.Proto(), Specification: def.Definition, FrontierTable: table, Mode: typesv1.ModelMode_MODEL_MODE_LEARNING, ModeRevision: 1}}}}, whole.records...)
	next.must(1, &statev1.Command{Kind: &statev1.Command_RestoreRecords{RestoreRecords: &statev1.RestoreRecords{Revision: 1, Payload: next.payload(&statev1.RestoredRecords{Records: whole.records})}}})
	next.checkReplicas()
}

func TestAnOlderClusterTakesNoNewerBackup(t *testing.T) {
	dir, older := Dir(t.TempDir()), machinesOfLevel(t, 1, start, feature.Newest-1)
	_, err := Restore(t.Context(), older, dir, take(t, newMachines(t, 1, start), dir).Name, RestoreOptions{Progress: silent})
	if err == nil || !strings.Contains(err.Error(), "upgrade all nodes") || older.catalog.Restored() != nil {
		t.Errorf("got %v, and the restore %v", err, older.catalog.Restored())
	}
}

func TestMemosOfSourcesAreRestored(t *testing.T) {
	old := newMachines(t, 1, start)
	old.introduce("order", false)
	memo := &statev1.SourceMemo{Namespace: "default", Source: "shop", Key: "db", Specs: []string{"order"}, Revision: 1, Content: []byte("a")}
	old.must(0, &statev1.Command{Kind: &statev1.Command_SetMemo{SetMemo: memo}})
	dir := Dir(t.TempDir())
	next := newMachines(t, 1, start)
	mustRestore(t, next, dir, take(t, old, dir), RestoreOptions{})
	if got := next.catalog.Memos("default", "shop"); len(got) != 1 || string(got[0].Content) != "a" {
		t.Errorf("the memos are %v", got)
	}
}

// The shards of a backup may be older than its catalog.
func TestAVersionThatOnlyAShardHasStaysDeleted(t *testing.T) {
	note := &statev1.Decision{Namespace: "default", Spec: "order", LastVersion: 2}
	c := &content{decisions: []*statev1.Record{{Kind: &statev1.Record_Decision{Decision: note}}}}
	for key, want := range map[machine.SpecKey]bool{
		{Namespace: "default", Name: "order", Version: 2}: true,
		{Namespace: "default", Name: "order", Version: 3}: false,
		{Namespace: "other", Name: "order", Version: 1}:   false,
	} {
		if got := c.deleted(key); got != want {
			t.Errorf("%v: deleted is %t", key, got)
		}
	}
}
