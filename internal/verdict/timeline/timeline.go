// Package timeline puts the steps of one instance in the order in which they happened. It knows the evidence about each step, and nothing
// about verdicts. State machines store its results, so a change of any result raises the feature level.
//
// An arrangement is an order of some steps, written as a list of their indexes. The rank of a step is where it stands in that list.
package timeline

import (
	"cmp"
	"slices"
)

// Step is the evidence about when a step happened. Causes are the strongest evidence, then the order within one source, then that in the
// log of a database, then the times. So a ship that names pay as its cause follows pay, even if its time is earlier. Times are Unix
// nanoseconds, and durations nanoseconds.
type Step struct {
	// Seq is the sequence number of the step, which it got when it arrived.
	Seq uint64
	// Causes has the sequence numbers of the steps that this step names as its causes.
	Causes []uint64
	// Source identifies the source of the step if that source keeps its steps in order, and is 0 otherwise. The source's order is by
	// Version if Versioned is set, and else by arrival.
	Source    uint32
	Versioned bool
	// OnlyByVersion is set if Version is a row version that several programs may report. Their steps may share a version, and the order of
	// their arrival proves nothing.
	OnlyByVersion bool
	Version       [2]uint64
	// Database identifies the database of a committed change, and is 0 for other steps. Commit is the time of the commit. If the change has
	// a Place, that tells its order and its transaction, and Commit may be too early.
	Database uint16
	Commit   int64
	Place    LogPlace
	// Time is when the step happened by the clock of its sender. NotAfter is the earlier of that and its arrival.
	Time, NotAfter int64
	// Tolerance is how far the clock of its sender may be behind the others.
	Tolerance int64
	// Uncertainty is how far the sender's clock may be behind in addition to Tolerance, since the request of the step seemed old.
	Uncertainty int64
	// Misdated is set if Time cannot be true. The step then stays behind the steps with true times that arrived before it.
	Misdated bool
	// Choice says how the step is to depart from the order by time.
	Choice Choice
}

// Choice is a set of flags by which the judge moves a step away from the rank that its time gives it. The judge stores them with the step.
type Choice uint8

const (
	// AsArrived keeps a step behind the steps that arrived before it, as far as the tolerance explains their later times.
	AsArrived Choice = 1 << iota
	// First and Last put a step at the beginning or at the end of its transaction.
	First
	Last
	// Later treats a step as if it had happened as late as its Uncertainty allows.
	Later
	// Overtaken flags a step that stands behind a step which the times put after it. Arrange disregards the flag.
	Overtaken

	// AgainstTimes has the choices for which the times are no evidence.
	AgainstTimes = AsArrived | Later | Overtaken
)

// Follows reports whether there is proof that s happened after o, whatever their times say. arrivedLater is set if s arrived after o.
func (s *Step) Follows(o *Step, arrivedLater bool) bool {
	switch {
	case slices.Contains(s.Causes, o.Seq):
		return true
	case slices.Contains(o.Causes, s.Seq):
		return false
	case s.Source == 0, s.Source != o.Source:
		if order, _ := s.commit().CompareInLog(o.commit()); order != 0 {
			return order > 0
		}
		return s.Misdated && !o.Misdated && arrivedLater
	case s.Versioned && o.Versioned && s.Version != o.Version:
		return slices.Compare(s.Version[:], o.Version[:]) > 0
	}
	return arrivedLater && !s.OnlyByVersion
}

// SameTransaction reports whether two steps are changes of one database transaction.
func (s *Step) SameTransaction(o *Step) bool { return s.Database != 0 && s.commit().Is(o.commit()) }

// Near reports whether a wrong clock may be the only reason why s has an earlier time than o. That is never so for two changes of one
// database, which has one clock.
func (s *Step) Near(o *Step) bool {
	oneClock := s.Database != 0 && s.Database == o.Database
	return !oneClock && o.NotAfter <= s.Time+s.Uncertainty+s.Tolerance
}

