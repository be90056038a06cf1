//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
)

// TestReleasedHaltEndsWithTheUpgrade lets 7907e0d halt a shard by retiring a version whose instances are on disk. This build must
// serve every instance from the same directories, and retire the next version without a halt.
func TestReleasedHaltEndsWithTheUpgrade(t *testing.T) {
	t.Parallel()
	halting := earlierProgram(t, "7907e0d")
	s := newServers(t, 3, "--shards", "1", "--spec-versions", "1")
	stop := func() { // a node that stops takes a checkpoint
		for _, nd := range s.nodes {
			s.terminate(nd, time.Minute)
		}
	}
	apply := func(version int) {
		applyText(t, s, fmt.Sprintf("{name: parcel, model: specification, transitions: [[packed, send, sent]], transition_timeout: %dd}", version))
	}
	// retire leaves nodes that begin their search for deadlines anew, with the index of a retired version on disk.
	retire := func(version int, program string) {
		stop()
		s.startRelease(program)
		halts := s.halts()
		apply(version + 1)
		s.spex("spec", "migrate", "parcel")
		waitUntil(t, "the end of the version", 2*time.Minute, func() bool {
			r := s.startSpex("spec", "get", "parcel", "--version", fmt.Sprint(version)).wait()
			return strings.Contains(r.stderr, "there is no version") || s.halts() > halts
		})
		for _, nd := range s.nodes {
			s.kill(nd)
		}
		for _, nd := range s.nodes {
			s.start(nd)
		}
	}

	s.commands = halting
	s.startRelease(halting)
	apply(1)
	applyText(t, s, "{name: ballast, transitions: [[packed, send, sent]]}")
	// The ballast has the log cut, so a replica cannot rebuild itself. The parcels are too few for their migration to cause a checkpoint.
	const instances, parcels = 1200, 20
	c, label := s.dial(), strings.Repeat("x", 8000)
	for i := range instances {
		spec := "ballast"
		if i < parcels {
			spec = "parcel"
		}
		if _, err := c.Init(t.Context(), spec, fmt.Sprint(i), client.WithMeta(map[string]string{"label": label})); err != nil {
			t.Fatal(err)
		}
	}
	retire(1, halting)
	waitUntil(t, "two halts", 2*time.Minute, func() bool { return s.halts() >= 2 })
	stop()

	before := s.halts()
	s.commands = ""
	s.startRelease(binary)
	s.awaitAgreement(time.Minute)
	retire(2, binary)
	for _, nd := range s.nodes {
		s.awaitReady(nd, time.Minute)
	}
	s.spex("instance", "transition", "0", "send")
	s.awaitAgreement(time.Minute)
	whole := 0
	for in, err := range s.dial().List(t.Context(), client.ListFilter{}) {
		if err != nil {
			t.Fatal(err)
		}
		if in.GetMeta()["label"] == label {
			whole++
		}
	}
	if halts := s.halts() - before; whole != instances || halts > 0 {
		t.Errorf("%d of %d instances are whole, and this build has halted %d times", whole, instances, halts)
	}
}

// halts counts the halts of replicas in the logs.
func (s *servers) halts() (n int) {
	for _, nd := range s.nodes {
		log, err := os.ReadFile(filepath.Join(s.dir, nd.name+".log"))
		if err != nil {
			s.t.Fatal(err)
		}
		n += strings.Count(string(log), "group halts on this node")
	}
	return n
}
