package drill

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// FaultKind is a kind of fault of a node or a service.
type FaultKind string

// The kinds of faults.
const (
	// Kill ends the process as a power failure would, and starts it again.
	Kill FaultKind = "kill"
	// Pause suspends the process for a while, at any point of its work.
	Pause FaultKind = "pause"
	// Isolate cuts the node off from the other nodes, or the service from the network.
	Isolate FaultKind = "isolate"
)

// FaultKinds returns all kinds.
func FaultKinds() []FaultKind { return []FaultKind{Kill, Pause, Isolate} }

// Fault is one fault of a node or a service. Times count from the beginning of the
// workload, as in History.
type Fault struct {
	Kind FaultKind
	// Node is the name of the node, or of the service if Service is set.
	Node    string
	Service bool
	// Leaderships is how many shards the node led just before the fault.
	Leaderships int
	Begin       time.Duration
	// End is when the fault was undone. The node may need more time to be whole.
	End time.Duration
	// Whole is when all replicas of all shards were up to date again, or when the service
	// ran again; 0 if this was not observed.
	Whole time.Duration
	// Error states why the fault could not be made or undone.
	Error string
	// Proof is what the Breaker observed of the fault; see Prover.
	Proof string
}

// Verified reports whether Spex has checked that the fault took effect: the Breaker has a proof, or the cluster has missed the node.
// Otherwise Spex knows at most that the commands for the fault succeeded.
func (f Fault) Verified() bool {
	if f.Error != "" {
		return false
	}
	return f.Proof != "" || !f.Service && f.Kind != Isolate
}

// Outage states for how long a fault kept writes from being acknowledged.
type Outage struct {
	Fault Fault
	// Worst is the longest time in which a shard acknowledged no write, and Shard is that
	// shard. The search for it begins with the last acknowledgement before the fault, and
	// ends at the beginning of the next fault or at the end of the workload. If a fault
	// has no effect, Worst is about the time between two writes of a probe.
	Worst time.Duration
	Shard uint32
	// Median is the median of these times over all shards.
	Median time.Duration
	// Open is set if the outage of some shard had not ended when the workload ended.
	Open bool
}

// Outages measures the outage of each fault, up to the next fault. It does not measure a
// shard without any acknowledged write; with probes there is no such shard.
func Outages(h *History, faults []Fault) []Outage {
	acks := map[uint32][]time.Duration{}
	for _, ops := range [][]Operation{h.Probes, h.Operations} {
		for i := range ops {
			if o := &ops[i]; o.Outcome == OK && o.Kind.writes() && o.Answer.Shard != 0 {
				acks[o.Answer.Shard] = append(acks[o.Answer.Shard], o.Return)
			}
		}
	}
	for _, list := range acks {
		slices.Sort(list)
	}
	faults = slices.Clone(faults)
	slices.SortFunc(faults, func(a, b Fault) int { return cmp.Compare(a.Begin, b.Begin) })
	var out []Outage
	for i, f := range faults {
		until := h.Duration
		if i+1 < len(faults) {
			until = faults[i+1].Begin
		}
		o := Outage{Fault: f}
		var all []time.Duration
		for shard, list := range acks {
			gap, open := LongestGap(list, f.Begin, until, h.Duration)
			all = append(all, gap)
			o.Open = o.Open || open
			if gap > o.Worst || gap == o.Worst && shard < o.Shard {
				o.Worst, o.Shard = gap, shard
			}
		}
		o.Median = Quantile(all, 0.5)
		out = append(out, o)
	}
	return out
}

// openTail is how long a shard must be silent at the end for its gap to count as open.
const openTail = time.Second

// LongestGap returns the longest time in which a shard acknowledged nothing, between the
// last acknowledgement before the window (from, until) and the end of the window. acks
// must be sorted. end, the end of the whole workload, counts as one more acknowledgement.
// open is set if the longest gap is the one after the last acknowledgement and that
// acknowledgement was more than a second before end.
func LongestGap(acks []time.Duration, from, until, end time.Duration) (gap time.Duration, open bool) {
	for i, at := range acks {
		next, last := end, i == len(acks)-1
		if !last {
			next = acks[i+1]
		}
		if next <= from || at >= until {
			continue
		}
		if g := min(next, until) - at; g > gap {
			gap, open = g, last && end-at > openTail
		}
	}
	return gap, open
}

// Quantile returns the q-th quantile (0 to 1) of the durations by the nearest rank, or
// 0 for an empty list. It does not change the list.
func Quantile(list []time.Duration, q float64) time.Duration {
	if len(list) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(list))
	rank := int(math.Ceil(q * float64(len(sorted))))
	return sorted[min(max(rank, 1), len(sorted))-1]
}

// Unavailability summarizes the outages of one kind of fault.
type Unavailability struct {
	Kind   FaultKind
	Rounds int
	Median time.Duration
	P90    time.Duration
	P99    time.Duration
	Worst  time.Duration
}

// Unavailabilities summarizes outages by kind, in the order of FaultKinds. It leaves out
// faults with an error, and faults of services, which cost no shard its leader.
func Unavailabilities(outages []Outage) []Unavailability {
	by := map[FaultKind][]time.Duration{}
	for _, o := range outages {
		if o.Fault.Error == "" && !o.Fault.Service {
			by[o.Fault.Kind] = append(by[o.Fault.Kind], o.Worst)
		}
	}
	var out []Unavailability
	for _, kind := range FaultKinds() {
		if list := by[kind]; len(list) > 0 {
			out = append(out, Unavailability{
				Kind: kind, Rounds: len(list), Median: Quantile(list, 0.5), P90: Quantile(list, 0.9), P99: Quantile(list, 0.99), Worst: Quantile(list, 1),
			})
		}
	}
	return out
}
