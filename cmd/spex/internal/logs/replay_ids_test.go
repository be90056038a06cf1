package logs

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"
	"pgregory.net/rapid"
)

func TestReplayRequestIDs(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		type key struct {
			namespace, spec, instance string
			position, generation      uint64
		}
		gen := rapid.Custom(func(t *rapid.T) key {
			text := rapid.StringMatching(`[ab:]{0,3}`)
			return key{text.Draw(t, "namespace"), text.Draw(t, "spec"), text.Draw(t, "instance"), rapid.Uint64Range(0, 300).Draw(t, "position"), rapid.Uint64Range(0, 2).Draw(t, "generation")}
		})
		a, b := gen.Draw(t, "a"), gen.Draw(t, "b")
		idA := replayRequestID(a.namespace, a.spec, a.instance, a.position, a.generation)
		idB := replayRequestID(b.namespace, b.spec, b.instance, b.position, b.generation)
		if (idA == idB) != (a == b) {
			t.Fatalf("%+v has %s, %+v has %s", a, idA, b, idB)
		}
		parsed, err := uuid.Parse(idA)
		if err != nil || parsed.Version() != 8 || parsed.Variant() != uuid.RFC4122 {
			t.Fatalf("%s: version %d, variant %v, %v", idA, parsed.Version(), parsed.Variant(), err)
		}
	})
}

// The ids must not change: a log may have been replayed by an older release.
func TestReplayRequestIDsStayTheSame(t *testing.T) {
	got := []string{
		replayRequestID("default", "order", "o1", 1, 0),
		replayRequestID("default", "order", "o1", 2, 0),
		replayRequestID("default", "order", "o2", 1, 0),
	}
	file, err := os.ReadFile("testdata/request_ids.txt")
	if err != nil {
		t.Fatal(err)
	}
	if want := strings.Fields(string(file)); !slices.Equal(got, want) {
		t.Errorf("ids %v, want %v", got, want)
	}
}
