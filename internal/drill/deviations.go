package drill

import (
	"slices"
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
	// Wait is the time that the instance had, if it has missed a deadline or timed out. Otherwise it is zero.
	Wait Wait
}

// Wait is the time from the step that opens a deadline or a timeout until that falls due. Both times count from the beginning of the
// workload, and may be negative.
type Wait struct{ Begin, Due time.Duration }

// Spans reports whether the wait was under way at some moment of a fault. The zero Wait spans none.
func (w Wait) Spans(f Fault) bool {
	if w == (Wait{}) || w.Due < f.Begin {
		return false
	}
	return f.End == 0 || w.Begin <= max(f.End, f.Whole)
}

// LaterFaults returns the indexes of the faults that the wait of a deviation spans, after the one under which it is listed.
func (r *Report) LaterFaults(d Deviation, under int) (later []int) {
	for i := under + 1; i < len(r.Outages); i++ {
		if d.Wait.Spans(r.Outages[i].Fault) {
			later = append(later, i)
		}
	}
	return later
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

func (f *Found) addAll(more Found) {
	f.Count += more.Count
	f.First = append(f.First, more.First...)
	f.First = f.First[:min(len(f.First), MaxDeviations)]
	for _, p := range more.Possible {
		f.addPossible(p)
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

// Count counts the deviations of the whole drill.
func (d *Deviations) Count() int {
	n := d.Outside.Count
	for _, f := range d.ByFault {
		n += f.Count
	}
	return n
}
