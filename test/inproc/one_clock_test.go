package inproc

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/auth"
	"github.com/spexio/spex/internal/auth/guard"
	"github.com/spexio/spex/internal/backup"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/shard"
)

const oneDay = 24 * time.Hour

// settableClock is the clock of a machine that a test can set forward and back.
type settableClock struct{ ahead atomic.Int64 }

func (c *settableClock) now() time.Time { return time.Now().Add(time.Duration(c.ahead.Load())) }

// set sets the clock, and waits until the nodes have compared their clocks.
func (c *settableClock) set(ahead time.Duration) {
	c.ahead.Store(int64(ahead))
	time.Sleep(3 * time.Second)
}

// idOfNow returns a UUIDv7 with the time of the bubble. Those of package uuid have the latest time that any test has seen.
func idOfNow() client.WriteOption {
	var f fixture
	f.now.Store(time.Now().UnixNano())
	return client.WithRequestID(f.requestID())
}

// logIsAhead reports whether a node has the alarm about the time in its log.
func logIsAhead(c *Cluster) bool {
	return slices.ContainsFunc(c.Status(0).GetNodes(), func(n *spexv1.NodeStatus) bool {
		return strings.Contains(strings.Join(n.GetAlarms(), "\n"), "--reset-time")
	})
}

// wantOlderThanADay checks how many instances a deletion by age removes.
func wantOlderThanADay(t *testing.T, cl *client.Client, want uint64) {
	t.Helper()
	for _, filter := range []client.DeleteFilter{{Where: `age > duration("24h")`}, {Where: "true", Stuck: oneDay}} {
		done, err := cl.DeleteMatching(testContext(t), filter)
		if err != nil || done.Deleted != want {
			t.Errorf("%+v deleted %d instances, want %d: %v", filter, done.Deleted, want, err)
		}
	}
}

// The clock of one node is weeks ahead from its start. Each node has that clock once, so that one of them forms the cluster.
func TestOneWrongClockAgesNothing(t *testing.T) {
	long.InGate(t)
	for wrong := range 3 {
		t.Run(fmt.Sprint("node=", wrong), func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				c := Start(t, Options{Shards: 1, Configure: func(node int, cfg *server.Config) {
					if node == wrong {
						cfg.Hooks.Now = func() time.Time { return time.Now().Add(50 * oneDay) }
					}
				}})
				cl := c.Client()
				def := pingPong("walk")
				apply(t, cl, def)
				leadAs(t, c, wrong)
				mustInit(t, cl, "walk", "young")
				if logIsAhead(c) {
					t.Fatal("one clock has set a log forward")
				}

				def.Transitions = append(def.Transitions, &typesv1.Transition{From: "left", Action: "rest", To: "right"})
				apply(t, cl, def)
				moved, err := cl.MigrateMatching(testContext(t), "walk", `age > duration("24h")`)
				if err != nil || moved.GetMoved() != 0 {
					t.Errorf("a migration of old instances: %v, %v", moved, err)
				}
				wantOlderThanADay(t, cl, 0)
				if c.Leader(0, 1) != wrong {
					t.Fatal("the node with the wrong clock has lost the shard: the test has checked nothing")
				}
			})
		})
	}
}

// A node that has just started knows its clock to be wrong only once it has compared it. Here that is not before its election.
func TestANewLeaderChecksItsClockFirst(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := singleNode(t, func(cfg *server.Config) {
			cfg.Hooks.Group = func(g *shard.Config) {
				var checked atomic.Bool
				check, now := g.BeforeLead, g.Now
				if check == nil {
					t.Errorf("group %d does not check the clock", g.ID)
					return
				}
				g.BeforeLead = func(ctx context.Context) {
					check(ctx)
					checked.Store(true)
				}
				g.Now = func() time.Time {
					if !checked.Load() {
						return now().Add(oneDay)
					}
					return now()
				}
			}
		})
		if logIsAhead(c) {
			t.Error("an entry has the time of a clock that was not checked")
		}
	})
}

