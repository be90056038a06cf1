package inproc

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/backup"
	"github.com/spexio/spex/internal/testkit/long"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// busyTimeout is how long an instance of the specification busy may stay in its state.
const busyTimeout = 5 * time.Second

func busy() *typesv1.Specification {
	return &typesv1.Specification{Name: "busy", FirstModel: typesv1.FirstModel_FIRST_MODEL_LEARNED, InitialState: "open", TransitionTimeout: durationpb.New(busyTimeout), Transitions: []*typesv1.Transition{
		{From: "open", Action: "add", To: "open"}, {From: "open", Action: "pay", To: "paid"},
	}}
}

func silent(int) {}

// TestRestoreIntoAnotherCluster takes a backup under load, and restores it into a cluster with another number of nodes and
// shards.
func TestRestoreIntoAnotherCluster(t *testing.T) {
	long.Only(t)
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 3*Patience)
	defer cancel()
	old := Start(t, Options{Nodes: 3, Shards: 3})
	cl := old.Client()
	apply(t, cl, busy())
	// Each worker reports steps until the backup is complete, and notes what was acknowledged before it began.
	const workers = 3
	acknowledged := make([]map[string]uint64, workers)
	stop, begin := make(chan struct{}), make(chan struct{})
	var work, warm sync.WaitGroup
	warm.Add(workers)
	for w := range workers {
		acknowledged[w] = map[string]uint64{}
		work.Go(func() {
			id := ""
			for n := 0; ; n++ {
				if n%10 == 0 {
					id = fmt.Sprintf("w%d-%d", w, n/10)
					if _, err := cl.Init(ctx, "busy", id, client.WithRequestID("init-"+id)); err != nil {
						t.Errorf("%s: %v", id, err)
						return
					}
				}
				res, err := cl.Transition(ctx, id, "add", "open", client.WithRequestID(fmt.Sprintf("step-%s-%d", id, n)))
				if err != nil {
					t.Errorf("%s: %v", id, err)
					return
				}
				if n == 100 {
					warm.Done()
				}
				select {
				case <-stop:
					return
				case <-begin: // what follows may be missing
				default:
					acknowledged[w][id] = res.Seq
				}
			}
		})
	}
	warm.Wait()
	close(begin)
	dir := backup.Dir(t.TempDir())
	m, err := backup.CreateWith(ctx, cl, dir, backup.CreateOptions{Progress: silent})
	close(stop)
	work.Wait()
	if err != nil {
		t.Fatal(err)
	}
	if again, err := backup.Verify(ctx, dir, m.Name, silent); err != nil || again.Digest != m.Digest {
		t.Fatalf("verify: %v", err)
	}

	fresh := Start(t, Options{Nodes: 5, Shards: 8})
	cl = fresh.Client()
	restored := time.Now()
	if _, err := backup.Restore(ctx, cl, dir, m.Name, backup.RestoreOptions{Progress: silent}); err != nil {
		t.Fatal(err)
	}
	for _, all := range acknowledged {
		for id, seq := range all {
			got, err := cl.Get(ctx, id)
			if err != nil {
				t.Fatalf("%s with %d steps was acknowledged: %v", id, seq, err)
			}
			if in := got.GetInstance(); in.GetSeq() < seq {
				t.Errorf("%s has %d steps, and %d were acknowledged before the backup", id, in.GetSeq(), seq)
			}
		}
	}
	// A repeated request gets its first answer, also the one that began an instance.
	if res, err := cl.Transition(ctx, "w0-0", "add", "open", client.WithRequestID("step-w0-0-3")); err != nil || !res.Duplicate || res.Seq != 5 {
		t.Errorf("the repeated step: %+v, %v", res, err)
	}
	if res, err := cl.Init(ctx, "busy", "w0-0", client.WithRequestID("init-w0-0")); err != nil || !res.Duplicate || res.Seq != 1 {
		t.Errorf("the repeated initialisation: %+v, %v", res, err)
	}
	before, err := cl.Get(ctx, "w0-0")
	if err != nil {
		t.Fatal(err)
	}
	began, err := cl.Init(ctx, "busy", "new")
	if err != nil {
		t.Fatal(err)
	}
	if began.Incarnation < before.GetInstance().GetIncarnation()+1_000_000_000 {
		t.Errorf("the new instance has the incarnation %d, and a restored one has %d", began.Incarnation, before.GetInstance().GetIncarnation())
	}
	second, err := backup.CreateWith(ctx, cl, backup.Dir(t.TempDir()), backup.CreateOptions{Progress: silent})
	if err != nil || second.Instances != m.Instances+1 {
		t.Errorf("the second backup has %d instances, the first %d: %v", second.Instances, m.Instances, err)
	}
	// The timeouts count from the restore.
	for report, err := range cl.Watch(ctx, client.WatchOptions{Oldest: true, Kinds: []typesv1.ReportKind{typesv1.ReportKind_REPORT_KIND_TIMEOUT}}) {
		if err != nil {
			t.Fatal(err)
		}
		if at := report.GetTime().AsTime(); at.Before(restored.Add(busyTimeout)) {
			t.Errorf("%s timed out at %s, and the restore began at %s", report.GetInstance(), at, restored)
		}
		break
	}
	// The cluster is in use, so it takes no other backup.
	if _, err := backup.Restore(ctx, cl, dir, m.Name, backup.RestoreOptions{Progress: silent}); err == nil || !strings.Contains(err.Error(), "not fresh") {
		t.Errorf("a second restore: %v", err)
	}
}

