package diagnosis

import (
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/report/triage"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestALeftOutFieldIsNoCause(t *testing.T) {
	of := func(n int, affected bool, fields map[string]string) []*peerv1.Profile {
		return slices.Repeat([]*peerv1.Profile{{Affected: affected, Action: "pay", Data: shortened(fields), Meta: shortened(fields)}}, n)
	}
	for list, isBlamed := range map[string]bool{strings.Repeat("a", 70) + ",note": false, "*": false, "other": true} {
		affected := of(30, true, map[string]string{"__dropped__": list})
		all := slices.Concat(affected, of(200, false, map[string]string{"note": "x"}))
		got := NewStudy(&spexv1.DeviationInfo{Kind: triage.Step}, affected, all, 0, 100).Differences()
		if (len(got) > 0) != isBlamed {
			t.Errorf("%s: %v", list, got)
		}
	}
}
