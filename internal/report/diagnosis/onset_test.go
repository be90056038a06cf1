package diagnosis

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/report/triage"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// One parcel is sent each hour, by two carriers in turn. The sender has a release every 200 hours, and the packer one at hour 700.
func TestAReleaseIsNotBlamedForBeingCurrent(t *testing.T) {
	for name, c := range map[string]struct {
		faulty  func(hour int) bool
		blamed  []string
		ranWell string
	}{
		"a carrier breaks":         {func(h int) bool { return h >= 930 && h%2 == 0 }, []string{"carrier-0"}, "v4 had run for at least 5 days"},
		"after a stray finding":    {func(h int) bool { return h == 7 || h >= 930 && h%2 == 0 }, []string{"carrier-0"}, "v4 had run"},
		"everything breaks":        {func(h int) bool { return h >= 930 }, nil, "v4 had run"},
		"a later release inherits": {func(h int) bool { return h >= 770 && h%3 == 0 }, nil, "v3 had run"},
		"the release is guilty":    {func(h int) bool { return h >= 800 && h%7 == 0 }, []string{"v4"}, ""},
		"the packer is guilty":     {func(h int) bool { return h >= 700 && h%3 == 0 }, []string{"packer-1"}, "v3 had run"},
	} {
		var all []*peerv1.Profile
		for h := range 1000 {
			release := fmt.Sprint("v", h/200)
			all = append(all, &peerv1.Profile{
				Affected: c.faulty(h), Action: "send", Happened: int64(h+1) * int64(time.Hour), ReleaseBefore: fmt.Sprint("packer-", h/700),
				Sender: &typesv1.Sender{Release: release, Replica: "pod-" + release}, Meta: map[string]string{"carrier": fmt.Sprint("carrier-", h%2)},
			})
		}
		resp := &spexv1.DiagnoseResponse{}
		NewStudy(&spexv1.DeviationInfo{Kind: triage.RuleBroken}, filter(all, (*peerv1.Profile).GetAffected), all, 0, 0).Conclude(resp)
		var blamed []string
		for _, d := range resp.Differences {
			blamed = append(blamed, d.Value)
		}
		text := strings.Join(resp.Lines, "\n")
		if !slices.Equal(blamed, c.blamed) || !strings.Contains(text, c.ranWell) || strings.Contains(text, "had run") != (c.ranWell != "") {
			t.Errorf("%s:\n%s", name, text)
		}
	}
}
