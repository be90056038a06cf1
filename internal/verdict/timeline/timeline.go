// Package timeline puts the steps of one instance in the order in which they happened. It knows the evidence about each step, and
// nothing about verdicts. State machines store its results, so a change of any result raises the feature level.
package timeline

import (
	"cmp"
	"slices"
)

// Step is the evidence about when a step happened. Times are Unix nanoseconds.
type Step struct {
	Seq uint64
	// Causes has the sequence numbers of the steps that this one follows from.
	Causes []uint64
	// Source is not 0 for a step of a source that keeps its order. That is the order of Version if Versioned is set, and else the
	// order of arrival.
	Source    uint32
	Versioned bool
	// OnlyByVersion is set if several programs tell of the source. Their steps may share a version, and their arrival proves nothing.
	OnlyByVersion bool
	Version       [2]uint64
	// Database is not 0 for a committed change, and Commit is the time of its commit.
	Database uint16
	Commit   int64
	// Time is when the step happened by the clock of its sender. NotAfter is the earlier of that and its arrival.
	Time, NotAfter int64
	// Tolerance is how far the clock of its sender may be behind the others.
	Tolerance int64
	// Doubt is how far that clock may be behind in addition, since the request of the step seemed old.
	Doubt int64
	// Misdated is set if Time cannot be true. The step then stays behind the steps with true times that arrived before it.
	Misdated bool
	// Choice departs from the order by time.
	Choice Choice
}

// Choice is a set of ways in which a step departs from the order by time.
type Choice uint8

const (
	// AsArrived keeps a step behind the steps that arrived before it, as far as the tolerance explains their later times.
	AsArrived Choice = 1 << iota
	// First and Last put a step at the beginning or at the end of its moment.
	First
	Last
	// Later puts a step at the end of its Doubt.
	Later
	// Overtaken marks a step that stands behind a step which the times put after it. Arrange disregards it.
	Overtaken

	// AgainstTimes has the choices for which the times are no evidence.
	AgainstTimes = AsArrived | Later | Overtaken
)

// Follows reports whether there is proof that a step happened after another one, whatever their times say. arrivedLater is set if
// the step arrived after the other one.
func (s *Step) Follows(o *Step, arrivedLater bool) bool {
	switch {
	case slices.Contains(s.Causes, o.Seq):
		return true
	case slices.Contains(o.Causes, s.Seq):
		return false
	case s.Source == 0, s.Source != o.Source:
		return s.Misdated && !o.Misdated && arrivedLater
	case s.Versioned && o.Versioned && s.Version != o.Version:
		return slices.Compare(s.Version[:], o.Version[:]) > 0
	}
	return arrivedLater && !s.OnlyByVersion
}

// SameMoment reports whether two steps are changes of one transaction.
func (s *Step) SameMoment(o *Step) bool {
	return s.Database != 0 && s.Database == o.Database && s.Commit == o.Commit
}

// Near reports whether the clocks may be the only reason why a step has an earlier time than another one.
func (s *Step) Near(o *Step) bool {
	oneClock := s.Database != 0 && s.Database == o.Database
	return !oneClock && o.NotAfter <= s.Time+s.Doubt+s.Tolerance
}

// doubts reports whether only the clocks put a step before another one that arrived earlier.
func (s *Step) doubts(earlier *Step) bool {
	return s.Time < earlier.Time && s.Near(earlier) && !earlier.Follows(s, false) && !s.Follows(earlier, true)
}

// staysBehind reports whether a choice keeps a step behind one that arrived earlier. A step that waits for its turn of arrival is not
// overtaken by one that is later by both orders.
func (s *Step) staysBehind(earlier *Step) bool {
	if s.Time < earlier.Time {
		return s.Choice&AsArrived != 0 && s.doubts(earlier)
	}
	return earlier.Choice&AsArrived != 0 && !earlier.Follows(s, false)
}

// Tolerated reports whether the clocks explain each pair of steps that an arrangement has the other way round than byTime. A step can
// wait for a near one that waits for a third, which is not near.
func Tolerated(steps []Step, list, byTime []int) bool {
	places := make([]int, len(steps))
	for place, i := range byTime {
		places[i] = place
	}
	for place, i := range list {
		for _, k := range list[:place] {
			swapped := places[k] > places[i] && !steps[i].SameMoment(&steps[k])
			if swapped && steps[i].Time < steps[k].Time && !steps[i].Near(&steps[k]) {
				return false
			}
		}
	}
	return true
}

