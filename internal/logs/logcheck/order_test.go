package logcheck

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

const sale = `name: sale
transitions: [[unpaid, pay, paid], [paid, refund, paid], [paid, ship, shipped], [shipped, deliver, delivered]]
data: {amount: number}
rules:
  - {name: covered, action: refund, require: sum.refund.amount + data.amount <= sum.pay.amount}
  - {name: arrives, action: ship, expect: [deliver], within: 2d}`

const support = `name: support
transitions: [[open, ask, open], [open, answer, open], [open, close, closed]]
rules: [{name: answered, action: ask, expect: [answer], within: 2d}]`

const wallet = `name: wallet
transitions: [[open, deposit, open], [open, withdraw, open], [open, close, closed]]
data: {amount: number}
rules: [{name: covered, action: withdraw, require: sum.withdraw.amount + data.amount <= sum.deposit.amount}]`

// findingsOf checks a table, whose rows are separated by blanks, and in which @ stands before a day. It returns each finding with its line,
// and a possible deviation with its reason.
func findingsOf(t fataler, specification, table string, opts Options) (found []string) {
	table = strings.NewReplacer(" ", "\n", "@", "2015-03-0").Replace(table) + "\n"
	collect := func(res *Result) error {
		for _, f := range res.Findings {
			name := string(f.Kind)
			if f.Possible != nil {
				name = f.Possible.GetReason()
			}
			found = append(found, fmt.Sprint(name, ":", f.Line))
		}
		return nil
	}
	if _, err := jobOf(t, specification, table, opts, collect).Run(context.Background()); err != nil {
		t.Fatal(err)
	}
	return found
}

