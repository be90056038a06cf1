package replay

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/testkit/tape"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// TestMake makes the recording of a release from the journals of its tests. .ci/record runs it in the source of that release. It is a
// test because only a test can ask for its coverage.
func TestMake(t *testing.T) {
	dir := os.Getenv("SPEX_TAPE_JOURNALS")
	if dir == "" {
		t.Skip("nothing to test: SPEX_TAPE_JOURNALS names no directory")
	}
	journals, err := os.ReadDir(dir)
	if err != nil || len(journals) == 0 {
		t.Fatalf("no journals: %v", err)
	}
	r := tape.Recording{Release: os.Getenv("SPEX_TAPE_RELEASE"), Level: feature.Newest}
	kinds := new(statev1.Command).ProtoReflect().Descriptor().Oneofs().ByName("kind").Fields()
	for i := range kinds.Len() {
		r.Kinds = append(r.Kinds, string(kinds.Get(i).Name()))
	}
	for _, journal := range journals {
		tapes, err := tape.ReadJournal(filepath.Join(dir, journal.Name()))
		if err != nil {
			t.Fatal(err)
		}
		r.Tapes = append(r.Tapes, choose(t, tapes, shareOf(journal.Name()))...)
	}
	file := filepath.Join(os.Getenv("SPEX_TAPE_OUT"), fmt.Sprintf("level-%d.gob.gz", r.Level))
	if err := r.Save(file); err != nil {
		t.Fatal(err)
	}
	t.Logf("%s has %d tapes", file, len(r.Tapes))
}

// manyCases matches the tests of swaps, missing steps, links, lost commits, heirs and searches. Their cases run the same code
// with different results.
var manyCases = regexp.MustCompile(`CloseSteps|Swaps|Handover|Bursts|WhatAMissingStep|NeverAccused|ShareAnEntry` +
	`|Hole|TestLostCommits$|Deferring|ALockThat`)

// longInstances matches tests whose instances grow until a replica stores them in pieces. That reaches no new code in a rehearsal,
// whose records stay in the cache.
var longInstances = regexp.MustCompile(`ARecordIsCut|OverwrittenPieces|ABusyWallet`)

// shareOf returns how much of a test's tapes is kept even if it reaches no new code, in the units of costOf.
func shareOf(test string) int {
	// These tests have many different stories. Other tests with many entries mostly repeat one.
	if strings.HasSuffix(test, "Scenarios") || strings.HasPrefix(test, "order.") {
		return 768 << 10
	}
	if manyCases.MatchString(test) || longInstances.MatchString(test) {
		return 192 << 10
	}
	return 16 << 10
}

// costOf returns the bytes of an entry, and a surcharge for the time that the hash after it takes.
func costOf(e tape.Entry) int { return len(e.Data) + 200 }

// choose keeps the share of a test, and each further tape up to its last entry that reaches new code.
func choose(t *testing.T, tapes []tape.Tape, share int) (chosen []tape.Tape) {
	// The share is spread over all subtests.
	for _, i := range rand.New(rand.NewPCG(1, 1)).Perm(len(tapes)) {
		tp := tapes[i]
		entries, keep := rehearse(t, tp)
		share -= len(tp.Start)
		for n := 0; n < len(entries) && costOf(entries[n]) <= share; n++ {
			share -= costOf(entries[n])
			keep = max(keep, n+1)
		}
		if keep > 0 {
			tp.Entries = entries[:keep]
			chosen = append(chosen, tp)
		}
	}
	return chosen
}

// rehearse returns the entries that the release itself can replay, with their outcomes. It cannot if the test has changed a limit of
// the machine, for example. Only the first needed entries reach code that no earlier tape has reached.
func rehearse(t *testing.T, tp tape.Tape) (entries []tape.Entry, needed int) {
	covered := testing.Coverage()
	m, err := Start(tp)
	if err != nil {
		t.Logf("%s: left out %d entries: %v", tp.Test, len(tp.Entries), err)
		return nil, 0
	}
	for _, e := range tp.Entries {
		e.Outcome, err = Apply(m, e)
		if err != nil {
			t.Logf("%s: left out %d entries from index %d on: %v", tp.Test, len(tp.Entries)-len(entries), e.Index, err)
			break
		}
		entries = append(entries, e)
		if now := testing.Coverage(); now > covered {
			covered, needed = now, len(entries)
		}
	}
	return entries, needed
}
