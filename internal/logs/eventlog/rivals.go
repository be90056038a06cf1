package eventlog

import (
	"fmt"
	"hash/maphash"
	"slices"
)

// rival is a column with times. A log may have several, such as created_at, which is the same in all rows of a
// case, and updated_at.
type rival struct {
	// at is its position. clockAt is that of the time of day if it has only dates, or -1.
	at, clockAt int
	// first has a hash of the first value of each case, or 0.
	first []uint64
	// varies means that a case has several values.
	varies bool
	// unlike means that only one of this and the chosen column has plain numbers, or that some values of this column are no times.
	unlike bool
	// ofEvents means that its name and its first values allow it to be the time of the events.
	ofEvents bool
}

var hashSeed = maphash.MakeSeed()

// timeIsGuessed reports whether neither the user nor the standard name has settled the column of the times.
func (s *tableSource) timeIsGuessed() bool {
	return s.log.opts.Columns.Timestamp == "" && s.cols.Timestamp != DefaultTimestamp
}

// findRivals returns the chosen column of the times and the others like it, or nil if there is no other one. rows are the first ones
// below the header.
func (s *tableSource) findRivals(rows [][]string) []rival {
	if s.timeAt < 0 {
		return nil
	}
	out := []rival{{at: s.timeAt, clockAt: s.clockAt}}
	numbers := s.kindsOf(rows, s.timeAt).numbers > 0
	_, withClocks := s.findTimes(rows, slices.Concat([]int{s.activityAt, s.stateAt, s.clockAt}, s.caseColumns))
	for _, at := range s.unread() {
		k := s.kindsOf(rows, at)
		onlyTimes := k.dates > 0 && k.clocks+k.others == 0
		mostlyTimes := 2*k.dates > len(rows)
		if !onlyTimes && !mostlyTimes {
			s.noteUnreadRival(rows, at)
			continue
		}
		if k.numbers > 0 && !s.soundsLikeTime(at) {
			continue
		}
		r := rival{at: at, clockAt: -1, unlike: k.numbers > 0 != numbers || !onlyTimes}
		if hasDays(rows, at) {
			r.clockAt = s.onlyClock(withClocks)
		}
		r.ofEvents = mostlyTimes && s.mayBeEventTime(rows, &r)
		out = append(out, r)
	}
	if len(out) == 1 {
		return nil
	}
	return out
}

// plannedTimes has words in the names of times at which something is yet to happen.
var plannedTimes = words("due deadline expires expiry expiration exp until planned scheduled expected estimated eta next promised available")

// loadTimes has words in the names of times at which a row was copied, as into a warehouse.
var loadTimes = words("sync synced load loaded ingest ingested ingestion extract extracted extraction imported exported replicated " +
	"etl elt dwh fivetran airbyte sdc dbt dlt hevo peerdb partitiontime")

// isOtherTime reports whether the name of a column says that it has a planned time, or the time of a copy.
func (s *tableSource) isOtherTime(at int) bool {
	return slices.ContainsFunc(nameWords(s.header[at]), func(word string) bool { return plannedTimes[word] || loadTimes[word] })
}

// noteUnreadRival tells about a column whose values look like times, and cannot be read. No result can be compared with it.
func (s *tableSource) noteUnreadRival(rows [][]string, at int) {
	if !s.timeIsGuessed() {
		return
	}
	unread := 0
	var why error
	for _, row := range rows {
		text := cleanTime(raw(row, at))
		if !timeLike.MatchString(text) || isClock(text) {
			continue
		}
		if _, can, trouble := s.times.scan(text); can == 0 {
			unread++
			why = notATime(text, trouble)
		}
	}
	if 2*unread > len(rows) && s.soundsLikeTime(at) && !s.isOtherTime(at) {
		s.log.notes.say("%q may also be the time of the steps, and was not compared with %q: %v", s.header[at], s.cols.Timestamp, why)
	}
}

// timeIn returns the time that a row has in a rival.
func (s *tableSource) timeIn(row []string, r *rival) string {
	text := cleanTime(raw(row, r.at))
	if r.clockAt < 0 {
		return text
	}
	return joinTimes(text, s.cell(row, r.clockAt))
}

// timeOption returns the flags that read the times from a column, and from a second one with the time of day unless clockAt is -1.
func (s *tableSource) timeOption(name string, clockAt int) string {
	option := fmt.Sprintf("--timestamp %q", name)
	if clockAt >= 0 {
		option += fmt.Sprintf(" --timestamp %q", s.header[clockAt])
	}
	return option
}

func (s *tableSource) mayBeEventTime(rows [][]string, r *rival) bool {
	at := r.at
	isCoarser := r.clockAt < 0 && hasDays(rows, at) && s.refines(rows, s.timeAt, at)
	wrapper := s.wrapperColumns()
	isArrival := slices.Contains(wrapper, at) && !slices.Contains(wrapper, s.timeAt) && s.soundsLikeTime(s.timeAt)
	isHarmless := s.isOtherTime(at) || isCoarser || isArrival
	return s.isOtherTime(s.timeAt) || !isHarmless
}

// compareRivals notes which columns have several values in the case n. chosen is the time of the row.
func (s *tableSource) compareRivals(row []string, n int, chosen string) {
	for i := range s.rivals {
		r := &s.rivals[i]
		text := chosen
		if i > 0 {
			text = s.timeIn(row, r)
		}
		if r.varies || text == "" {
			continue
		}
		for len(r.first) <= n {
			r.first = append(r.first, 0)
		}
		hash := maphash.String(hashSeed, text) | 1
		if r.first[n] == 0 {
			r.first[n] = hash
		} else if r.first[n] != hash {
			r.varies, r.first = true, nil
		}
	}
}

// checkRivals returns an error if the chosen column has one time for each case, and another column has several.
func (s *tableSource) checkRivals() error {
	var names []string
	for _, r := range s.rivals {
		if r.varies && !r.unlike && !s.rivals[0].varies {
			names = append(names, s.header[r.at])
		}
	}
	if len(names) == 0 || !s.timeIsGuessed() {
		return nil
	}
	return s.log.fail(0, nil, fmt.Sprintf("%q has the same time in all rows of an instance, so it may not be the time of the steps; that may be %s",
		s.cols.Timestamp, quoted(names)), "name the right one with --timestamp")
}
