package eventlog

import "hash/maphash"

// sum returns a hash of all fields of a record. JSON objects differ if their keys are in another order, or if a log shipper has merged
// its time of arrival into them.
func (r *record) sum() (sum uint64) {
	if r.text != "" {
		return maphash.String(hashSeed, r.text)
	}
	for _, cell := range r.cells {
		sum = sum*31 + maphash.String(hashSeed, cell)
	}
	return sum
}

// siftDuplicates finds the events of a sorted case whose rows are equal to an earlier one in every field. It returns the events that count.
func (s *tableSource) siftDuplicates(order []uint32) []uint32 {
	skips := s.log.opts.SkipDuplicates
	kept := order[:0]
	for len(order) > 0 {
		first := s.events.at(order[0])
		n := 1
		for n < len(order) && s.events.at(order[n]).moment == first.moment {
			n++
		}
		sameTime := order[:n]
		order = order[n:]
		// Without a time or a number, nothing tells the rounds of a loop apart.
		mayBeLoop := first.missing() && s.cols.Sequence == "" && !skips
		if n == 1 || mayBeLoop {
			kept = append(kept, sameTime...)
			continue
		}
		seen := map[uint64]bool{}
		for _, at := range sameTime {
			sum := *s.sums.at(at)
			if seen[sum] {
				s.countDuplicate(int(s.events.at(at).line))
			}
			if !seen[sum] || !skips {
				kept = append(kept, at)
			}
			seen[sum] = true
		}
	}
	return kept
}

func (s *tableSource) countDuplicate(line int) {
	if s.log.opts.SkipDuplicates {
		s.log.counts.pass(Duplicate, 1, line)
		return
	}
	s.duplicates++
	const advice = ", as when a shipper resends or exports overlap. If such lines are one step, they can cause false deviations: --skip-duplicates counts them once"
	s.log.notes.count("1 step is identical to another one in every field"+advice, "%d steps are identical to another one in every field"+advice, line)
}
