package pieces

import (
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/chunks"
)

func elementsOf(l List[int]) (all []int) {
	for _, v := range l.Backward() {
		all = append(all, *v)
	}
	slices.Reverse(all)
	return all
}

// stored cuts a list, and joins it with a copy of a store that has only its pieces.
func stored(l List[int], length int, store map[int]chunks.List[int]) List[int] {
	e, rest := l.Cut(length, 1, func(number int, piece *chunks.List[int]) {
		own := *piece
		own.Own(0)
		store[number] = own
	})
	maps.DeleteFunc(store, func(number int, _ chunks.List[int]) bool { return !e.Has(number) })
	view := maps.Clone(store)
	rest.Join(e, func(number int) chunks.List[int] { return view[number] })
	return rest
}

func TestAListIsASliceWhoseEarlierValuesStay(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		var l, earlier List[int]
		var want, wantEarlier []int
		store := map[int]chunks.List[int]{}
		for v := range 150 {
			i := rapid.IntRange(0, max(len(want)-1, 0)).Draw(rt, "index")
			switch op := rapid.IntRange(0, 7).Draw(rt, "operation"); {
			case op < 3, len(want) == 0:
				l.Append(v)
				want = append(want, v)
			case op == 3:
				l.DropFirst()
				want = want[1:]
			case op == 4:
				l.Set(i, v)
				want[i] = v
			case op == 5:
				l.Own(i)
				for ; i < len(want); i++ {
					*l.At(i), want[i] = v*i, v*i
				}
			case op == 6:
				l = stored(l, 1+i%5, store)
			default:
				earlier, wantEarlier = l, slices.Clone(want)
			}
			if !slices.Equal(elementsOf(l), want) || !slices.Equal(elementsOf(earlier), wantEarlier) {
				rt.Fatalf("got %v and %v, want %v and %v", elementsOf(l), elementsOf(earlier), want, wantEarlier)
			}
		}
	})
}
