package drill

import (
	"slices"
	"sync"
	"time"
)

// Deviation is a reported behaviour of an instance that its specification does not
// allow. The instance does not belong to the workload.
type Deviation struct {
	// At is when the deviation was recorded, as the time since the beginning of the workload.
	At time.Duration
	// Namespace, Spec and Instance name the instance, Seq its step.
	Namespace, Spec, Instance string
	Seq                       uint64
	// Kind is the kind of the report, such as deviation or timeout.
	Kind string
	// ID is its id in the list of deviations; "" from a server without that list.
	ID string
	// What describes what the instance did. Why explains why that is a deviation, and may
	// be empty.
	What, Why string
	// Title is the title in the list of deviations. If it is set, a report for people shows it in place of What.
	Title string
	// Possible is set for a possible deviation: a missing step or another order of the steps could explain it.
	Possible bool
}

// Possible is a possible deviation with all its instances in a window.
type Possible struct {
	// First is the report about the first instance.
	First Deviation
	// Instances is the number of instances that got it. A late step may have cleared some of them since.
	Instances int
}

// MaxDeviations is how many deviations of each window are kept. The others are only counted.
const MaxDeviations = 100

// Found has the deviations of one window, or of the time outside all windows.
type Found struct {
	// Count is the number of deviations. First has the first ones, at most MaxDeviations.
	Count int
	First []Deviation
	// Possible has the first possible deviations, at most MaxDeviations, each with another ID. They are no part of Count.
	Possible []Possible
}

func (f Found) clone() Found {
	return Found{Count: f.Count, First: slices.Clone(f.First), Possible: slices.Clone(f.Possible)}
}

func (f *Found) addPossible(p Possible) {
	i := slices.IndexFunc(f.Possible, func(known Possible) bool {
		return known.First.ID == p.First.ID && known.First.Namespace == p.First.Namespace
	})
	if i >= 0 {
		f.Possible[i].Instances += p.Instances
	} else if len(f.Possible) < MaxDeviations {
		f.Possible = append(f.Possible, p)
	}
}

func (f *Found) add(d Deviation) {
	if d.Possible {
		f.addPossible(Possible{First: d, Instances: 1})
		return
	}
	if f.Count++; len(f.First) < MaxDeviations {
		f.First = append(f.First, d)
	}
}

// Windows assigns deviations to faults by time. The window of a fault begins with the
// fault. It ends some time after everything was whole again, or with the next fault. The
// methods are safe for concurrent use.
type Windows struct {
	after time.Duration

	mu sync.Mutex // guards the fields below
	// windows has one window for each fault, in the order of the faults.
	windows []window
	outside Found
}

// window is the window of one fault; until is 0 while its end is not known.
type window struct {
	begin, until time.Duration
	found        Found
}

// NewWindows returns Windows whose windows end the given time after everything is whole again.
func NewWindows(after time.Duration) *Windows { return &Windows{after: after} }

// Tell records the beginning and the end of a fault. It can serve as Schedule.Tell.
func (w *Windows) Tell(f Fault) {
	w.mu.Lock()
	defer w.mu.Unlock()
	last := len(w.windows) - 1
	if last < 0 || w.windows[last].begin != f.Begin {
		w.windows = append(w.windows, window{begin: f.Begin})
		last++
	}
	if f.End > 0 {
		w.windows[last].until = max(f.End, f.Whole) + w.after
	}
}

// Add adds a deviation to the window of the last fault that began before it. If there is
// no such fault, or its window has ended, the deviation counts as outside.
func (w *Windows) Add(d Deviation) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := len(w.windows) - 1; i >= 0; i-- {
		if in := &w.windows[i]; in.begin <= d.At {
			if in.until == 0 || d.At <= in.until {
				in.found.add(d)
				return
			}
			break
		}
	}
	w.outside.add(d)
}

// Deviations has the deviations of all instances that do not belong to the workload.
type Deviations struct {
	// ByFault has the deviations in the window of each fault, in the order of the faults.
	ByFault []Found
	// Outside has the deviations from all other times of the drill.
	Outside Found
	// Missing states why some deviations may be missing; "" if none is.
	Missing string
	// Checked says what was checked during the drill, in a line for each specification.
	Checked []string
}

// InFaults counts the deviations in the windows of faults; 0 if d is nil.
func (d *Deviations) InFaults() int {
	n := 0
	if d != nil {
		for _, f := range d.ByFault {
			n += f.Count
		}
	}
	return n
}

// Sorted groups the deviations by the given faults, which must be in the order of their
// beginnings. Deviations in the window of any other fault count as outside.
func (w *Windows) Sorted(faults []Fault) *Deviations {
	w.mu.Lock()
	defer w.mu.Unlock()
	d := &Deviations{ByFault: make([]Found, len(faults)), Outside: w.outside.clone()}
	for _, in := range w.windows {
		i := slices.IndexFunc(faults, func(f Fault) bool { return f.Begin == in.begin })
		if i >= 0 {
			d.ByFault[i] = in.found.clone()
			continue
		}
		d.Outside.Count += in.found.Count
		d.Outside.First = append(d.Outside.First, in.found.First...)
		for _, p := range in.found.Possible {
			d.Outside.addPossible(p)
		}
	}
	d.Outside.First = d.Outside.First[:min(len(d.Outside.First), MaxDeviations)]
	return d
}