// Doubtful returns the indexes of the steps for which AsArrived makes a difference. The steps are in the order of arrival.
func Doubtful(steps []Step) (list []int) {
	for i := range steps {
		for k := range i {
			if steps[i].doubts(&steps[k]) {
				list = append(list, i)
				break
			}
		}
	}
	return list
}

// Arrange returns the indexes of steps in the order in which they happened. The steps are in the order of arrival, which decides
// ties.
func Arrange(steps []Step) []int {
	steps = withLaterTimes(steps)
	list := sorted(steps)
	if list == nil {
		list = byAllEvidence(steps)
	}
	for _, moment := range Moments(steps, list) {
		slices.SortStableFunc(moment, func(a, b int) int { return steps[a].inMoment() - steps[b].inMoment() })
	}
	return list
}

// sorted is byAllEvidence for steps that have only times, or only versions of one row besides. It returns nil for other steps.
func sorted(steps []Step) []int {
	list := make([]int, len(steps))
	for i := range steps {
		s := &steps[i]
		// Many steps name the beginning as their cause, which counts only if the beginning is among them.
		causesCount := s.Seq == 1 || slices.ContainsFunc(s.Causes, func(cause uint64) bool { return cause > 1 })
		onlyVersions := s.Source == steps[0].Source && (s.Source == 0 || s.OnlyByVersion)
		if causesCount || !onlyVersions || s.Misdated || s.Choice&AsArrived != 0 {
			return nil
		}
		list[i] = i
	}
	slices.SortStableFunc(list, func(a, b int) int {
		return cmp.Or(steps[a].compareVersions(&steps[b]), cmp.Compare(steps[a].Time, steps[b].Time))
	})
	return list
}

func (s *Step) compareVersions(o *Step) int {
	if s.Source == 0 {
		return 0
	}
	return slices.Compare(s.Version[:], o.Version[:])
}

// byAllEvidence is Arrange without the choices within moments. The work is quadratic in the number of steps.
func byAllEvidence(steps []Step) []int {
	waits := func(i, k int) bool {
		s, o := &steps[i], &steps[k]
		return i != k && (s.Follows(o, i > k) || i > k && s.staysBehind(o))
	}
	const placed = -1
	waiting := make([]int, len(steps))
	for i := range steps {
		for k := range steps {
			if waits(i, k) {
				waiting[i]++
			}
		}
	}
	list := make([]int, 0, len(steps))
	for len(list) < len(steps) {
		next := -1
		for i := range steps {
			if waiting[i] == 0 && (next < 0 || steps[i].Time < steps[next].Time) {
				next = i
			}
		}
		if next < 0 { // the evidence contradicts itself
			next = slices.IndexFunc(waiting, func(n int) bool { return n != placed })
		}
		list = append(list, next)
		waiting[next] = placed
		for i := range steps {
			if waiting[i] > 0 && waits(i, next) {
				waiting[i]--
			}
		}
	}
	return list
}

// withLaterTimes returns the steps with the times that the choice Later gives them. It does not change its argument.
func withLaterTimes(steps []Step) []Step {
	later := func(s Step) bool { return s.Choice&Later != 0 }
	if !slices.ContainsFunc(steps, later) {
		return steps
	}
	steps = slices.Clone(steps)
	for i := range steps {
		if s := &steps[i]; later(*s) {
			s.Time, s.NotAfter, s.Doubt = s.Time+s.Doubt, s.NotAfter+s.Doubt, 0
		}
	}
	return steps
}

func (s *Step) inMoment() int {
	switch {
	case s.Choice&First != 0:
		return -1
	case s.Choice&Last != 0:
		return 1
	}
	return 0
}

// Moments returns the parts of an arrangement that are transactions with several steps.
func Moments(steps []Step, list []int) (moments [][]int) {
	for len(list) > 0 {
		n := 1
		for n < len(list) && steps[list[0]].SameMoment(&steps[list[n]]) {
			n++
		}
		if n > 1 {
			moments = append(moments, list[:n])
		}
		list = list[n:]
	}
	return moments
}
