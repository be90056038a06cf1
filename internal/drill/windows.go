package drill

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// Windows assigns deviations to faults by time. The window of a fault begins with the fault, and ends with the next one.
// The methods are safe for concurrent use.
type Windows struct {
	mu sync.Mutex // guards the fields below
	// windows has one window for each fault, in the order of the faults.
	windows []*window
	outside Found
}

// window is the window of one fault.
type window struct {
	fault Fault
	found Found
}

// NewAdjoiningWindows returns Windows that leave no time between them: from the first fault on, every deviation belongs to a fault.
func NewAdjoiningWindows() *Windows { return &Windows{} }

// Tell records the beginning and the end of a fault. It can serve as Schedule.Tell.
func (w *Windows) Tell(f Fault) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.windows) == 0 || w.windows[len(w.windows)-1].fault.Begin != f.Begin {
		w.windows = append(w.windows, &window{})
	}
	w.windows[len(w.windows)-1].fault = f
}

// windowAt returns the window in which a time lies, or nil.
func (w *Windows) windowAt(at time.Duration) *window {
	for _, in := range slices.Backward(w.windows) {
		if at >= in.fault.Begin {
			return in
		}
	}
	return nil
}

// Add adds a deviation to the window in which it was recorded. If there is no such window, the deviation counts as outside.
// A missed deadline is recorded long after its cause. So it goes to the first fault that its Wait spans, or else to the window in which
// it fell due.
func (w *Windows) Add(d Deviation) {
	w.mu.Lock()
	defer w.mu.Unlock()
	in := w.windowAt(d.At)
	if in == nil {
		w.outside.add(d)
		return
	}
	first := slices.IndexFunc(w.windows, func(in *window) bool { return d.Wait.Spans(in.fault) })
	if first >= 0 {
		in = w.windows[first]
	} else if d.Wait != (Wait{}) {
		in = cmp.Or(w.windowAt(d.Wait.Due), in)
	}
	in.found.add(d)
}

// Sorted groups the deviations by the given faults, which must be in the order of their beginnings. Deviations in the window of any other
// fault go to the fault before.
func (w *Windows) Sorted(faults []Fault) *Deviations {
	w.mu.Lock()
	defer w.mu.Unlock()
	d := &Deviations{ByFault: make([]Found, len(faults)), Outside: w.outside.clone()}
	to := &d.Outside
	for _, in := range w.windows {
		i := slices.IndexFunc(faults, func(f Fault) bool { return f.Begin == in.fault.Begin })
		if i >= 0 {
			to = &d.ByFault[i]
		}
		to.addAll(in.found)
	}
	return d
}
