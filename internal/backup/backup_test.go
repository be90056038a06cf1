package backup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

var restoring sync.Mutex

func silent(int) {}

var start = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

// take backs up a cluster, and checks the backup.
func take(t testing.TB, c *machines, dir Dir) *Manifest {
	t.Helper()
	m, err := CreateWith(t.Context(), c, dir, CreateOptions{Now: func() time.Time { c.now = c.now.Add(time.Second); return c.now }, Progress: silent})
	if err != nil {
		t.Fatal(err)
	}
	again, err := Verify(t.Context(), dir, m.Name, silent)
	if err != nil || again.Digest != m.Digest || again.Instances != m.Instances {
		t.Fatalf("the backup is damaged: %v", err)
	}
	return m
}

// workload does random things to a cluster, and returns the names of its instances.
func workload(t *rapid.T, c *machines) []string {
	specs := []machine.SpecKey{c.introduce("learns", false), c.introduce("sealed", true)}
	var names []string
	for i := range rapid.IntRange(1, 12).Draw(t, "instances") {
		id := fmt.Sprint("i", i)
		names = append(names, id)
		c.begin(specs[i%2], id, "init-"+id)
	}
	for n := range rapid.IntRange(0, 60).Draw(t, "steps") {
		id := rapid.SampledFrom(names).Draw(t, "id")
		request := fmt.Sprint("r", n)
		switch rapid.IntRange(0, 12).Draw(t, "what") {
		case 0:
			c.on(id, machine.SpecKey{}, &statev1.Command{Kind: &statev1.Command_DeleteInstance{DeleteInstance: &statev1.DeleteInstance{Key: keyOf(id), RequestId: request}}})
		case 1:
			c.begin(specs[n%2], id, request)
		case 2: // a step whose cause has not arrived
			c.step(id, "go", "b", request, "missing")
		case 3:
			c.step(id, "jump", "z", request) // the sealed model does not know it
		case 4:
			c.work()
		default:
			c.step(id, rapid.SampledFrom([]string{"go", "back", "stay"}).Draw(t, "action"), rapid.SampledFrom([]string{"a", "b"}).Draw(t, "to"), request)
		}
	}
	return names
}

// TestRestoreBringsEverythingBack restores random clusters into others with any number of shards, interrupted at any
// place.
func TestRestoreBringsEverythingBack(t *testing.T) {
	long.Checks(t, 20)
	root := t.TempDir()
	runs := 0
	rapid.Check(t, func(r *rapid.T) {
		runs++
		old := newMachines(t, rapid.IntRange(1, 4).Draw(r, "shards"), start)
		names := workload(r, old)
		dir := Dir(filepath.Join(root, fmt.Sprint(runs)))
		m := take(t, old, dir)

		next := newMachines(t, rapid.IntRange(1, 5).Draw(r, "new shards"), old.now.Add(-time.Hour))
		next.failAfter = rapid.IntRange(0, 12).Draw(r, "breaks after")
		_, err := Restore(t.Context(), next, dir, m.Name, RestoreOptions{NothingLost: true, Progress: silent})
		if err != nil {
			if !errors.Is(err, errBroken) {
				r.Fatal(err)
			}
			next.failAfter = 0
			if next.catalog.Restored().GetPhase() != statev1.RestorePhase_RESTORE_PHASE_COMPLETE {
				next.checkReplicas()
				_, err = Restore(t.Context(), next, dir, m.Name, RestoreOptions{NothingLost: true, Progress: silent})
			}
			if err != nil && !errors.Is(err, errBroken) {
				r.Fatalf("the second attempt: %v", err)
			}
		}
		next.checkReplicas()
		if got, want := next.ids(names), old.ids(names); got != want {
			r.Fatalf("restored are\n%sinstead of\n%s", got, want)
		}
		if again := take(t, next, dir); again.Digest != m.Digest || again.Instances != m.Instances {
			r.Fatalf("the restored cluster has the digest %s, the backup %s", again.Digest, m.Digest)
		}
		for _, s := range next.shards {
			if due, _ := s.Due(next.now, 10); len(due) > 0 {
				r.Fatalf("due right after the restore: %v", due)
			}
		}
		// A repeated request gets its first answer, and a new instance a much higher incarnation.
		for _, id := range names {
			before := old.begin(machine.SpecKey{Namespace: "default", Name: "learns", Version: 1}, id, "init-"+id)
			after := next.begin(machine.SpecKey{Namespace: "default", Name: "learns", Version: 1}, id, "init-"+id)
			if refusal.ReasonOf(asError(before)) != refusal.ReasonOf(asError(after)) {
				r.Fatalf("%s began with %v before, and %v after the restore", id, before.Err, after.Err)
			}
			if a, ok := after.Value.(*fsm.StepResult); ok {
				b := before.Value.(*fsm.StepResult)
				if a.Duplicate != b.Duplicate || a.Duplicate && (a.Ref != b.Ref || a.State != b.State) {
					r.Fatalf("the first request of %s gets %+v instead of %+v", id, a, b)
				}
				if !a.Duplicate && a.Ref.Incarnation < far {
					r.Fatalf("%s has the incarnation %d", id, a.Ref.Incarnation)
				}
			}
		}
		next.checkReplicas()
		if err := os.RemoveAll(string(dir)); err != nil {
			r.Fatal(err)
		}
	})
}

