package reports

import (
	"fmt"
	"runtime"
	"testing"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// BenchmarkReport adds a report about a new instance, and reports the memory of one that is kept.
func BenchmarkReport(b *testing.B) {
	b.ReportAllocs()
	l := New()
	heap := func() uint64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	before, n := heap(), 0
	for b.Loop() {
		n++
		key := &statev1.Key{Namespace: "default", Id: fmt.Sprintf("0190a6b2-0000-7000-8000-%012d", n)}
		l.Add(&statev1.ReportRecord{
			Kind: kindInitialised, Spec: &statev1.SpecKey{Namespace: "default", Name: "order", Version: 1},
			Step: &statev1.StepRef{Key: key, Incarnation: uint64(n), Seq: 1}, State: "new",
		}, int64(n)<<40)
	}
	b.ReportMetric(float64(heap()-before)/float64(min(n, DefaultRetention)), "B/report")
	runtime.KeepAlive(l)
}
