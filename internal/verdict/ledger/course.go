package ledger

import (
	"cmp"
	"slices"
	"time"
)

const (
	hour = 60
	day  = 24 * hour
)

// Course counts how often something happened when: by the minute for its last two hours, by the hour for its last two days, by the
// day for its last 96 days, and by 32 days before that. So it has a few hundred periods at most. A copy does not change with the original.
type Course struct {
	// past is in order, and is never changed.
	past []period
	now  period
}

// period begins at a minute since 1970. Its count is negative for findings that were withdrawn here and counted on another shard.
type period struct{ minute, count int64 }

func minuteOf(nanos int64) int64 { return max(nanos, 0) / int64(time.Minute) }

// length returns the minutes of the period that has a minute, in a course that ends at newest. Each length begins at a multiple of
// the next one, so that no period overlaps another.
func length(minute, newest int64) int64 {
	for _, l := range [...]struct{ minutes, age int64 }{{32 * day, 96 * day}, {day, 2 * day}, {hour, 2 * hour}} {
		if old := newest - l.age; minute < old-old%l.minutes {
			return l.minutes
		}
	}
	return 1
}

// Add counts one occurrence at a time in Unix nanoseconds.
func (c *Course) Add(nanos int64) {
	if now := minuteOf(nanos); c.now.count > 0 && c.now.minute == now {
		c.now.count++
	} else {
		*c = c.Plus(Course{now: period{now, 1}})
	}
}

func (c Course) periods() []period {
	if c.now.count == 0 {
		return nil
	}
	return append(slices.Clip(c.past), c.now)
}

// Plus returns the sum of two courses. A negative count cancels the next occurrences.
func (c Course) Plus(o Course) Course {
	all := append(c.periods(), o.periods()...)
	if len(all) == 0 {
		return Course{}
	}
	slices.SortStableFunc(all, func(a, b period) int { return cmp.Compare(a.minute, b.minute) })
	newest, sum := all[len(all)-1].minute, all[:0]
	for _, p := range all {
		p.minute -= p.minute % length(p.minute, newest)
		if n := len(sum) - 1; n >= 0 && (sum[n].minute == p.minute || sum[n].count < 0) {
			p.count, sum = p.count+sum[n].count, sum[:n]
		}
		if p.count != 0 {
			sum = append(sum, p)
		}
	}
	if len(sum) == 0 {
		return Course{}
	}
	return Course{sum[:len(sum)-1], sum[len(sum)-1]}
}

// End returns a time in Unix nanoseconds after which nothing happened, or 0 for an empty course. last is such a time too.
func (c Course) End(last int64) int64 {
	if c.now.count == 0 {
		return 0
	}
	return min(last, (c.now.minute+length(c.now.minute, minuteOf(last)))*int64(time.Minute)-1)
}

// LastWithin returns the start of the newest period that overlaps a span of time, or 0. All times are in Unix nanoseconds.
func (c Course) LastWithin(from, until int64) int64 {
	for _, p := range slices.Backward(c.periods()) {
		if p.minute <= minuteOf(until) && p.minute+length(p.minute, c.now.minute) > minuteOf(from) {
			return p.minute * int64(time.Minute)
		}
	}
	return 0
}

// Spread returns the counts of n periods from start on, or nil if all are 0. What is only known to be in one of several counts for
// the first of them.
func (c Course) Spread(start time.Time, each time.Duration, n int) (counts []int64) {
	from, step := start.Unix()/60, max(int64(each/time.Minute), 1)
	add := func(p period) {
		i := max(p.minute-from, 0) / step
		if p.count == 0 || p.minute+length(p.minute, c.now.minute) <= from || i >= int64(n) {
			return
		}
		if counts == nil {
			counts = make([]int64, n)
		}
		counts[i] += p.count
	}
	for _, p := range c.past {
		add(p)
	}
	add(c.now)
	return counts
}

// Flat returns the stored form: pairs of a minute and a count.
func (c Course) Flat() (flat []int64) {
	for _, p := range c.periods() {
		flat = append(flat, p.minute, p.count)
	}
	return flat
}

// CourseOf is the inverse of Flat.
func CourseOf(flat []int64) (c Course) {
	for i := 0; i+1 < len(flat); i += 2 {
		if c.now.count != 0 {
			c.past = append(c.past, c.now)
		}
		c.now = period{flat[i], flat[i+1]}
	}
	return c
}