// small returns a backup of a small cluster.
func small(t testing.TB) (Dir, *Manifest, *machines) {
	t.Helper()
	c := newMachines(t, 2, start)
	spec := c.introduce("order", true)
	for i := range 5 {
		id := fmt.Sprint("i", i)
		c.begin(spec, id, "init-"+id)
		c.step(id, "go", "b", "step-"+id)
	}
	dir := Dir(t.TempDir())
	return dir, take(t, c, dir), c
}

// TestVerifyFindsEveryChange changes, adds or removes a byte anywhere in a backup.
func TestVerifyFindsEveryChange(t *testing.T) {
	dir, m, _ := small(t)
	files, err := dir.List(t.Context(), m.Name)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for name := range files {
		names = append(names, name)
	}
	slices.Sort(names)
	rapid.Check(t, func(r *rapid.T) {
		name := rapid.SampledFrom(names).Draw(r, "file")
		path := dir.String(name)
		whole, err := os.ReadFile(path)
		if err != nil {
			r.Fatal(err)
		}
		at := rapid.IntRange(0, len(whole)-1).Draw(r, "at")
		changed := slices.Clone(whole)
		switch rapid.IntRange(0, 3).Draw(r, "how") {
		case 0:
			changed = slices.Delete(changed, at, at+1)
		case 1:
			changed = slices.Insert(changed, at, ' ')
		default:
			changed[at] ^= byte(rapid.IntRange(1, 255).Draw(r, "bits"))
		}
		if err := os.WriteFile(path, changed, 0o600); err != nil {
			r.Fatal(err)
		}
		_, err = Verify(t.Context(), dir, m.Name, silent)
		if failed := os.WriteFile(path, whole, 0o600); failed != nil {
			r.Fatal(failed)
		}
		if err == nil {
			r.Fatalf("a changed byte at %d of %s was not found", at, name)
		}
	})
	if _, err := Verify(t.Context(), dir, m.Name, silent); err != nil {
		t.Fatalf("the whole backup: %v", err)
	}
}

func TestVerifyFindsFiles(t *testing.T) {
	dir, m, _ := small(t)
	for name, change := range map[string]struct {
		do   func(folder string) error
		says string
	}{
		"foreign": {func(f string) error { return os.WriteFile(filepath.Join(f, "x"), nil, 0o600) }, "does not belong"},
		"missing": {func(f string) error { return os.Remove(filepath.Join(f, "shard-0002.snapshot")) }, "is missing"},
		"another": {func(f string) error {
			data, err := os.ReadFile(filepath.Join(f, "shard-0002.snapshot"))
			return errors.Join(err, os.WriteFile(filepath.Join(f, "shard-0001.snapshot"), data, 0o600))
		}, "shard-0001"},
		"incomplete": {func(f string) error { return os.Remove(filepath.Join(f, ManifestName)) }, "no backup"},
	} {
		t.Run(name, func(t *testing.T) {
			folder := filepath.Join(t.TempDir(), "copy")
			if err := errors.Join(os.CopyFS(folder, os.DirFS(dir.String(m.Name))), change.do(folder)); err != nil {
				t.Fatal(err)
			}
			if _, err := Verify(t.Context(), Dir(folder), "", silent); err == nil || !strings.Contains(err.Error(), change.says) {
				t.Errorf("got %v, want an error with %q", err, change.says)
			}
		})
	}
}

