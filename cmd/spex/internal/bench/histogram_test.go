package bench

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// A quantile is at most 1/64 above the exact one and never below it.
func TestHistogramQuantiles(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		values := rapid.SliceOfN(rapid.Int64Range(0, int64(time.Hour)), 1, 200).Draw(t, "values")
		q := rapid.SampledFrom([]float64{0, 0.5, 0.9, 0.99, 1}).Draw(t, "q")
		var h histogram
		for _, v := range values {
			h.add(time.Duration(v), 1)
		}
		slices.Sort(values)
		exact := values[min(int(q*float64(len(values))), len(values)-1)]
		got := int64(h.quantile(q))
		if got < exact || got > exact+exact/64+1 {
			t.Fatalf("quantile %v is %d, exact is %d", q, got, exact)
		}
	})
	var empty histogram
	if empty.quantile(0.5) != 0 {
		t.Error("an empty histogram has a quantile")
	}
	empty.add(time.Second, 0)
	if empty.quantile(0.5) != 0 {
		t.Error("zero things were counted")
	}
}

// Buckets follow each other without a gap up to the longest duration.
func TestHistogramBuckets(t *testing.T) {
	var next uint64
	for b := range len(histogram{}.counts) {
		if got := bucketOf(next); got != b {
			t.Fatalf("%d is in bucket %d, want %d", next, got, b)
		}
		top := bucketTop(b)
		if got := bucketOf(top); got != b {
			t.Fatalf("the top %d of bucket %d is in bucket %d", top, b, got)
		}
		next = top + 1
	}
	if next != 0 {
		t.Errorf("the buckets end at %d", next-1)
	}
}
