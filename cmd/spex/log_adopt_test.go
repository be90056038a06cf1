package main

import (
	"testing"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/testkit/long"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// No state before "abort" has both ways of buying behind it.
const ticketSpec = `name: ticket
model: specification
transitions:
  - [free, buy, bought]
  - [free, win, won]
  - [[free, bought, won], abort, void]
  - [void, repay, repaid]
  - {action: view, in: any}
rules:
  - {name: bought-before, action: repay, require: count.buy > 0}
`

func TestLogsBeginCasesAsIngestDoes(t *testing.T) {
	long.InGate(t)
	s := presentSession(t)
	s.write("ticket.yaml", ticketSpec)
	s.says("spec apply ticket.yaml", 0)
	check := func(rows, flags string, status int, texts ...string) {
		t.Helper()
		s.write("log.csv", logText(rows))
		s.says("log check log.csv ticket.yaml "+flags, status, texts...)
	}
	replay := func(flags string, status int, texts ...string) {
		t.Helper()
		s.says("replay log.csv --spec ticket "+flags, status, texts...)
	}

	const mayBeOlder = "case,activity,time|a,abort,@1|a,repay,@2"
	check(mayBeOlder, "--actions-only", 1, "!adopted")
	check(mayBeOlder, "--actions-only --adopt", 1, "adopted 1 instance", "bought-before")
	replay("--actions-only --adopt", 1)
	replay("--actions-only --adopt", 1)
	s.says("instance get a -o json", 0, `"seq": 3`, `"adopted": true`)

	// The later events choose the state of an action that shows none.
	check("case,activity,time|b,view,@1|b,repay,@2", "--actions-only --adopt", 1, "adopted 1 instance")
	check("case,activity,time|b,win,@1|b,abort,@2|b,repay,@3", "--actions-only --adopt", 1, "!adopted")
	check("case,activity,state,time|c,print,free,@1|c,buy,bought,@2", "--state state --adopt", 0, "!adopted")

	// A replay can be repeated although the first one began its case in another way, as earlier releases did.
	replay("--state state", 1)
	replay("--state state --adopt", 1)
	check("case,state|d,void", "--states-only", 0)
	replay("--states-only", 1)
	replay("--states-only --adopt", 1)
	s.says("instance get d -o json", 0, `"seq": 2`)
	check("case,old_state,activity,state|e,free,view,free|e,free,buy,bought", "--state state", 0, "!adopted")
	c, err := client.Dial(t.Context(), client.Options{Addresses: []string{s.sh.env["SPEX_ADDR"]}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.TransitionBatch(t.Context(), []*spexv1.TransitionRequest{{Id: "e", Snapshot: true, Spec: "ticket", ToState: "free"}}); err != nil {
		t.Fatal(err)
	}
	replay("--state state", 1)
	s.says("instance get e -o json", 0, `"seq": 3`, `"adopted": true`)
}
