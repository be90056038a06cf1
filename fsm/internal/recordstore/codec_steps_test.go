package recordstore

import (
	"math"
	"strings"
	"testing"

	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/provenance"
)

func TestTheEvidenceOfAPlainStepTakesNoSpace(t *testing.T) {
	pack := func(e judge.OrderEvidence) int {
		h, again := judge.StepHistory{First: 1}, judge.StepHistory{First: 1}
		for range 2 { // a transition has two forms
			h.Append(judge.Step{T: &model.Transition{From: "open", Action: "put", To: "open"}, Time: 5, OrderEvidence: e}, math.MaxInt)
		}
		packed := packHistory(nil, &h, 0)
		new(RecordCodec).unpackHistory(&RecordDecoder{Data: string(packed)}, &again, 0)
		if again.At(1).OrderEvidence != e || again.At(2).OrderEvidence != e || *again.At(2).T != *h.At(2).T {
			t.Errorf("%+v became %+v and %+v", e, again.At(1), again.At(2))
		}
		return len(packed)
	}
	for flags := range 2 * judge.MixedReporters {
		isPlain := flags != 0 && flags&^(judge.Movable|judge.NewestSoFar|judge.NamedState) == 0
		if isFree := pack(judge.OrderEvidence{Flags: flags | judge.DatedByArrival}) == pack(judge.OrderEvidence{}); isFree != isPlain {
			t.Errorf("the flags %b take no space: %v", flags, isFree)
		}
	}
}

func FuzzPackedStamps(f *testing.F) {
	const trace = "0123456789abcdef0123456789abcdef"
	f.Add("a\x00" + trace + "|b|a\x00" + trace + "||b|a\x00" + strings.ToUpper(trace) + "|a\x00" + trace + "|" + trace + "|" + trace)
	f.Fuzz(func(t *testing.T, stamps string) {
		h := judge.StepHistory{First: 5}
		for stamp := range strings.SplitSeq(stamps, "|") {
			next := h
			next.Append(judge.Step{StepPayload: judge.StepPayload{Stamp: provenance.Stamp(stamp)}}, math.MaxInt)
			u := RecordDecoder{Data: string(PackStamp(nil, &next, h.First+uint64(h.Len())))}
			if got := UnpackStamp(&u, &h); string(got) != stamp || u.Data != "" {
				t.Fatalf("%q became %q", stamp, got)
			}
			h = next
		}
	})
}
