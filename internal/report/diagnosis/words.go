package diagnosis

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/spexio/spex/internal/text/wording"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Conclude adds the differences, the counts and the explaining sentences of a study to resp. resp.FirstRelease and resp.Failures must
// already be set.
func (s Study) Conclude(resp *spexv1.DiagnoseResponse) {
	resp.Differences = s.Differences()
	resp.Compared, resp.ComparedWith = uint32(len(s.Affected)), uint32(len(s.Others))
	resp.Races = uint32(len(filter(s.Affected, (*peerv1.Profile).GetRace)))
	say := func(format string, args ...any) { resp.Lines = append(resp.Lines, fmt.Sprintf(format, args...)) }
	for _, d := range resp.Differences {
		say("%s.", d.Text)
	}
	racesExplain, racesAreCommon := s.judgeRaces()
	resp.RacesAreCommon = racesAreCommon
	if racesExplain {
		say("Likely a race: in %d of %s, the step came within a second of a step from another replica or transaction.", resp.Races, wording.Count(resp.Compared, "instance"))
	}
	switch {
	case len(resp.Differences) > 0:
	case s.conclusive():
		resp.Lines = append(resp.Lines, s.nothingFound()...)
	case len(s.Affected) < MinCompared || len(s.Affected) <= len(s.Others):
		say("There are too few affected instances to tell what they have in common.")
	default:
		say("There are too few unaffected instances to compare with.")
	}
	if racesAreCommon {
		say("Steps from different replicas or transactions are close together in correct instances too, so that is no sign of a race.")
	}
	if old := having(s.Affected, (*peerv1.Profile).GetOutlived); old.most() && s.conclusive() {
		say("Most affected instances are older than prune_timeout. The correct instances of their time may be gone, so a difference may only show their age.")
	}
	if first := resp.FirstRelease; first.GetService() != "" {
		say("First seen in release %s of %s.", shown(first.Release), shown(first.Service))
	} else if first != nil {
		say("First seen in release %s.", shown(first.Release))
	}
	if o := s.onsetBy(attribute{kind: kindRelease}); o.ranWell >= time.Second {
		say("Release %s had run for at least %s before this began, so releases and replicas are compared only among steps of the same time.", shown(o.value), roughly(o.ranWell))
	}
	if len(resp.Failures) > 0 {
		say("This leaves out %s that did not respond.", wording.Count(len(resp.Failures), "shard"))
	}
}

// nothingFound returns the sentences for a study without differences: which attributes were compared, and which had too few values.
func (s Study) nothingFound() []string {
	var compared, lacking []string
	for _, k := range []struct{ kind, name string }{
		{kindRelease, "release"}, {kindReplica, "replica"}, {kindService, "service"}, {kindMeta, "metadata"}, {kindData, "data"}, {kindStepBefore, "the step before"},
	} {
		if s.canCompare(k.kind) {
			compared = append(compared, k.name)
		} else {
			lacking = append(lacking, k.name)
		}
	}
	var lines []string
	if len(compared) > 0 {
		lines = append(lines, fmt.Sprintf("Compared with %s, nothing stands out in %s.", wording.Count(len(s.Others), "other instance"), anyOf(compared)))
	}
	if len(lacking) > 0 {
		lines = append(lines, fmt.Sprintf("There are too few values to compare by %s.", anyOf(lacking)))
	}
	return lines
}

func anyOf(names []string) string {
	last := len(names) - 1
	if last == 0 {
		return names[0]
	}
	return strings.Join(names[:last], ", ") + " or " + names[last]
}

func (s Study) difference(t trait) *spexv1.Difference {
	d := &spexv1.Difference{
		Kind: t.kind, Field: t.field, Relation: t.relation, Value: t.value,
		Share: t.in(s.Affected).share(), ShareOfAll: t.in(s.All).share(), ShareOfOthers: t.in(s.Others).share(),
	}
	d.Text = fmt.Sprintf("%s %s, against %s of all", percent(d.Share), t.predicate(), percent(d.ShareOfAll))
	return d
}

func (t trait) predicate() string {
	where := ""
	if t.kind == kindData {
		where = " in the step"
	}
	switch {
	case t.kind == kindStepBefore && isBeginning(t.value):
		return "had only just begun"
	case t.kind == kindStepBefore:
		return "come after the step " + shown(t.value)
	case t.kind == kindReleaseBefore:
		return "come after a step of release " + shown(t.value)
	case t.kind == kindRelease && t.relation == absent:
		return "name no release"
	case t.field == "":
		return "have " + t.kind + " = " + shown(t.value)
	case t.relation == absent:
		return "have no " + shown(t.field) + where
	}
	return "have " + shown(t.field) + " " + t.relation + " " + shown(t.value) + where
}

// shown quotes a text that could be mistaken for a part of its sentence.
func shown(text string) string {
	quoted := strconv.Quote(text)
	if len(quoted) != len(text)+2 || strings.ContainsAny(text, " ,") {
		return quoted
	}
	return text
}

// percent formats a share between 0 and 1 as a rounded percentage. It never shows 0 %, and shows 100 % only for a share of 1.
func percent(share float64) string {
	switch {
	case share < 0.01:
		return "less than 1 %"
	case share < 1:
		return fmt.Sprintf("%.0f %%", min(math.Round(100*share), 99))
	}
	return "100 %"
}

// CountsText puts the counts of the affected instances into words.
func CountsText(c *spexv1.AffectedCounts) string {
	text := wording.Count(c.Instances, "affected instance") + "."
	if c.AtLeast {
		text = "At least " + text
	}
	var gone []string
	add := func(n uint64, how string) {
		if n > 0 {
			gone = append(gone, wording.Count(n, how+" instance"))
		}
	}
	add(c.Pruned, "pruned")
	add(c.Deleted, "deleted")
	add(c.Erased, "erased")
	if len(gone) > 0 {
		text += " No longer listed: " + strings.Join(gone, ", ") + "."
	} else if c.UnlistedFindings == 0 {
		text += " None was pruned, deleted or erased."
	}
	if c.UnlistedFindings > 0 {
		text += " The list does not cover " + wording.Count(c.UnlistedFindings, "finding") + " from before the upgrade, without an instance, or beyond a limit."
	}
	return text
}
