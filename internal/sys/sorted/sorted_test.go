package sorted

import "testing"

func TestFromAndAfter(t *testing.T) {
	const last = 2000 // enough for several nodes
	tree := New(func(a, b int) bool { return a < b })
	for i := 2; i <= last; i += 2 {
		tree.Set(i)
	}
	for pivot := 1; pivot <= last+1; pivot++ {
		from, after := pivot+pivot%2, pivot+2-pivot%2
		if got, ok := tree.From(pivot); ok != (from <= last) || ok && got != from {
			t.Fatalf("From(%d) = %d, %v", pivot, got, ok)
		}
		if got, ok := tree.After(pivot); ok != (after <= last) || ok && got != after {
			t.Fatalf("After(%d) = %d, %v", pivot, got, ok)
		}
	}
	if n := testing.AllocsPerRun(10, func() { tree.From(7); tree.After(8) }); n != 0 {
		t.Errorf("From and After allocate %v times", n)
	}
}
