package main

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/testkit/long"
)

// Where a log could be misread, log check and replay say so in the same words.
func TestDoubtsAboutLogs(t *testing.T) {
	long.InGate(t)
	sh := presentSession(t).sh
	root := session{t, sh}
	root.write("loan.yaml", "name: loan\n"+loanSpecs[""]+`  - [funded, remind, funded]
data: {fee: number}
timeouts: {review: 10h, draft: 60h}
rules: [{name: cheap, action: submit, require: data.fee < 9}]
`)
	root.says("spec apply loan.yaml", 0)
	const (
		waits  = "case,activity,time,fee|a,submit,@1,1|b,submit,@30,1"
		object = `{"at":"@1","loan":{"case":"a","event":"submit",`
	)
	event := func(id, at string) string {
		return `<trace><string key="concept:name" value="` + id + `"/><event><string key="concept:name" value="submit"/><string key="desk" value="` + id +
			`"/><date key="time:timestamp" value="` + at + `"/></event></trace>`
	}
	traces := "<log>" + event("a", "@1") + event("b", "@30") + "</log>"
	for _, c := range []struct {
		name, log, flags string
		status           int
		want             []string
	}{
		{"a harmless repeat", "case,status,time,fee|a,draft,@1,|a,review,@2,1|a,review,@3,", "-o json", 0, []string{`"repeated_states": 1`, `"events": 2`, `"ok": 2`, `"pending": 0`, "!no step"}},
		{"a repeat with data", "case,status,time,fee|a,review,@2,1|a,review,@3,20", "", 1, []string{"repeated state", `line 3, where no rule checks its value for "fee"`, "--activity"}},
		{"a repeat that is a transition", "case,old_status,new_status,time|a,funded,funded,@1|a,funded,funded,@2", "", 1, []string{"nothing was checked", "2 rows with a repeated state", `line 2, where a transition leads from "funded" to itself`}},
		{"only an adoption", "case,status,time|a,funded,@1", "--states-only --adopt", 1, []string{"nothing was checked"}},
		{"only a beginning", "case,status,time|a,draft,@1|a,draft,@2", "--states-only", 0, nil},
		{"the end with --where", waits + "|c,submit,soon,1|c,submit,9999-12-31,1", "--where case=a", 1, []string{"until 2015-03-02 06:00"}},
		{"the end with the day first", "case,activity,time,fee|a,submit,13/01/2015 10:00,1|b,submit,02/03/2015 10:00,1", "--where case=a", 1, []string{"until 2015-03-02 10:00"}},
		{"the end in a row without a case", "case,activity,time,fee|a,submit,@1,1|-,ping,@30,", "", 1, []string{"until 2015-03-02 06:00"}},
		{"the end of XES with --where", traces, "--where desk=a", 1, []string{"until 2015-03-02 06:00"}},
		{"the end of XES with --max-cases", traces, "--max-cases 1", 1, []string{"until 2015-03-02 06:00"}},
		{"nothing from then on", waits, "--from 2016-01-01", cli.ExitFailed, []string{"no step that fits --from", "to 2015-03-02T06", "!pipe"}},
		{"all instances skipped", traces, "--skip-cases 2", cli.ExitFailed, []string{"no step that fits --skip-cases"}},
		{"until before the log", waits, "--until 2014-03-02", cli.ExitUsage, []string{"before the first step of the log, at 2015-03-01 01:00"}},
		{"until within the log", waits, "--until 2015-03-01T05:00Z", 1, []string{"until 2015-03-01 05:00", "deadlines after --until", "steps up to 2015-03-02 06:00"}},
		{"a time in the future", "case,activity,time,fee|a,submit,2200-01-01T00:00:00Z,1", "", 1, []string{"1 step dated in the future", "!DEVIATION"}},
		{"the future is not the end", "case,activity,time,fee|a,submit,@1,1|b,submit,2200-01-01T00:00:00Z,1", "", 1, []string{"until 2015-03-01 01:00", "!DEVIATION"}},
		{"the future proves no order", "case,activity,time,fee|a,submit,2200-01-01T00:00:00Z,1|a,approve,@1,", "--complete", 1, []string{"possible deviation", "!DEVIATION"}},
		{"the future proves no delay", "case,activity,time,fee|a,submit,@1,1|a,approve,2200-01-01T00:00:00Z,", "", 1, []string{"1 step dated in the future", "!DEVIATION"}},
		{"the future hides no timeout", waits + "|c,submit,2200-01-01T00:00:00Z,1", "", 1, []string{"until 2015-03-02 06:00", "DEVIATION"}},
		{"dates around a timeout", "case,status,time,fee|a,draft,2015-03-01,|a,review,2015-03-01,1|a,approved,2015-03-02,", "", 1, []string{"possible deviation", "!DEVIATION"}},
		{"dates around an adoption", "case,status,time|a,review,2015-03-01|a,approved,2015-03-02", "--adopt", 1, []string{"possible deviation", "!DEVIATION"}},
		{"dates around a beginning", "case,status,time,fee|a,draft,2015-03-01,|a,review,2015-03-04,1", "", 1, []string{"possible deviation", "!DEVIATION"}},
		{"dates that prove a timeout", "case,activity,time,fee|a,submit,2015-03-01,1|a,approve,2015-03-03,", "", 1, []string{"DEVIATION"}},
		{"dates before the end", "case,activity,time,fee|a,submit,2015-03-01,1|b,submit,2015-03-02,1", "", 0, nil},
		{"deadlines without times", "case,activity,fee|a,submit,1", "", 1, []string{"1 step without a time"}},
		{"a nested field", object + `"fee":20}}`, "", 1, []string{`the field "fee" from "loan.fee"`, "20 < 9"}},
		{"two nested fields", object + `"fee":20},"bank":{"fee":1}}`, "", 1, []string{`"loan.fee" or "bank.fee"`}},
		{"JSON from copy", object + `"note":"a 3\\" nail"}}`, "", cli.ExitFailed, []string{"psql -At", "!--skip-bad-lines"}},
		{"JSON from copy, skipped", object + `"fee":1}}|` + object + `"note":"\\"x\\""}}`, "--skip-bad-lines", 1, []string{"1 unreadable record", "steps may be missing", "psql -At"}},
		{"JSON below a header", " j |-----| " + object + `"fee":1}}|(1 row)`, "", cli.ExitFailed, []string{"psql -At", "!--skip-bad-lines"}},
		{"other bad JSON", object + `"path":"C:\\"}}|{oops}`, "", cli.ExitFailed, []string{"--skip-bad-lines", "!psql"}},
		{"no usual name for the case", "case,case id,action|1,1,submit", "", cli.ExitFailed, []string{"found no column for the case", "!concept:name"}},
		{"padded names", " loan_id  ; action  ; at   ;fee|a;submit;@1;1", "-o json", 0, []string{`the instance from \"loan_id\", the activity from \"action\"`}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := session{t, sh}
			s.write("export", logText(c.log))
			s.says("log check export loan.yaml "+c.flags, c.status, c.want...)
			own := " --namespace " + regexp.MustCompile(`\W+`).ReplaceAllString(strings.ToLower(c.name), "-") // what one leaves unchecked fails the next
			s.says("spec apply loan.yaml"+own, 0)
			s.says("replay export --spec loan --concurrency 1 "+c.flags+own, c.status, c.want...)
		})
	}
	root.write("export", logText("case,activity,time,fee|a,submit,@1,1|a,approve,,|b,submit,@2,1"))
	root.says("log check export loan.yaml", 1, "not everything was checked: 1 step without a time")
	const replay = "replay export --spec loan --concurrency 1 --continue"
	root.write("export", logText(waits))
	root.says(replay, 1)
	root.write("export", logText("case,activity,time,fee|b,submit,@30,1.0"))
	root.says(replay, cli.ExitFailed, `line 2 has "submit"`, `with "1.0" for "fee", and the stored step has "1"`)
	root.says("log check export loan.yaml --draw loan.PNG", cli.ExitUsage, "only SVG", "loan.svg")
}

