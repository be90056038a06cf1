package inproc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/backup"
	"github.com/spexio/spex/internal/storage/snapshot"
	"github.com/spexio/spex/internal/testkit/long"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// tills is a cluster whose instances take rounds: a step that breaks a rule, and one that is forbidden. So all that shards
// count must add up to the rounds that the instances have.
type tills struct {
	*Cluster
	t      *testing.T
	cl     *client.Client
	rounds int
}

const (
	tillCount = 24
	tillSpec  = `name: till
model: specification
transitions: [{from: open, action: add, to: open}]
data: {amount: number}
rules: [{name: small, action: add, require: data.amount < 10}]
`
)

func tillID(i int) string { return fmt.Sprint("till-", i) }

func openTills(t *testing.T, opts Options) *tills {
	c := &tills{Cluster: Start(t, opts), t: t}
	c.cl = c.Client()
	if _, err := c.cl.ApplyYAML(testContext(t), "till.yaml", []byte(tillSpec)); err != nil {
		t.Fatal(err)
	}
	for i := range tillCount {
		mustInit(t, c.cl, "till", tillID(i))
	}
	c.round()
	return c
}

func (c *tills) round() {
	var steps []*spexv1.TransitionRequest
	for i := range tillCount {
		steps = append(steps, &spexv1.TransitionRequest{Id: tillID(i), Action: "add", ToState: "open", Data: map[string]string{"amount": "50"}},
			&spexv1.TransitionRequest{Id: tillID(i), Action: "wave", ToState: "open"})
	}
	effects(c.t, c.cl, steps)
	c.rounds++
}

// checkTills checks a restored cluster, whose instances had some rounds before the backup began.
func checkTills(t *testing.T, cl *client.Client, before int) {
	t.Helper()
	var rounds uint64
	listed := 0
	for in, err := range cl.List(testContext(t), client.ListFilter{}) {
		if err != nil || in.GetSeq() < uint64(1+2*before) {
			t.Fatalf("%v, %v: it had %d rounds before the backup", in, err, before)
		}
		listed, rounds = listed+1, rounds+(in.GetSeq()-1)/2
	}
	model, err := cl.ReadModel(testContext(t), &spexv1.GetModelRequest{Spec: "till"})
	if err != nil {
		t.Fatal(err)
	}
	found, err := cl.Deviations(testContext(t), "till", 0)
	if err != nil || len(found.GetDeviations()) != 1 || len(found.GetRules()) != 1 {
		t.Fatalf("%v, %v", found, err)
	}
	add := slices.IndexFunc(model.GetTransitions(), func(t *typesv1.Transition) bool { return t.GetAction() == "add" })
	counts := []uint64{model.GetActivity()[add].GetCount(), found.GetDeviations()[0].GetCount(), found.GetRules()[0].GetCounts().GetBroken()}
	if listed != tillCount || !slices.Equal(counts, []uint64{rounds, rounds, rounds}) {
		t.Errorf("%d instances have %d rounds; the transition, the deviation and the rule are counted %d times", listed, rounds, counts)
	}
}

// disturbed is a client that calls during with the number of each read of a shard: before the read, or when it has begun.
type disturbed struct {
	*client.Client
	begun  bool
	during func(read int)
	reads  int
}

func (d *disturbed) around(shard uint32, begin func() (io.Writer, error)) func() (io.Writer, error) {
	if shard == 0 {
		return begin
	}
	if d.reads++; !d.begun {
		d.during(d.reads)
		return begin
	}
	return func() (io.Writer, error) { d.during(d.reads); return begin() }
}

func (d *disturbed) ReadState(ctx context.Context, shard uint32, begin func() (io.Writer, error)) error {
	return d.Client.ReadState(ctx, shard, d.around(shard, begin))
}

func (d *disturbed) ReadShard(ctx context.Context, shard uint32, begin func() (io.Writer, error)) error {
	return d.Client.ReadShard(ctx, shard, d.around(shard, begin))
}

// Both shards are split while the first is read: the first has given the slots of its child already, the second leads on to it.
func TestBackupAcrossSplits(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := openTills(t, Options{Nodes: 1, Shards: 2, Replicas: 1})
		backUpAndRestore(t, c, &disturbed{Client: c.cl, begun: true, during: c.splitAt(map[int]int{1: 4})}, "1:0-8191 2:8192-12287 4:12288-16383", 3, 3)
	})
}

// splitAt returns what asks for a number of shards at some reads, and lets the instances go on at each.
func (c *tills) splitAt(shards map[int]int) func(int) {
	return func(read int) {
		if n := shards[read]; n > 0 {
			c.Split(c.t, n)
		}
		c.round()
	}
}

func TestBackupsOfSplitClusters(t *testing.T) {
	long.Only(t)
	t.Run("children split before they are read", func(t *testing.T) {
		inBubble(t, func(t *testing.T) {
			c := openTills(t, Options{Nodes: 3, Shards: 1})
			backUpAndRestore(t, c, &disturbed{Client: c.cl, during: c.splitAt(map[int]int{1: 2, 2: 4})}, "1:0-8191 2:8192-12287 4:12288-16383", 1, 1)
		})
	})
	t.Run("into a cluster that was split", func(t *testing.T) {
		inBubble(t, func(t *testing.T) {
			c := openTills(t, Options{Nodes: 1, Shards: 2, Replicas: 1})
			c.splitAt(map[int]int{0: 4})(0)
			backUpAndRestore(t, c, c.cl, "1:0-4095 3:4096-8191 2:8192-12287 4:12288-16383", 2, 5)
		})
	})
	t.Run("with several shards in a file", func(t *testing.T) {
		inBubble(t, func(t *testing.T) {
			c := openTills(t, Options{Nodes: 1, Shards: 2, Replicas: 1})
			joined := joinedShards{&disturbed{Client: c.cl, during: c.splitAt(map[int]int{1: 3, 2: 6})}}
			backUpAndRestore(t, c, joined, "1:0-8191 2:8192-16383", 1, 3)
		})
	})
}

