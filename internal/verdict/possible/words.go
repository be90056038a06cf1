package possible

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
)

// orderWords has two sentences for each reason why the order of steps is unknown: the explanation, and the one thing that would decide it.
var orderWords = map[string]struct{ why, remedy string }{
	CloseSteps: {
		"The steps are correct in another order, and two processes have dated them too closely to prove one.",
		"To decide it, send the row's version with each step.",
	},
	SameVersion: {
		"The steps are correct in another order, and have the same version.",
		"To decide it, send the version that the update returns, and not one that follows from an earlier read.",
	},
	TwoReporters: {
		"The steps are correct in another order, and nothing proves an order between a source and another reporter.",
		"To decide it, let one reporter tell both steps.",
	},
	Clocks: {
		"The steps are correct in another order, and a clock may be wrong by enough to explain their times.",
		"To decide it, synchronise the clocks, and lower clock_tolerance to how far they still differ.",
	},
	SourceClock: {
		"The steps are correct in the order of their arrival, and the times of a source may be wrong by its clock_skew, by default 5 minutes.",
		"To decide it, set clock_skew in the mapping to how far its times may be wrong.",
	},
	SearchLimit: {
		"Many steps may have had another order, and Spex has given up the search for a correct one.",
		"To decide it, send the row's version with each step.",
	},
}

// InWords returns a copy of a possible deviation of a specification, with the fields for people that are not stored: its id, title,
// explanation and remedy. d must not have the legacy form of Unnamed.
func InWords(spec string, d *Deviation) *Deviation {
	d = proto.CloneOf(WithoutFindings(d))
	key := KeyOf("", spec, d)
	d.Id, d.Title = key.ID(), title(d, key)
	if words, ofOrder := orderWords[d.Reason]; ofOrder {
		d.Why, d.Remedy = words.why, words.remedy
		if d.Reason == Clocks && (d.Kind == ledger.Overdue || d.Kind == ledger.Timeout) {
			d.Why = "The step may have been in time, since a clock may be wrong by enough to explain its delay or its order."
		}
		return d
	}
	d.Why = fmt.Sprintf("A step that could explain it %s.", missingstep.Why(d.Reason))
	switch cure := missingstep.Cure(d.Reason); {
	case d.Reason == missingstep.TooLate:
		d.Remedy = fmt.Sprintf("To decide it for further instances, %s.", cure)
	case key.Cause() > 0 && d.Reason != missingstep.LostCommit:
		d.Remedy = fmt.Sprintf("To decide it from now on, %s.", cure)
	default:
		d.Remedy = fmt.Sprintf("To decide it, %s.", cure)
	}
	return d
}

// Sentence says what may deviate, and why that is not proved. d must be a result of InWords.
func Sentence(d *Deviation) string {
	return fmt.Sprintf("Possible deviation: %s. %s", d.GetTitle(), d.GetWhy())
}

// title describes the fault of a possible deviation in a few words. key is its ledger key.
func title(d *Deviation, key ledger.Key) string {
	switch d.Kind {
	case ledger.Step:
		return key.Transition.String()
	case ledger.Broken:
		return fmt.Sprintf("rule %q is broken", d.Rule)
	case ledger.Overdue:
		return fmt.Sprintf("rule %q is overdue", d.Rule)
	case ledger.Timeout:
		return fmt.Sprintf("timeout in state %q", key.Transition.From)
	}
	return "further faults, for whose names there is no room"
}
