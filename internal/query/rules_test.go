package query

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/fsm/machine"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestSelectionsByRules(t *testing.T) {
	constant := func(kind typesv1.DataType, text string) []*typesv1.Instruction {
		return []*typesv1.Instruction{{Op: "const", Type: kind, Literals: []string{text}}}
	}
	pay, ship, minute := []string{"pay"}, []string{"ship"}, durationpb.New(time.Minute)
	for s, selected := range map[*typesv1.Specification]map[string]string{
		{}:                          {"overdue": "", "size(broken_rules + overdue_rules) == 0": "late waits"},
		{TransitionTimeout: minute}: {"overdue": "waits", "!overdue": "late"},
		{Timeouts: []*typesv1.StateTimeout{{State: "paid", Timeout: minute}}}: {"overdue": "waits", "!overdue": "late"},
		{Rules: []*typesv1.Rule{
			{Name: "soon", Actions: pay, Expect: ship, Program: constant(typesv1.DataType_DATA_TYPE_DURATION, "1m")},
			{Name: "never", Actions: ship, Program: constant(typesv1.DataType_DATA_TYPE_BOOL, "false")},
			{Name: "keyed", Actions: ship, Per: []string{"absent"}, Program: constant(typesv1.DataType_DATA_TYPE_BOOL, "true")},
		}}: {"overdue": "waits", "!overdue": "late", `"soon" in overdue_rules`: "late waits", `broken_rules == ["never"]`: "late", `unchecked_rules == ["keyed"]`: "late"},
	} {
		m := newMachineWith(t, s)
		m.do(initialise("late", nil), initialise("waits", nil), step("late", "pay", "paid"), step("waits", "pay", "paid"))
		m.now = m.now.Add(time.Hour)
		m.do(step("late", "ship", "done"))
		paid, _, _ := m.Scan("default", "", "paid", "", 1)
		last := machine.StepRef{Key: paid[0].Key, Incarnation: paid[0].Incarnation, Seq: 2}
		m.do(&statev1.Command{Kind: &statev1.Command_FireTimeout{FireTimeout: &statev1.FireTimeout{Step: last.Proto()}}})
		for _, when := range []string{"at once", "when the records are packed"} {
			for where, want := range selected {
				page, err := selecting(t, where).Examine(m.Shard, m.now, "j", 10, never)
				if got := strings.Join(ids(page), " "); err != nil || got != want || where == "overdue" && page.Examined != len(page.Matched) {
					t.Errorf("%v, %s: %s selects %q of %d (%v), want %q", s, when, where, got, page.Examined, err, want)
				}
			}
			for i := range 1200 { // more than a shard keeps open; their ids come before "j"
				m.do(initialise(fmt.Sprint("i", when, i), nil))
			}
		}
	}
}
