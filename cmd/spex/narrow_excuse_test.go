package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/testkit/long"
)

const labelledOrder = `transitions: [[new, send, sent], {action: [row, check], in: any}]
data: {weight: number, stamps: number}
rules:
  - name: ready
    action: check
    require: last.row.weight < 10 && last.row.stamps == 1
`

// newDepot has twelve sent orders with some metadata.
func newDepot(t *testing.T, at interface{ Addr() string }, meta string) alarms {
	s := newAlarms(t, at, labelledOrder)
	for i := range 12 {
		s.parcel(fmt.Sprint("good-", i), meta, "weight=5 stamps=1 surcharge=0")
	}
	return s
}

// parcel sends an order, and then checks its row.
func (s alarms) parcel(id, meta, row string) {
	s.Helper()
	s.steps(fmt.Sprintf("init order %s --meta %s; %[1]s send", strings.TrimPrefix(id, "!"), meta))
	s.checkRow(id, row)
}

// checkRow changes the row of an order. The check must fail if the id begins with "!".
func (s alarms) checkRow(id, row string) {
	s.Helper()
	s.steps(fmt.Sprintf("%s row --data %s; %s check", strings.TrimPrefix(id, "!"), strings.ReplaceAll(row, " ", " --data "), id))
}

const heavyParcel, unstampedParcel = "weight=20 stamps=1 surcharge=0", "weight=5 stamps=2 surcharge=0"

func TestAnExcuseCoversOnlyTheFailedCondition(t *testing.T) {
	long.InGate(t)
	server := startServer(t)
	t.Run("trait", func(t *testing.T) {
		s := newDepot(t, server, "by=post")
		s.parcel("!a", "by=lorry", heavyParcel)
		s.parcel("!b", "by=lorry", unstampedParcel)
		s.says("spec amend --instance a", cli.ExitOK, "no longer checks last.row.weight < 10 if by is lorry", "open, for 1 other instance such as b")
		s.says("spec amend --instance a", cli.ExitOK, "unchanged")
		s.parcel("c", "by=lorry", heavyParcel)
		s.parcel("!d", "by=lorry", unstampedParcel)
		s.parcel("!e", "by=post", heavyParcel)
	})
	t.Run("host", func(t *testing.T) {
		s := newDepot(t, server, "workerId=east")
		for _, id := range []string{"a", "b"} {
			s.parcel("!"+id, "workerId=west", heavyParcel)
			s.says("spec amend --instance "+id, cli.ExitOK, "if the instance is "+id, "is fixed")
		}
		if !strings.Contains(s.file(), `(last.row.weight < 10 || id in ["a", "b"]) && last.row.stamps == 1`) {
			t.Error(s.file())
		}
		s.checkRow("a", heavyParcel)
		s.checkRow("!a", unstampedParcel)
	})
	t.Run("release", func(t *testing.T) {
		s := newDepot(t, server, "build=41")
		s.parcel("!a", "build=42", heavyParcel)
		s.says("spec amend --instance a", cli.ExitOK, "no longer requires last.row.weight < 10", "for any instance", "is fixed", "13 finished instances")
		s.parcel("b", "build=43", heavyParcel)
		s.parcel("!c", "build=42", unstampedParcel)
		s.checkRow("good-1", heavyParcel)
		s.says("deviations --fail-on-unchecked", cli.ExitOK)
		s.checkRow("!good-2", unstampedParcel)
	})
	t.Run("same-release", func(t *testing.T) {
		s := newDepot(t, server, "build=41")
		s.parcel("light", "build=42", "weight=5 stamps=1")
		s.parcel("!a", "build=42", heavyParcel)
		s.says("spec amend --instance a", cli.ExitOK, "if the instance is a")
	})
	t.Run("amount", func(t *testing.T) {
		s := newDepot(t, server, "by=post")
		s.steps("adopt order a sent")
		s.checkRow("!a", "weight=20 stamps=1 surcharge=3")
		s.says("spec amend --instance a", cli.ExitOK, "if surcharge is above 0", "is fixed", "13 instances moved")
		s.parcel("b", "by=post", "weight=30 stamps=1 surcharge=7")
		s.parcel("!c", "by=post", heavyParcel)
	})
}

func TestAnAcceptedTransitionExcusesWhatItCauses(t *testing.T) {
	s := newAlarms(t, startServer(t), `transitions: [[new, ready, ready], [ready, out, out], [out, kept, kept], [kept, ready, ready], {action: check, in: any}]
data: {trips: number}
rules: [{name: fresh, action: check, when: state == "ready", require: data.trips < 1}]
`)
	leave := func(id string) { s.steps(fmt.Sprintf("init order %s; %[1]s '' ready; %[1]s '' out", id)) }
	const check = " check --data trips=1"
	leave("a")
	leave("b")
	leave("c")
	s.steps("adopt order old out; !a '' ready; !a" + check)
	s.says("spec amend --instance a", cli.ExitOK, "+ out --[out_to_ready]-> ready", "if it has ever changed from out to ready", "!read-again")
	s.says("spec amend --instance a", cli.ExitOK, "unchanged")
	s.steps("a" + check + "; b '' ready; b" + check + "; old '' ready; old" + check)
	s.says("deviations --fail-on-deviation --fail-on-unchecked", cli.ExitOK)
	s.steps("c '' kept; c '' ready; !c" + check)
}
