package inproc

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/backup"
	"github.com/spexio/spex/internal/server"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// shortLived is a specification whose instances time out, and are pruned, after some seconds.
func shortLived() *typesv1.Specification {
	def := pingPong("brief")
	def.TransitionTimeout, def.PruneTimeout = durationpb.New(5*time.Second), durationpb.New(6*time.Second)
	def.PrunableStates = &typesv1.PrunableStates{Kind: typesv1.PrunableStates_KIND_ALL}
	return def
}

// holdDeadlines has a source of shortLived say that it has read up to now.
func holdDeadlines(t *testing.T, cl *client.Client) {
	t.Helper()
	req := &spexv1.SetWatermarkRequest{Source: "orders", Specs: []string{"brief"}, ReadUntil: timestamppb.Now()}
	if _, err := cl.SetWatermark(testContext(t), req); err != nil {
		t.Fatal(err)
	}
}

// wantHeld checks that an instance of shortLived has neither timed out nor been pruned, until the source is released.
func wantHeld(t *testing.T, cl *client.Client, id string) {
	t.Helper()
	got, err := cl.Get(testContext(t), id)
	if err != nil || got.GetInstance().GetTimedOut() {
		t.Fatalf("a deadline has passed although a watermark holds it: %v, %v", got, err)
	}
	if _, err := cl.SetWatermark(testContext(t), &spexv1.SetWatermarkRequest{Source: "orders"}); err != nil {
		t.Fatal(err)
	}
	Eventually(t, "the prune", func() bool {
		_, err := cl.Get(testContext(t), id)
		return errors.Is(err, client.ErrInstanceNotFound)
	})
}

// After a crash, the shard leads long before the catalog has applied its log, which has a watermark and a longer request window.
func TestARestartWaitsForTheCatalog(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var gates [3]gate
		var clock settableClock
		c := Start(t, Options{Nodes: 1, Shards: 1, Replicas: 1, Configure: func(node int, cfg *server.Config) {
			gateCatalogs(&gates)(node, cfg)
			cfg.Hooks.Now = clock.now
		}})
		cl := c.Client()
		time.Sleep(3 * time.Second) // the catalog takes its first snapshot
		window := 7 * oneDay
		if _, err := cl.ChangeSettings(testContext(t), client.SettingsChange{RequestWindow: &window}); err != nil {
			t.Fatal(err)
		}
		apply(t, cl, shortLived())
		holdDeadlines(t, cl)
		mustInit(t, cl, "brief", "waits")
		begin := client.WithRequestID("begin-gone")
		mustInit(t, cl, "brief", "gone", begin)
		if _, err := cl.Delete(testContext(t), "gone"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)

		c.Kill(0)
		clock.set(2 * oneDay)
		open := gates[0].close()
		defer open()
		node := c.Launch(0)
		time.Sleep(10 * time.Second)
		if node.Node().ClusterID() == "" || !node.Node().SpecDeleted(machine.SpecKey{Namespace: "default", Name: "brief"}) {
			t.Fatal("the catalog is not at its first snapshot: the test has checked nothing")
		}
		open()
		c.AwaitReady(0)
		time.Sleep(2 * time.Second)

		cl = c.Client()
		if !mustInit(t, cl, "brief", "gone", begin).GetDuplicate() {
			t.Error("a retry within the request window was applied again")
		}
		wantHeld(t, cl, "waits")
	})
}

// The leader of a shard runs all the time, but its catalog falls behind before a source announces itself.
func TestDeadlinesWaitForACatalogThatIsBehind(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var gates [3]gate
		c := Start(t, Options{Shards: 1, Configure: gateCatalogs(&gates)})
		ahead := c.Leader(0, 0)
		behind := (ahead + 1) % 3
		cl := c.Client(ahead)
		apply(t, cl, shortLived())
		leadAs(t, c, behind)
		mustInit(t, cl, "brief", "waits")
		open := gates[behind].close()
		defer open()
		holdDeadlines(t, cl)
		time.Sleep(10 * time.Second)
		if c.Leader(ahead, 1) != behind {
			t.Fatal("the node that is behind has lost the shard: the test has checked nothing")
		}
		open()
		wantHeld(t, cl, "waits")
	})
}

// Existing rows and live steps break the same rule. They are two deviations, and a restore changes neither.
func TestARestoreKeepsTheListOfDeviations(t *testing.T) {
	for _, live := range []int{0, 2} {
		t.Run(fmt.Sprint("live=", live), func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				old := singleNode(t, func(*server.Config) {})
				cl := old.Client()
				_, err := cl.ApplyYAML(testContext(t), "room.yaml", []byte(`
name: room
model: specification
transitions: [{from: open, action: book, to: open}]
on_error: {rule: accept}
rules:
  - {name: once, action: book, require: count.book == 0}
`))
				if err != nil {
					t.Fatal(err)
				}
				var rows []*spexv1.TransitionRequest
				for i := range 3 {
					past := &typesv1.Past{Actions: []string{"book"}, Steps: []*typesv1.PastStep{{Action: "book"}, {Action: "book"}}}
					rows = append(rows, &spexv1.TransitionRequest{Id: fmt.Sprint("row-", i), Spec: "room", Snapshot: true, ToState: "open", Past: past, Position: logAt(i + 1)})
				}
				effects(t, cl, rows)
				for i := range live {
					id := fmt.Sprint("live-", i)
					mustInit(t, cl, "room", id)
					step(t, cl, id, "book", "open")
					step(t, cl, id, "book", "open")
				}
				list := func(cl *client.Client) (lines []string) {
					resp, err := cl.FindDeviations(testContext(t), &spexv1.ListDeviationsRequest{OnlyList: true})
					if err != nil {
						t.Fatal(err)
					}
					for _, d := range resp.GetList() {
						lines = append(lines, fmt.Sprintf("rows=%t count=%d", d.GetExistingRows(), d.GetCount()))
					}
					return slices.Sorted(slices.Values(lines))
				}
				before := list(cl)
				if !slices.Contains(before, "rows=true count=3") {
					t.Fatalf("the existing rows have not broken the rule: %q", before)
				}
				dir, m := takeBackup(t, cl)
				old.MustStop(0)

				cl = singleNode(t, func(*server.Config) {}).Client()
				if _, err := backup.Restore(testContext(t), cl, dir, m.Name, backup.RestoreOptions{Progress: silent}); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Second)
				if after := list(cl); !slices.Equal(after, before) {
					t.Errorf("the list was %q, and is %q", before, after)
				}
			})
		})
	}
}
