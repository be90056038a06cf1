package diagnosis

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/verdict/impact"
	"github.com/spexio/spex/internal/verdict/provenance"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const now = int64(100 * time.Hour)

// card is an instance that is loaded and then spends. If it is affected, its last step breaks a rule.
type card struct {
	// loadedBy and spentBy are releases.
	loadedBy, spentBy string
	// Each further spend has the next replica. Without replicas, the steps name none.
	replicas      bool
	furtherSpends int
	gap, age      time.Duration
	meta          map[string]string
}

func (c card) story(affected bool) impact.Story {
	story := impact.Story{Meta: c.meta, Retention: int64(time.Hour)}
	for i := range 2 + c.furtherSpends {
		action, sender := "spend", &typesv1.Sender{Release: c.spentBy}
		if i == 0 {
			action, sender.Release = "load", c.loadedBy
		}
		if c.replicas {
			sender.Replica = fmt.Sprint("r", i%2)
		}
		at := now - int64(c.age) + int64(i)*int64(c.gap)
		story.Steps = append(story.Steps, impact.Step{
			Transition: model.Transition{Action: action}, Seq: uint64(i + 2), Happened: at, Stored: at, Stamp: provenance.Of(sender, "", nil),
		})
	}
	if affected {
		last := story.Steps[len(story.Steps)-1]
		story.Involved = &statev1.Involvements{List: []*statev1.Involvement{{Deviation: "d", Charges: []*statev1.Charge{{Seq: last.Seq}}}}}
	}
	return story
}

// diagnoseCards makes a number of cards, of which the first ones are affected, and compares them.
func diagnoseCards(affected, all int, makeCard func(n int, affected bool) card) *spexv1.DiagnoseResponse {
	d := &spexv1.DeviationInfo{Id: "d", Kind: triage.RuleBroken}
	var profiles []*peerv1.Profile
	for n := range all {
		story := makeCard(n, n < affected).story(n < affected)
		profiles = append(profiles, Profiler{d, "spend", now}.Profile(fmt.Sprint(n), story))
	}
	resp := &spexv1.DiagnoseResponse{}
	NewStudy(d, profiles[:affected], profiles, 0, now).Conclude(resp)
	return resp
}

func TestADiagnosisSaysWhatWasChecked(t *testing.T) {
	const (
		fast      = time.Millisecond
		old       = 2 * time.Hour
		race      = "Likely a race"
		noRace    = "no sign of a race"
		onlyAge   = "may only show their age"
		noRelease = "too few values to compare by release"
	)
	for name, c := range map[string]struct {
		affected, other card
		says, saysNot   string
	}{
		"no senders":                   {says: noRelease, saysNot: "stands out in release"},
		"one release":                  {card{spentBy: "1"}, card{spentBy: "1"}, "nothing stands out in release or the step before.", noRelease},
		"the first release with name":  {card{spentBy: "2"}, card{}, "100 % have release = 2, against 10 % of all.", "nothing"},
		"a reporter without a release": {card{}, card{spentBy: "2"}, "100 % name no release, against 10 % of all.", "nothing"},
		"the release before":           {card{loadedBy: "2", spentBy: "7"}, card{loadedBy: "1", spentBy: "7"}, "100 % come after a step of release 2,", "nothing"},
		"one release takes both steps": {card{loadedBy: "2", spentBy: "2"}, card{loadedBy: "1", spentBy: "1"}, "have release = 2", "come after"},
		"only affected ones are fast":  {card{replicas: true, gap: fast}, card{replicas: true, gap: time.Minute}, race, noRace},
		"all are fast":                 {card{replicas: true, gap: fast}, card{replicas: true, gap: fast}, noRace, race},
		"only affected ones repeat":    {card{replicas: true, gap: fast, furtherSpends: 1}, card{replicas: true, gap: fast}, race, noRace},
		"all repeat":                   {card{replicas: true, gap: fast, furtherSpends: 9}, card{replicas: true, gap: fast, furtherSpends: 9}, noRace, race},
		"an old release":               {card{loadedBy: "1", spentBy: "1", age: old}, card{loadedBy: "2", spentBy: "2"}, noRelease, "%"},
		"old metadata":                 {card{age: old, meta: map[string]string{"month": "May"}}, card{}, onlyAge, "nothing"},
		"young metadata":               {card{meta: map[string]string{"month": "May"}}, card{}, "month = May", onlyAge},
	} {
		resp := diagnoseCards(30, 300, func(_ int, affected bool) card {
			if affected {
				return c.affected
			}
			return c.other
		})
		text := strings.Join(resp.Lines, "\n")
		if !strings.Contains(text, c.says) || strings.Contains(text, c.saysNot) {
			t.Errorf("%s: want %q and no %q in:\n%s", name, c.says, c.saysNot, text)
		}
		if resp.RacesAreCommon != (c.says == noRace) {
			t.Errorf("%s: races_are_common is %v", name, resp.RacesAreCommon)
		}
	}
}

func TestASerialNumberIsNotBlamedWhenCorrectInstancesArePruned(t *testing.T) {
	for age, want := range map[time.Duration]int{0: 1, 2 * time.Hour: 0} {
		resp := diagnoseCards(30, 300, func(n int, affected bool) card {
			c := card{meta: map[string]string{"number": fmt.Sprint(n)}}
			if affected {
				c.age = age
			}
			return c
		})
		if len(resp.Differences) != want {
			t.Errorf("at the age of %v: %q", age, resp.Lines)
		}
	}
}

// Chance explains even a release that all of three affected instances have, and none of three others.
func TestTinySamplesAreNotCalledAlike(t *testing.T) {
	resp := diagnoseCards(3, 6, func(_ int, affected bool) card { return card{spentBy: fmt.Sprint(affected)} })
	if !strings.Contains(resp.Lines[0], "too few affected instances") {
		t.Errorf("%q", resp.Lines)
	}
}
