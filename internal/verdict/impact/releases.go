package impact

import (
	"cmp"
	"slices"
	"strings"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// MaxReleases bounds the releases that are kept for a specification, and maxFaultyReleases the releases for a deviation. Beyond that, the
// release that has been silent for the longest time is evicted, but never the release in which a deviation was first seen.
const MaxReleases, maxFaultyReleases = 256, 32

// useRelease returns the entry of a release for the caller to change, and adds it if there is none. The entry moves to the end,
// where the next search begins.
func useRelease(r *statev1.ImpactRecord, release string) *statev1.ReleaseRecord {
	for i, entry := range slices.Backward(r.Releases) {
		if entry.Release == release {
			copy(r.Releases[i:], r.Releases[i+1:])
			r.Releases[len(r.Releases)-1] = entry
			return entry
		}
	}
	if len(r.Releases) >= MaxReleases || r.Deviation != "" && len(r.Releases) >= maxFaultyReleases {
		forgetRelease(r)
	}
	entry := &statev1.ReleaseRecord{Release: strings.Clone(release)}
	r.Releases = append(r.Releases, entry)
	return entry
}

// forgetRelease evicts the release that has been silent for the longest time, unless it has the first finding of the deviation.
func forgetRelease(r *statev1.ImpactRecord) {
	first, oldest := FirstFaulty(r), -1
	for i, entry := range r.Releases {
		if entry != first && (oldest < 0 || entry.LastTime < r.Releases[oldest].LastTime) {
			oldest = i
		}
	}
	r.ForgottenThrough = max(r.ForgottenThrough, r.Releases[oldest].FirstTime)
	r.Releases = slices.Delete(r.Releases, oldest, oldest+1)
}

// addRelease adds the findings and the times of a release to a record.
func addRelease(r *statev1.ImpactRecord, more *statev1.ReleaseRecord) {
	sum := useRelease(r, more.Release)
	sum.Findings += more.Findings
	sum.FirstTime = earliest(sum.FirstTime, more.FirstTime)
	sum.FirstHappened = earliest(sum.FirstHappened, more.FirstHappened)
	sum.LastTime = max(sum.LastTime, more.LastTime)
}

// withdrawFromRelease takes back one finding of a release. The times of the release go with its last finding.
func withdrawFromRelease(r *statev1.ImpactRecord, release string) {
	entry := useRelease(r, release)
	entry.Findings--
	if entry.Findings == 0 {
		r.Releases = r.Releases[:len(r.Releases)-1]
	}
}

// earliest returns the earlier of two times, where 0 means none.
func earliest(a, b int64) int64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// FirstFaulty returns the release of the first finding of a deviation, or nil.
func FirstFaulty(r *statev1.ImpactRecord) (first *statev1.ReleaseRecord) {
	for _, entry := range r.GetReleases() {
		if entry.Findings > 0 && (first == nil || entry.FirstHappened < first.FirstHappened) {
			first = entry
		}
	}
	return first
}
