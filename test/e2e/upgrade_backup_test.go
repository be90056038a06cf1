//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/feature"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const rentalSpec = `name: rental
model: specification
transitions:
  - [shelved, lend, lent]
  - [lent, return, shelved]
rules:
  - {name: returned, action: lend, expect: return, within: %s}
`

// TestRollingUpgradeLeavesBackupsWorking: a scheduled job still runs the command of an earlier release, against a cluster that has
// what this command does not know. Its backups are whole.
func TestRollingUpgradeLeavesBackupsWorking(t *testing.T) {
	t.Parallel()
	released := releasedPrograms(t)
	s := startServers(t, 1, "--shards", "2", "--replicas", "1")
	fillWithLaterRecords(s)
	want := laterRecords(s)
	for _, old := range released {
		t.Run(filepath.Base(old), func(t *testing.T) {
			if !hasCommand(t, old, "backup") {
				t.Skip("nothing to test: the release has no backups")
			}
			level := checkBackupForARollback(t, old)
			target := t.TempDir()
			for range 2 {
				if r := startCommand(t, old, os.Environ(), "backup", "create", target, "--keep", "1", "--addr", s.nodes[0].client).wait(); r.code != 0 {
					t.Fatalf("the released spex backup create: %s%s", r.stdout, r.stderr)
				}
			}
			if kept, err := os.ReadDir(target); err != nil || len(kept) != 1 {
				t.Errorf("--keep 1 has left %v, %v", kept, err)
			}
			r := startCommand(t, old, os.Environ(), "backup", "verify", target).wait()
			if level == feature.Newest && r.code != 0 {
				t.Errorf("the released spex backup verify refuses a backup of its own level: %s%s", r.stdout, r.stderr)
			}
			if level < feature.Newest && (strings.Contains(r.stdout, "is whole") || !strings.Contains(r.stderr, "use a later release")) {
				t.Errorf("the released spex backup verify does not ask for an upgrade: %s%s", r.stdout, r.stderr)
			}
			fresh := startServers(t, 1, "--shards", "1", "--replicas", "1")
			fresh.spex("backup", "verify", target)
			fresh.spex("restore", target)
			if got := laterRecords(fresh); !slices.Equal(got, want) {
				t.Errorf("the restored cluster has\n%q, want\n%q", got, want)
			}
		})
	}
}

// fillWithLaterRecords gives a cluster the kinds of records that came after the first backups. It also migrates an overdue deadline
// with an event time, whose fields 5a22e39 encodes in another order.
func fillWithLaterRecords(s *servers) {
	t, c, ctx := s.t, s.dial(), s.t.Context()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(c.ApplyYAML(ctx, "rental.yaml", fmt.Appendf(nil, rentalSpec, "1s")))
	for _, id := range []string{"book", "erased"} {
		must(c.Init(ctx, "rental", id))
	}
	must(c.Erase(ctx, client.EraseFilter{IDs: []string{"erased"}}))
	must(c.Transition(ctx, "book", "lend", "lent", client.WithEventTime(time.Now())))
	var overdue []*spexv1.DeviationInfo
	for limit := time.Now().Add(time.Minute); len(overdue) == 0; wait(100 * time.Millisecond) {
		found, err := c.FindDeviations(ctx, &spexv1.ListDeviationsRequest{})
		if err != nil || time.Now().After(limit) {
			t.Fatalf("the deadline is not reported: %v", err)
		}
		overdue = found.GetList()
	}
	must(c.MarkDeviations(ctx, &spexv1.MarkDeviationsRequest{Ids: []string{overdue[0].GetId()}, State: "known", Owner: "desk", Note: "reminded"}))
	must(c.ApplyYAML(ctx, "rental.yaml", fmt.Appendf(nil, rentalSpec+"history_limit: 50\n", "1s")))
	must(c.MigrateInstances(ctx, "rental"))
	must(c.SetMemo(ctx, &spexv1.SetMemoRequest{Source: "desk", Specs: []string{"rental"}, Memo: &spexv1.Memo{Key: "db", Content: []byte("tables")}}))
	must(c.SetWatermark(ctx, &spexv1.SetWatermarkRequest{Source: "desk", Specs: []string{"rental"}}))
}

// laterRecords describes what fillWithLaterRecords has stored.
func laterRecords(s *servers) (facts []string) {
	t, c, ctx := s.t, s.dial(), s.t.Context()
	found, err := c.FindDeviations(ctx, &spexv1.ListDeviationsRequest{})
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range found.GetList() {
		facts = append(facts, fmt.Sprint("deviation ", d.GetRule(), " ", d.GetCount(), " ", d.GetState()))
	}
	for _, b := range found.GetBlindSpots() {
		if b.GetSource() != "" {
			facts = append(facts, "watermark "+b.GetSource())
		}
	}
	memos, err := c.ListMemos(ctx, "desk")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range memos {
		facts = append(facts, "memo "+string(m.GetContent()))
	}
	book, err := c.Get(ctx, "book")
	if err != nil {
		t.Fatal(err)
	}
	facts = append(facts, fmt.Sprint("book of version ", book.GetInstance().GetSpecVersion()))
	if len(facts) != 4 {
		t.Fatalf("the cluster has %q, want a deviation, a watermark, a memo and an instance", facts)
	}
	return facts
}

// checkBackupForARollback: until the upgrade is finished, the earlier release can still verify what a new server sends.
// It returns the feature level of the release.
func checkBackupForARollback(t *testing.T, old string) uint32 {
	s := newServers(t, 1, "--shards", "1", "--replicas", "1")
	s.startRelease(old, holdUpgrades)
	nd := s.nodes[0]
	s.replaceProgram(nd, binary)
	c := s.dial()
	level := s.featureLevel()
	def := &typesv1.Specification{Name: "bell", InitialState: "on", Transitions: []*typesv1.Transition{{From: "on", Action: "ring", To: "on"}}}
	if _, err := c.ApplySpecification(t.Context(), def); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Init(t.Context(), "bell", "erased"); err != nil {
		t.Fatal(err)
	}
	if level >= feature.Erasure { // it leaves a kind of record that needs a carrier
		if _, err := c.Erase(t.Context(), client.EraseFilter{IDs: []string{"erased"}}); err != nil {
			t.Fatal(err)
		}
	}
	target := t.TempDir()
	for _, args := range [][]string{{"backup", "create", target, "--addr", nd.client}, {"backup", "verify", target}} {
		if r := startCommand(t, old, os.Environ(), args...).wait(); r.code != 0 {
			t.Errorf("the released spex %s, before the upgrade is finished: %s%s", strings.Join(args[:2], " "), r.stdout, r.stderr)
		}
	}
	return level
}
