package inproc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/backup"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/longlived"
	"github.com/spexio/spex/internal/wire/callctx"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// filesWith lists the files below a directory that have a text, also in the compressed or deleted entries of a table.
func filesWith(t *testing.T, dir, text string) (found []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		var data []byte
		if err == nil && !d.IsDir() && d.Name() != "reserve" {
			data, err = os.ReadFile(path)
		}
		if errors.Is(err, fs.ErrNotExist) { // the node runs
			return nil
		}
		if err == nil && filepath.Ext(path) == ".sst" {
			data, err = tableContent(data)
		}
		if bytes.Contains(data, []byte(text)) {
			found = append(found, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// tableContent returns the bytes of a table, followed by its keys and values in full.
func tableContent(table []byte) (values []byte, err error) {
	file, err := sstable.NewSimpleReadable(vfs.NewMemFile(table))
	if err != nil {
		return nil, err
	}
	opts := &pebble.Options{FS: vfs.NewMem()}
	opts.EnsureDefaults()
	r, err := sstable.NewReader(context.Background(), file, opts.MakeReaderOptions())
	if err != nil {
		return nil, err
	}
	defer r.Close()
	it, err := r.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
	if err != nil {
		return nil, err
	}
	defer it.Close()
	values = slices.Clone(table)
	for kv := it.First(); kv != nil; kv = it.Next() {
		value, _, err := kv.Value(nil)
		if err != nil {
			return nil, err
		}
		values = append(append(values, kv.K.UserKey...), value...)
	}
	return values, it.Error()
}

func erase(t *testing.T, cl *client.Client, filter client.EraseFilter, matched uint64, absent int) {
	t.Helper()
	if got, err := cl.Erase(testContext(t), filter); err != nil || got.Matched != matched || len(got.Absent) != absent || (got.Number == 0) != filter.DryRun {
		t.Fatalf("erase %+v: %+v, %v", filter, got, err)
	}
}

// awaitErased waits until all nodes but some are done.
func awaitErased(t *testing.T, cl *client.Client, but ...string) {
	t.Helper()
	Eventually(t, "the erasure", func() bool {
		time.Sleep(200 * time.Millisecond)
		st, err := cl.ErasureStatus(testContext(t), 0)
		return err == nil && st.GetDone() == (len(but) == 0) &&
			!slices.ContainsFunc(st.GetNodes(), func(n *spexv1.NodeErasure) bool { return n.GetDone() == slices.Contains(but, n.GetNodeName()) })
	})
}

// keepStepping reports steps until stop is called, which checks that the instance has them all.
func keepStepping(t *testing.T, cl *client.Client, id string) (stop func()) {
	seq := mustInit(t, cl, "busy", id).GetSeq()
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		var err error
		for ; err == nil && ctx.Err() == nil; seq++ {
			_, err = cl.Transition(t.Context(), id, "add", "open")
			time.Sleep(10 * pause)
		}
		ended <- err
	}()
	return func() {
		cancel()
		if err := <-ended; err != nil || uint64(len(history(t, cl, id))) != seq {
			t.Fatalf("%d of %d steps during the erasure are stored: %v", len(history(t, cl, id)), seq, err)
		}
	}
}

// spreadData gets a text into all that keeps the data of steps: the history, totals, a deadline, a held step, and findings of every kind.
func spreadData(t *testing.T, cl *client.Client, id, text string) {
	t.Helper()
	const card = `name: card
model: specification
on_error: {rule: accept}
cause_timeout: 10m
transitions: [[open, use, open], [open, close, closed]]
data: {user: text, amount: number}
rules:
  - {name: other-user, action: use, require: data.user != last.use.user}
  - {name: small, action: use, require: data.amount < 10}
  - {name: closed, action: use, per: [user], expect: close, within: 1s}
`
	if _, err := cl.ApplyYAML(testContext(t), "card.yaml", []byte(card)); err != nil {
		t.Fatal(err)
	}
	mustInit(t, cl, "card", id)
	for _, after := range [][]string{nil, nil, {"never"}} {
		if _, err := cl.Transition(testContext(t), id, "use", "open", client.WithData(map[string]string{"user": text, "amount": text}), client.WithAfter(after...)); err != nil {
			t.Fatal(err)
		}
	}
	Eventually(t, "findings of every kind", func() bool {
		got, err := cl.Get(testContext(t), id)
		in := got.GetInstance()
		return err == nil && len(in.GetBrokenRules()) > 0 && len(in.GetOverdueRules()) > 0 && len(in.GetUncheckedRules()) > 0
	})
}

// TestErasureLeavesNoBytes erases while a program writes, a notification waits, and a node is down.
func TestErasureLeavesNoBytes(t *testing.T) { inBubble(t, testErasureLeavesNoBytes) }

func testErasureLeavesNoBytes(t *testing.T) {
	long.Only(t)
	const secret = "zelda" // identifiers, metadata and data have it
	hook, log := receiver{status: http.StatusServiceUnavailable}, newRecorder()
	c := Start(t, Options{Shards: 2, Configure: func(node int, cfg *server.Config) {
		hook.configure(node, cfg)
		log.configure(node, cfg)
	}})
	cl := c.Client(0, 1)
	sealedPingPong(t, cl, "walk")
	apply(t, cl, busy())
	time.Sleep(5 * time.Second) // the sender begins with what happens from now on
	deviate := func(id string) {
		mustInit(t, cl, "walk", id, client.WithMeta(map[string]string{"mail": id + "@example.org"}))
		step(t, cl, id, "hop", "right")
		time.Sleep(time.Second)
	}
	deviate("zelda-1")
	erase(t, cl, client.EraseFilter{IDs: []string{"nobody"}}, 0, 1) // for the snapshots
	awaitErased(t, cl)
	deviate("zelda-2")
	c.MustStop(1) // for the tables
	c.Relaunch(1)
	c.AwaitReady(1)
	awaitErased(t, cl)
	deviate("zelda-3")
	spreadData(t, cl, "card", secret)
	time.Sleep(11 * time.Second) // for the note of the sender
	for _, kind := range []string{".log", ".sst", "log.db", "state.bin"} {
		if files := filesWith(t, c.dirs[1], secret); !slices.ContainsFunc(files, func(f string) bool { return strings.HasSuffix(f, kind) }) {
			t.Fatalf("before the erasure, no file %s has the data: %v", kind, files)
		}
	}
	if files := filesWith(t, c.dirs[1], secret); !slices.ContainsFunc(files, inStoreOfInstances) {
		t.Fatalf("before the erasure, no table of instances has the data: %v", files)
	}
	if dir, _ := takeBackup(t, cl); len(filesWith(t, string(dir), secret)) < 2 {
		t.Fatal("before the erasure, a backup does not have the data")
	}

	c.MustStop(2)
	logged := len(log.text())
	stop := keepStepping(t, cl, "other")
	if got, err := cl.DeleteMatching(testContext(t), client.DeleteFilter{Where: `id == "zelda-1"`}); err != nil || got.Deleted != 1 {
		t.Fatal(got, err)
	}
	const where = `has(meta.mail) && meta.mail.startsWith("zelda")`
	erase(t, cl, client.EraseFilter{Where: where, DryRun: true}, 2, 0)
	erase(t, cl, client.EraseFilter{Where: where}, 2, 0)
	erase(t, cl, client.EraseFilter{IDs: []string{"zelda-1", "card"}}, 1, 1)
	awaitErased(t, cl, "n2")
	stop()
	wantNone := func(dirs ...string) {
		t.Helper()
		for _, dir := range dirs {
			if files := filesWith(t, dir, secret); files != nil {
				t.Fatalf("after the erasure, these files have the data: %v", files)
			}
		}
	}
	wantNone(c.dirs[:2]...)
	if filesWith(t, c.dirs[2], secret) == nil {
		t.Fatal("the node that is down does not have the data")
	}
	hook.answer(0)
	c.Relaunch(2)
	awaitErased(t, cl)
	wantNone(c.dirs[2])

	Eventually(t, "the message that waited", func() bool { return len(hook.received()) > 0 })
	awaitAgreement(t, c, 0)
	saved, _ := takeBackup(t, cl)
	for node := range c.dirs {
		c.MustStop(node)
	}
	wantNone(append(c.dirs, string(saved))...)
	if log.has("failed to get log") {
		t.Errorf("the cut logs cause errors: %v", log.level("ERROR"))
	}
	if text := log.text()[logged:] + fmt.Sprint(hook.received()); strings.Contains(text, secret) || !strings.Contains(text, "instances erased") {
		t.Errorf("the log and the messages since the deletion:\n%s", text)
	}
}

func inStoreOfInstances(path string) bool {
	return filepath.Ext(path) == ".sst" && strings.Contains(filepath.ToSlash(path), "/state/")
}

// After a split, both halves have the tables with all instances. The metadata of a deleted instance goes too, unasked.
func TestErasureAfterSplit(t *testing.T) {
	long.InGate(t)
	inBubble(t, func(t *testing.T) {
		c := Start(t, Options{Nodes: 1, Replicas: 1, Shards: 1})
		cl := c.Client()
		apply(t, cl, pingPong("walk"))
		var ids []string
		for i := range 8 {
			ids = append(ids, fmt.Sprint("zelda-", i))
			mustInit(t, cl, "walk", ids[i])
			mustInit(t, cl, "walk", fmt.Sprint("kept-", i))
		}
		mustInit(t, cl, "walk", "deleted", client.WithMeta(map[string]string{"name": "zelda"}))
		erased := longlived.Begin(t, cl, longlived.Options{Name: "zelda-diary", Mark: "zelda"})
		kept := longlived.Begin(t, cl, longlived.Options{Name: "kept-diary", Mark: "dear"})
		c.Split(t, 2)
		wantInTables(t, c, "zelda-note-0-50.")
		if files := filesWith(t, c.dirs[0], "zelda-0"); len(slices.DeleteFunc(files, func(f string) bool { return !inStoreOfInstances(f) })) < 2 {
			t.Fatalf("before the erasure, not both halves have the data: %v", files)
		}
		if _, err := cl.Delete(testContext(t), "deleted"); err != nil {
			t.Fatal(err)
		}
		erase(t, cl, client.EraseFilter{IDs: slices.Concat(ids, erased.IDs())}, uint64(len(ids)+longlived.Count), 0)
		awaitErased(t, cl)
		if files := filesWith(t, c.dirs[0], "zelda"); files != nil {
			t.Errorf("after the erasure, these files have the data: %v", files)
		}
		for i := range ids {
			step(t, cl, fmt.Sprint("kept-", i), "ping", "right")
		}
		restartWithPieces(t, c, kept, longlived.Count)
		kept.Check(t, cl)
	})
}

// wantInTables checks that the tables of instances of the first node have each text.
func wantInTables(t *testing.T, c *Cluster, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if files := filesWith(t, c.dirs[0], text); !slices.ContainsFunc(files, inStoreOfInstances) {
			t.Fatalf("no table of instances has %q, only %v", text, files)
		}
	}
}

// restartWithPieces has the first node take a checkpoint, and checks how many instances of a set have pieces then.
func restartWithPieces(t *testing.T, c *Cluster, set *longlived.Set, want int) {
	t.Helper()
	c.MustStop(0)
	if got := set.InPieces(t, c.dirs[0]); got != want {
		t.Fatalf("%d of the instances %v have pieces, want %d", got, set.IDs(), want)
	}
	c.Relaunch(0)
	c.AwaitReady(0)
}

// Long instances follow others of the same identifiers, with no checkpoint in between, so their pieces overwrite the earlier ones.
func TestErasureOfLongInstances(t *testing.T) {
	long.InGate(t)
	more := long.Pick(1, 800) // below 1 MiB, pieces share a table with their heads, and are rewritten for that reason alone
	for name, test := range map[string]struct {
		// mark is that of the later instances.
		mark   string
		erased bool
		gone   []string
	}{
		"both are erased":        {mark: "zelda-later", erased: true, gone: []string{"zelda", "journal"}},
		"the later ones live on": {mark: "dear", gone: []string{"zelda-note"}},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				c := Start(t, Options{Nodes: 1, Replicas: 1, Shards: 1})
				cl := c.Client()
				earlier := longlived.Begin(t, cl, longlived.Options{Name: "journal", Mark: "zelda", Heavy: true})
				earlier.Step(t, cl, more)
				restartWithPieces(t, c, earlier, longlived.Count)
				for _, id := range earlier.IDs() {
					if _, err := cl.Delete(testContext(t), id); err != nil {
						t.Fatal(err)
					}
				}
				later := longlived.Begin(t, cl, longlived.Options{Name: "journal", Mark: test.mark, Heavy: true})
				later.Step(t, cl, more)
				restartWithPieces(t, c, later, longlived.Count)
				if test.erased {
					later.Step(t, cl, 40) // which trims step more+60 of instance 1
					restartWithPieces(t, c, later, longlived.Count)
					later.Step(t, cl, 20) // for pieces that are not written yet
				}
				for _, mark := range []string{"zelda", test.mark} {
					wantInTables(t, c, mark+"-note-0-2.", fmt.Sprint(mark, "-note-1-", more+60, "."), mark+"-request-0-2.")
				}

				if test.erased {
					erase(t, cl, client.EraseFilter{IDs: later.IDs()}, longlived.Count, 0)
				} else {
					erase(t, cl, client.EraseFilter{IDs: []string{"nobody"}}, 0, 1)
				}
				awaitErased(t, cl)
				for _, text := range test.gone {
					if files := filesWith(t, c.dirs[0], text); files != nil {
						t.Errorf("after the erasure, these files have %q: %v", text, files)
					}
				}
				if !test.erased {
					later.Check(t, cl)
				}
			})
		})
	}
}

