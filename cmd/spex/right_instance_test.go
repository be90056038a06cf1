package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/testkit/long"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const coveredOrder = `transitions:
  - [new, send, sent]
  - {action: [pay, waive], in: [new]}
data: {amount: number, total: number}
rules:
  - {name: covered, action: send, require: sum.pay.amount == meta.total}
`

// newShop has twelve orders of 10 that were paid by card and sent.
func newShop(t *testing.T, at interface{ Addr() string }) alarms {
	s := newAlarms(t, at, coveredOrder)
	for i := range 12 {
		s.order(fmt.Sprint("good-", i), "card", 10, true)
	}
	return s
}

// order pays an amount for an order of 10, and sends it.
func (s alarms) order(id, method string, paid int, passes bool) {
	s.Helper()
	s.steps(fmt.Sprintf("init order %s --meta total=10 --meta method=%s; %[1]s pay --data amount=%[3]d", id, method, paid))
	if !passes {
		id = "!" + id
	}
	s.steps(id + " send")
}

func TestARightInstanceKeepsTheRuleForAllOthers(t *testing.T) {
	long.InGate(t)
	server := startServer(t)
	t.Run("metadata", func(t *testing.T) {
		s := newShop(t, server)
		s.order("a", "transfer", 9, false)
		s.order("b", "transfer", 8, false)
		s.says("spec amend --instance a --dry-run", cli.ExitOK, "if method is transfer", "would be fixed")
		s.order("c", "transfer", 9, false)
		s.says("spec amend --instance a", cli.ExitOK, "if method is transfer", "is fixed")
		s.says("deviations --fail-on-deviation", cli.ExitOK, "has not run yet", "!open 3")
		s.order("d", "transfer", 9, true)
		s.order("e", "card", 10, true)
		s.says("deviations --fail-on-deviation", cli.ExitOK)
		s.order("f", "card", 0, false)
		s.says("deviations --fail-on-deviation", cli.ExitNo, " back ")
	})
	t.Run("earlier-step", func(t *testing.T) {
		s := newShop(t, server)
		s.steps("init order a --meta total=10 --meta method=card; a waive; !a send")
		s.says("spec amend --instance a", cli.ExitOK, "if a step waive came before")
		s.steps("init order b --meta total=10 --meta method=card; b waive; b send")
		s.order("c", "card", 0, false)
	})
	t.Run("alone", func(t *testing.T) {
		s := newShop(t, server)
		s.order("a", "card", 9, false)
		s.order("b", "card", 9, false)
		s.says("spec amend --instance a", cli.ExitOK, "nothing sets it apart", "is open, for 1 other instance such as b")
		s.says("deviations --fail-on-deviation", cli.ExitNo)
		s.says("spec amend --instance b", cli.ExitOK, "is fixed")
		s.says("spec amend --instance b", cli.ExitOK, "unchanged")
		if !strings.Contains(s.file(), `!(id in ["a", "b"])`) {
			t.Error(s.file())
		}
		s.order("c", "card", 9, false)
	})
	t.Run("unless", func(t *testing.T) {
		s := newShop(t, server)
		s.order("a", "card", 9, false)
		s.says("spec amend --instance a --unless 'meta.total > 10'", cli.ExitFailed, "nothing is changed")
		s.says("spec amend --instance a --unless 'meta.total - sum.pay.amount == 1'", cli.ExitOK, "is fixed")
		s.order("b", "card", 9, true)
		s.order("c", "card", 8, false)
	})
	t.Run("unless-undeclared", func(t *testing.T) {
		s := newAlarms(t, server, coveredOrder)
		s.order("a", "gift", 0, false)
		s.says("spec amend --instance a --dry-run", cli.ExitOK, "too few other instances")
		s.says(`spec amend --instance a --unless 'meta.method == "gift"'`, cli.ExitOK, "is fixed")
		s.order("b", "gift", 0, true)
		s.order("c", "card", 0, false)
	})
	t.Run("child-row", func(t *testing.T) {
		s := newAlarms(t, server, `transitions: [[new, send, sent], {action: [add_pay, remove_pay, commit], in: any}]
