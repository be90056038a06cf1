package eventlog

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// zoneColumn is a column with the zone of the times in its row.
type zoneColumn struct {
	at int
	// known has the zone that each text means, as a moment has it, or 0.
	known map[string]uint16
	// ofEvents has the zone of each event, if fields may have times.
	ofEvents pages[uint16]
	// doubt is Case.ZoneDoubt. Once it is set, guessed says for each event whether its zone is not known.
	doubt   string
	guessed []bool
}

// maxZoneTexts bounds the distinct texts in a column of zones.
const maxZoneTexts = 2000

var (
	zoneColumns = words("timezone timezonename timezoneid tz tzid tzname utcoffset gmtoffset tzoffset timezoneoffset zeitzone fuseauhoraire zonahoraria")
	// likelyZones has the most usual meaning of short names that several countries use, in hours east of Greenwich.
	likelyZones = map[string]int{"PST": -8, "PDT": -7, "MST": -7, "MDT": -6, "CST": -6, "CDT": -5, "EST": -5, "EDT": -4, "AKST": -9, "AKDT": -8, "HST": -10, "BST": 1}
	// seasonWords matches the end of a zone's name in words, as Windows and Rails write it.
	seasonWords = regexp.MustCompile(`( Standard| Daylight| Summer)? Time( \(US & Canada\))?$`)
	// spokenZones has a city for common names of Windows and Rails, without their seasonWords. Most other names of Rails are cities.
	spokenZones = map[string]string{
		"Eastern": "New_York", "Central": "Chicago", "Mountain": "Denver", "Pacific": "Los_Angeles", "US Mountain": "Phoenix",
		"Atlantic": "Halifax", "Alaskan": "Anchorage", "Hawaiian": "Honolulu", "E. South America": "Sao_Paulo", "SA Pacific": "Bogota",
		"GMT": "London", "W. Europe": "Berlin", "Romance": "Paris", "Central Europe": "Budapest", "Central European": "Warsaw",
		"FLE": "Helsinki", "GTB": "Athens", "Turkey": "Istanbul", "Russian": "Moscow", "Israel": "Jerusalem", "Arabian": "Dubai",
		"South Africa": "Johannesburg", "India": "Kolkata", "SE Asia": "Bangkok", "China": "Shanghai", "Korea": "Seoul",
		"AUS Eastern": "Sydney", "E. Australia": "Brisbane", "W. Australia": "Perth", "New Zealand": "Auckland",
	}
)

// findZones finds the column of zones, if the times need one. rows are the first events.
func (s *tableSource) findZones(rows [][]string) error {
	o := &s.log.opts
	name := o.ZoneColumn
	if name == NoColumn || s.timeAt < 0 {
		return nil
	}
	if name == "" {
		name = s.guessZones(rows)
		switch {
		case name == "":
			return nil
		case o.TimeZone != nil:
			s.log.notes.say("%q was not read, since --time-zone is given: add --zone-column %[1]q if it has the zones of the times", name)
			return nil
		}
		s.log.notes.mention("reading the zones of the times from %q; --zone-column names another column, or none", name)
	}
	at, err := s.find("zone-column", name)
	s.zones = &zoneColumn{at: at, known: map[string]uint16{"": 0}}
	return err
}

func (s *tableSource) guessZones(rows [][]string) string {
	lacksZone := func(row []string) bool {
		m, can, _ := s.times.scan(s.timestamp(row))
		return can != 0 && m.isLocal(can&-can)
	}
	var doubtful []string
	for _, at := range s.unread() {
		name := plain(s.header[at])
		// Warehouses have zones too, and topics have offsets.
		hasZone := func(row []string) bool {
			p := scanner{s: s.cell(row, at)}
			return strings.ContainsAny(p.s, "/:") && p.zone() && p.east != 0
		}
		isVague := name == "zone" || name == "offset"
		whose, isNamed := ownerOfZone(s.header[at])
		fits := isNamed || isVague && slices.ContainsFunc(rows, hasZone)
		switch {
		case !fits || !slices.ContainsFunc(rows, lacksZone):
		case whose == "" || eventWords[whose] || strings.HasPrefix(plain(s.cols.Timestamp), whose):
			return s.header[at]
		default:
			doubtful = append(doubtful, s.header[at])
		}
	}
	if len(doubtful) > 0 && s.log.opts.TimeZone == nil {
		s.log.notes.say("times without a zone were read as UTC: if %q has their zones, give --zone-column %[1]q", doubtful[0])
	}
	return ""
}

