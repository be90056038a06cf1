package inproc

import (
	"errors"
	"fmt"
	"testing"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/storage/settings"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// TestSettingsOfARunningCluster: a changed setting reaches every replica of every shard through the
// logs. With a lower limit of versions, the cluster removes an old version of a specification
// everywhere, once neither an instance nor a tombstone uses it. The version does not return.
func TestSettingsOfARunningCluster(t *testing.T) { inBubble(t, testSettingsOfARunningCluster) }

func testSettingsOfARunningCluster(t *testing.T) {
	lab := newTimeLab()
	c := Start(t, Options{Shards: 1, Configure: lab.configure})
	cl := c.Client()
	ctx := testContext(t)
	def := pingPong("walk")
	apply(t, cl, def)
	// These request ids contain no time. A process never creates a UUIDv7 that is older than its last
	// one, and another test may have created one with a clock that is years ahead.
	mustInit(t, cl, "walk", "old", client.WithRequestID("begin"))

	window, one := settings.MinRequestWindow, uint64(1)
	resp, err := cl.ChangeSettings(ctx, client.SettingsChange{RequestWindow: &window, SpecVersions: &one})
	if err != nil || !resp.GetChanged() || resp.GetSettings().GetRequestWindow().AsDuration() != window || resp.GetSettings().GetTombstones() != settings.DefaultTombstones {
		t.Fatalf("%v, %v", resp, err)
	}
	for node := range 3 {
		got, err := c.Client(node).Settings(ctx)
		if err != nil || got.GetSettings().GetSpecVersions() != 1 || got.GetDefaults().GetSpecVersions() != settings.DefaultSpecVersions {
			t.Fatalf("node %d: %v, %v", node, got, err)
		}
		Eventually(t, "the replicas to follow the settings", func() bool {
			lab.mu.Lock()
			defer lab.mu.Unlock()
			return lab.machines[node].Follows(settings.Settings{RequestWindow: window})
		})
	}
	var e *client.Error
	tiny := uint64(3)
	if _, err := cl.ChangeSettings(ctx, client.SettingsChange{ReportRetention: &tiny}); !errors.As(err, &e) || e.Reason != typesv1.Reason_REASON_INVALID_ARGUMENT {
		t.Fatalf("a retention of 3 reports: %v", err)
	}

	for version := uint64(2); version <= 3; version++ {
		def.Transitions = append(def.Transitions, &typesv1.Transition{From: "left", Action: fmt.Sprint("to", version), To: "right"})
		apply(t, cl, def)
	}
	gone := func(version uint64) bool {
		_, _, err := cl.GetSpecification(ctx, "walk", version)
		return errors.As(err, &e) && e.Reason == typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND
	}
	Eventually(t, "the unused second version to be removed", func() bool { return gone(2) })
	if gone(1) || gone(3) {
		t.Fatal("the cluster removed a version that is in use, or the newest one")
	}
	last := step(t, cl, "old", "ping", "right", client.WithRequestID("ping"))
	if _, err := cl.Delete(ctx, "old", client.WithRequestID("delete"), client.WithIncarnation(last.GetIncarnation())); err != nil {
		t.Fatal(err)
	}
	lab.ahead.Add(int64(2 * window)) // so that the tombstone expires
	n := 0
	Eventually(t, "the first version to be removed", func() bool {
		n++
		// The time of the log advances only with new entries. The real clock is behind that time by more
		// than the request window, so these requests need ids without a time.
		mustInit(t, cl, "walk", fmt.Sprint("new", n), client.WithRequestID(fmt.Sprint("request", n)))
		return gone(1)
	})
	if _, err := cl.Init(ctx, "walk", "late", client.WithSpecVersion(1), client.WithRequestID("late")); !errors.As(err, &e) || e.Reason != typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND {
		t.Errorf("begin an instance of a removed version: %v", err)
	}
	awaitAgreement(t, c, 0)
}
