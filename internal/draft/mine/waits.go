package mine

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"time"
)

const (
	// margin is how many times the longest wait a limit is. It is doubled below fewWaits, whose longest says little about the next.
	margin, fewWaits = 3, 100
	// outlierShare: one wait in so many may be left out as too long. More of them are rather a slow way that the system has.
	outlierShare = 200
	// shortestLimit is in seconds. Clocks may differ by that much.
	shortestLimit = 60
)

// Waits sums up how long instances waited for a step that came, in time or not. If a deadline counts from the time in a field, so do they.
type Waits struct{ Median, Longest time.Duration }

// String returns the waits as a sentence.
func (w Waits) String() string {
	return "The median wait was " + roughly(w.Median) + ", and the longest " + roughly(w.Longest) + "."
}

func durationOf(seconds float64) time.Duration {
	return time.Duration(min(seconds, maxLimit.Seconds()) * float64(time.Second)).Round(time.Millisecond)
}

// roughly writes a duration in one unit.
func roughly(d time.Duration) string {
	switch {
	case d < time.Second:
		return d.String()
	case d < time.Minute:
		return d.Round(time.Second / 10).String()
	}
	size, name := unitOf(d.Seconds())
	return strconv.FormatFloat(math.Round(10*d.Seconds()/size)/10, 'f', -1, 64) + name
}

// wait is the time that an instance waited for a step, in seconds. It is still waiting unless met is set.
type wait struct {
	instance int
	from     float64
	// until is when the step came, and end when the observation of the instance ended.
	until, end float64
	met        bool
	// ended is set if the instance has ended.
	ended bool
}

// limit is how long a wait may take, with the instances that are old enough to have broken it, or have given up.
type limit struct {
	seconds float64
	// usual is the median of the waits.
	usual float64
	// patience is the result of patienceOf.
	patience float64
	tally
}

// limitOf fits a limit to waits that are ordered by instance. It is margin times the longest one, apart from a few that are beyond
// the limit of all others.
func (s *sample) limitOf(waits []wait) (l limit) {
	var lengths []float64
	var met tally
	for _, w := range waits {
		if length := w.until - w.from; w.met && !math.IsNaN(length) {
			lengths = append(lengths, length)
			met.add(w.instance, true)
		}
	}
	if met.seen < MinSupport || math.IsInf(s.tick, 0) {
		return l
	}
	slices.Sort(lengths)
	factor := float64(margin)
	if len(lengths) < fewWaits {
		factor *= 2
	}
	of := func(longest float64) float64 { return roundedUp(max(shortestLimit, margin*s.tick, factor*longest)) }
	last := len(lengths) - 1 - met.seen/outlierShare
	for last+1 < len(lengths) && lengths[last+1] <= of(lengths[last]) {
		last++
	}
	if l.seconds, l.usual = of(lengths[last]), lengths[len(lengths)/2]; l.seconds > maxLimit.Seconds() {
		return limit{}
	}
	l.patience = patienceOf(max(shortestLimit, margin*s.tick, lengths[last]), waits)
	l.tally = l.brokenBy(waits)
	return l
}

// brokenBy counts the instances that are old enough to have broken a limit, and those that did. One that has given up breaks it at any age.
func (l limit) brokenBy(waits []wait) (t tally) {
	for _, w := range waits {
		isOld := w.from+l.seconds <= w.end && !math.IsNaN(w.until)
		hasGivenUp := !w.met && (w.ended || w.end-w.from > l.patience)
		if isOld || hasGivenUp {
			t.add(w.instance, w.met && w.until-w.from <= l.seconds)
		}
	}
	return t
}

const maxLimit = 100 * 365 * 24 * time.Hour

// unitOf returns the unit in which a limit is written.
func unitOf(seconds float64) (size float64, name string) {
	switch {
	case seconds >= 2*86400:
		return 86400, "d"
	case seconds >= 3600:
		return 3600, "h"
	}
	return 60, "m"
}

func roundedUp(seconds float64) float64 {
	size, _ := unitOf(seconds)
	return math.Ceil(seconds/size) * size
}

func (l limit) String() string {
	size, name := unitOf(l.seconds)
	return strconv.Itoa(int(l.seconds/size)) + name
}

// timeouts finds the states that instances leave in time.
func (s *sample) timeouts() (found []*candidate) {
	stays := map[string][]wait{}
	for n, in := range s.instances {
		state, since := in.state, in.begin
		for i, st := range in.steps {
			if st.state == state {
				continue
			}
			if i > 0 || st.time != since { // else only this step shows that the instance exists
				stays[state] = append(stays[state], wait{instance: n, from: since, until: st.time, end: in.until, met: true})
			}
			state, since = st.state, st.time
		}
		stays[state] = append(stays[state], wait{instance: n, from: since, end: in.until, ended: in.ended})
	}
	for _, state := range slices.Sorted(maps.Keys(stays)) {
		if l := s.limitOf(stays[state]); l.grade() != refuted {
			c := &candidate{form: timeoutForm, about: state, says: "An instance leaves " + plain(state) + " within " + l.String() + "."}
			c.State, c.Timeout, c.Support, c.Broken = state, time.Duration(l.seconds)*time.Second, l.seen-l.broken, l.broken
			c.old, c.patience = l.tally, l.patience
			found = append(found, c)
		}
	}
	return found
}
