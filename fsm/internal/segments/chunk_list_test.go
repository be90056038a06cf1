package segments

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func elements(l ChunkList[int]) []int {
	list := []int{}
	for i := range l.Len() {
		list = append(list, *l.At(i))
	}
	return list
}

// TestList: a list has the elements of a slice that changes in the same way, and older values of the list stay as they
// are.
func TestList(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		type value struct {
			list ChunkList[int]
			want []int
		}
		var now value
		var older []value
		next := 0
		for range rapid.IntRange(1, 30).Draw(rt, "changes") {
			older = append(older, value{now.list, slices.Clone(now.want)})
			n := rapid.SampledFrom([]int{1, 5, chunkLen, 3 * chunkLen}).Draw(rt, "elements")
			switch change := rapid.SampledFrom([]string{"append", "drop", "set"}).Draw(rt, "change"); {
			case change == "append":
				now.list.Grow(n)
				for range n {
					next++
					now.list.Append(next)
					now.want = append(now.want, next)
				}
			case change == "drop":
				for range min(n, len(now.want)) {
					now.list.DropFirst()
					now.want = now.want[1:]
				}
			case len(now.want) > 0:
				i := rapid.IntRange(0, len(now.want)-1).Draw(rt, "index")
				next++
				now.list.Set(i, next)
				now.want[i] = next
			}
			for _, v := range append(older, now) {
				if got := elements(v.list); !slices.Equal(got, v.want) {
					rt.Fatalf("got %v, want %v", got, v.want)
				}
			}
		}
		i := now.list.Len()
		for at, v := range now.list.Backward() {
			if i--; at != i || *v != now.want[i] {
				rt.Fatalf("backward: got %d at %d, want %d at %d", *v, at, now.want[i], i)
			}
		}
		if i != 0 {
			rt.Fatalf("backward: %d elements are missing", i)
		}
	})
}
