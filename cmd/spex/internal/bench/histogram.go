package bench

import (
	"math/bits"
	"sync/atomic"
	"time"
)

// histogram counts durations in buckets. The width of a bucket is at most 1/64 of its values, and the
// memory does not grow with the length of a run. A histogram is safe for concurrent use.
type histogram struct {
	counts  [(64 - histogramBits + 1) << histogramBits]atomic.Int64
	longest atomic.Int64
}

// histogramBits determines the width of the buckets: the leading bit of a value and the next histogramBits
// bits choose the bucket.
const histogramBits = 6

// bucketOf returns the bucket of a value. Each value below 64 has its own bucket. Above that, the values
// from one power of two to the next share 64 buckets.
func bucketOf(v uint64) int {
	shift := max(0, bits.Len64(v)-histogramBits-1)
	return shift<<histogramBits + int(v>>shift)
}

// bucketTop returns the largest value of a bucket.
func bucketTop(bucket int) uint64 {
	shift := max(0, bucket>>histogramBits-1)
	return (uint64(bucket-shift<<histogramBits)+1)<<shift - 1
}

// add counts n requests that took d each.
func (h *histogram) add(d time.Duration, n int64) {
	if n == 0 {
		return
	}
	v := max(0, int64(d))
	h.counts[bucketOf(uint64(v))].Add(n)
	for {
		old := h.longest.Load()
		if v <= old || h.longest.CompareAndSwap(old, v) {
			return
		}
	}
}

// quantile returns the duration that a fraction q of the requests did not exceed, and 0 if there were
// no requests.
func (h *histogram) quantile(q float64) time.Duration {
	var total int64
	for i := range h.counts {
		total += h.counts[i].Load()
	}
	if total == 0 {
		return 0
	}
	rank := int64(q * float64(total))
	var seen int64
	for i := range h.counts {
		if seen += h.counts[i].Load(); seen > rank || seen == total {
			return min(time.Duration(bucketTop(i)), time.Duration(h.longest.Load()))
		}
	}
	return 0
}