// An expression cannot select an instance that is gone, and reaches its values all the same.
func TestErasureByMetadataReachesEndedInstances(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const voucher = `name: voucher
model: specification
on_error: {rule: accept}
transitions: [[issued, redeem, redeemed]]
prune_timeout: 5s
prunable_states: terminal
data: {holder: text}
rules: [{name: by-holder, action: redeem, require: data.holder == meta.holder}]
`
		hook := receiver{status: http.StatusServiceUnavailable}
		c := Start(t, Options{Nodes: 1, Replicas: 1, Shards: 2, Configure: hook.configure})
		cl := c.Client()
		if _, err := cl.ApplyYAML(testContext(t), "voucher.yaml", []byte(voucher)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second) // the sender begins with what happens from now on
		mustInit(t, cl, "voucher", "v-1", client.WithMeta(map[string]string{"holder": "zelda"}))
		if _, err := cl.Transition(testContext(t), "v-1", "redeem", "redeemed", client.WithData(map[string]string{"holder": "zelda's brother"})); err != nil {
			t.Fatal(err)
		}
		time.Sleep(11 * time.Second) // for the prune, and the note of the sender
		deviations := func() string {
			list, err := cl.Deviations(testContext(t), "voucher", 0)
			if err != nil {
				t.Fatal(err)
			}
			return list.String()
		}
		if _, err := cl.Get(testContext(t), "v-1"); !errors.Is(err, client.ErrInstanceNotFound) || !strings.Contains(deviations(), "zelda") {
			t.Fatalf("before the erasure: %v, %s", err, deviations())
		}

		erase(t, cl, client.EraseFilter{Where: `has(meta.holder) && meta.holder == "zelda"`}, 0, 0)
		awaitErased(t, cl)
		if got := deviations(); strings.Contains(got, "zelda") || !strings.Contains(got, "v-1") {
			t.Errorf("the deviations must name the instance, without its values: %s", got)
		}
		hook.answer(0)
		Eventually(t, "the message that waited", func() bool { return len(hook.received()) > 0 })
		saved, _ := takeBackup(t, cl)
		if files := append(filesWith(t, c.dirs[0], "zelda"), filesWith(t, string(saved), "zelda")...); files != nil || strings.Contains(fmt.Sprint(hook.received()), "zelda") {
			t.Errorf("after the erasure, the value is in %v, and the messages are %v", files, hook.received())
		}
	})
}

