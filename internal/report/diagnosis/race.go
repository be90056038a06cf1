package diagnosis

import (
	"fmt"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/verdict/impact"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// raceWindow is how close two steps must be to look like a race.
const raceWindow = time.Second

// RaceAt returns the step with which the offending step story.Steps[at] has probably raced, or nil. Such a step came within raceWindow from
// another replica or transaction. It prefers a step with the same action, and then the nearest one. A missed deadline or a timeout has no
// race.
func RaceAt(d *spexv1.DeviationInfo, story impact.Story, at int) *spexv1.Race {
	if isDeadline(d) {
		return nil
	}
	offending := story.Steps[at]
	var race *spexv1.Race
	var bestDistance time.Duration
	for i, other := range story.Steps {
		first, second := story.Steps[min(i, at)], story.Steps[max(i, at)]
		apart := time.Duration(second.Happened - first.Happened).Abs()
		ordered := isBeginning(first.Action) || slices.Contains(second.Causes, first.Seq)
		if i == at || apart > raceWindow || ordered {
			continue
		}
		distance := apart
		if other.Action != offending.Action {
			distance += raceWindow
		}
		from := rivals(first, second)
		if from == "" || race != nil && distance >= bestDistance {
			continue
		}
		bestDistance = distance
		race = &spexv1.Race{Seq: other.Seq, Apart: durationpb.New(apart)}
		ms := max((apart + time.Millisecond - 1).Milliseconds(), 1)
		race.Text = fmt.Sprintf("Likely a race: step %d (%s) and step %d (%s) came within %d ms, from %s.",
			first.Seq, first.Action, second.Seq, second.Action, ms, from)
		if story.Rules.Encoding() != nil {
			race.Text = fmt.Sprintf("Likely a race: %s came within %d ms.", from, ms)
		}
	}
	return race
}

// judgeRaces says whether the races of the affected instances explain a deviation, or are as common in correct instances. In a fast
// system with many replicas, all steps are close together. The same action twice is suspicious even there, unless correct instances
// repeat the action too.
func (s Study) judgeRaces() (explain, common bool) {
	affected, others := having(s.Affected, (*peerv1.Profile).GetRace), having(s.Others, (*peerv1.Profile).GetRace)
	repeated := having(s.Affected, (*peerv1.Profile).GetRaceOfSameAction)
	othersRepeated := having(s.Others, (*peerv1.Profile).GetRaceOfSameAction)
	switch {
	case repeated.most() && repeated.share() > 2*othersRepeated.share():
		return true, false
	case affected.most() && logChance(affected, others) < math.Log(falseAlarms):
		return true, false
	}
	asOften := others.of >= MinCompared && 2*others.share() > affected.share()
	fewRepeat := repeated.share() <= 2*othersRepeated.share()
	return false, affected.have > 0 && asOften && fewRepeat
}

// rivals names the different replicas or transactions from which two steps came, as in "the replicas a and b". It returns "" unless they
// are known to differ.
func rivals(first, second impact.Step) string {
	a, b := first.Stamp.Fields(), second.Stamp.Fields()
	differ := func(x, y string) bool { return x != "" && y != "" && x != y }
	switch {
	case a.Transaction != "" && a.Transaction == b.Transaction:
		return ""
	case differ(a.Replica, b.Replica):
		return "the replicas " + a.Replica + " and " + b.Replica
	case differ(a.Transaction, b.Transaction):
		return "the transactions " + a.Transaction + " and " + b.Transaction
	}
	return ""
}

func isDeadline(d *spexv1.DeviationInfo) bool {
	return d.GetKind() == triage.Timeout || d.GetKind() == triage.RuleOverdue
}