data: {amount: number}
rules: [{name: covered, action: send, require: sum.add_pay.amount - sum.remove_pay.amount == 10}]
`)
		for i := range 12 {
			s.steps(fmt.Sprintf("init order o%d; o%[1]d add_pay --data amount=10 --data method=card; o%[1]d send", i))
		}
		const invoice = "_pay --data amount=0 --data method=invoice"
		s.steps("init order a; a add" + invoice + "; !a send")
		s.says("spec amend --instance a", cli.ExitOK, "a row of pay has the method invoice")
		s.steps("init order b; b add" + invoice + "; b send")
		s.steps("init order c; c add" + invoice + "; c remove" + invoice + "; !c send")
	})
	t.Run("new-state", func(t *testing.T) {
		s := newAlarms(t, server, "transitions: [[new, send, sent], {action: edit, in: any}]\nrules: [{name: early, action: edit, require: state == \"new\"}]\n")
		s.steps("init order a; a send; !a reopen draft; !a edit")
		s.says("spec amend --instance a", cli.ExitOK, "if the state is draft")
		s.steps("init order b; b send; b reopen; b edit; init order c; c send; !c edit")
	})
	t.Run("many-adopted", func(t *testing.T) {
		s := newShop(t, server)
		for i := range 200 {
			s.steps(fmt.Sprintf("adopt order adopted-%d sent", i))
		}
		s.steps("init order a --meta total=10 --meta method=card; a waive; !a send")
		s.says("spec amend --instance a", cli.ExitOK, "if a step waive came before")
	})
	t.Run("step-and-rule", func(t *testing.T) {
		s := newShop(t, server)
		s.order("a", "invoice", 0, false)
		s.steps("!a pay --data amount=10")
		s.says("spec amend --instance a", cli.ExitOK, "sent --[pay]-> sent", "if method is invoice")
		s.says("deviations --fail-on-deviation", cli.ExitOK, "2 fixed")
	})
}

func TestARightInstanceExcusesNoMarkedFault(t *testing.T) {
	long.InGate(t)
	server := startServer(t)
	for state, flags := range map[string]string{"known": " --owner shop --note bug", "fixed": ""} {
		t.Run(state, func(t *testing.T) {
			s := newShop(t, server)
			s.order("bug", "transfer", 0, false)
			id := deviationIDs.FindString(s.sh.mustRun(t, cli.ExitOK, "deviations"))
			s.says("deviations mark "+state+" "+id+flags, cli.ExitOK)
			before := s.file()
			s.says("spec amend --instance bug", cli.ExitNo, "which is marked "+state, "nothing is changed")
			if s.file() != before {
				t.Errorf("the file has changed:\n%s", s.file())
			}
		})
	}
}

func TestARightInstanceMustHaveDeviated(t *testing.T) {
	long.InGate(t)
	s := newShop(t, startServer(t))
	s.says("spec amend --instance good-1", cli.ExitNo, "has no deviation")
	s.says("spec amend --instance good-1 --accept 0123456789", cli.ExitUsage)
	s.says("spec amend --unless true", cli.ExitUsage, "is for --instance")
}

func TestAFailedAcceptanceClaimsNoChange(t *testing.T) {
	long.InGate(t)
	server := startServer(t)
	s := newShop(t, server)
	s.order("a", "transfer", 9, false)
	s.says("spec amend --instance a --addr "+withoutApply(t, server).Addr(), cli.ExitFailed, "nothing is written", "!amended", "!is fixed")
}

func TestAnAcceptanceNeedsTheWholeList(t *testing.T) {
	long.InGate(t)
	server := startServer(t)
	s := newShop(t, server)
	s.order("a", "transfer", 9, false)
	cutting := withFault(t, server, func(_ any, serve func() (any, error)) (any, error) {
		resp, err := serve()
		if list, isList := resp.(*spexv1.ListDeviationsResponse); isList && err == nil {
			list.ListTruncated = true
		}
		return resp, err
	})
	s.says("spec amend --instance a --addr "+cutting.Addr(), cli.ExitNo, "too many deviations", "nothing is changed")
}
