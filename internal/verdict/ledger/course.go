package ledger

import (
	"cmp"
	"slices"
	"time"
)

// The lengths of periods, in minutes.
const (
	hour = 60
	day  = 24 * hour
)

// Course is a histogram over time. It counts by the minute for its last two hours, by the hour for its last two days, by the day for its
// last 96 days, and by 32 days before that. So it has a few hundred periods at most. The zero value is empty, and a copy does not change
// with the original.
type Course struct {
	// past has the periods before the newest, the oldest first, and is never changed in place. now is the newest period.
	past []periodCount
	now  periodCount
}

// A periodCount is one bar of a histogram over time. The period begins at minute, counted from 1970. The count is negative for findings
// that were withdrawn here and counted on another shard.
type periodCount struct{ minute, count int64 }

func minuteOf(nanos int64) int64 { return max(nanos, 0) / int64(time.Minute) }

// periodMinutes returns the length of the period that contains a minute, in a histogram whose last minute is newest. Each length begins at
// a multiple of the next longer one, so that no period overlaps another.
func periodMinutes(minute, newest int64) int64 {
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
		*c = c.Plus(Course{now: periodCount{now, 1}})
	}
}

func (c Course) periods() []periodCount {
	if c.now.count == 0 {
		return nil
	}
	return append(slices.Clip(c.past), c.now)
}

// Plus returns the sum of two histograms. A negative count cancels the next occurrences.
func (c Course) Plus(o Course) Course {
	all := append(c.periods(), o.periods()...)
	if len(all) == 0 {
		return Course{}
	}
	slices.SortStableFunc(all, func(a, b periodCount) int { return cmp.Compare(a.minute, b.minute) })
	newest, sum := all[len(all)-1].minute, all[:0]
	for _, p := range all {
		p.minute -= p.minute % periodMinutes(p.minute, newest)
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

// End returns a time in Unix nanoseconds after which the histogram has no occurrence, or 0 if it is empty. last is such a time that the
// caller knows already, and the result is never later.
func (c Course) End(last int64) int64 {
	if c.now.count == 0 {
		return 0
	}
	return min(last, (c.now.minute+periodMinutes(c.now.minute, minuteOf(last)))*int64(time.Minute)-1)
}

// Spread returns the counts for n consecutive intervals of the length each, from start on, or nil if all are 0. A period of the histogram
// that spans several intervals counts for the first of them.
func (c Course) Spread(start time.Time, each time.Duration, n int) (counts []int64) {
	from, step := start.Unix()/60, max(int64(each/time.Minute), 1)
	add := func(p periodCount) {
		i := max(p.minute-from, 0) / step
		if p.count == 0 || p.minute+periodMinutes(p.minute, c.now.minute) <= from || i >= int64(n) {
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

// Flat returns the stored form of the histogram: pairs of a minute and a count.
func (c Course) Flat() (flat []int64) {
	for _, p := range c.periods() {
		flat = append(flat, p.minute, p.count)
	}
	return flat
}

// CourseOf decodes a histogram from the form that Flat returns.
func CourseOf(flat []int64) (c Course) {
	for i := 0; i+1 < len(flat); i += 2 {
		if c.now.count != 0 {
			c.past = append(c.past, c.now)
		}
		c.now = periodCount{flat[i], flat[i+1]}
	}
	return c
}