// TestErasureAfterRestore erases several pages from a cluster whose deviations are on other shards than their instances.
func TestErasureAfterRestore(t *testing.T) {
	long.Only(t)
	inBubble(t, func(t *testing.T) {
		cl := Start(t, Options{Nodes: 1, Replicas: 1, Shards: 1}).Client()
		sealedPingPong(t, cl, "walk")
		var ids []string
		for i := range 2 * (spec.MaxErased + 1) {
			ids = append(ids, fmt.Sprint("zelda-", i))
			if mustInit(t, cl, "walk", ids[i]); i < 10 {
				step(t, cl, ids[i], fmt.Sprint("hop", i), "right")
			}
		}
		dir, m := takeBackup(t, cl)
		c := Start(t, Options{Nodes: 1, Replicas: 1, Shards: 3})
		cl = c.Client()
		if _, err := backup.Restore(testContext(t), cl, dir, m.Name, backup.RestoreOptions{Progress: silent}); err != nil || filesWith(t, c.dirs[0], "zelda") == nil {
			t.Fatalf("the data is not restored: %v", err)
		}
		erase(t, cl, client.EraseFilter{IDs: ids[:spec.MaxErased+1]}, spec.MaxErased+1, 0)
		erase(t, cl, client.EraseFilter{Where: `id.startsWith("zelda")`}, spec.MaxErased+1, 0)
		c.MustStop(0)
		if filesWith(t, c.dirs[0], "zelda") == nil {
			t.Fatal("the node did not stop before it had cleaned its files")
		}
		c.Relaunch(0)
		awaitErased(t, cl)
		if files := filesWith(t, c.dirs[0], "zelda"); files != nil {
			t.Errorf("after the erasure, these files have the data: %v", files)
		}
	})
}

