package eventlog

import "slices"

// unreadableAround returns Case.Unreadable for the sorted events of a case. Their lines show where an unreadable line would belong, unless
// the file has the events in no order.
func (s *tableSource) unreadableAround(events []Event, newestFirst bool) []uint32 {
	bad := s.log.badLines
	if len(bad) == 0 {
		return nil
	}
	counts := slices.Repeat([]uint32{uint32(len(bad))}, len(events)+1)
	// earlier has, for each event, how many unreadable lines come before it in the direction of the file.
	earlier := make([]uint32, len(events))
	for i, e := range events {
		above, _ := slices.BinarySearch(bad, e.Line)
		if newestFirst {
			above = len(bad) - above
		}
		earlier[i] = uint32(above)
	}
	if !s.inOrder || !slices.IsSorted(earlier) {
		return counts
	}
	passed := uint32(0)
	for i, n := range append(earlier, uint32(len(bad))) {
		counts[i], passed = n-passed, n
	}
	return counts
}

// Clone returns a copy of a case that Reorder may change.
func (c Case) Clone() Case {
	c.Events, c.Rivals = slices.Clone(c.Events), slices.Clone(c.Rivals)
	for i := range c.Rivals {
		v := &c.Rivals[i]
		v.Times, v.States = slices.Clone(v.Times), slices.Clone(v.States)
	}
	return c
}

// Reorder gives another order to some events of one time. order has their positions, counted from the position from.
func (c *Case) Reorder(from int, order []int) {
	first := c.Events[from].Tied
	permute(c.Events, from, order)
	for i := range order {
		c.Events[from+i].Tied = i > 0 || first
	}
	for _, v := range c.Rivals {
		permute(v.Times, from, order)
		permute(v.States, from, order)
	}
}

// permute is Reorder for one list, which may be nil.
func permute[T any](list []T, from int, order []int) {
	if list == nil {
		return
	}
	old := slices.Clone(list[from : from+len(order)])
	for i, at := range order {
		list[from+i] = old[at]
	}
}