// A backup that meets a split at any stage has everything. It may wait for the child, but not for the catalog to know it.
func TestBackupAtEachStageOfASplit(t *testing.T) {
	long.Only(t)
	for _, stage := range []string{"before-propose", "applied", "cloned", "seeded", "divided", "before-finish"} {
		t.Run(stage, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				trap := newStageTrap(stage)
				c := openTills(t, Options{Nodes: 1, Shards: 1, Replicas: 1, Configure: trap.configure})
				trap.spring(t, c.cl, 2)
				want := "1:0-8191 2:8192-16383"
				switch stage {
				case "before-propose":
					want = "1:0-16383"
					fallthrough
				case "before-finish":
					defer close(trap.opened)
				default: // the shard stands still
					time.AfterFunc(time.Second, func() { close(trap.opened) })
				}
				backUpAndRestore(t, c, c.cl, want, 1, 1)
			})
		})
	}
}

// joinedShards makes a backup as some stored ones are: the file of a shard also has those that were split off it.
type joinedShards struct{ backup.Cluster }

func (j joinedShards) ReadShard(ctx context.Context, shard uint32, begin func() (io.Writer, error)) error {
	return j.ReadState(ctx, shard, begin)
}

// While a restore loads, the slots stay where its program believes them to be.
func TestNoSplitDuringARestore(t *testing.T) {
	long.Only(t)
	inBubble(t, func(t *testing.T) {
		dir, m := takeBackup(t, openTills(t, Options{Nodes: 1, Shards: 2, Replicas: 1}).cl)
		fresh := Start(t, Options{Nodes: 1, Shards: 1, Replicas: 1})
		cl, opts := fresh.Client(), backup.RestoreOptions{Progress: silent}
		if _, err := backup.Restore(t.Context(), unfinished{cl}, dir, m.Name, opts); !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		_, err := cl.SetShards(ctx, 2, false)
		<-ctx.Done()
		if shards := len(fresh.Status(0).GetShards()); err == nil || shards != 1 {
			t.Errorf("the cluster has %d shards: %v", shards, err)
		}
		if _, err := backup.Restore(t.Context(), cl, dir, m.Name, opts); err != nil {
			t.Fatal(err)
		}
		fresh.Split(t, 2)
		checkTills(t, cl, 1)
	})
}

// backUpAndRestore takes a backup, which must have files with some slots. It restores it into a cluster that began with some
// shards, and was split into more.
func backUpAndRestore(t *testing.T, c *tills, through backup.Cluster, want string, founded, shards int) {
	t.Helper()
	dir, before := backup.Dir(t.TempDir()), c.rounds
	m, err := backup.CreateWith(t.Context(), through, dir, backup.CreateOptions{Progress: silent})
	if err != nil {
		t.Fatal(err)
	}
	var files []string
	for _, f := range m.Files[:len(m.Files)-1] {
		files = append(files, fmt.Sprintf("%d:%d-%d", f.Shard, f.Slots.First, f.Slots.Last))
	}
	if got := fmt.Sprint(files); got != "["+want+"]" || m.Instances != tillCount {
		t.Errorf("the backup has %d instances in %s, want %d in %s", m.Instances, got, tillCount, want)
	}
	if _, err := backup.Verify(t.Context(), dir, m.Name, silent); err != nil {
		t.Fatal(err)
	}
	fresh := Start(t, Options{Nodes: 1, Shards: founded, Replicas: 1})
	if shards > founded {
		fresh.Split(t, shards)
	}
	if _, err := backup.Restore(t.Context(), fresh.Client(), dir, m.Name, backup.RestoreOptions{Progress: silent}); err != nil {
		t.Fatal(err)
	}
	checkTills(t, fresh.Client(), before)
}

// The backup program of a release before splits counts the shards once, and reads one after the other.
func TestReleasedBackupsGetEachInstanceOnce(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := openTills(t, Options{Nodes: 1, Shards: 1, Replicas: 1})
		c.Split(t, 2)
		counted := len(c.Status(0).GetShards())
		var ids, want []string
		for shard := 1; shard <= counted; shard++ {
			c.Split(t, 2+shard)
			var state bytes.Buffer
			if err := c.cl.ReadState(t.Context(), uint32(shard), func() (io.Writer, error) { return &state, nil }); err != nil {
				t.Fatal(err)
			}
			err := snapshot.Read(&state, func(raw []byte) error {
				return snapshot.Decode(raw, func(r *statev1.Record) error {
					if in := r.GetInstance(); in != nil {
						ids = append(ids, in.GetKey().GetId())
					}
					return nil
				})
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		for i := range tillCount {
			want = append(want, tillID(i))
		}
		if slices.Sort(ids); !slices.Equal(ids, slices.Sorted(slices.Values(want))) {
			t.Errorf("the states of %d shards have %q", counted, ids)
		}
	})
}