func TestWhatAnExportLeavesOpen(t *testing.T) {
	const actions, states, changes = "case,action,time,amount ", "case,status,time ", "case,old_status,new_status,time "
	plain := sale[:strings.Index(sale, "data:")]
	hurried := plain + "rules: [{name: ships, action: pay, expect: [ship], within: 1h}]"
	for _, tt := range []struct {
		name, spec, table string
		opts              Options
		want              string
	}{
		{"equal times", sale, actions + "a,pay,@1,5 a,deliver,@2, a,ship,@2,", Options{}, "equal_times:3"},
		{"different times", plain, actions + "a,pay,@1,5 a,deliver,@2, a,ship,@3,", Options{}, "forbidden:3 forbidden:4"},
		{"a fault in every order", plain, actions + "a,pay,@1,5 a,ship,@2, a,ship,@2,1", Options{}, "forbidden:4"},
		{"a fault after a tie", plain, actions + "a,pay,@1,5 a,deliver,@2, a,ship,@2, a,deliver,@3,", Options{}, "equal_times:3 forbidden:5"},
		{"a rule", wallet, actions + "a,deposit,@1,1 a,withdraw,@2,5 a,deposit,@2,5", Options{Complete: true}, "equal_times:3"},
		{"a rule in every order", wallet, actions + "a,deposit,@1,1 a,withdraw,@2,9 a,deposit,@2,5", Options{Complete: true}, "rule_broken:3"},
		{"a deadline at the end", support, actions + "a,answer,@1, a,ask,@1,", Options{}, "equal_times:3"},
		{"a deadline before a step", support, actions + "a,answer,@1, a,ask,@1, a,close,@9,", Options{}, "equal_times:3"},
		{"a deadline in every order", support, actions + "a,answer,@1, a,ask,@1, a,ask,@5,", Options{}, "equal_times:3 rule_overdue:4"},
		{"a state that a search has reached", plain, states + "a,unpaid,@1 a,shipped,@2 a,paid,@2 a,shipped,@3 a,delivered,@4", Options{}, "equal_times:3"},
		{"old states give the order", plain, changes + "a,shipped,delivered,@1 a,paid,shipped,@1 a,,unpaid,@1 a,unpaid,paid,@1", Options{}, ""},
		{"old states prove a fault", plain, changes + "a,,unpaid,@1 a,shipped,delivered,@1 a,unpaid,shipped,@1", Options{}, "forbidden:4"},
		{"an adoption among equal times", plain, actions + "a,deliver,@1, a,ship,@1,", Options{Adopt: true}, ""},

		{"a date among times", plain, actions + "a,pay,@1,5 a,ship,@2T10:00:00Z, a,deliver,@2,", Options{}, "equal_times:4"},
		{"a date before a time", plain, actions + "a,pay,@1,5 a,ship,@3T10:00:00Z, a,deliver,@2,", Options{}, "forbidden:4 forbidden:3"},
		{"midnight is no date", plain, actions + "a,pay,@1,5 a,ship,@2T10:00:00Z, a,deliver,@2T00:00:00Z,", Options{}, "forbidden:4 forbidden:3"},
		{"a minute among seconds", plain, actions + "a,pay,@1,5 a,ship,@2T10:00:40Z, a,deliver,@2T10:00+00:00,", Options{}, "equal_times:4"},
		{"a second among finer times", plain, actions + "a,pay,@1,5 a,refund,@2T10:00:00.2Z, a,ship,@2T10:00:00.7Z, a,deliver,@2T10:00:00Z,", Options{}, "equal_times:5 equal_times:3"},
		{"the next second", plain, actions + "a,pay,@1,5 a,deliver,@2T10:00:00Z, a,ship,@2T10:00:01Z,", Options{}, "forbidden:3 forbidden:4"},
		{"a race", plain, actions + "a,pay,@1,5 a,deliver,@2T10:00:00.2Z, a,ship,@2T10:00:00.3Z,", Options{}, "equal_times:3"},
		{"no race", plain, actions + "a,pay,@1,5 a,deliver,@2T10:00:00.2Z, a,ship,@2T10:00:00.301Z,", Options{}, "forbidden:3 forbidden:4"},
		{"exact times", plain + "event_times: exact", actions + "a,pay,@1,5 a,deliver,@2T10:00:00.2Z, a,ship,@2T10:00:00.3Z,", Options{}, "forbidden:3 forbidden:4"},

		{"an hour over midnight", hurried, actions + "a,pay,@1,5 a,ship,@2,", Options{}, "no_time:2"},
		{"an hour over midnight, and a step between", hurried, actions + "a,pay,@1,5 a,refund,@2,1 a,ship,@2,", Options{}, "no_time:2"},
		{"an hour over two nights", hurried, actions + "a,pay,@1,5 a,ship,@3,", Options{}, "rule_overdue:2"},
		{"an hour from a time", hurried, actions + "a,pay,@1T22:00:00Z,5 a,ship,@2,", Options{}, "rule_overdue:2"},
		{"an hour from a date", hurried, actions + "a,pay,@1,5 a,ship,@2T01:00:00Z,", Options{}, "rule_overdue:2"},
		{"whole days", sale, actions + "a,pay,@1,5 a,ship,@2, a,deliver,@4, b,pay,@1,5 b,ship,@2, b,deliver,@5,", Options{}, "rule_overdue:6"},

		{"the start", plain, actions + "a,ship,@1, a,deliver,@2,", Options{}, "export_start:2"},
		{"the start without times", plain, "case,action a,ship a,deliver a,deliver", Options{}, "export_start:2 forbidden:4"},
		{"the start of states", plain, states + "a,shipped,@1 a,delivered,@2", Options{}, "export_start:2"},
		{"a complete log", plain, actions + "a,ship,@1, a,deliver,@2,", Options{Complete: true}, "forbidden:2"},
		{"a row that begins", plain, actions + "a,__initialisation__,@1, a,ship,@2,", Options{}, "forbidden:3"},
		{"the initial state", plain, states + "a,unpaid,@1 a,shipped,@2", Options{}, "forbidden:3"},
		{"a fault after the first row", plain, actions + "a,ship,@1, a,ship,@2,", Options{}, "export_start:2 forbidden:3"},
		{"a deadline after the first row", sale, actions + "a,ship,@1,", Options{}, "export_start:2 rule_overdue:2"},
		{"an action that no past explains", plain, actions + "a,steal,@1, b,pay,@1,", Options{Mode: ActionsAlone}, "forbidden:2"},
		{"a rule at the first row", wallet, actions + "a,withdraw,@1,5", Options{}, "export_start:2"},
		{"a rule at a later row", wallet, actions + "a,deposit,@1,5 a,withdraw,@2,100", Options{}, "export_start:3"},
		{"a step that no past of a wallet explains", wallet, actions + "a,deposit,@1,5 a,close,@2, a,deposit,@3,5", Options{}, "forbidden:4"},
		{"a refund above the first row", sale, actions + "a,pay,@1,5 a,refund,@2,9", Options{}, "rule_broken:3"},
		{"a deadline that no past meets", support, actions + "a,ask,@1,", Options{}, "rule_overdue:2"},

		{"a cut line", plain, actions + "a,pay,@1,5 a,sh a,deliver,@3,", Options{}, "skipped:4"},
		{"a line that is cut after its id", plain, actions + "a,pay,@1,5 a a,deliver,@3,", Options{}, "skipped:4"},
		{"a cut line elsewhere", plain, actions + "a,pay,@1,5 a,deliver,@3, b,sh b,pay,@4,5", Options{}, "forbidden:3"},
		{"a cut line in a reversed file", plain, actions + "a,deliver,@3, a,sh a,pay,@1,5", Options{}, "skipped:2"},
		{"a cut line explains no repetition", plain, actions + "a,pay,@1,5 a,ship,@2, a,x a,ship,@3,", Options{}, "forbidden:5"},
		{"a cut line may meet a deadline", sale, actions + "a,pay,@1,5 a,ship,@2, a,deli", Options{}, "skipped:3"},
	} {
		if got := strings.Join(findingsOf(t, tt.spec, tt.table, tt.opts), " "); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}

// The row that avoids the fault is further away than any search reaches.
func TestALargeTieProvesNothing(t *testing.T) {
	table := "case,action,time,amount a,deposit,@1,1 a,withdraw,@2,5 " + strings.Repeat("a,deposit,@2,0 ", 600) + "a,deposit,@2,5 a,steal,@2,"
	if got := strings.Join(findingsOf(t, wallet, table, Options{Complete: true}), " "); got != "search_limit:3 forbidden:605" {
		t.Errorf("got %q", got)
	}
}

// A case deviates just if no order of its equal dates is correct, and has no finding just if the order of the file is.
func TestVerdictsAgreeWithAllOrders(t *testing.T) {
	const timedDoor = door + "\nrules: [{name: shuts, action: open, expect: [close], within: 24h}]"
	type row struct {
		action string
		day    int
	}
	next := map[string]string{"shut open": "ajar", "ajar close": "shut", "shut lock": "locked", "locked unlock": "shut"}
	var correct func(state string, since int, rest []row, anyOrder bool) bool
	correct = func(state string, since int, rest []row, anyOrder bool) bool {
		for i, r := range rest {
			mayBeNext := i == 0 || anyOrder && r.day == rest[0].day
			late := state == "ajar" && r.day > since+1
			to := next[state+" "+r.action]
			if mayBeNext && !late && to != "" && correct(to, r.day, slices.Delete(slices.Clone(rest), i, i+1), anyOrder) {
				return true
			}
		}
		return len(rest) == 0 && state != "ajar"
	}
	isProved := func(f string) bool { return strings.HasPrefix(f, "forbidden") || strings.HasPrefix(f, "rule_overdue") }
	rapid.Check(t, func(t *rapid.T) {
		var rows []row
		table, day := "case,activity,time", 1
		for range rapid.IntRange(1, 4).Draw(t, "pairs") {
			pair := rapid.SampledFrom([]string{"open close", "open close", "lock unlock", "lock unlock", "open", "lock"}).Draw(t, "pair")
			for action := range strings.FieldsSeq(pair) {
				day = min(day+rapid.SampledFrom([]int{0, 0, 0, 0, 1, 2}).Draw(t, "days"), 9)
				rows = append(rows, row{action, day})
			}
		}
		rows = rapid.Permutation(rows).Draw(t, "rows")
		slices.SortStableFunc(rows, func(a, b row) int { return a.day - b.day })
		for _, r := range rows {
			table += fmt.Sprintf(" c,%s,@%d", r.action, r.day)
		}
		found := findingsOf(t, timedDoor, table, Options{Mode: ActionsAlone, Complete: true})
		if slices.ContainsFunc(found, isProved) == correct("shut", 0, rows, true) || (len(found) == 0) != correct("shut", 0, rows, false) {
			t.Fatalf("%s: %q", table, found)
		}
	})
}