// A row that repeats a state may be the step that a deadline awaits, that a rule counts, or that restarts the timeout.
func TestARepeatedRowExcusesWhatItsStepCouldExplain(t *testing.T) {
	long.InGate(t)
	s := presentSession(t)
	const (
		head    = "name: loan\ntransitions: [[draft, fund, funded], [funded, remind, funded], [funded, repay, repaid]]\n"
		awaited = "rules: [{name: reminded, action: fund, expect: remind, within: 3h}]"
		counted = "rules: [{name: reminded, action: repay, require: count.remind >= 1}]"
	)
	for i, c := range []struct {
		name, settings, rows string
		accused              bool
	}{
		{"in time", awaited, "a,funded,@2|a,funded,@4|a,repaid,@9", false},
		{"in time, as the last row", awaited, "a,funded,@2|a,funded,@4|b,draft,@9", false},
		{"too late", awaited, "a,funded,@2|a,funded,@6|a,repaid,@9", true},
		{"no repeat", awaited, "a,funded,@2|a,repaid,@9", true},
		{"counted", counted, "a,funded,@2|a,funded,@4|a,repaid,@9", false},
		{"nothing to count", counted, "a,funded,@2|a,repaid,@9", true},
		{"the timeout begins anew", "transition_timeout: 5h", "a,funded,@2|a,funded,@6|a,repaid,@9", false},
		{"the timeout of a state goes on", "timeouts: {funded: 5h}", "a,funded,@2|a,funded,@6|a,repaid,@9", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := session{t, s.sh}
			s.write("loan.yaml", head+c.settings)
			s.write("export", logText("case,status,time|a,draft,@1|"+c.rows))
			want := []string{"possible deviation", "!DEVIATION"}
			if c.accused {
				want = []string{"DEVIATION", "!possible deviation"}
			}
			s.says("log check export loan.yaml --states-only", 1, want...)
			own := fmt.Sprint(" --namespace repeats-", i)
			s.says("spec apply loan.yaml"+own, 0)
			s.says("replay export --spec loan --states-only"+own, 1, want...)
		})
	}
}

