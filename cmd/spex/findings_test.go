package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/verdict/ledger"
)

const tabSpec = `
model: specification
transitions:
  - {from: open, action: book, to: open}
  - {from: open, action: settle, to: settled}
data: {amount: number, credit: number}
rules:
  - {name: covered, action: book, require: sum.book.amount + data.amount <= meta.credit}
  - {name: settled-soon, action: book, expect: [settle], within: 2d}
`

// presentSession returns a session with a server, whose commands have about the time of that server.
func presentSession(t *testing.T) session {
	t.Chdir(t.TempDir())
	sh := newShell(startServer(t))
	sh.ticks.Store(2 * serverEpoch.Unix())
	return session{t, sh}
}

func TestCommandsShowRules(t *testing.T) {
	long.InGate(t)
	sh := presentSession(t).sh
	for name, test := range map[string]func(session){"steps": ruleSession, "replay": replayRulesSession, "end of a log": logEndSession} {
		t.Run(name, func(t *testing.T) {
			s := session{t, sh}
			sh.env["SPEX_NAMESPACE"] = name
			s.write("tab.yaml", "name: tab"+tabSpec)
			s.says("spec apply tab.yaml", 0)
			test(s)
		})
	}
}

func ruleSession(s session) {
	s.says("instance init tab u --meta credit=100", 0)
	s.says("deviations -o json", 0, "[]")
	s.says("instance transition u book --data amount", 2, `--data "amount": write key=value`)
	s.says("instance transition u book --data amount=60,00", 0, "u unchecked", "Write a number like")
	s.says("deviations --fail-on-deviation", 1, `"covered" could not be checked`, `"60,00"`, `"settled-soon" has not run yet`,
		"No deviations in 2 steps of 1 instance")
	s.says("deviations --fail-on-unchecked", 1, "1 rule never ran; 1 rule not fully checked")
	s.says("deviations -o json", 0, `"reason": "RULE_UNCHECKED"`, `"last_instance": "u"`)
	s.says("instance init tab t --meta credit=100", 0)
	s.says("instance transition t book --data amount=60 --after first", 0, "held")
	s.says("instance get t", 0, "amount=60")
	s.says("instance transition t book --data amount=50 --data 'note=by phone' --request-id first", 0, "t ok")
	s.says("instance transition t book --data amount=1", 1, "forbidden", "110 + 1 <= 100 is false")
	s.says("instance transition t book --data amount=1 -o json", 1, `"broken_rules": [ "covered" ]`, `"values": [ "111", "1", "100" ]`)
	s.says("instance get t", 0, "broken covered", "a step for settled-soon by", `amount=50 note="by phone"`, "50 + 60 <= 100 is false")
	s.says("instance list", 0, "broken: covered", "unchecked: covered")
	s.says("deviations --fail-on-deviation --since 1h", 1, `rule "covered" is broken`, "open 3 tab", "111 + 1", "1 deviation open or back", "!No deviations")
	s.says("deviations -o json", 0, `"reason": "RULE_BROKEN"`, `"count": 3`, `"last_instance": "t"`, `"name": "covered"`)
	s.says("watch --from oldest --kind rule_broken,rule_unchecked --limit 2", 0, "rule_unchecked tab u#2", `rule_broken tab t#3 rule "covered" is broken`, "amount=60")
	s.says("watch --from oldest --kind rule_broken --limit 1 -o json", 0, `"data":{"amount":"60"}`, `"rule":"covered"`, `"deviation_id":"7661f72f60"`)
	s.says("deviations --fail-on-deviation --since 2026-02-04", 1, "no step came in this time", "!is broken")
	s.says("deviations mark known 7661f72f60 --owner desk --note 'ticket 7' --until 2027-01-01", 0, "is known")
	s.says("deviations --fail-on-deviation --fail-on-unchecked=false", 0, "known 3 tab", "for desk: ticket 7", "No open deviations (1 known)")
	s.says("deviations mark fixed 0000000000 7661f72f60", 3, "has no deviation 0000000000")
	s.says("deviations mark open 7661f72f60", 0)
	s.says("deviations --fail-on-deviation", 1)
	s.says("changes", 0, "deviation marked known", "ticket 7")
	s.says("deviations assign payments 7661f72f60", 0, "is open", "assigned to payments")
	s.says("deviations mark fixed 7661f72f60 --release 4.2", 0, "is fixed", "no step of release 4.2 has arrived yet; assigned to payments")
	s.says("deviations mark open 7661f72f60 --release 4.2", 2, "only a fixed deviation has a release")
	s.says("changes", 0, "deviation assigned", "in release 4.2")
	s.says("deviations 7661f72f60", 0, "too few", "to list instances: spex deviations instances 7661f72f60")
	s.says("deviations 7661f72f60 -o json", 0, `"diagnosis"`, "too few")
	s.says("deviations instances 7661f72f60", 0, "INSTANCE STATE STEP", "None was pruned")
	s.says("deviations instances 7661f72f60 --csv", 0, "instance,state,time", ",3,book,")
	s.says("deviations instances 0000000000", 3, "has no deviation 0000000000")
}

