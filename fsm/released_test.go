package fsm_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/tape"
	"github.com/spexio/spex/internal/testkit/tape/replay"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// maxFailedTapes keeps the output short: one change can fail hundreds of tapes.
const maxFailedTapes = 3

// During an upgrade, replicas of two releases apply the same entries. If this test fails, they would diverge: the change that made it
// fail must begin at a new feature level. A new recording does not help, since the release makes it.
// The short form plays every tenth tape of the newest release, and the gate plays all tapes of all releases.
func TestReleasedEntriesReachTheSameStates(t *testing.T) {
	files, err := filepath.Glob("testdata/released/*.gob.gz")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".gob.gz"), func(t *testing.T) {
			if filepath.Base(file) != fmt.Sprintf("level-%d.gob.gz", feature.Released) {
				long.InGate(t)
			}
			r, err := tape.Load(file)
			if err != nil {
				t.Fatal(err)
			}
			entries, failed := 0, 0
			for i, tp := range r.Tapes {
				if i%long.PickForGate(10, 1) != 0 {
					continue
				}
				entries += len(tp.Entries)
				if err := play(t, tp); err != nil {
					t.Errorf("release %s, tape %d, from its test %s: %v", r.Release, i, tp.Test, err)
					failed++
				}
				if failed == maxFailedTapes {
					t.Fatal("the remaining tapes were not played")
				}
			}
			t.Logf("release %s: %d entries on %d tapes", r.Release, entries, len(r.Tapes))
		})
	}
}

func TestTheNewestReleaseIsRecordedWithEveryKindOfCommand(t *testing.T) {
	r, err := tape.Load(fmt.Sprintf("testdata/released/level-%d.gob.gz", feature.Released))
	if err != nil {
		t.Fatalf("%v: run .ci/record with the commit of the release", err)
	}
	if r.Level != feature.Released || len(r.Kinds) == 0 {
		t.Fatalf("the recording is of level %d, and knows %d kinds of commands", r.Level, len(r.Kinds))
	}
	recorded := map[string]bool{}
	for _, tp := range r.Tapes {
		for _, e := range tp.Entries {
			for _, kind := range kindsIn(decoded(t, e)) {
				recorded[kind] = true
			}
		}
	}
	for _, kind := range r.Kinds {
		if !recorded[kind] {
			t.Errorf("release %s has no recorded command %s: add a test that uses it to those that .ci/record runs", r.Release, kind)
		}
	}
}

// play returns the first difference between this build and a tape.
func play(t *testing.T, tp tape.Tape) error {
	m, err := replay.Start(tp)
	if err != nil {
		return err
	}
	for _, e := range tp.Entries {
		outcome, err := replay.Apply(m, e)
		if err == nil && outcome != e.Outcome {
			err = fmt.Errorf("the outcome is %q, but the release had %q", outcome, e.Outcome)
		}
		if err != nil {
			entry := decoded(t, e)
			return fmt.Errorf("entry %d with %s: %w\n%.1000s", e.Index, slices.Compact(kindsIn(entry)), err, entry)
		}
	}
	return nil
}

func decoded(t *testing.T, e tape.Entry) *statev1.Entry {
	t.Helper()
	entry := &statev1.Entry{}
	if err := proto.Unmarshal(e.Data, entry); err != nil {
		t.Fatal(err)
	}
	return entry
}

func kindsIn(entry *statev1.Entry) (kinds []string) {
	for _, cmd := range entry.GetCommands() {
		m := cmd.ProtoReflect()
		if kind := m.WhichOneof(m.Descriptor().Oneofs().ByName("kind")); kind != nil {
			kinds = append(kinds, string(kind.Name()))
		}
	}
	return kinds
}

// A replica of level 10 would halt at these forms, or check a rule with for_every as one without.
func TestFormsOfRulesThatNeedLevel11(t *testing.T) {
	for rule, needs := range map[string]bool{
		"require: data.n > last.put.n":                      false,
		"require: data.n > last.n":                          true,
		"require: has(last.n)":                              true,
		"when: last.n > 0, require: data.n > 0":             true,
		"for_every: [k], require: count.put > 0":            true,
		"require: data.n * 2 > 1":                           true,
		"require: math.abs(data.n) > 1":                     true,
		"require: 'data.n > (has(data.k) ? 1 : 2)'":         true,
		"expect: lock, within: 'duration(\"1m\") * data.n'": true,
	} {
		s, err := compile.Parse("till", []byte(fsm.Till+"rules: [{name: r, action: take, "+rule+"}]"))
		if err != nil {
			t.Fatal(err)
		}
		def, err := compile.Specification(s.Proto())
		if err != nil {
			t.Fatal(err)
		}
		below, from := api.CheckFeatures(catalog.Cluster{FeatureLevel: 10}, def), api.CheckFeatures(catalog.Cluster{FeatureLevel: 11}, def)
		if refused := refusal.ReasonOf(below) == typesv1.Reason_REASON_FEATURE_LEVEL; refused != needs || from != nil {
			t.Errorf("%s: at level 10 %v, at level 11 %v", rule, below, from)
		}
	}
}