// The fault that a repeated row explains may show only in a later export.
func TestARepeatedRowExcusesAFaultOfTheNextExport(t *testing.T) {
	long.InGate(t)
	s := presentSession(t)
	const head = "name: loan\ntransitions: [[draft, fund, funded], [funded, remind, funded], [funded, repay, repaid]]\n"
	for i, rule := range []string{"action: fund, expect: remind, within: 3h", "action: repay, require: count.remind >= 1"} {
		own := fmt.Sprint(" --namespace exports-", i)
		s.write("loan.yaml", head+"rules: [{name: reminded, "+rule+"}]")
		s.says("spec apply loan.yaml"+own, 0)
		const replay = "replay export --spec loan --states-only --continue"
		s.write("export", logText("case,status,time|a,draft,@1|a,funded,@2|a,funded,@4"))
		s.says(replay+own, 1, "repeated state", "!DEVIATION")
		s.write("export", logText("case,status,time|a,repaid,@9"))
		s.says(replay+own, 1, "possible deviation", "!DEVIATION")
	}
}

// The first row fits two states, so the case may have begun before the first export.
func TestTheStartOfAnExportExcusesAFaultOfTheNext(t *testing.T) {
	long.InGate(t)
	s := presentSession(t)
	s.write("loan.yaml", "name: loan\ntransitions: [[draft, sign, offered], [offered, fund, funded], [funded, sign, extended], [extended, repay, repaid]]")
	for i, c := range []struct{ flags, want string }{{"", "!DEVIATION"}, {" --complete", "DEVIATION"}} {
		own := fmt.Sprint(" --namespace exports-", i)
		s.says("spec apply loan.yaml"+own, 0)
		replay := "replay export --spec loan --actions-only --continue" + c.flags + own
		s.write("export", logText("case,activity,time|a,sign,@1"))
		s.says(replay, 0)
		s.write("export", logText("case,activity,time|a,repay,@9"))
		s.says(replay, 1, c.want)
	}
}
