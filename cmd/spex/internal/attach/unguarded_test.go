package attach

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/draft/guess"
)

func TestTheScreenHidesNoLinkedTableAndNoColumn(t *testing.T) {
	s := attachJSON{Tables: []attachedTableJSON{{Table: "public.orders"}, {Table: "public.wide", read: []string{"id", "price"}}}}
	s.LeftOut = []leftOutJSON{{Table: "public.keyless"}}
	wants := []string{"keyless", "wide (all but id, price)", "(32 more in the report)"}
	s.Tables[1].UncheckedIn = []string{"open", "shipped"}
	wants = append(wants, "no rule looks at a child's rows: wide (open, shipped)")
	s.Specs = []attachedSpecJSON{{table: "public.orders", Open: []string{"into cancelled for order-7"}}}
	wants = append(wants, "left open for existing rows: orders (into cancelled for order-7)")
	for i := range 40 {
		option, column := fmt.Sprintf("--child table_%02d", i), fmt.Sprintf("column_%02d", i)
		s.LeftOut = append(s.LeftOut, leftOutJSON{Option: option, tie: []guess.Tie{guess.Belongs, guess.Shared}[i%2]})
		s.Distant = append(s.Distant, leftOutJSON{Option: "--child far"})
		s.Tables[0].Unread = append(s.Tables[0].Unread, column)
		s.Tables[1].Unread = append(s.Tables[1].Unread, "detail")
		wants = append(wants, option, column)
	}
	var screen strings.Builder
	s.drawLeftOut(&screen)
	s.drawGaps(&screen)
	for _, want := range wants {
		if !strings.Contains(strings.Join(strings.Fields(screen.String()), " "), want) {
			t.Errorf("%q is missing in\n%s", want, &screen)
		}
	}
	for line := range strings.SplitSeq(screen.String(), "\n") {
		if len(line) > lineWidth {
			t.Errorf("too long: %s", line)
		}
	}
}
