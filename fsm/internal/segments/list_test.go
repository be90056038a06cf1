package segments

import (
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func elementsOf(l List[int]) (all []int) {
	for _, v := range l.Backward() {
		all = append(all, *v)
	}
	slices.Reverse(all)
	return all
}

// stored cuts a list, and joins it with a copy of a store that has only its segments.
func stored(l List[int], length int, store map[int]ChunkList[int]) List[int] {
	e, rest := l.Cut(length, 1, func(number int, segment *ChunkList[int]) {
		own := *segment
		own.Own(0)
		store[number] = own
	})
	maps.DeleteFunc(store, func(number int, _ ChunkList[int]) bool { return !e.Has(number) })
	view := maps.Clone(store)
	rest.Join(e, func(number int) ChunkList[int] { return view[number] })
	return rest
}

// checkReader reads a whole list through a copy from ReadWith. The copy must get each segment that it lacks from its own function, and
// must leave the list as it is, since another goroutine may use that.
func checkReader(rt *rapid.T, l List[int], store map[int]ChunkList[int], want []int) {
	held, read := l.Held(), 0
	reader := l
	reader.ReadWith(func(number int) ChunkList[int] {
		read += l.Extent().Length
		return store[number]
	})
	if got := elementsOf(reader); !slices.Equal(got, want) {
		rt.Fatalf("a reader gets %v, want %v", got, want)
	}
	if l.Held() != held || reader.Held() != held+read {
		rt.Fatalf("the list held %d elements; after a reader has read %d, the list holds %d and the reader %d", held, read, l.Held(), reader.Held())
	}
}

// beforeSegmentOf returns how many elements lie in the segments before that of the element i. It counts all segments for a recent element.
func beforeSegmentOf(e Extent, i int) int {
	n := e.Elements
	for n > i {
		n -= e.Length
	}
	return max(n, 0)
}

func TestAListIsASliceWhoseEarlierValuesStay(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		var l, earlier List[int]
		var want, wantEarlier []int
		unchanged := 0 // the elements before the first segment that was changed since the list was stored
		store := map[int]ChunkList[int]{}
		for v := range 150 {
			i := rapid.IntRange(0, max(len(want)-1, 0)).Draw(rt, "index")
			switch op := rapid.IntRange(0, 7).Draw(rt, "operation"); {
			case op < 3, len(want) == 0:
				l.Append(v)
				want = append(want, v)
			case op == 3:
				l.DropFirst()
				want = want[1:]
				unchanged = max(unchanged-1, 0)
			case op == 4:
				l.Set(i, v)
				want[i] = v
				unchanged = min(unchanged, beforeSegmentOf(l.Extent(), i))
			case op == 5:
				l.Own(i)
				unchanged = min(unchanged, beforeSegmentOf(l.Extent(), i))
				for ; i < len(want); i++ {
					*l.At(i), want[i] = v*i, v*i
				}
			case op == 6:
				l = stored(l, 1+i%5, store)
				unchanged = l.Extent().Elements
			default:
				earlier, wantEarlier = l, slices.Clone(want)
			}
			if got := l.Unchanged(); got != unchanged {
				rt.Fatalf("%d elements are unchanged, want %d", got, unchanged)
			}
			checkReader(rt, l, store, want) // before the next check reads all segments
			if !slices.Equal(elementsOf(l), want) || !slices.Equal(elementsOf(earlier), wantEarlier) {
				rt.Fatalf("got %v and %v, want %v and %v", elementsOf(l), elementsOf(earlier), want, wantEarlier)
			}
		}
	})
}