// earlierOnlyByClocks reports whether s has an earlier time than a step that arrived before it, a wrong clock could explain that, and
// nothing proves their order.
func (s *Step) earlierOnlyByClocks(earlier *Step) bool {
	return s.Time < earlier.Time && s.Near(earlier) && !earlier.Follows(s, false) && !s.Follows(earlier, true)
}

// staysBehind reports whether the choice AsArrived keeps s behind a step that arrived earlier. Either s has the choice and only the clocks
// put it first, or the earlier step has it: such a step is not overtaken by a step that is later by both time and arrival.
func (s *Step) staysBehind(earlier *Step) bool {
	if s.Time < earlier.Time {
		return s.Choice&AsArrived != 0 && s.earlierOnlyByClocks(earlier)
	}
	return earlier.Choice&AsArrived != 0 && !earlier.Follows(s, false)
}

// Tolerated reports whether wrong clocks can explain each pair of steps that the arrangements list and byTime have in opposite orders. That
// needs a check since Near is not transitive: a step can wait for a near step, which waits for a third that is not near the first.
func Tolerated(steps []Step, list, byTime []int) bool {
	places := make([]int, len(steps))
	for place, i := range byTime {
		places[i] = place
	}
	for place, i := range list {
		for _, k := range list[:place] {
			swapped := places[k] > places[i] && !steps[i].SameTransaction(&steps[k])
			if swapped && steps[i].Time < steps[k].Time && !steps[i].Near(&steps[k]) {
				return false
			}
		}
	}
	return true
}

// UncertainSteps returns the indexes of the steps that only the clocks put before a step which arrived earlier. For these, the choice
// AsArrived makes a difference. The steps are in the order of arrival.
func UncertainSteps(steps []Step) (list []int) {
	for i := range steps {
		for k := range i {
			if steps[i].earlierOnlyByClocks(&steps[k]) {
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
	list := arrangeBySorting(steps)
	if list == nil {
		list = byAllEvidence(steps)
	}
	for _, moment := range Transactions(steps, list) {
		slices.SortStableFunc(moment, func(a, b int) int { return steps[a].rankInTransaction() - steps[b].rankInTransaction() })
	}
	return list
}

// arrangeBySorting is the fast path of Arrange. It sorts steps whose only evidence is their times, or besides these the versions of one
// row. It returns nil for other steps, which need byAllEvidence.
func arrangeBySorting(steps []Step) []int {
	list := make([]int, len(steps))
	for i := range steps {
		s := &steps[i]
		// Many steps name the beginning as their cause, which counts only if the beginning is among them.
		causesCount := s.Seq == 1 || slices.ContainsFunc(s.Causes, func(cause uint64) bool { return cause > 1 })
		onlyVersions := s.Source == steps[0].Source && (s.Source == 0 || s.OnlyByVersion) && s.Place.Log == 0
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

// compareVersions compares the versions of two steps of the same source. Steps without a source are equal.
func (s *Step) compareVersions(o *Step) int {
	if s.Source == 0 {
		return 0
	}
	return slices.Compare(s.Version[:], o.Version[:])
}

// byAllEvidence arranges steps by a topological sort: the next step is the one with the earliest time among those that need not wait for
// another. It ignores the choices First and Last. The work is quadratic in the number of steps.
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
			s.Time, s.NotAfter, s.Uncertainty = s.Time+s.Uncertainty, s.NotAfter+s.Uncertainty, 0
		}
	}
	return steps
}

// rankInTransaction returns the key that sorts the steps of one transaction: -1 for the choice First, 1 for Last, and otherwise 0.
func (s *Step) rankInTransaction() int {
	switch {
	case s.Choice&First != 0:
		return -1
	case s.Choice&Last != 0:
		return 1
	}
	return 0
}

// Transactions returns the stretches of the arrangement list that are transactions with several steps. They are subslices of list.
func Transactions(steps []Step, list []int) (moments [][]int) {
	for len(list) > 0 {
		n := 1
		for n < len(list) && steps[list[0]].SameTransaction(&steps[list[n]]) {
			n++
		}
		if n > 1 {
			moments = append(moments, list[:n])
		}
		list = list[n:]
	}
	return moments
}
