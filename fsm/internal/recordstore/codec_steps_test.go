package recordstore

import (
	"math"
	"strings"
	"testing"

	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/internal/verdict/provenance"
)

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
