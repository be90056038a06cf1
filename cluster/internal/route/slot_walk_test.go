package route

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/ring"
)

// formedLayout returns the layout of a new cluster.
func formedLayout(shards int) (l catalog.Layout) {
	for i := range shards {
		l.Slots = append(l.Slots, machine.Slots{First: uint32(i * ring.Slots / shards), End: uint32((i + 1) * ring.Slots / shards)})
	}
	return l
}

func splitOnce(l *catalog.Layout) {
	splits, after := fsm.PlanSplits(l.Slots, uint32(len(l.Slots)+1))
	l.Slots, l.Splits = after, append(l.Splits, splits...)
}

// walkAt returns the walk that a token stands for, or nil.
func walkAt(l catalog.Layout, token string) *Walk {
	w := &Walk{}
	if place, ok := parseWalkToken(token); !ok || !place.knownIn(l) || !w.resume(l, place) {
		return nil
	}
	return w
}

// TestAWalkMeetsEachInstanceOnce, whenever shards split between its pages.
func TestAWalkMeetsEachInstanceOnce(t *testing.T) {
	var all []string
	for c := 'A'; c <= 'z'; c++ {
		all = append(all, string(c))
	}
	rapid.Check(t, func(t *rapid.T) {
		layout := formedLayout(rapid.IntRange(1, 3).Draw(t, "shards"))
		for range rapid.IntRange(0, 2).Draw(t, "splits before") {
			splitOnce(&layout)
		}
		w, found := &Walk{}, []string{}
		w.resume(layout, walkPlace{shards: uint32(len(layout.Slots)), shard: 1})
		for token := w.Token(); token != ""; token = w.Token() {
			for len(layout.Slots) < 20 && rapid.IntRange(0, 3).Draw(t, "split") == 3 {
				splitOnce(&layout)
			}
			if w = walkAt(layout, token); w == nil {
				t.Fatalf("the token %q is refused", token)
			}
			asked, owned := w.place.pieces[0].slots, layout.Slots[w.Shard()-1]
			if owned.First != asked.First || owned.End > asked.End {
				t.Fatalf("shard %d has the slots %v, and is asked for %v", w.Shard(), owned, asked)
			}
			var children []Part
			for _, s := range layout.Splits {
				if s.GetParent() == w.Shard() {
					children = append(children, Part{s.GetChild(), machine.ChildSlots(s)})
				}
			}
			w.divide(owned, within(children, asked))
			next := slices.IndexFunc(all, func(id string) bool { return id > w.After() && owned.Has(ring.SlotOf("default", id)) })
			if next < 0 {
				w.Advance("")
				continue
			}
			found = append(found, all[next])
			w.Advance(all[next])
		}
		if slices.Sort(found); !slices.Equal(found, all) {
			t.Fatalf("found %v", found)
		}
	})
}

// TestShortTokens: they hold for all slots that the shard was formed with, and a cluster without splits makes no others.
func TestShortTokens(t *testing.T) {
	const released = "AAAAAm8tNw" // shard 2, after "o-7"
	layout := formedLayout(2)
	want := walkPiece{Part{2, layout.Slots[1]}, "o-7"}
	for range 5 {
		if w := walkAt(layout, released); w == nil || !slices.Equal(w.place.pieces, []walkPiece{want}) || w.Token() != released {
			t.Fatalf("with %d shards: %+v", len(layout.Slots), w)
		}
		splitOnce(&layout)
	}
	if w := walkAt(layout, shardToken(3, "")); w != nil {
		t.Errorf("the cluster was not formed with shard 3: %+v", w)
	}
}

// FuzzWalkToken: whatever a token holds, the walk stays within the slots of one shard of the first page.
func FuzzWalkToken(f *testing.F) {
	layout := formedLayout(2)
	splitOnce(&layout)
	piece := func(shard, first uint32) walkPiece { return walkPiece{Part{shard, machine.Slots{First: first}}, "a"} }
	for _, p := range []walkPlace{
		{2, 1, []walkPiece{piece(1, 0), piece(3, 4096)}}, {2, 1, []walkPiece{piece(3, 4096), piece(1, 0)}}, {2, 1, []walkPiece{piece(1, 9000)}},
		{1, 1, []walkPiece{piece(1, 0)}}, {9, 1, []walkPiece{piece(1, 0)}}, {3, 0, []walkPiece{piece(1, 0)}}, {3, 3, []walkPiece{piece(0, 0)}}, {3, 1, nil},
	} {
		f.Add(p.token())
		f.Add(p.token()[:len(p.token())-2])
	}
	for _, seed := range []string{"", "!", "AAAAAA", shardToken(1, "\xff"), TimeToken(fsm.Place{ID: "a"})} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, token string) {
		w := walkAt(layout, token)
		if w == nil {
			return
		}
		whole := w.shards[w.place.shard-1]
		for _, p := range w.place.pieces {
			if p.slots.First < whole.First || p.slots.First >= p.slots.End || p.slots.End > whole.End || p.Shard < 1 || p.Shard > 3 {
				t.Fatalf("%+v within %v", w.place, whole)
			}
			whole.First = p.slots.End
		}
		if again := walkAt(layout, w.Token()); again == nil || !slices.Equal(again.place.pieces, w.place.pieces) {
			t.Errorf("%+v came back as %+v", w.place, again)
		}
	})
}
