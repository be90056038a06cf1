package eventlog

import (
	"math"
	"regexp"
	"strings"
	"sync"
	"time"
)

// zoneName matches names such as America/Chicago.
var zoneName = regexp.MustCompile(`^[A-Za-z]+(/[\w+-]+)+$`)

// zoneTable numbers the zones that times have named. A moment has room only for a number, and its offset is not known before its
// column has shown the order of day and month.
type zoneTable struct {
	mu      sync.RWMutex // guards the fields below
	numbers map[string]uint16
	zones   []*time.Location
}

var namedZones = zoneTable{numbers: map[string]uint16{}}

// number returns a zone as a moment has it, or 0 if no zone has the name.
func (t *zoneTable) number(name string) uint16 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n, known := t.numbers[name]; known || !zoneName.MatchString(name) {
		return n
	}
	name = strings.Clone(name)
	zone, err := time.LoadLocation(name)
	if err != nil || firstNamed+len(t.zones) > math.MaxUint16 {
		return 0
	}
	t.numbers[name] = uint16(firstNamed + len(t.zones))
	t.zones = append(t.zones, zone)
	return t.numbers[name]
}

func (t *zoneTable) zone(number uint64) *time.Location {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.zones[number-firstNamed]
}

// namedZone takes the name of a zone, with which the text ends.
func (p *scanner) namedZone(name string) bool {
	p.east = uint64(namedZones.number(name))
	p.i = len(p.s)
	if p.east == 0 {
		p.trouble = "the time zone " + name + " is not known: write a name such as Europe/Berlin, or an offset such as +01:00"
	}
	return p.east != 0
}

// namedZone returns nil unless the moment has a zone such as America/Chicago.
func (m moment) namedZone() *time.Location {
	if m.clock>>zoneShift < firstNamed || m.date&kindMask == kindNumber {
		return nil
	}
	return namedZones.zone(m.clock >> zoneShift)
}

// onWall returns the zone whose clocks showed a moment, and what they showed. The zone is nil for a moment with an offset, or in UTC.
func (m moment) onWall(form forms, local *time.Location) (zone *time.Location, shown time.Time) {
	zone = m.namedZone()
	switch {
	case zone != nil:
		m.clock &= 1<<zoneShift - 1
	case local != nil && m.isLocal(form):
		zone = local
	default:
		return nil, shown
	}
	return zone, m.at(form, nil)
}

// withZone gives a zone, which may be 0, to a moment that has none.
func (m moment) withZone(zone uint16, can forms) moment {
	if zone == 0 {
		return m
	}
	if can == excelDays {
		t := m.at(excelDays, nil)
		m = moment{packDate(kindFixed, t.Year(), int(t.Month()), t.Day()), nanoseconds(t.Hour(), t.Minute(), t.Second(), t.Nanosecond())}
	}
	if m.date&kindMask != kindNumber && m.clock>>zoneShift == 0 {
		m.clock |= uint64(zone) << zoneShift
	}
	return m
}
