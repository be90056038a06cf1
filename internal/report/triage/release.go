package triage

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/verdict/provenance"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Named returns the releases that have the given name, such as "v1.4.2", whichever service they belong to.
func Named(releases []*statev1.ReleaseRecord, name string) []*statev1.ReleaseRecord {
	return slices.DeleteFunc(slices.Clone(releases), func(r *statev1.ReleaseRecord) bool { return provenance.Release(r.Release).Name() != name })
}

// releaseFix decides whether a deviation that was marked as fixed in a release of a service is back. It is back only if it happens in that
// release or a later one: with the fix in v7, findings from replicas that still run v6 do not count. Names of releases have no order, so
// releases are ordered by when Spex first saw them.
type releaseFix struct {
	// decision is the mark, which names the release with the fix.
	decision *statev1.Decision
	// all has the releases that have taken steps of the specification, and faulty the releases with findings of the deviation. Either may
	// be nil.
	all, faulty *statev1.ImpactRecord
	// omitted describes the findings that faulty counts, but that the list leaves out.
	omitted omittedFindings
}

// omittedFindings describes the findings of a deviation that a list leaves out, since they have not settled.
type omittedFindings struct {
	findings int64
	// after is the time after which they were stored, in Unix nanoseconds.
	after int64
}

// mayCover reports whether all findings of the release r may be among the omitted findings.
func (l omittedFindings) mayCover(r *statev1.ReleaseRecord) bool {
	return r.FirstTime > l.after && r.Findings <= l.findings
}

// judge reports whether the deviation d is back in spite of the fix, and sets ReleaseUnseen and BackInRelease in d.Triage. afterMark says
// whether d has happened since it was marked.
func (f releaseFix) judge(d *spexv1.DeviationInfo, afterMark bool) (back bool) {
	d.Triage.ReleaseUnseen = f.fixSeenAt("", beganAt(d)) == 0
	if f.faulty == nil { // nothing tells which releases the findings have
		return afterMark
	}
	var newest int64
	for _, r := range f.faulty.Releases {
		release := provenance.Release(r.Release)
		since := f.fixSeenAt(release.Service(), beganAt(d))
		if since != 0 {
			d.Triage.ReleaseUnseen = false
		}
		if r.Findings <= 0 || f.omitted.mayCover(r) {
			continue
		}
		// The release with the fix may be skipped or misspelled. Until it is seen, the time of the decision is used instead.
		hasFix := release.Name() == f.decision.Release || f.firstSeen(r) > cmp.Or(since, f.decision.Time)
		switch {
		case release == "":
			back = back || afterMark && r.LastTime > f.decision.Time
		case hasFix && (newest == 0 || r.LastTime > newest):
			back = true
			newest = r.LastTime
			d.Triage.BackInRelease = release.Name()
		}
	}
	return back
}

// fixSeenAt returns when the release with the fix was first seen for a service, in Unix nanoseconds, or 0 if it was not. A release of that
// name in another service counts only if it appeared after the deviation began: two services may well use the same numbers.
func (f releaseFix) fixSeenAt(service string, began int64) int64 {
	var own, others []int64
	for _, r := range slices.Concat(Named(f.all.GetReleases(), f.decision.Release), f.decision.ReleaseSeen) {
		if provenance.Release(r.Release).Service() == service {
			own = append(own, r.FirstTime)
		} else if r.FirstTime >= began {
			others = append(others, r.FirstTime)
		}
	}
	switch {
	case len(own) > 0:
		return slices.Min(own)
	case len(others) > 0:
		return slices.Min(others)
	case f.all.GetForgottenThrough() > f.decision.Time: // the release may have come and gone since
		return f.all.GetForgottenThrough()
	}
	return 0
}

// firstSeen returns when a release with findings took its first step, as far as that is known.
func (f releaseFix) firstSeen(faulty *statev1.ReleaseRecord) int64 {
	for _, r := range f.all.GetReleases() {
		if r.Release == faulty.Release {
			return min(r.FirstTime, faulty.FirstTime)
		}
	}
	return min(f.all.GetForgottenThrough(), faulty.FirstTime)
}