// The hook sets the cluster's clock and not that of package time, so a token that expires by the machine's clock stays valid here.
func TestTokensExpireByTheClustersClock(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		root, _ := auth.NewToken([auth.RandomBytes]byte{7})
		file := filepath.Join(t.TempDir(), "admin.token")
		if err := os.WriteFile(file, []byte(root), 0o600); err != nil {
			t.Fatal(err)
		}
		var clock settableClock
		c := singleNode(t, func(cfg *server.Config) {
			cfg.Auth, cfg.Hooks.Now = server.Auth{Mode: guard.On, AdminTokens: file}, clock.now
		})
		admin := c.ClientWith(client.Options{Token: root})
		req := &spexv1.CreateTokenRequest{
			Name: "brief", Grants: []*typesv1.Grant{{Role: auth.Reader, Namespace: "*"}}, ExpiresAt: timestamppb.New(time.Now().Add(time.Hour)),
		}
		made, err := admin.CreateToken(testContext(t), req)
		if err != nil {
			t.Fatal(err)
		}
		clock.set(2 * time.Hour)
		_, err = c.ClientWith(client.Options{Token: made.GetToken()}).ListSpecifications(testContext(t))
		wantReason(t, err, typesv1.Reason_REASON_UNAUTHENTICATED)
		_, err = admin.CreateToken(testContext(t), req)
		wantReason(t, err, typesv1.Reason_REASON_INVALID_ARGUMENT)
	})
}

const parcelYAML = `
name: parcel
model: specification
transitions: [{from: new, action: pack, to: packed}, {from: packed, action: send, to: sent}]
on_error: {rule: accept}
rules:
  - {name: prompt, action: pack, expect: [send], within: 1m}
`

// missed returns how many deadlines the list of deviations has as missed.
func missed(t *testing.T, cl *client.Client) (count uint64) {
	t.Helper()
	resp, err := cl.FindDeviations(testContext(t), &spexv1.ListDeviationsRequest{OnlyList: true})
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range resp.GetList() {
		count += d.GetCount()
	}
	return count
}

// whyIncomplete returns the kind of the blind spot for which both gates of a specification fail, or "".
func whyIncomplete(t *testing.T, cl *client.Client, spec string) string {
	t.Helper()
	resp, err := cl.FindDeviations(testContext(t), &spexv1.ListDeviationsRequest{Spec: spec, OnlyList: true})
	if err != nil {
		t.Fatal(err)
	}
	kind := triage.Incomplete(resp).GetKind()
	if s := resp.GetSummary(); kind != "" && (s.GetGate() == "" || s.GetUncheckedGate() == "") {
		t.Errorf("a gate passes with the blind spot %q: %v", kind, s)
	}
	return kind
}

// Timeouts wait for the watermarks of a catalog that has lost its majority, while their shard still serves.
func TestTheListSaysThatDeadlinesWaitForTheCatalog(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := Start(t, Options{Shards: 1, Replicas: 1})
		cl := c.Client()
		apply(t, cl, shortLived())
		mustInit(t, cl, "brief", "waits")
		survivor := c.Leader(0, 1)
		cl = c.Client(survivor)
		c.Kill((survivor + 1) % 3)
		c.Kill((survivor + 2) % 3)
		time.Sleep(20 * time.Second)
		if n := missed(t, cl); n != 0 {
			t.Fatalf("%d timeouts have not waited", n)
		}
		if kind := whyIncomplete(t, cl, "brief"); kind != triage.OldCatalog {
			t.Errorf("the list has the blind spot %q", kind)
		}
	})
}

