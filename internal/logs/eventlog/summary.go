package eventlog

import (
	"cmp"
	"encoding/binary"
	"hash/fnv"
	"iter"
	"slices"
	"time"
)

// Summary describes the cases of a log.
type Summary struct {
	Cases, Events int
	// First and Last are the times of the first and the last event; zero if no event has a time.
	First, Last time.Time
	// Activities begins with the most frequent ones.
	Activities []ActivityCount
	// Variants has the most frequent ones, at most MaxVariants of VariantCount.
	Variants     []Variant
	VariantCount int
}

// ActivityCount is an activity with the number of its events.
type ActivityCount struct {
	Name   string
	Events int
}

// Variant is a sequence of activities that cases have in common.
type Variant struct {
	// Activities has at most the first MaxVariantActivities ones; Length says how many there are.
	Activities []string
	Length     int
	Cases      int
}

// MaxVariantActivities bounds the activities that a Variant lists.
const MaxVariantActivities = 50

// MaxVariants bounds the variants that a Summary lists.
const MaxVariants = 10

// variant is a Variant in a compact form, since a log may have as many as cases.
type variant struct {
	activities    string // the numbers of the first ones
	length, cases int
	place         int // in the order of the log
}

// Summarize reads all cases.
func Summarize(cases iter.Seq2[Case, error]) (*Summary, error) {
	s := &Summary{}
	numbers := make(map[string]int)
	variants := make(map[[16]byte]variant)
	var code []byte
	for c, err := range cases {
		if err != nil {
			return nil, err
		}
		s.Cases++
		s.Events += len(c.Events)
		hash := fnv.New128a()
		code = code[:0]
		for i, e := range c.Events {
			n, known := numbers[e.Activity]
			if !known {
				n = len(s.Activities)
				numbers[e.Activity] = n
				s.Activities = append(s.Activities, ActivityCount{Name: e.Activity})
			}
			s.Activities[n].Events++
			var number [binary.MaxVarintLen64]byte
			size := binary.PutUvarint(number[:], uint64(n))
			_, _ = hash.Write(number[:size])
			if i < MaxVariantActivities {
				code = append(code, number[:size]...)
			}
			if e.Time.IsZero() {
				continue
			}
			if s.First.IsZero() || e.Time.Before(s.First) {
				s.First = e.Time
			}
			if e.Time.After(s.Last) {
				s.Last = e.Time
			}
		}
		key := [16]byte(hash.Sum(nil))
		v, known := variants[key]
		if !known {
			v = variant{activities: string(code), length: len(c.Events), place: len(variants)}
		}
		v.cases++
		variants[key] = v
	}
	s.VariantCount = len(variants)
	s.Variants = s.mostFrequent(variants)
	slices.SortFunc(s.Activities, func(a, b ActivityCount) int { return cmp.Or(b.Events-a.Events, cmp.Compare(a.Name, b.Name)) })
	return s, nil
}

// mostFrequent returns the first MaxVariants variants. The activities are still in the order of their numbers.
func (s *Summary) mostFrequent(variants map[[16]byte]variant) []Variant {
	byCases := func(a, b variant) int { return cmp.Or(b.cases-a.cases, a.place-b.place) }
	var first []variant
	for _, v := range variants {
		at, _ := slices.BinarySearchFunc(first, v, byCases)
		if at < MaxVariants {
			first = slices.Insert(first, at, v)
			first = first[:min(len(first), MaxVariants)]
		}
	}
	out := make([]Variant, len(first))
	for i, v := range first {
		out[i] = Variant{Length: v.length, Cases: v.cases}
		for rest := []byte(v.activities); len(rest) > 0; {
			n, size := binary.Uvarint(rest)
			out[i].Activities = append(out[i].Activities, s.Activities[n].Name)
			rest = rest[size:]
		}
	}
	return out
}

// OtherColumns returns the columns of a table that are not read. It is nil for XES.
func (l *Log) OtherColumns() []string {
	s, ok := l.src.(*tableSource)
	if !ok {
		return nil
	}
	return slices.DeleteFunc(s.namesOf(s.unread()), func(name string) bool { return name == "" })
}

// TimeForm says how the timestamps of a table were read. It is empty for XES, and before Cases has been read.
func (l *Log) TimeForm() string {
	s, ok := l.src.(*tableSource)
	if !ok || s.timeAt < 0 || s.times.can == 0 {
		return ""
	}
	if s.times.format != nil {
		return s.times.format.String()
	}
	form, _, err := s.times.decide()
	if err != nil {
		return ""
	}
	if s.times.can&dates == dates {
		return "dates"
	}
	return map[forms]string{
		dayFirst: "dates, day first", monthFirst: "dates, month first", shortYearFirst: "dates, year first", hourDigits: "dates to the hour",
		seconds: "seconds since 1970", millis: "milliseconds since 1970", micros: "microseconds since 1970", nanos: "nanoseconds since 1970",
		excelDays: "day numbers of a spreadsheet",
	}[form]
}