// TestBackupSurvivesFailures loses a node while a backup is taken, and one while it is restored.
func TestBackupSurvivesFailures(t *testing.T) {
	long.Only(t)
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 4*Patience)
	defer cancel()
	old := Start(t, Options{Nodes: 3, Shards: 2})
	cl := old.Client()
	apply(t, cl, busy())
	for i := range 60 {
		mustInit(t, cl, "busy", fmt.Sprint("i", i), client.WithMeta(map[string]string{"text": strings.Repeat("x", 4000)}))
	}
	// losing runs f, and kills the leader of a shard once f has moved some bytes.
	losing := func(c *Cluster, f func(backup.Progress) error) {
		t.Helper()
		moved, ended := make(chan struct{}), make(chan error, 1)
		var first sync.Once
		go func() { ended <- f(func(int) { first.Do(func() { close(moved) }) }) }()
		<-moved
		c.Kill(c.Leader(0, 1))
		if err := <-ended; err != nil {
			t.Fatal(err)
		}
	}
	dir := backup.Dir(t.TempDir())
	var m *backup.Manifest
	losing(old, func(p backup.Progress) (err error) {
		m, err = backup.CreateWith(ctx, cl, dir, backup.CreateOptions{Progress: p})
		return err
	})
	if again, err := backup.Verify(ctx, dir, m.Name, silent); err != nil || again.Instances != 60 {
		t.Fatalf("the backup has %d instances, %v", m.Instances, err)
	}
	// The clock of the machine that takes backups may be ahead.
	if _, err := cl.RecordBackup(ctx, time.Now().Add(1000*time.Hour), 60, 1); err != nil {
		t.Fatal(err)
	}
	running := 0
	if old.Server(0) == nil { // it led the shard
		running = 1
	}
	leader := old.Server(old.Leader(running, 0)).Node()
	if at := leader.LastBackup(); at.IsZero() || at.After(time.Now()) {
		t.Errorf("the last backup is of %s", at)
	}
	fresh := Start(t, Options{Nodes: 3, Shards: 3})
	cl = fresh.Client()
	losing(fresh, func(p backup.Progress) error {
		_, err := backup.Restore(ctx, cl, dir, m.Name, backup.RestoreOptions{Progress: p})
		return err
	})
	for i := range 60 {
		if _, err := cl.Get(ctx, fmt.Sprint("i", i)); err != nil {
			t.Fatal(err)
		}
	}
}
