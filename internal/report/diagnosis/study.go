package diagnosis

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/report/triage"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// MinCompared is the number of instances that each side of a comparison needs.
const MinCompared = 3

// Study compares the affected instances of a deviation with unaffected ones, by one profile for each sampled instance. If 95 % of the
// affected instances but only 10 % of the others have the release v7, Differences names that release.
//
// Others is always the unaffected subset of All. The sample Affected is drawn separately, since All may have few affected instances.
type Study struct {
	// Affected is a sample of the affected instances.
	Affected []*peerv1.Profile
	// All is a sample of all comparable instances, and Others has the unaffected ones among them.
	All, Others []*peerv1.Profile
}

// UsualAction returns the most frequent action of the offending steps. It is empty if the most frequent case is that an instance has no
// such step.
func UsualAction(affected []*peerv1.Profile) (usual string) {
	counts := map[string]int{}
	for _, p := range affected {
		counts[p.Action]++
		if counts[p.Action] > counts[usual] {
			usual = p.Action
		}
	}
	return usual
}

// NewStudy makes a study of the deviation d from a sample of its affected instances and a sample of all instances. It keeps only the
// profiles whose steps are comparable. If since is not 0, the first sample has only findings from that time on. Times are Unix nanoseconds.
func NewStudy(d *spexv1.DeviationInfo, affected, all []*peerv1.Profile, since, now int64) Study {
	action := UsualAction(affected)
	hasStep := func(p *peerv1.Profile) bool { return p.Action != "" }
	alike := func(p *peerv1.Profile) bool { return p.Action == action }
	if action == "" {
		return studyOf(affected, all)
	}
	if d.GetKind() == triage.Timeout {
		alike = hasStep
	}
	affected = filter(affected, alike)
	if since != 0 {
		all = filter(all, func(p *peerv1.Profile) bool { return p.Happened >= since })
	}
	if isDeadline(d) { // a step that is younger than its deadline cannot be affected yet
		wait := slices.MinFunc(affected, func(a, b *peerv1.Profile) int { return cmp.Compare(a.Waited, b.Waited) }).Waited
		all = filter(all, func(p *peerv1.Profile) bool { return p.Happened <= now-wait })
	}
	s := studyOf(affected, filter(all, alike))
	if len(s.Others) >= MinCompared || d.GetKind() != triage.Step {
		return s
	}
	// Hardly any correct instance has the action. The data of other actions would differ in any case.
	affected = slices.Clone(affected)
	for i, p := range affected {
		affected[i] = proto.CloneOf(p)
		affected[i].Action = ""
	}
	return studyOf(affected, all)
}

func studyOf(affected, all []*peerv1.Profile) Study {
	return Study{affected, all, filter(all, func(p *peerv1.Profile) bool { return !p.Affected })}
}

func filter(list []*peerv1.Profile, keep func(*peerv1.Profile) bool) (kept []*peerv1.Profile) {
	for _, p := range list {
		if keep(p) {
			kept = append(kept, p)
		}
	}
	return kept
}
