//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TestRecoverFromOneDisk: two of three disks are lost. `spex recover` makes the third node the only
// voter, and it serves alone. It has every acknowledged step, because all replicas were up to date.
func TestRecoverFromOneDisk(t *testing.T) {
	t.Parallel()
	s := startServers(t, 3, "--shards", "4")
	cl := s.dial()
	if _, err := cl.ApplySpecification(context.Background(), &typesv1.Specification{Name: "order", FirstModel: typesv1.FirstModel_FIRST_MODEL_LEARNED, InitialState: "left",
		Transitions: []*typesv1.Transition{{From: "left", Action: "ping", To: "right"}}}); err != nil {
		t.Fatal(err)
	}
	const instances = 50
	for i := range instances {
		if _, err := cl.Init(context.Background(), "order", fmt.Sprintf("order-%d", i)); err != nil {
			t.Fatal(err)
		}
	}
	s.awaitAgreement(60 * time.Second)
	for _, nd := range s.nodes {
		s.kill(nd)
	}
	for _, nd := range s.nodes[1:] {
		if err := os.RemoveAll(nd.dir); err != nil {
			t.Fatal(err)
		}
	}
	left := s.nodes[0]
	recover := func(args ...string) result {
		return startSpex(t, os.Environ(), append([]string{"recover", "--data-dir", left.dir}, args...)...).wait()
	}
	type document struct {
		Done   bool `json:"done"`
		Groups []struct {
			ID        int    `json:"id"`
			LastIndex uint64 `json:"last_index"`
		} `json:"groups"`
	}
	for range 2 {
		r := recover("--all", "-o", "json")
		if dry := decode[document](t, r.stdout); r.code != 0 || dry.Done || len(dry.Groups) != 5 || dry.Groups[0].LastIndex == 0 {
			t.Fatalf("a dry run: %d, %s%s", r.code, r.stdout, r.stderr)
		}
	}
	if r := recover("--all", "--accept-data-loss"); r.code != 0 || !strings.Contains(r.stdout, "only voter") {
		t.Fatalf("recover: %d, %s%s", r.code, r.stdout, r.stderr)
	}
	if r := recover("--group", "1", "--accept-data-loss"); r.code == 0 || !strings.Contains(r.stderr, "nothing to recover") {
		t.Fatalf("recover the same group again: %d, %s%s", r.code, r.stdout, r.stderr)
	}
	s.start(left)
	s.awaitReady(left, 60*time.Second)
	alone, err := client.Dial(context.Background(), client.Options{Addresses: []string{left.client}, Timeout: 30 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	defer alone.Close()
	// A run of spex ingest that knows nothing of the recovery must not move positions past lost steps.
	ingested := func(recovered int64) error {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		results, err := alone.TransitionBatch(ctx, []*spexv1.TransitionRequest{{
			Id: "read", Spec: "order", Begins: true, Position: &typesv1.Position{Source: "m/f"}, Reading: &typesv1.Reading{Mapping: 1, Recovered: recovered},
		}})
		if err != nil {
			return err
		}
		return client.ResultError(results[0])
	}
	if ingested(0) == nil {
		t.Error("the step of a run from before the recovery is stored")
	}
	for limit := time.Now().Add(time.Minute); ; <-time.After(50 * time.Millisecond) {
		// The shards were recovered one after another, and each tells the catalog by itself.
		if v, err := alone.Version(context.Background()); err == nil && v.Recovered != 0 && ingested(v.Recovered) == nil {
			break
		} else if time.Now().After(limit) {
			t.Fatalf("no step of a later run is stored: %v, %v", v, err)
		}
	}
	for i := range instances {
		id := fmt.Sprintf("order-%d", i)
		if _, err := alone.Get(context.Background(), id); err != nil {
			t.Fatalf("%s is lost: %v", id, err)
		}
		if _, err := alone.Transition(context.Background(), id, "ping", "right", client.WithExpectedSeq(2)); err != nil {
			t.Fatalf("a step of %s: %v", id, err)
		}
	}
}
