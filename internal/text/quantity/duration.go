package quantity

import (
	"errors"
	"math/big"
	"regexp"
	"strings"
	"time"
)

const day = 24 * time.Hour

var (
	// isoDuration allows a sign at each number, as PostgreSQL and Java write it.
	isoDuration = regexp.MustCompile(strings.ReplaceAll(`^([+-]?)p(?:#y)?(?:#m)?(?:#w)?(?:#d)?(?:t(?:#h)?(?:#m)?(?:#s)?)?$`, "#", `([+-]?\d+(?:[.,]\d+)?)`))
	// isoUnits are those of the numbers of isoDuration. Years and months have no length.
	isoUnits = [...]time.Duration{0, 0, 7 * day, day, time.Hour, time.Minute, time.Second}
	// clockDuration has days before it as .NET, Oracle and Django write them. The last two disagree about negative ones.
	clockDuration = regexp.MustCompile(`^([+-]?)(?:(\d+)([. ]))?(\d+):([0-5]\d):([0-5]\d(?:[.,]\d+)?)$`)
	shortClock    = regexp.MustCompile(`^[+-]?\d+:\d\d(\.\d+)?$`)
	withUnit      = regexp.MustCompile(`^([+-]?\d+(?:\.\d+)?) ?([a-zµ]+),? ?`)
)

var units = func() map[string]time.Duration {
	out := map[string]time.Duration{}
	for names, size := range map[string]time.Duration{
		"ns": 1, "us µs": time.Microsecond, "ms millisecond milliseconds": time.Millisecond, "s sec secs second seconds": time.Second,
		"m min mins minute minutes": time.Minute, "h hr hrs hour hours": time.Hour, "d day days": day, "w week weeks": 7 * day,
		"mon mons month months y year years": 0,
	} {
		for name := range strings.FieldsSeq(names) {
			out[name] = size
		}
	}
	return out
}()

var (
	errNoDuration = errors.New("write it like 90s, PT1H30M or 01:30:00")
	errCalendar   = errors.New("months and years have no fixed length: write it in days")
)

// ParseDuration reads a duration of ISO 8601 (PT15M), of a clock (00:15:00, 1.02:00:00), or with units (15 min, 2 days 03:00:00).
// A day has 24 hours. The error says what to write instead.
func ParseDuration(text string) (time.Duration, error) {
	lower := strings.ToLower(text)
	var total durationSum
	switch iso := isoDuration.FindStringSubmatch(lower); {
	case iso != nil && strings.ContainsAny(lower, "0123456789"):
		for i, size := range isoUnits {
			total.add(iso[2+i], size, iso[1] == "-")
		}
	case shortClock.MatchString(text):
		return 0, errors.New("it may have hours or minutes first: write hours, minutes and seconds, as in 01:30:00")
	case allDigits(strings.Replace(text, ".", "", 1)):
		return 0, errors.New("it has no unit: write it like 90s")
	case text == "" || strings.Contains(text, "M") && !strings.Contains(lower, "mi") && !strings.Contains(lower, "mo"): // 1M may be a month
		return 0, errNoDuration
	default:
		total.addUnits(lower)
	}
	return total.result()
}

// durationSum adds parts exactly, and keeps the first failure.
type durationSum struct {
	nanos big.Rat
	err   error
}

func (s *durationSum) add(number string, size time.Duration, negative bool) {
	n, ok := new(big.Rat).SetString(strings.Replace(number, ",", ".", 1))
	if !ok { // the part is left out
		return
	}
	if size == 0 && n.Sign() != 0 {
		s.err = errCalendar
	}
	if negative {
		size = -size
	}
	s.nanos.Add(&s.nanos, n.Mul(n, big.NewRat(int64(size), 1)))
}

// addUnits adds numbers with units, and a clock after them. Before a clock each part has its own sign, as in PostgreSQL and
// Python. Without one, a single sign counts for all parts, as in Go.
func (s *durationSum) addUnits(text string) {
	negative := false
	if strings.LastIndexAny(text, "+-") == 0 && !strings.Contains(text, ":") {
		negative, text = text[0] == '-', text[1:]
	}
	for part := withUnit.FindStringSubmatch(text); part != nil; part = withUnit.FindStringSubmatch(text) {
		size, known := units[part[2]]
		if !known {
			break
		}
		s.add(part[1], size, negative)
		if text = text[len(part[0]):]; text == "" {
			return
		}
	}
	clock := clockDuration.FindStringSubmatch(text)
	if clock == nil || clock[1] == "-" && clock[3] == " " {
		s.err = errNoDuration
		return
	}
	for at, size := range map[int]time.Duration{2: day, 4: time.Hour, 5: time.Minute, 6: time.Second} {
		s.add(clock[at], size, clock[1] == "-")
	}
}

func (s *durationSum) result() (time.Duration, error) {
	nanos := new(big.Int).Quo(s.nanos.Num(), s.nanos.Denom())
	switch {
	case s.err != nil:
		return 0, s.err
	case !nanos.IsInt64():
		return 0, errors.New("it is longer than 292 years")
	}
	return time.Duration(nanos.Int64()), nil
}
