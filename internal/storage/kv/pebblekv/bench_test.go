package pebblekv

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/sys/procstat"
)

// orderKey returns the key of the nth order, which looks random.
func orderKey(n int) []byte {
	r := rand.NewPCG(uint64(n), 7)
	return fmt.Appendf(nil, "rdefault\x00%016x%016x", r.Uint64(), r.Uint64())
}

// orders returns a checkpoint with the orders from first on: a record of 650 bytes and an index entry for each.
func orders(r *rand.Rand, first, count int) kv.Batch {
	pairs := []kv.Pair{{Key: []byte(kv.Head), Value: []byte(noise(r, 20_000))}}
	for n := first; n < first+count; n++ {
		key := orderKey(n)
		value := hex.AppendEncode([]byte(noise(r, 270)), []byte(noise(r, 70)))
		value = append(value, bytes.Repeat([]byte("fulfilment-centre-17"), 12)...)
		pairs = append(pairs, kv.Pair{Key: key, Value: value},
			kv.Pair{Key: append(binary.BigEndian.AppendUint64([]byte("iorder\x00delivered\x00"), uint64(n)*1e7), key[9:]...), Value: []byte{}})
	}
	slices.SortFunc(pairs, func(a, b kv.Pair) int { return bytes.Compare(a.Key, b.Key) })
	return kv.Batch{Pairs: pairs}
}

// BenchmarkOrders fills a store in checkpoints of 4 MB, one for each iteration, and then reads from it. Use -benchtime 170x
// for a million orders.
func BenchmarkOrders(b *testing.B) {
	const perBatch, reads = 6000, 20_000
	sh := NewShared(Options{})
	defer sh.Close()
	s, r, n := open(b, sh, b.TempDir()), rand.New(rand.NewPCG(1, 1)), 0
	began := used(b)
	orders(r, 0, 10*perBatch)
	making := (used(b) - began) / (10 * perBatch)
	began = used(b)
	for b.Loop() {
		must(b, s.Write(orders(r, n, perBatch)))
		n += perBatch
	}
	for s.db.Load().pebble.Metrics().Compact.NumInProgress > 0 {
		time.Sleep(10 * time.Millisecond)
	}
	stats := sh.Stats()
	b.ReportMetric(float64(used(b)-began)/float64(n)-float64(making), "cpu-ns/order")
	b.ReportMetric(float64(s.Bytes())/float64(n), "disk-B/order")
	b.ReportMetric(float64(stats.WrittenBytes+stats.CompactedBytes)/float64(n), "written-B/order")
	for name, first := range map[string]int{"cold": 0, "absent": n} {
		began := used(b)
		for range reads {
			must(b, s.Get([][]byte{orderKey(first + r.IntN(n))}, func(int, []byte) {}))
		}
		b.ReportMetric(float64(used(b)-began)/reads, "cpu-ns/"+name)
	}
}

func BenchmarkOpenWriteClose(b *testing.B) {
	sh, dir := share(b, nil), b.TempDir()
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		s := open(b, sh, filepath.Join(dir, fmt.Sprint(i)))
		must(b, s.Write(overlapping(i)))
		must(b, s.Close())
	}
}

// used returns the processor time of the process.
func used(b *testing.B) time.Duration {
	d, err := procstat.ProcessorTime(os.Getpid())
	if err != nil {
		b.Skip(err)
	}
	return d
}
