//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/testkit/longlived"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// reporter reports steps of instances, and notes those that were acknowledged.
type reporter struct {
	prefix string
	// steps has the last acknowledged step of each instance.
	steps map[string]uint64
}

// run reports ten steps of one instance after the other until stop is closed. It notes nothing once began is closed.
func (r *reporter) run(ctx context.Context, cl *client.Client, began, stop <-chan struct{}) error {
	for n := 0; ; n++ {
		id := fmt.Sprintf("%s-%d", r.prefix, n/10)
		var seq uint64
		if n%10 == 0 {
			res, err := cl.Init(ctx, "order", id, client.WithRequestID("begin-"+id))
			if err != nil {
				return err
			}
			seq = res.GetSeq()
		} else {
			res, err := cl.Transition(ctx, id, "add", "open", client.WithRequestID(fmt.Sprintf("add-%s-%d", id, n%10)))
			if err != nil {
				return err
			}
			seq = res.GetSeq()
		}
		select {
		case <-stop:
			return nil
		case <-began:
		default:
			r.steps[id] = seq
		}
	}
}

// TestRestoreAfterTheLossOfAllData backs up three nodes under load, kills all, deletes their data, and restores the backup into
// five nodes with twice as many shards.
func TestRestoreAfterTheLossOfAllData(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	ctx := context.Background()
	const timeout = 20 * time.Second
	s := startServers(t, 3, "--shards", "4")
	cl := s.dial()
	if _, err := cl.ApplySpecification(ctx, &typesv1.Specification{
		Name: "order", FirstModel: typesv1.FirstModel_FIRST_MODEL_LEARNED, InitialState: "open", TransitionTimeout: durationpb.New(timeout),
		Transitions: []*typesv1.Transition{{From: "open", Action: "add", To: "open"}},
	}); err != nil {
		t.Fatal(err)
	}
	diaries := longlived.Begin(t, cl, longlived.Options{Name: "diary", Mark: "dear"})
	s.awaitAgreement(time.Minute)
	s.betweenPrograms = func(nd *node) { wantInPieces(t, diaries, nd.dir, longlived.Count) }
	for _, nd := range s.nodes { // so that the backup reads pieces from disk
		s.replaceProgram(nd, binary)
	}
	diaries.Step(t, cl, 40)
	began, stop := make(chan struct{}), make(chan struct{})
	var work sync.WaitGroup
	var reporters []*reporter
	for i := range 8 {
		r := &reporter{prefix: fmt.Sprint("w", i), steps: map[string]uint64{}}
		reporters = append(reporters, r)
		work.Go(func() {
			if err := r.run(ctx, cl, began, stop); err != nil {
				t.Errorf("%s: %v", r.prefix, err)
			}
		})
	}
	time.Sleep(5 * time.Second) // how much load there is before the backup
	close(began)
	target := filepath.Join(t.TempDir(), "backups")
	type backupDocument struct {
		Path      string `json:"path"`
		Instances uint64 `json:"instances"`
		Digest    string `json:"digest"`
	}
	done := s.startSpex("backup", "create", target, "--keep", "2", "-o", "json").wait()
	close(stop)
	work.Wait()
	if done.code != 0 {
		t.Fatalf("backup: %s", done.stderr)
	}
	taken := decode[backupDocument](t, done.stdout)
	for _, nd := range s.nodes {
		s.kill(nd)
		if err := os.RemoveAll(nd.dir); err != nil {
			t.Fatal(err)
		}
	}

	// A flipped bit is found without a cluster.
	if r := startSpex(t, os.Environ(), "backup", "verify", taken.Path).wait(); r.code != 0 {
		t.Fatalf("verify: %s", r.stderr)
	}
	file := filepath.Join(taken.Path, "shard-0003.snapshot")
	whole, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	damaged := append([]byte(nil), whole...)
	damaged[len(damaged)/2] ^= 1
	if err := os.WriteFile(file, damaged, 0o600); err != nil {
		t.Fatal(err)
	}
	if r := startSpex(t, os.Environ(), "backup", "verify", taken.Path).wait(); r.code == 0 || !strings.Contains(r.stderr, "shard-0003") {
		t.Fatalf("verify of a damaged backup: %d, %s%s", r.code, r.stdout, r.stderr)
	}
	if err := os.WriteFile(file, whole, 0o600); err != nil {
		t.Fatal(err)
	}

	next := startServers(t, 5, "--shards", "8")
	restoring := time.Now()
	// The first attempt is killed, and the second one completes it. Marks would change the digest, and excuse the timeouts.
	first := next.startSpex("restore", taken.Path, "--nothing-lost")
	time.Sleep(200 * time.Millisecond)
	_ = first.cmd.Process.Kill()
	first.wait()
	if r := next.startSpex("restore", taken.Path, "--nothing-lost").wait(); r.code != 0 && !strings.Contains(r.stderr, "not fresh") { // the first one was faster
		t.Fatalf("restore: %s", r.stderr)
	}
	cl = next.dial()
	checked := 0
	for _, r := range reporters {
		for id, seq := range r.steps {
			got, err := cl.Get(ctx, id)
			if err != nil {
				t.Fatalf("%s had %d acknowledged steps: %v", id, seq, err)
			}
			if has := got.GetInstance().GetSeq(); has < seq {
				t.Errorf("%s has %d steps, and %d were acknowledged before the backup", id, has, seq)
			}
			checked++
		}
		if res, err := cl.Init(ctx, "order", r.prefix+"-0", client.WithRequestID("begin-"+r.prefix+"-0")); err != nil || !res.GetDuplicate() || res.GetSeq() != 1 {
			t.Errorf("a repeated request: %v, %v", res, err)
		}
	}
	if checked < 8 {
		t.Fatalf("only %d instances were acknowledged before the backup", checked)
	}
	next.awaitAgreement(60 * time.Second)
	if r := next.startSpex("backup", "create", target, "-o", "json").wait(); r.code != 0 {
		t.Errorf("back up the restored cluster: %s", r.stderr)
	} else if again := decode[backupDocument](t, r.stdout); again.Digest != taken.Digest || again.Instances != taken.Instances {
		t.Errorf("the restored cluster has %+v, the backup %+v", again, taken)
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	timedOut := false
	for report, err := range cl.Watch(ctx, client.WatchOptions{Oldest: true, Kinds: []typesv1.ReportKind{typesv1.ReportKind_REPORT_KIND_TIMEOUT}}) {
		if err != nil {
			t.Fatal(err)
		}
		if at := report.GetTime().AsTime(); at.Before(restoring.Add(timeout)) {
			t.Errorf("%s timed out %s after the restore began", report.GetInstance(), at.Sub(restoring))
		}
		timedOut = true
		break
	}
	if !timedOut {
		t.Error("no instance has timed out")
	}
	diaries.Step(t, cl, 40)
	diaries.Check(t, cl)
	next.awaitAgreement(time.Minute)
	for _, nd := range next.nodes {
		next.terminate(nd, time.Minute)
	}
	wantInPieces(t, diaries, next.dir, longlived.Count)
}
