package view

import (
	"github.com/spexio/spex/cmd/spex/internal/cli"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// VerdictJSON sums up the list of deviations, and what was not checked.
type VerdictJSON struct {
	Headline      string          `json:"headline"`                     // all this in one line
	Back          uint32          `json:"back"`                         // deviations that have happened again after they were fixed
	Open          uint32          `json:"open"`                         // those that nobody has decided on
	Known         uint32          `json:"known"`                        // those that somebody answers for
	Fixed         uint32          `json:"fixed"`                        // those that have not happened since they were fixed
	Possible      uint32          `json:"possible"`                     // possible deviations that are open or back; they stand among the `blind_spots`
	Gate          *string         `json:"gate"`                         // why the gate fails; null if it passes
	UncheckedGate *string         `json:"unchecked_gate"`               // why it would fail without the deviations; null if it would pass
	Checked       []checkedJSON   `json:"checked"`                      // by specification
	BlindSpots    []BlindSpotJSON `json:"blind_spots"`                  // what was not checked, and is open or back
	Marked        []BlindSpotJSON `json:"marked_blind_spots,omitempty"` // what was not checked, and is known or fixed
}

// checkedJSON says how much of a specification was checked.
type checkedJSON struct {
	Spec         string   `json:"spec"`           // empty for the held steps of the namespace
	Steps        uint64   `json:"steps"`          // the steps in the time that was asked for
	Instances    uint64   `json:"instances"`      // the instances of all time
	LastStepTime JSONTime `json:"last_step_time"` // when the cluster received the last step
}

// BlindSpotJSON is something that was not checked.
type BlindSpotJSON struct {
	Kind   string `json:"kind"`             // see the page on verdicts
	Spec   string `json:"spec"`             // empty if it is about the namespace
	Rule   string `json:"rule"`             // empty unless it is about a rule
	Text   string `json:"text"`             // what was not checked, in a sentence
	Why    string `json:"why"`              // for an unchecked rule: the newest case of the most frequent reason
	Count  uint64 `json:"count"`            // how many were not checked; 0 if that does not apply
	Total  uint64 `json:"total"`            // of how many
	Source string `json:"source,omitempty"` // the source that it is about

	ID        string   `json:"id"`                  // for `spex deviations` and `spex deviations mark`
	State     string   `json:"state"`               // as that of a deviation
	Group     string   `json:"group"`               // whose matter it is: `possible`, `cluster`, `source`, `reporter`, `specification` or `wait`
	Remedy    string   `json:"remedy"`              // `advice`, and what else helps
	Reporter  string   `json:"reporter,omitempty"`  // who has sent the records or requests
	Reason    string   `json:"reason,omitempty"`    // why they are unchecked
	Where     string   `json:"where,omitempty"`     // selects its instances in `spex instance list`
	Instances uint64   `json:"instances,omitempty"` // how many instances are in doubt now
	Examples  []string `json:"examples,omitempty"`  // the instances of the newest cases

	Title     string   `json:"title"`          // what was not checked, in a few words
	Task      string   `json:"task"`           // what there is to do: `wait`, `send`, `report`, `specification` or `accept`
	Advice    string   `json:"advice"`         // how to do it, in one sentence
	FirstTime JSONTime `json:"first_time"`     // when the cluster received its first case, or since when it holds; null if that is not known
	Note      bool     `json:"note,omitempty"` // it fails no gate, as for a rule that has had no case

	Possible *PossibleJSON `json:"possible,omitempty"` // only if it is a possible deviation; `count` is then the number of its instances
}

// BlindSpotToJSON converts something that was not checked.
func BlindSpotToJSON(b *spexv1.BlindSpot) BlindSpotJSON {
	out := BlindSpotJSON{
		Kind: b.GetKind(), Spec: b.GetSpec(), Rule: b.GetRule(), Text: b.GetText(), Why: b.GetExample().GetExplanation(), Count: b.GetCount(), Total: b.GetTotal(),
		Source: b.GetSource(), ID: b.GetId(), State: b.GetState(), Group: b.GetGroup(), Remedy: b.GetRemedy(), Reporter: b.GetReporter(), Reason: b.GetReason(),
		Where: b.GetWhere(), Instances: b.GetInstances(), Examples: cli.MapSlice(b.GetOccurrences(), (*spexv1.Occurrence).GetInstance),
		Title: b.GetTitle(), Task: b.GetTask(), Advice: b.GetAdvice(), FirstTime: TimeJSON(b.GetFirstTime()), Note: b.GetNote(),
	}
	if IsPossible(b) {
		out.Possible = new(PossibleToJSON(b.GetPossible()))
	}
	return out
}

// VerdictToJSON converts what stands beside the list of a response.
func VerdictToJSON(resp *spexv1.ListDeviationsResponse) VerdictJSON {
	s := resp.GetSummary()
	return VerdictJSON{
		Headline: s.GetHeadline(), Back: s.GetBack(), Open: s.GetOpen(), Known: s.GetKnown(), Fixed: s.GetFixed(), Possible: s.GetPossible(),
		Gate: cli.Optional(s.GetGate()), UncheckedGate: cli.Optional(s.GetUncheckedGate()),
		Checked: cli.MapSlice(resp.GetChecked(), func(c *spexv1.Checked) checkedJSON {
			return checkedJSON{c.GetSpec(), c.GetSteps(), c.GetInstances(), TimeJSON(c.GetLastStepTime())}
		}),
		BlindSpots: cli.MapSlice(resp.GetBlindSpots(), BlindSpotToJSON), Marked: cli.MapSlice(resp.GetMarkedBlindSpots(), BlindSpotToJSON),
	}
}
