package eventlog

import (
	"slices"
	"testing"
)

func TestLifecycleOfTables(t *testing.T) {
	const log = "c,a,t,lifecycle:transition\n1,pay,2026-01-01,start\n1,pay,2026-01-02,complete\n1,ship,2026-01-03,START\n1,ship,2026-01-04,Complete\n1,end,2026-01-05,\n"
	const same = "2 of 5 steps start an activity and 2 complete one, so activities follow themselves 2 times: --lifecycle complete reads only the completed ones"
	for _, tc := range []struct {
		life       Lifecycle
		text, want string
		notes      []string
	}{
		{"", log, "1: pay@2 pay@3 ship@4 ship@5 end@6\n", []string{same}},
		{LifecycleAll, log, "1: pay@2 pay@3 ship@4 ship@5 end@6\n", []string{}},
		{LifecycleComplete, log, "1: pay@3 ship@5 end@6\n", []string{"2 of 5 steps were passed over: --lifecycle complete leaves them out"}},
		{LifecycleStart, log, "1: pay@2 ship@4 end@6\n", []string{"2 of 5 steps were passed over: --lifecycle start leaves them out"}},
		{LifecycleStart, "c,a,t\n1,pay,2026-01-01\n", "1: pay@2\n", []string{"no step has a lifecycle:transition, so --lifecycle start leaves out none"}},
	} {
		got, notes, err := readNotes(tc.text, "l.csv", Options{Columns: short, Lifecycle: tc.life})
		if err != nil || got != tc.want || !slices.Equal(notes, tc.notes) {
			t.Errorf("%q: %v\n%s%q", tc.life, err, got, notes)
		}
	}
}

// The column of the lifecycle is known by its name and by its values.
func TestLifecycleColumns(t *testing.T) {
	const hint = "2 of 4 steps start an activity and 2 complete one: --lifecycle complete reads only the completed ones"
	const rows = "1,pay,2026-01-01,start\n1,ship,2026-01-02,Started\n1,pay,2026-01-03,complete\n1,ship,2026-01-04,FINISHED\n"
	const open = "1,pay,2026-01-01,open\n1,ship,2026-01-02,start\n1,pay,2026-01-03,complete\n1,ship,2026-01-04,complete\n"
	const all, completed = "1: pay@2 ship@3 pay@4 ship@5\n", "1: pay@4 ship@5\n"
	for _, tc := range []struct {
		column, rows string
		life         Lifecycle
		want         string
		notes        []string
	}{
		{"lifecycle", rows, "", all, []string{hint}},
		{"lifecycle:transition", rows, "", all, []string{hint}},
		{"State Transition", rows, "", all, []string{hint}},
		{"status", rows, "", all, []string{hint}},
		{"what", rows, "", all, []string{hint}},
		{"status", rows, LifecycleComplete, completed, []string{`reading the lifecycle from "status"`, "2 of 4 steps were passed over: --lifecycle complete leaves them out"}},
		{"status", open, "", all, []string{}},
		{"status", open, LifecycleComplete, all, []string{"no step has a lifecycle:transition, so --lifecycle complete leaves out none"}},
	} {
		got, notes, err := readNotes("c,a,t,"+tc.column+"\n"+tc.rows, "l.csv", Options{Columns: short, Lifecycle: tc.life})
		if err != nil || got != tc.want || !slices.Equal(notes, tc.notes) {
			t.Errorf("%s %q: %v\n%s%q", tc.column, tc.life, err, got, notes)
		}
	}
}

func TestParseLifecycle(t *testing.T) {
	for _, text := range []string{"", "all", "complete", "start"} {
		if got, err := ParseLifecycle(text); err != nil || string(got) != text {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
	if _, err := ParseLifecycle("end"); err == nil {
		t.Error("end is a lifecycle")
	}
}
