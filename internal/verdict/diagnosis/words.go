package diagnosis

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/text/wording"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Conclude adds the result of a study to a response that has its first release and its failures.
func (s Study) Conclude(resp *spexv1.DiagnoseResponse) {
	resp.Differences = s.Differences()
	resp.Compared, resp.ComparedWith = uint32(len(s.Affected)), uint32(len(s.Others))
	resp.Races = uint32(len(filter(s.Affected, (*peerv1.Profile).GetRace)))
	say := func(format string, args ...any) { resp.Lines = append(resp.Lines, fmt.Sprintf(format, args...)) }
	for _, d := range resp.Differences {
		say("%s.", d.Text)
	}
	if s.racesExplain() {
		say("Likely a race: in %d of %s, the step came within a second of a step from another replica or transaction.", resp.Races, wording.Count(resp.Compared, "instance"))
	}
	switch {
	case len(resp.Differences) > 0:
	case len(s.Affected) < MinCompared:
		say("There are too few affected instances to tell what they have in common.")
	case len(s.Others) < MinCompared:
		say("There are too few unaffected instances to compare with.")
	default:
		say("Compared with %s, nothing stands out in release, replica, service, metadata, data or the step before.", wording.Count(resp.ComparedWith, "other instance"))
	}
	if first := resp.FirstRelease; first.GetService() != "" {
		say("First seen in release %s of %s.", shown(first.Release), shown(first.Service))
	} else if first != nil {
		say("First seen in release %s.", shown(first.Release))
	}
	if len(resp.Failures) > 0 {
		say("This leaves out %s that did not respond.", wording.Count(len(resp.Failures), "shard"))
	}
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

// percent rounds a share, but never to all or none.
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
