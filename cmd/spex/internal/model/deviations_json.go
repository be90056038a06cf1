package model

import (
	"slices"
	"strings"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/report/triage"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// ruleCountsJSON is a rule with what it found.
type ruleCountsJSON struct {
	Name      string `json:"name"`      // the name of the rule
	Passed    uint64 `json:"passed"`    // steps that fulfilled it, or met its deadline
	Broken    uint64 `json:"broken"`    // steps that broke it
	Overdue   uint64 `json:"overdue"`   // deadlines that passed
	Withdrawn uint64 `json:"withdrawn"` // those of `broken` and `overdue` that a late step has withdrawn
	Unchecked uint64 `json:"unchecked"` // steps at which it could not be checked
}

// triageJSON is the newest decision about a deviation.
type triageJSON struct {
	State     string        `json:"state"`      // what was decided: `open`, `known` or `fixed`; empty if it only has an owner
	Owner     string        `json:"owner"`      // who answers for it
	Note      string        `json:"note"`       // why
	Principal string        `json:"principal"`  // who decided
	Time      view.JSONTime `json:"time"`       // when that was
	Until     view.JSONTime `json:"until"`      // when a known deviation is open again
	ByVersion uint64        `json:"by_version"` // if nobody decided: the version since which the specification allows it; else 0

	Release       string `json:"release,omitempty"`         // the release that has the fix
	ReleaseUnseen bool   `json:"release_unseen,omitempty"`  // no step of that release has arrived yet
	BackInRelease string `json:"back_in_release,omitempty"` // the release that has brought it back
	AssignedBy    string `json:"assigned_by,omitempty"`     // who assigned the owner
}

// occurrenceJSON is an instance that had a deviation.
type occurrenceJSON struct {
	Instance  string        `json:"instance"`   // its identifier
	Seq       uint64        `json:"seq"`        // the step that deviated, or that opened the deadline
	Time      view.JSONTime `json:"time"`       // when the cluster received or found it
	EventTime view.JSONTime `json:"event_time"` // its event time, or the deadline that was missed
}

// summaryJSON is the document of `spex deviations --summary`.
type summaryJSON struct {
	view.VerdictJSON
	Deviations []deviationJSON `json:"deviations"` // as without --summary, but without the rules that are only unchecked
	Accounts   []accountJSON   `json:"accounts"`   // what became of all records and requests, by specification and reporter
}

// accountJSON says what became of the records and requests of one reporter.
type accountJSON struct {
	Spec             string            `json:"spec"`                        // empty for requests that may belong to any specification
	Reporter         string            `json:"reporter"`                    // `source NAME`, `service TOKEN`, `services` or `others`
	Received         uint64            `json:"received"`                    // the sum of the next three
	Judged           uint64            `json:"judged"`                      // stored as steps
	Ignored          uint64            `json:"ignored"`                     // ignored on purpose
	Unchecked        uint64            `json:"unchecked"`                   // all others
	IgnoredReasons   map[string]uint64 `json:"ignored_reasons,omitempty"`   // the parts of `ignored`
	UncheckedReasons map[string]uint64 `json:"unchecked_reasons,omitempty"` // the parts of `unchecked`
}

func accountToJSON(a *spexv1.Account) accountJSON {
	return accountJSON{a.GetSpec(), a.GetReporter(), a.GetReceived(), a.GetJudged(), a.GetIgnored(), a.GetUnchecked(), a.GetIgnoredReasons(), a.GetUncheckedReasons()}
}

func triageToJSON(t *spexv1.Triage) *triageJSON {
	if t == nil {
		return nil
	}
	return &triageJSON{
		t.GetState(), t.GetOwner(), t.GetNote(), t.GetPrincipal(), view.TimeJSON(t.GetTime()), view.TimeJSON(t.GetUntil()), t.GetByVersion(),
		t.GetRelease(), t.GetReleaseUnseen(), t.GetBackInRelease(), t.GetAssignedBy(),
	}
}

// listToJSON converts the deviations of a response.
func listToJSON(resp *spexv1.ListDeviationsResponse) []deviationJSON {
	return cli.MapSlice(resp.GetList(), func(d *spexv1.DeviationInfo) deviationJSON {
		out := deviationToJSON(d)
		out.Advice = d.GetAdvice()
		if d.GetRule() != "" {
			out.asRule(resp, d.GetRule(), d.GetKind())
		}
		return out
	})
}

// asRule gives an element the fields that the JSON has for a rule.
func (d *deviationJSON) asRule(resp *spexv1.ListDeviationsResponse, name, kind string) {
	c := triage.RuleCounts(resp.GetRules(), d.Spec, name)
	d.Rule = &ruleCountsJSON{name, c.GetPassed(), c.GetBroken(), c.GetOverdue(), c.GetWithdrawn(), c.GetUnchecked()}
	d.Verdict, d.Reason = view.VerdictName(client.VerdictOK), strings.ToUpper(kind)
	d.FirstInstance, d.FirstTime, d.FirstEventTime, d.LastEventTime = "", view.JSONTime{}, view.JSONTime{}, view.JSONTime{}
}

// withUnchecked adds the rules that are only unchecked, which the document has had since there are rules.
func withUnchecked(list []deviationJSON, resp *spexv1.ListDeviationsResponse) []deviationJSON {
	for _, b := range triage.AllBlindSpots(resp) {
		listed := func(d deviationJSON) bool {
			return d.Spec == b.GetSpec() && d.Rule != nil && d.Rule.Name == b.GetRule()
		}
		if b.GetKind() != triage.RuleUnchecked || b.GetCount() == 0 || slices.ContainsFunc(list, listed) {
			continue
		}
		at := triage.RuleCounts(resp.GetRules(), b.GetSpec(), b.GetRule()).GetLastUncheckedTime()
		d := deviationToJSON(&spexv1.DeviationInfo{
			Kind: b.GetKind(), Title: b.GetText(), Where: b.GetWhere(), Spec: b.GetSpec(), SpecVersion: b.GetSpecVersion(), Transition: &typesv1.Transition{Action: b.GetAction()},
			Explanation: b.GetExample().GetExplanation(), LastInstance: b.GetExample().GetInstance(), LastTime: at, LastStoredTime: at,
		})
		d.asRule(resp, b.GetRule(), b.GetKind())
		list = append(list, d)
	}
	return list
}