func TestErasureIsRefused(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := Start(t, Options{Nodes: 1, Replicas: 1, Shards: 1})
		cl := c.Client()
		for _, filter := range []client.EraseFilter{{}, {IDs: []string{""}}, {IDs: []string{"a"}, Where: "true"}, {Where: "("}} {
			_, err := cl.Erase(testContext(t), filter)
			wantReason(t, err, typesv1.Reason_REASON_INVALID_ARGUMENT)
		}
		_, err := cl.ErasureStatus(testContext(t), 7)
		wantReason(t, err, typesv1.Reason_REASON_INVALID_ARGUMENT)
		many := &spexv1.EraseInstancesRequest{Ids: slices.Repeat([]string{"a"}, spec.MaxErased+1)}
		if _, err := spexv1.NewErasureServiceClient(dialNode(t, c, 0)).EraseInstances(testContext(t), many); errorDetail(err).GetReason() != typesv1.Reason_REASON_LIMIT_EXCEEDED {
			t.Errorf("too many identifiers: %v", err)
		}
		limited := callctx.WithLimits(testContext(t), callctx.Limits{"shop": {"order"}})
		if _, err := c.Server(0).Node().EraseInstances(limited, &spexv1.EraseInstancesRequest{Namespace: "shop", Where: "true"}); err == nil || !strings.Contains(err.Error(), "owner:shop for the whole namespace") {
			t.Errorf("the owner of one specification: %v", err)
		}
		if st, err := cl.ErasureStatus(testContext(t), 0); err != nil || st.GetErasure() != 0 {
			t.Errorf("a refused erasure has begun: %v, %v", st, err)
		}
	})
}
