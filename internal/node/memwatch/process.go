package memwatch

import (
	"bytes"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"strconv"
	"time"

	"github.com/spexio/spex/shard/store"
)

// Process measures the memory of this process, and tells the Go runtime how much of it the runtime may
// use. Only one goroutine may use a Process.
type Process struct {
	limit Limit
	// searched is when the limit was last found again.
	searched time.Time
	// soft is the limit that the Go runtime has, 0 if the Process leaves it alone.
	soft uint64
	pace pacer

	samples []metrics.Sample
	// collections is the number of garbage collections at the last measurement, and allocated what had been
	// allocated then.
	collections, allocated uint64
	// collected is when this Process last began a garbage collection, and took how long that lasted.
	collected time.Time
	took      time.Duration
}

// The samples that a Process reads, in this order.
var sampleNames = []string{
	"/memory/classes/total:bytes",
	"/memory/classes/heap/released:bytes",
	"/memory/classes/heap/objects:bytes",
	"/memory/classes/heap/unused:bytes",
	"/memory/classes/heap/free:bytes",
	"/gc/heap/live:bytes",
	"/gc/heap/allocs:bytes",
	"/gc/cycles/total:gc-cycles",
}

const (
	// softSlack is the part of the limit that the Go runtime leaves free, besides the memory that it does
	// not manage. It may exceed its limit a little. minSlack is the least that it leaves, since the other memory grows
	// between two measurements.
	softSlack, minSlack = 16, 32 << 20
	// staleShare is the part of the limit that is allocated before a Process collects garbage itself. Once
	// little memory is free, shortShare counts instead, to notice soon that deletions have made room.
	staleShare, shortShare = 16, 1024
	// collectPause and collectShare bound how often a Process collects garbage: for at most one part in
	// collectShare of the time.
	collectPause = 10 * time.Second
	collectShare = 50
	// arenaBytes is the memory for which the C library gets one more pool. More pools let more threads allocate at once.
	arenaBytes = 16 << 30
	// searchEvery is how often a Process looks whether its limit has changed.
	searchEvery = 5 * time.Second
)

// NewProcess returns a Process for a limit. Unless the limit comes from GOMEMLIMIT, the Process sets the
// limit of the Go runtime below it. Unless GOGC is set, it also decides how often the runtime collects garbage.
func NewProcess(limit Limit) *Process {
	p := &Process{limit: limit, samples: make([]metrics.Sample, len(sampleNames))}
	for i, name := range sampleNames {
		p.samples[i].Name = name
	}
	if limit.Bytes > 0 {
		limitArenas(1 + int(limit.Bytes/arenaBytes))
		p.pace = newPacer()
		p.steer(p.read())
	}
	return p
}

// SoftLimit returns the limit that the Go runtime has.
func (p *Process) SoftLimit() uint64 { return uint64(debug.SetMemoryLimit(-1)) }

// reading is the memory of the process at one moment, in bytes.
type reading struct {
	// outside is what the Go runtime does not manage: the memory of Pebble, of the program itself, and of other
	// processes if they share the limit.
	outside uint64
	// heap is what the runtime holds for the heap, and live the part of it that was in use at the last garbage
	// collection. rest is what the runtime needs besides the heap.
	heap, live, rest uint64
	// allocated and collections count from the start of the process.
	allocated, collections uint64
}

// Measure returns the limit, and how much of it is free. Garbage counts as free, also if it has not been
// collected.
func (p *Process) Measure() (store.Usage, error) {
	if time.Since(p.searched) >= searchEvery {
		p.limit, p.searched = p.limit.current(), time.Now()
	}
	r := p.read()
	if r.outside > p.limit.Bytes/3 { // so much only with a small limit, or if malloc keeps free pages
		trimArenas()
		r = p.read()
	}
	if p.isStale(r) {
		begin := time.Now()
		runtime.GC()
		p.collected, p.took = time.Now(), time.Since(begin)
		r = p.read()
	}
	if r.collections != p.collections {
		p.collections, p.allocated = r.collections, r.allocated
	}
	p.steer(r)
	p.pace.follow(p.limit.Bytes, r.live)
	used := r.outside + r.live + r.rest
	return store.Usage{FreeBytes: p.limit.Bytes - min(used, p.limit.Bytes), TotalBytes: p.limit.Bytes}, nil
}

// isStale reports whether a garbage collection is due to find out how much memory is in use. The runtime may
// collect garbage only when the heap has doubled. That is too late to notice that the live heap grows, or
// that deletions have made room.
func (p *Process) isStale(r reading) bool {
	if r.collections != p.collections || time.Since(p.collected) < max(collectPause, collectShare*p.took) {
		return false
	}
	half, allocated := p.limit.Bytes/2, r.allocated-p.allocated
	return r.outside+r.heap+r.rest > half && allocated > p.limit.Bytes/staleShare ||
		r.outside+r.live+r.rest > half && allocated > p.limit.Bytes/shortShare
}

// read reads the metrics of the runtime and the size of the process.
func (p *Process) read() reading {
	metrics.Read(p.samples)
	value := func(i int) uint64 {
		if p.samples[i].Value.Kind() != metrics.KindUint64 {
			return 0
		}
		return p.samples[i].Value.Uint64()
	}
	managed := value(0) - value(1)
	r := reading{heap: value(2) + value(3) + value(4), live: value(5), allocated: value(6), collections: value(7)}
	r.rest = managed - min(managed, r.heap)
	if r.collections == 0 {
		r.live = value(2)
	}
	resident, ok := p.resident()
	if ok {
		r.outside = resident - min(resident, managed)
	}
	return r
}

// resident returns the memory that counts against the limit.
func (p *Process) resident() (uint64, bool) {
	if p.limit.group != nil {
		return p.limit.group.used()
	}
	// The second number is the resident pages of the process: see proc_pid_statm(5).
	data, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		return 0, false
	}
	parts := bytes.Fields(data)
	if len(parts) < 2 {
		return 0, false
	}
	pages, err := strconv.ParseUint(string(parts[1]), 10, 64)
	return pages * uint64(os.Getpagesize()), err == nil
}

// steer sets the limit of the Go runtime, so that the runtime and what it does not manage stay below the
// limit of the process. It does so only after a change that matters, since the runtime stops all goroutines
// for it.
func (p *Process) steer(r reading) {
	if p.limit.Source == sourceGoRuntime {
		if p.soft != 0 { // the limit of the container was below GOMEMLIMIT until now
			p.soft = 0
			debug.SetMemoryLimit(int64(p.limit.Bytes))
		}
		return
	}
	limit := p.limit.Bytes
	// Of 256 MiB, the program and Pebble take half. The runtime keeps two fifths in any case, or it would only collect garbage.
	soft := limit - min(max(limit/softSlack, minSlack)+r.outside, limit/5*3)
	if change := max(soft, p.soft) - min(soft, p.soft); change <= limit/32 {
		return
	}
	p.soft = soft
	debug.SetMemoryLimit(int64(soft))
}

// String describes the limit for the log.
func (l Limit) String() string { return fmt.Sprintf("%d MiB, from %s", l.Bytes>>20, l.Source) }
