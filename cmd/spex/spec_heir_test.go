package main

import (
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

func TestASelectionReachesDeferredInstances(t *testing.T) {
	const (
		strict  = "transitions: [[new, pay, paid], {action: note, in: any}]\nrules: [{name: once, action: note, require: count.note == 0}]"
		excuse  = "data: {plan: text}\nrules: [{name: once, action: note, require: count.note == 0 || meta.plan == 'gold'}]"
		amended = "transitions: [[new, pay, paid], {action: note, in: any}]\n" + excuse
		refunds = "transitions: [[new, pay, paid], [paid, refund, new], {action: note, in: any}]\n" + excuse
	)
	server := startServer(t)
	run := func(name string, play func(rollingShop)) {
		t.Run(name, func(t *testing.T) {
			s := rollingShop{t, newShell(server)}
			s.sh.env["SPEX_NAMESPACE"] = name
			s.with(strict).says(cli.ExitOK, "spec apply -")
			s.says(cli.ExitOK, "instance init sale a --meta plan=gold")
			s.takes("a", "pay", "note")
			s.with(amended).says(cli.ExitOK, "spec apply -")
			got, err := s.client().MigrateSuperseded(t.Context(), "sale", []uint64{1})
			if err != nil || got.GetMoved() > 0 {
				t.Fatalf("the move is not deferred: %v, %v", got, err)
			}
			play(s)
		})
	}
	run("rollout", func(s rollingShop) {
		s.with(refunds).says(cli.ExitOK, beginSale)
		s.takes("a", "refund new", "!refund new")
	})
	run("rollback", func(s rollingShop) {
		s.takes("unselected", "init")
		s.with(strict).says(cli.ExitOK, "spec apply -")
		s.must(s.client().MigrateMatching(s.Context(), "sale", "id == 'a'"))
		s.takes("a", "!note")
	})
}