// TestPruneKeepsTheNewest leaves what is no backup alone, and a backup that may still be under way.
func TestPruneKeepsTheNewest(t *testing.T) {
	dir, first, c := small(t)
	abandoned, running, foreign := start.Add(-48*time.Hour).Format(stamp), start.Add(-time.Hour).Format(stamp), "notes"
	for _, folder := range []string{abandoned, running, foreign} {
		if err := errors.Join(os.Mkdir(dir.String(folder), 0o700), os.WriteFile(dir.String(folder+"/shard-0001.snapshot"), nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	second, third := take(t, c, dir), take(t, c, dir)
	removed, err := PruneCluster(t.Context(), dir, third.ClusterID, 2)
	if err != nil || !slices.Equal(removed, []string{abandoned, first.Name}) {
		t.Fatalf("removed %q, %v", removed, err)
	}
	names, err := Names(t.Context(), dir)
	if err != nil || !slices.Equal(names, []string{second.Name, third.Name}) {
		t.Fatalf("left are %q, %v", names, err)
	}
	for folder, there := range map[string]bool{first.Name: false, abandoned: false, running: true, foreign: true} {
		if _, err := os.Stat(dir.String(folder)); (err == nil) != there {
			t.Errorf("the folder %s: %v", folder, err)
		}
	}
}

// TestTimersCountFromTheRestore restores long after the backup.
func TestTimersCountFromTheRestore(t *testing.T) {
	dir, m, _ := small(t)
	next := newMachines(t, 3, start.Add(100*timeout))
	if _, err := Restore(t.Context(), next, dir, m.Name, RestoreOptions{Progress: silent}); err != nil {
		t.Fatal(err)
	}
	ended := next.now
	count := func(now time.Time) (n int) {
		for _, s := range next.shards {
			due, _ := s.Due(now, 100)
			n += len(due)
		}
		return n
	}
	if n := count(ended.Add(timeout - time.Second)); n != 0 {
		t.Errorf("%d instances time out early", n)
	}
	if n := count(ended.Add(timeout + time.Second)); n != 5 {
		t.Errorf("%d of 5 instances time out", n)
	}
	// After its next step, an instance has an ordinary deadline.
	next.now = ended.Add(timeout / 2)
	if res := next.step("i0", "back", "a", "later"); res.Err != nil {
		t.Fatal(res.Err)
	}
	if n := count(ended.Add(timeout + time.Second)); n != 4 {
		t.Errorf("%d instances time out after a step of one", n)
	}
	next.checkReplicas()
}

// TestOnlyAFreshCluster takes a backup, and a cancelled restore leaves a fresh cluster.
func TestOnlyAFreshCluster(t *testing.T) {
	dir, m, old := small(t)
	if _, err := Restore(t.Context(), old, dir, m.Name, RestoreOptions{Progress: silent}); err == nil || !strings.Contains(err.Error(), "not fresh") {
		t.Errorf("into a used cluster: %v", err)
	}
	next := newMachines(t, 2, start)
	next.failAfter = 4
	if _, err := Restore(t.Context(), next, dir, m.Name, RestoreOptions{Progress: silent}); !errors.Is(err, errBroken) {
		t.Fatal(err)
	}
	spec := machine.SpecKey{Namespace: "default", Name: "order", Version: 1}
	if res := next.begin(spec, "new", "r"); refusal.ReasonOf(asError(res)) != typesv1.Reason_REASON_UNAVAILABLE {
		t.Errorf("a program during the restore: %+v", res)
	}
	next.failAfter = 0
	if done, err := Cancel(t.Context(), next); err != nil || !done {
		t.Fatalf("cancelled=%t, %v", done, err)
	}
	if done, err := Cancel(t.Context(), next); err != nil || done {
		t.Errorf("cancelled=%t again, %v", done, err)
	}
	for i, s := range next.shards {
		if st := s.Stats(); st.Instances+st.Specs > 0 || s.CheckLoaded() != nil {
			t.Errorf("shard %d is not empty: %+v", i+1, st)
		}
	}
	if _, err := Restore(t.Context(), next, dir, m.Name, RestoreOptions{Progress: silent}); err != nil {
		t.Errorf("after the cancelled restore: %v", err)
	}
}
