package outbox

import (
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"
)

// generation is how many instances are remembered at least. It covers the rows that are read and not removed.
const generation = 2 * maxPages * pageRows

// recentInstances remembers the last rows of instances. The zero value is empty.
type recentInstances struct {
	young, old map[string]recentInstance
}

type recentInstance struct {
	// n and order are those of its latest row.
	n     int64
	order time.Time
	// page is the last page with one of its rows. At most unremoved of its rows are sent and still in the table.
	page      int64
	unremoved int
}

// note takes the page with a number, once so many pages are removed. It returns the most rows that an instance may now have on their way.
//
// It also dates no row before the last row of its instance, since a clock may go back.
func (r *recentInstances) note(page []row, number, removed int64) (busiest int) {
	if r.young == nil || len(r.young) >= generation {
		r.young, r.old = map[string]recentInstance{}, r.young
	}
	for i := range page {
		w := &page[i]
		if w.Step == nil {
			continue
		}
		in, known := r.young[w.Step.Id]
		if !known {
			in = r.old[w.Step.Id]
		}
		switch {
		case w.order.IsZero():
		case !w.order.Before(in.order):
			in.n, in.order = w.n, w.order
		case w.n > in.n: // a repaired row keeps its earlier place
			in.n, in.order = w.n, in.order.Add(time.Microsecond)
			w.order, w.Step.EventTime = in.order, timestamppb.New(in.order)
		}
		if in.page <= removed {
			in.unremoved = 0
		}
		in.page = number
		in.unremoved++
		busiest = max(busiest, in.unremoved)
		r.young[w.Step.Id] = in
	}
	return busiest
}