// All clocks are days ahead for one write, and are corrected. The status says so, and both ways back work.
func TestTheClocksComeBack(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var clock settableClock
		c := Start(t, Options{Nodes: 1, Shards: 1, Replicas: 1, Configure: func(_ int, cfg *server.Config) { cfg.Hooks.Now = clock.now }})
		cl := c.Client()
		if _, err := cl.ApplyYAML(testContext(t), "parcel.yaml", []byte(parcelYAML)); err != nil {
			t.Fatal(err)
		}
		kept, gone := idOfNow(), idOfNow()
		mustInit(t, cl, "parcel", "kept", kept)
		mustInit(t, cl, "parcel", "idle")
		mustInit(t, cl, "parcel", "timed")
		step(t, cl, "timed", "pack", "packed")
		holdFor := func(specs ...string) {
			t.Helper()
			if _, err := cl.SetWatermark(testContext(t), &spexv1.SetWatermarkRequest{Source: "depot", Specs: specs}); err != nil {
				t.Fatal(err)
			}
		}
		holdFor("parcel") // so that the deadline of "timed" outlasts the wrong clock
		mustInit(t, cl, "parcel", "gone", gone)
		if _, err := cl.Delete(testContext(t), "gone", idOfNow()); err != nil {
			t.Fatal(err)
		}
		clock.set(3 * oneDay)
		step(t, cl, "kept", "pack", "packed", client.WithRequestID("pack-kept"))
		if logIsAhead(c) {
			t.Error("the alarm comes while the clock agrees with the log")
		}
		clock.set(0)

		_, err := cl.Init(testContext(t), "parcel", "gone", gone)
		wantReason(t, err, typesv1.Reason_REASON_OUTCOME_UNKNOWN)
		if !logIsAhead(c) {
			t.Error("writes fail, and the status has no alarm")
		}
		wantOlderThanADay(t, cl, 0)
		holdFor()
		time.Sleep(5 * time.Second)
		if kind := whyIncomplete(t, cl, "parcel"); kind != triage.LogAhead {
			t.Errorf("no deadline passes, and the list has the blind spot %q", kind)
		}
		apply(t, cl, pingPong("timeless"))
		if kind := whyIncomplete(t, cl, "timeless"); kind != "" {
			t.Errorf("a specification without deadlines has the blind spot %q", kind)
		}
		if n := missed(t, cl); n != 0 {
			t.Errorf("%d deadlines have passed by the time of the log", n)
		}
		wantOnce := func(cl *client.Client, fresh string) {
			t.Helper()
			mustInit(t, cl, "parcel", fresh, idOfNow())
			if !mustInit(t, cl, "parcel", "kept", kept).GetDuplicate() {
				t.Error("a retry does not get its first answer")
			}
			_, err := cl.Init(testContext(t), "parcel", "gone", gone)
			wantReason(t, err, typesv1.Reason_REASON_OUTCOME_UNKNOWN)
		}

		dir, m := takeBackup(t, cl)
		window := 5 * oneDay
		if _, err := cl.ChangeSettings(testContext(t), client.SettingsChange{RequestWindow: &window}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		wantOnce(cl, "with-a-longer-window")
		c.MustStop(0)

		c = singleNode(t, func(*server.Config) {})
		cl = c.Client()
		if _, err := backup.Restore(testContext(t), cl, dir, m.Name, backup.RestoreOptions{Progress: silent, ResetTime: true, NothingLost: true}); err != nil {
			t.Fatal(err)
		}
		wantOnce(cl, "after-the-restore")
		if logIsAhead(c) {
			t.Error("the restore has carried the time into the new cluster")
		}
		if kind := whyIncomplete(t, cl, "parcel"); kind != "" {
			t.Errorf("after the restore, the list has the blind spot %q", kind)
		}
		time.Sleep(30 * time.Second)
		if n := missed(t, cl); n != 0 {
			t.Errorf("%d deadlines have passed early", n)
		}
		time.Sleep(35 * time.Second)
		if n := missed(t, cl); n != 2 {
			t.Errorf("%d deadlines have passed, want those of both packed parcels", n)
		}
	})
}
