package eventlog

import (
	"math"
	"slices"
)

// zeroTimes are the times that programs count from, and write where they have none: Windows, SQL Server (twice), spreadsheets
// and Unix. They are in seconds since 1970.
var zeroTimes = []int64{unixDay(1601, 1, 1) * 86400, unixDay(1753, 1, 1) * 86400, unixDay(1900, 1, 1) * 86400, unixDay(1899, 12, 30) * 86400, 0}

const (
	// widestZone is how far a zone may be from UTC, in seconds.
	widestZone = 14 * 3600
	// farFromZero is how much later all other events must be for one of zeroTimes to count as missing. Simulations begin there.
	farFromZero = 10 * 365 * 86400
)

// isEndOfTime reports whether a time is on the first or the last day that programs have, as the zero time of Go and .NET is.
func isEndOfTime(sec int64) bool {
	const first, last = -62135596800, 253402300800 // the years 1 to 9999
	return sec >= first-widestZone && sec < first+86400 || sec >= last-86400-widestZone && sec < last+widestZone
}

// isZeroTime reports whether a time is one of zeroTimes in some zone.
func isZeroTime(sec int64) bool {
	return sec <= widestZone && sec%900 == 0 && slices.ContainsFunc(zeroTimes, func(zero int64) bool { return sec >= zero-widestZone && sec <= zero+widestZone })
}

// dropZeroTimes makes times missing that only stand for a missing one. The times are settled.
func (s *tableSource) dropZeroTimes() {
	latestZero, earliestOther, some := int64(math.MinInt64), int64(math.MaxInt64), false
	for i := range s.events.n {
		switch e := s.events.at(i); {
		case e.missing():
		case isEndOfTime(int64(e.clock)):
			some = true
		case e.date == 1 && isZeroTime(int64(e.clock)):
			latestZero, some = max(latestZero, int64(e.clock)), true
		default:
			earliestOther = min(earliestOther, int64(e.clock))
		}
	}
	if !some {
		return
	}
	far := earliestOther < math.MaxInt64 && earliestOther-farFromZero > latestZero
	var dropped tallied
	for i := range s.events.n {
		if e := s.events.at(i); !e.missing() && (isEndOfTime(int64(e.clock)) || far && int64(e.clock) <= latestZero) {
			dropped.add(int(e.line))
			e.moment = moment{}
		}
	}
	if dropped.n > 0 {
		s.log.notes.say("%s a time that programs write where they have none, such as that in line %d: it counts as no time", plural(dropped.n, "step has", "steps have"), dropped.line)
	}
}
