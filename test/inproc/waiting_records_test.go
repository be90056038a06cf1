package inproc

import (
	"testing"
	"time"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// announceSource has a source of the specification walk say that it is catching up.
func announceSource(t *testing.T, cl *client.Client) {
	t.Helper()
	if _, err := cl.SetWatermark(testContext(t), &spexv1.SetWatermarkRequest{Source: "walks", Specs: []string{"walk"}}); err != nil {
		t.Fatal(err)
	}
}

// sendEarlyRecord sends a record of another source, whose instance has not begun.
func sendEarlyRecord(t *testing.T, cl *client.Client) {
	t.Helper()
	reading := &typesv1.Reading{First: true, Last: true, Mapping: 1}
	t.Log(effects(t, cl, []*spexv1.TransitionRequest{{Id: "early", Spec: "walk", SkipUnknown: true, ToState: "right", Position: logAt(1), Reading: reading}}))
}

// wantEarlyRecord begins the instance of sendEarlyRecord, which must then have that record too.
func wantEarlyRecord(t *testing.T, cl *client.Client) {
	t.Helper()
	mustInit(t, cl, "walk", "early")
	got, err := cl.Get(testContext(t), "early")
	if err != nil || got.GetInstance().GetSeq() != 2 {
		t.Errorf("the record was dropped: %v, %v", got, err)
	}
}

// After a crash, the shard leads before the catalog has applied the watermark.
func TestARestartKeepsWaitingRecords(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var gates [3]gate
		c := Start(t, Options{Nodes: 1, Shards: 1, Replicas: 1, Configure: gateCatalogs(&gates)})
		cl := c.Client()
		time.Sleep(3 * time.Second) // the catalog takes its first snapshot
		apply(t, cl, pingPong("walk"))
		announceSource(t, cl)
		sendEarlyRecord(t, cl)
		time.Sleep(time.Second)
		c.Kill(0)
		open := gates[0].close()
		defer open()
		c.Launch(0)
		time.Sleep(10 * time.Second)
		open()
		c.AwaitReady(0)
		wantEarlyRecord(t, c.Client())
	})
}

func TestALeaderWithOldWatermarksSkipsNoRecord(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var gates [3]gate
		c := Start(t, Options{Shards: 1, Configure: gateCatalogs(&gates)})
		ahead := c.Leader(0, 0)
		behind := (ahead + 1) % 3
		cl := c.Client(ahead)
		apply(t, cl, pingPong("walk"))
		leadAs(t, c, behind)
		mustInit(t, cl, "walk", "other")
		open := gates[behind].close()
		defer open()
		announceSource(t, c.Client(ahead))
		sendEarlyRecord(t, cl)
		time.Sleep(5 * time.Second)
		if c.Leader(ahead, 1) != behind {
			t.Fatal("the node that is behind has lost the shard: the test has checked nothing")
		}
		open()
		wantEarlyRecord(t, cl)
	})
}