// eventWords stand before the name of a zone that belongs to the event. The zone of a user or a shop need not be that of the times.
var eventWords = words("event local transaction")

// ownerOfZone returns the words before a usual name of zones, as plain writes them: user for user_time_zone. ok is false for other names.
func ownerOfZone(name string) (whose string, ok bool) {
	parts := nameWords(name)
	for i := range parts {
		if zoneColumns[strings.Join(parts[i:], "")] {
			return strings.Join(parts[:i], ""), true
		}
	}
	return "", false
}

// takeZone makes the zone of a row that of the times which are read next.
func (s *tableSource) takeZone(r record) error {
	z := s.zones
	if z == nil {
		return nil
	}
	text := s.cell(r.cells, z.at)
	zone, known := z.known[text]
	if !known && text != s.header[z.at] {
		if len(z.known) > maxZoneTexts {
			return s.log.fail(r.line, nil, fmt.Sprintf("%q has more than %d different zones", s.header[z.at], maxZoneTexts), "--zone-column names another column, or none")
		}
		zone = s.readZone(text, r.line)
		z.known[strings.Clone(text)] = zone
	}
	s.times.rowZone = zone
	if len(s.fields) > 0 {
		z.ofEvents.set(s.events.n, zone)
	}
	isUnknown := zone == 0 && text != "" && text != s.header[z.at]
	if isUnknown && z.doubt == "" && s.log.opts.TimeZone == nil {
		z.doubt = fmt.Sprintf("The column %q has zones that Spex does not know, such as %.60q. Spex has used UTC: write names such as Europe/Berlin, "+
			"or give --zone-column %[1]q --time-zone ZONE.", s.header[z.at], text)
	}
	if z.doubt != "" {
		event := int(s.events.n)
		z.guessed = append(z.guessed, make([]bool, event+1-len(z.guessed))...)
		z.guessed[event] = isUnknown
	}
	return nil
}

// doubtOf returns Case.ZoneDoubt for the events of a case. z may be nil.
func (z *zoneColumn) doubtOf(events []uint32) string {
	if z == nil || z.doubt == "" || !slices.ContainsFunc(events, func(event uint32) bool { return z.guessed[event] }) {
		return ""
	}
	return z.doubt
}

// readZone returns the zone that a cell names, or 0.
func (s *tableSource) readZone(text string, line int) uint16 {
	name := s.header[s.zones.at]
	advice := fmt.Sprintf("--zone-column %q --time-zone ZONE says which zone is meant", name)
	// Any year will do in which the short names of zones have their present meaning.
	if m, can, _ := scanTimeIn("2025-01-01 00:00:00 "+text, s.times.zone); can != 0 {
		return uint16(m.clock >> zoneShift)
	}
	if hours, ok := likelyZones[text]; ok {
		s.log.notes.say("%s: %s was read as UTC%+d; %s", name, text, hours, advice)
		return uint16(zoneBase + 60*hours)
	}
	place := seasonWords.ReplaceAllString(text, "")
	city := cmp.Or(spokenZones[place], strings.ReplaceAll(place, " ", "_"))
	for _, region := range []string{"America/", "Europe/", "Asia/", "Australia/", "Africa/", "Pacific/"} {
		if zone := namedZones.number(region + city); zone != 0 {
			return zone
		}
	}
	s.log.notes.count(fmt.Sprintf("%s: a zone is not known, so its times were read as %s; %s", name, s.times.zone, advice), "", line)
	return 0
}

// readFieldsInZoneOf gives the zone of an event to the times in the fields that are read next.
func (s *tableSource) readFieldsInZoneOf(event uint32) {
	if s.zones != nil && len(s.fields) > 0 {
		s.log.values.cells.rowZone = *s.zones.ofEvents.at(event)
	}
}
