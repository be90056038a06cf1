package diagnosis

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/spexio/spex/internal/text/wording"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
)

// faultOnset says whether a deviation began together with a value that comes and goes, such as a release. If release v7 had run for two
// days before the first finding, that release is probably not the cause.
type faultOnset struct {
	// apart is set if the findings did not begin when the value with most of them appeared: they began later, or under another value.
	apart bool
	// value is the value under which the first findings happened. ranWell is how long it had been in use before them, or 0 if chance
	// explains that wait.
	value   string
	ranWell time.Duration
}

// onsetBy finds the value of an attribute under which the findings began, and whether they began as soon as that value appeared.
func (s Study) onsetBy(a attribute) faultOnset {
	affected := byValue(s.Affected, a)
	// A stray finding long ago is not where the fault began.
	maps.DeleteFunc(affected, func(_ string, list []*peerv1.Profile) bool { return len(list) < MinCompared })
	if len(affected) == 0 {
		return faultOnset{}
	}
	names := slices.Sorted(maps.Keys(affected))
	first := slices.MinFunc(names, func(a, b string) int { return cmp.Compare(earliest(affected[a]), earliest(affected[b])) })
	began := earliest(affected[first])

	others := byValue(s.Others, a)[first]
	othersSince := having(others, func(p *peerv1.Profile) bool { return p.Happened >= began })
	further := len(affected[first]) - 1 // the first finding sets the time, so it is no evidence
	if logChance(fraction{further, further}, othersSince) < math.Log(falseAlarms) {
		return faultOnset{apart: true, value: first, ranWell: time.Duration(began - earliest(others))}
	}
	inherited := slices.ContainsFunc(names, func(name string) bool { return len(affected[name]) > len(affected[first]) })
	return faultOnset{apart: inherited, value: first}
}

// byValue groups profiles by their value of an attribute. It leaves out the profiles without a value or without a time.
func byValue(profiles []*peerv1.Profile, a attribute) map[string][]*peerv1.Profile {
	groups := map[string][]*peerv1.Profile{}
	for _, p := range profiles {
		if name, _ := a.of(p); name != "" && p.Happened != 0 {
			groups[name] = append(groups[name], p)
		}
	}
	return groups
}

func earliest(profiles []*peerv1.Profile) int64 {
	return slices.MinFunc(profiles, func(a, b *peerv1.Profile) int { return cmp.Compare(a.Happened, b.Happened) }).Happened
}

// roughly formats a duration, rounded down to days, hours, minutes or seconds.
func roughly(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d >= 2*day:
		return wording.Count(int(d/day), "day")
	case d >= 2*time.Hour:
		return wording.Count(int(d/time.Hour), "hour")
	case d >= 2*time.Minute:
		return wording.Count(int(d/time.Minute), "minute")
	}
	return wording.Count(int(d/time.Second), "second")
}