func replayRulesSession(s session) {
	const replay = "replay log.csv --spec tab --actions-only "
	s.write("log.csv", `case,activity,time,net,credit
exact,book,2015-03-01,0.10,0.3
exact,book,2015-03-02,0.20,
exact,settle,2015-03-03,,
late,book,2015-03-01,1,5
late,settle,2015-03-04,,
never,book,2015-03-01,1,5
open,book,2015-03-02,6,5
`)
	for range 2 {
		s.says(replay+"--data amount=net", 1, "forbidden 1", "covered 1 0 0", "settled-soon 0 2 0", "until 2015-03-04", "!warning")
	}
	for _, rule := range []ledger.Key{{Spec: "tab", Kind: ledger.Broken, Rule: "covered"}, {Spec: "tab", Kind: ledger.Overdue, Rule: "settled-soon"}} {
		s.says("deviations mark fixed "+triage.ID(rule), 0)
	}
	s.says(replay+"--data amount=net", 1, "which is marked as fixed")
	s.says("instance get never", 0, "overdue settled-soon", `"settle" did not come within`)
	s.says(replay+"--data amount=net --until 2015-03-05 -o json", 1, `"overdue": 3`)
	s.says(replay+"--data amount=credit", 3, "{amount=0.3} in the log, and {amount=0.10}")
	s.says(replay+"--prefix a --fail-on-unchecked=false", 1, "covered 0 0 4", "--data amount=COLUMN", "which is marked as fixed") // the log is from before the fix
	s.says(replay+"--prefix b --live", 1, "settled-soon 0 1 0", `"blate" is overdue`)                                             // the deadline of "never" counts from now
	s.says(replay+"--until soon", 2, "--until")
	for name, settings := range map[string]string{"by-state": "model: specification\ntimeouts: {open: 36h}", "learned": "model: learned\ntransition_timeout: 2d"} {
		s.write("tab.yaml", "name: "+name+strings.Replace(tabSpec[:strings.Index(tabSpec, "data:")], "model: specification", settings, 1))
		s.says("spec apply tab.yaml", 0)
	}
	s.says(strings.Replace(replay, "--spec tab", "--spec by-state", 1)+"--prefix c --complete", 1, "timeouts 2", "1 possible deviation") // two dates apart may be 25 hours
	s.write("log.csv", "case,activity,time\nidle,__initialisation__,2015-03-01\nidle,settle,2015-03-04\n")
	s.says(strings.Replace(replay, "--spec tab", "--spec learned", 1), 1, "timeouts 1")
}

// A later export has a step that the first one lacked.
func logEndSession(s session) {
	event := func(action, day string) string {
		return `<event><string key="concept:name" value="` + action + `"/><date key="time:timestamp" value="2015-03-` + day + `T00:00:00Z"/></event>`
	}
	first, rest := "<log><trace>"+event("book", "01"), "</trace><trace>"+event("settle", "09")+"</trace></log>"
	s.write("log.xes", first+rest)
	s.says("replay log.xes --spec tab --actions-only", 1, "settled-soon 0 1 0")
	s.says("deviations --fail-on-deviation", 1, `rule "settled-soon" is overdue`)
	s.write("log.xes", first+event("settle", "02")+rest)
	s.says("replay log.xes --spec tab --actions-only", 1, "settled-soon 0 0 0", "No deviations") // the log has no amounts
	s.says("deviations --fail-on-deviation --fail-on-unchecked=false", 0, "!settled-soon")
	s.says("watch --from oldest --kind rule_overdue,withdrawn --limit 2", 0, `rule "settled-soon" is overdue`, "2015-03-03", `takes back rule "settled-soon" is overdue`)
}

func TestNamespacesWarnsOfStepsWithoutASpecification(t *testing.T) {
	s := hireSession(t, "")
	for _, command := range []string{"spec apply hire.yaml", "instance init hire a", "instance delete a", "spec delete hire --yes"} {
		s.says(command+" --namespace closed", 0)
	}
	s.says("instance transition unknown charge", 3)
	s.says("namespaces", 0, "!no specification")
	s.says("instance init hire a --namespace typo", 3)
	s.says("namespaces", 0, `namespace "typo", which has no specification`, "!closed")
}

func TestADeviationSaysWhenItShowsOnlyExamples(t *testing.T) {
	long.InGate(t)
	s := hireSession(t, "")
	const id = "5295639466"
	for i := range 30 {
		s.says(fmt.Sprint("instance init hire h", i), 0)
		s.says(fmt.Sprintf("instance transition h%d return back", i), 1)
		if i == 1 {
			s.says("deviations "+id, 0, "2 affected instances", "!only examples")
		}
	}
	s.says("deviations "+id, 0, "30 affected instances", "These are only examples.")
}
