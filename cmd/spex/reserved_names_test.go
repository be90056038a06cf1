package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/testkit/long"
)

var (
	reservedName = regexp.MustCompile(`(\\?_){2}(initialisation|unknown|internal|missed|resync)(\\?_){2}`)
	// forPrograms matches the flags that ask for JSON or CSV.
	forPrograms = regexp.MustCompile(`(-o|--output|--format)[ =](json|csv)\b`)
	// asInput matches a name in YAML or in an expression, and a message about what a user has typed or must type.
	asInput = regexp.MustCompile(`action: \[?__\w+|last\.__\w+|.* is the reserved name \w+|is written \w+|nil \S+ STATE`)
)

// checkNoReservedNames fails if a command has shown a reserved name to people. It sees the output of every command that a shell
// runs, and so all golden outputs, also during -update.
func checkNoReservedNames(t *testing.T, args []string, output string) {
	t.Helper()
	command := strings.Join(args, " ")
	describesInput := slices.Contains(args, "--help") || strings.HasPrefix(command, "help ") || strings.HasPrefix(command, "spec schema")
	if describesInput || forPrograms.MatchString(command) {
		return
	}
	for line := range strings.Lines(output) {
		if reservedName.MatchString(line) && reservedName.MatchString(asInput.ReplaceAllString(line, "")) {
			t.Errorf("spex %s shows a reserved name; write it with package steptext:\n%s", command, line)
		}
	}
}

func TestStepsInWordsCanBePasted(t *testing.T) {
	long.InGate(t)
	server := startServer(t)
	for _, c := range []struct{ name, steps, shown, stored string }{
		{"beginning", "!init order a --state paid", "begins in paid", "nil --[__initialisation__]-> paid"},
		{"change", "init order a; !a '' sent", "new changes to sent", "new --[__unknown__]-> sent"},
		{"internal", "init order a; !a __internal__ sent", "new --(an internal step)-> sent", "new --[__internal__]-> sent"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newAlarms(t, server, alarmingOrder)
			s.steps(c.steps)
			s.says("deviations", cli.ExitOK, "forbidden: "+c.shown)
			s.says("deviations -o json", cli.ExitOK, c.stored)
			s.says("instance get a", cli.ExitOK, "(begins)")
			for _, text := range []string{c.shown, c.stored} {
				s.says("model deviation order '"+text+"'", cli.ExitOK, "1 time")
				s.says("spec amend --dry-run --accept '"+text+"'", cli.ExitOK, "+ ")
				s.says("spec amend --dry-run --accept 'forbidden: "+text+"'", cli.ExitOK, "+ ")
			}
			s.says("model draw order --out order.svg", cli.ExitOK)
			picture, err := os.ReadFile("order.svg")
			if err != nil || reservedName.Match(picture) {
				t.Errorf("error %v, or a reserved name in the picture:\n%s", err, picture)
			}
			s.says("model accept order '"+c.shown+"' --force --owner shop --reason right", cli.ExitOK)
			s.says("model history order", cli.ExitOK, c.shown)
			s.says("model get order", cli.ExitOK)
			s.says("changes", cli.ExitOK)
			s.says("spec amend specs/order.yaml", cli.ExitOK, "added")
		})
	}
}

func TestTheBeginningIsNamedInWords(t *testing.T) {
	s := newAlarms(t, startServer(t), alarmingOrder)
	s.write("more.yaml", s.file()+`  - {name: placed, action: __initialisation__, require: 'meta.land == "NZ"'}`+"\ndata: {land: text}\n")
	s.says("spec apply more.yaml", cli.ExitOK, "the beginning requires")
	s.says("instance init order a --meta land=AU", cli.ExitNo, `Step 1 (the beginning) of "a" breaks rule "placed"`)
	s.says("instance get a", cli.ExitOK, "Step 1 (the beginning)")
	s.says("deviations", cli.ExitOK, "Step 1 (the beginning)")
	s.says("instance transition b __internal__ new --after __initialisation__", cli.ExitOK, "an internal step to new", "waits for the beginning")
}
