package machine

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/spexio/spex/internal/model"
)

// TestThrough: a set knows what it had at each version that it has not forgotten, and so does a clone.
func TestThrough(t *testing.T) {
	names := rapid.SampledFrom([]string{"", "a", "b", "c"})
	rapid.Check(t, func(rt *rapid.T) {
		s, has := NewVersionedSet(), map[model.Transition]bool{}
		var at [][]model.Transition // by version
		forgotten := 0
		for version := range rapid.IntRange(1, 20).Draw(rt, "versions") {
			changed := map[model.Transition]bool{}
			for range rapid.IntRange(0, 5).Draw(rt, "changes") {
				tr := model.Transition{From: names.Draw(rt, "from"), Action: "act", To: names.Draw(rt, "to")}
				if changed[tr] {
					continue
				}
				changed[tr] = true
				switch {
				case !has[tr]:
					if !s.Add(tr, uint64(version)) || s.Add(tr, uint64(version)) {
						rt.Fatalf("%v was not added once", tr)
					}
					has[tr] = true
				case !s.Retire(tr, uint64(version)) || s.Retire(tr, uint64(version)):
					rt.Fatalf("%v was not removed once", tr)
				default:
					delete(has, tr)
				}
			}
			var now []model.Transition
			for tr := range has {
				now = append(now, tr)
			}
			slices.SortFunc(now, model.Compare)
			at = append(at, now)
			if rapid.IntRange(0, 4).Draw(rt, "forget") == 0 {
				forgotten = version
				s.Forget(uint64(version))
			}
			for _, set := range []VersionedSet{s, s.Clone()} {
				for v := forgotten; v <= version; v++ {
					if got := set.Through(uint64(v)); !slices.Equal(got, at[v]) {
						rt.Fatalf("version %d at %d: got %v, want %v", v, version, got, at[v])
					}
				}
				for _, state := range []string{"", "a", "b", "c"} {
					leaves := slices.ContainsFunc(now, func(tr model.Transition) bool { return tr.From == state })
					reaches := slices.ContainsFunc(now, func(tr model.Transition) bool { return tr.To == state })
					if set.Leaves(state) != leaves || set.Reaches(state) != reaches {
						rt.Fatalf("state %q: leaves %t, reaches %t, want %t, %t", state, set.Leaves(state), set.Reaches(state), leaves, reaches)
					}
				}
			}
		}
	})
}
