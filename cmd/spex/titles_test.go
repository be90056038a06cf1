package main

import (
	"strings"
	"testing"

	"github.com/spexio/spex/internal/testkit/long"
)

const titledTransitions = `name: sale
model: specification
transitions:
  - [unpaid, pay, paid]
  - [paid, refund, refunded]
  - [paid, ship, shipped]
data: {amount: number}
`

const titledSpec = titledTransitions + `timeouts: {unpaid: 5h}
rules:
  - name: covered
    description: Refunds never exceed the payment. Ask the accountants.
    action: refund
    require: data.amount <= sum.pay.amount
  - {name: small, action: pay, require: data.amount < 1000}
  - {name: soon, description: No paid order is forgotten., action: pay, expect: [ship, refund], within: 3h}
`

const titledLog = "order_id,status,time,amount|free,shipped,@1,|much,paid,@1,10|much,refunded,@2,11|more,paid,@1,20|more,refunded,@2,22" +
	"|big,paid,@1,5000|big,shipped,@2,|late,paid,@1,10|idle,unpaid,@1,|fine,paid,@19,10|fine,shipped,@20,"

const (
	brokenTitle  = "broken: Refunds never exceed the payment"
	overdueTitle = "overdue: No paid order is forgotten"
)

func TestADeviationHasOneTitle(t *testing.T) {
	long.InGate(t)
	s := presentSession(t)
	s.write("sale.yaml", titledSpec)
	s.write("log.csv", logText(titledLog))
	s.says("spec apply sale.yaml", 0)
	ofRules := []string{brokenTitle, overdueTitle, `rule "small" is broken`, `timeout in state "unpaid"`}
	titles := append([]string{"forbidden: unpaid changes to shipped"}, ofRules...)
	s.says("log check log.csv sale.yaml --complete", 1, titles...)
	s.says("replay log.csv --spec sale --complete", 1, titles...)
	s.says("watch --from oldest --kind deviation,rule_broken,rule_overdue,timeout --limit 6", 0, titles...)
	s.says("__complete deviations mark fixed ''", 0, titles...)
	s.says("deviations", 0, titles...)
	list := s.sh.stdout.String()
	if strings.Count(list, "Refunds never") != 1 || strings.Contains(list, "accountants") {
		t.Error("the list has more of the description than the title")
	}
	idOf := func(title string) string {
		_, rest, _ := strings.Cut(list, title)
		return deviationIDs.FindString(rest)
	}
	for _, title := range titles {
		s.says("deviations "+idOf(title), 0, title)
		s.says("deviations assign ann "+idOf(title), 0, title)
	}
	s.says("deviations "+idOf(brokenTitle), 0, "11 <= 10", "22 <= 20")
	for _, once := range []string{"Refunds never", "Ask the accountants.", "data.amount <="} {
		if n := strings.Count(strings.Join(strings.Fields(s.sh.stdout.String()), " "), once); n != 1 {
			t.Errorf("%q is said %d times", once, n)
		}
	}
	s.says("instance get much", 0, brokenTitle)
	s.says("instance get late", 0, overdueTitle)
	s.says("instance init sale new", 0)
	s.says("instance transition new pay --data amount=1", 0)
	s.says("instance transition new refund --data amount=2", 1, brokenTitle)
	s.write("sale.trace", "faulty\npay amount=1\nrefund amount=2\n")
	s.says("spec test sale.yaml sale.trace", 0, brokenTitle)
	s.write("lax.yaml", titledTransitions)
	s.says("spec apply lax.yaml --dry-run", 0, ofRules...)

	const ruleTitle = `"rule_title": "Refunds never exceed the payment"`
	s.says("deviations -o json", 0, ruleTitle, `"title": "rule \"covered\" is broken"`, `!"rule_title": ""`)
	s.says("log check log.csv sale.yaml -o json", 1, ruleTitle)
	s.says("instance get much -o json", 0, ruleTitle)
	s.says("spec amend sale.yaml --reason fine --accept '"+brokenTitle+"'", 0, "is fixed: "+brokenTitle)

	s.write("log.csv", logText("case,activity,from_state,to_state,time|b,__initialisation__,,shipped,@1|m,pay,unpaid,paid,@1|m,pay,unpaid,paid,@2"))
	titles = []string{"forbidden: begins in shipped", "forbidden: paid --(missed steps)-> unpaid"}
	s.says("log check log.csv sale.yaml --state to_state", 1, titles...)
	s.says("replay log.csv --spec sale --state to_state", 1, titles...)
}

func TestATitleCannotControlTheTerminal(t *testing.T) {
	s := presentSession(t)
	s.write("sale.yaml", titledTransitions+`rules: [{name: small, description: "Small\e[2J\nsums\u202e", action: pay, require: data.amount < 1}]`)
	s.write("log.csv", logText("case,activity,time,amount|a,pay,@1,2"))
	s.says("spec apply sale.yaml", 0)
	const title = `broken: Small\x1b[2J sums\u202e`
	s.says("log check log.csv sale.yaml", 1, title)
	s.says("replay log.csv --spec sale", 1, title, "!\x1b")
	for _, command := range []string{"instance get a", "watch --from oldest --kind rule_broken --limit 1", "__complete deviations mark fixed ''"} {
		s.says(command, 0, title, "!\x1b")
	}
}
