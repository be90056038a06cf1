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

// Whatever breaks today breaks in the current release, which older instances do not have. So older instances say something about
// a release only if the findings began with it.

// onset is when the findings began, if they did not begin with the release that has most of them. Otherwise it is zero.
type onset struct {
	// at is in Unix nanoseconds.
	at int64
	// release has the first findings. ranWell is how long it had run before them, or 0 if chance explains that wait.
	release string
	ranWell time.Duration
}

// onsetBy returns the onset by the release of the offending step, or by that of the step before.
func (s Study) onsetBy(kind string) onset {
	affected := byRelease(s.Affected, kind)
	// A stray finding long ago is not where the fault began.
	maps.DeleteFunc(affected, func(_ string, list []*peerv1.Profile) bool { return len(list) < MinCompared })
	if len(affected) == 0 {
		return onset{}
	}
	names := slices.Sorted(maps.Keys(affected))
	first := slices.MinFunc(names, func(a, b string) int { return cmp.Compare(earliest(affected[a]), earliest(affected[b])) })
	o := onset{at: earliest(affected[first]), release: first}

	others := byRelease(s.Others, kind)[first]
	othersSince := having(others, func(p *peerv1.Profile) bool { return p.Happened >= o.at })
	further := len(affected[first]) - 1 // the first finding sets the time, so it is no evidence
	if logChance(fraction{further, further}, othersSince) < math.Log(falseAlarms) {
		o.ranWell = time.Duration(o.at - earliest(others))
		return o
	}
	inherited := slices.ContainsFunc(names, func(name string) bool { return len(affected[name]) > len(affected[first]) })
	if inherited {
		return o
	}
	return onset{}
}

// byRelease groups the profiles that name a release and have a time.
func byRelease(profiles []*peerv1.Profile, kind string) map[string][]*peerv1.Profile {
	groups := map[string][]*peerv1.Profile{}
	for _, p := range profiles {
		if name, _ := (attribute{kind: kind}).of(p); name != "" && p.Happened != 0 {
			groups[name] = append(groups[name], p)
		}
	}
	return groups
}

func earliest(profiles []*peerv1.Profile) int64 {
	return slices.MinFunc(profiles, func(a, b *peerv1.Profile) int { return cmp.Compare(a.Happened, b.Happened) }).Happened
}

// attributes returns what the instances are compared by. Replicas come and go with their releases.
func (s Study) attributes() []attribute {
	own := s.onsetBy(kindRelease).at
	since := map[string]int64{kindRelease: own, kindReplica: own, kindReleaseBefore: s.onsetBy(kindReleaseBefore).at}
	list := attributesOf(slices.Concat(s.Affected, s.Others))
	for i := range list {
		list[i].since = since[list[i].kind]
	}
	return list
}

// roughly rounds a time down to a unit that people use.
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
