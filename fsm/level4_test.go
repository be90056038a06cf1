package fsm

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// TestEntriesOfLevel4 is TestEntriesOfLevel1 for the shards of feature level 4, with all that LevelLookup decides
// in another way.
func TestEntriesOfLevel4(t *testing.T) {
	var got strings.Builder
	for seed := range uint64(16) {
		fmt.Fprintf(&got, "shard %d%s\n", seed, newOldShard(t, seed, 4, varyForLevel4).run())
	}
	compareWithLevel(t, 4, &got)
}

func varyForLevel4(l *oldLog, m proto.Message) {
	switch m := m.(type) {
	case *statev1.SpecificationContent:
		s := m.Specification
		s.FirstModel = typesv1.FirstModel(l.n(3))
		s.Transitions = append(s.Transitions, &typesv1.Transition{From: "kept", Action: "hold", To: "kept"}, &typesv1.Transition{From: "paid", Action: "refund", To: "paid"})
	case *statev1.Command:
		c := m.GetStep()
		if c == nil {
			return
		}
		c.EventTime = int64(l.n(3) * l.n(1000))
		if l.n(3) == 0 {
			c.ToState = l.of("", "", "nowhere")
		}
		if c.ExpectedSeq == 0 && l.n(2) == 0 {
			n := int(l.index)/8 + l.n(5)
			c.RequestId, c.After = fmt.Sprint("link-", n), []string{fmt.Sprint("link-", n-1-l.n(2))}
		}
	}
}
