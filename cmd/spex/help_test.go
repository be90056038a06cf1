package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

// The help of a command has the flags that mean something to it.
func TestHelp(t *testing.T) {
	sh := newShell(nil)
	for command, connects := range map[string]bool{"server": false, "cert ca": false, "spec lint": false, "spec list": true, "backup verify": false, "backup create": true, "log info": false} {
		text := sh.mustRun(t, cli.ExitOK, append(strings.Fields(command), "--help")...)
		if strings.Contains(text, "--server-name") != connects || !strings.Contains(text, "--output") {
			t.Errorf("the help of %s:\n%s", command, text)
		}
	}
}

func TestHelpFitsOneScreen(t *testing.T) {
	opening := regexp.MustCompile(`^Check .*\n\nDaily work:\n  deviations  .*\n  instance  .*\n  spec  .*\n  watch  .*\n  log check  .*\n  dev  .*\n\nExample:`)
	for _, args := range [][]string{{}, {"--help"}, {"-h"}, {"help"}} {
		text := newShell(nil).mustRun(t, cli.ExitOK, args...)
		if n := strings.Count(text, "\n"); n > 24 {
			t.Errorf("%v: %d lines", args, n)
		}
		for line := range strings.SplitSeq(text, "\n") {
			if len(line) > 80 {
				t.Errorf("%v: %d columns: %s", args, len(line), line)
			}
		}
		if !opening.MatchString(text) {
			t.Errorf("%v does not open with the purpose, the daily work and an example:\n%s", args, text)
		}
	}
}

func TestHelpLeadsToEveryCommandAndFlag(t *testing.T) {
	sh := newShell(nil)
	screen := sh.mustRun(t, cli.ExitOK, "--help")
	if !regexp.MustCompile(`Other: +completion namespaces version\n`).MatchString(screen) {
		t.Errorf("a command is in no group:\n%s", screen)
	}
	pointer := regexp.MustCompile(`'spex (help.*?)'`).FindStringSubmatch(screen)
	if pointer == nil {
		t.Fatalf("nothing leads to the full list:\n%s", screen)
	}
	full := sh.mustRun(t, cli.ExitOK, strings.Fields(pointer[1])...)

	root := newRootCommand(&cli.App{})
	root.InitDefaultCompletionCmd()
	_, more, _ := strings.Cut(screen, "More commands:")
	for _, c := range root.Commands() {
		described := strings.Contains(screen, "\n  "+c.Name()+" ")
		named := slices.Contains(strings.Fields(more), c.Name())
		if c.IsAvailableCommand() && described == named {
			t.Errorf("the screen does not have %s once", c.Name())
		}
	}
	var visit func(group *cobra.Command)
	visit = func(group *cobra.Command) {
		for _, c := range group.Commands() {
			path := strings.TrimPrefix(c.CommandPath(), "spex ")
			if n := strings.Count(full, "\n  "+path+"  "); (n == 1) != c.IsAvailableCommand() {
				t.Errorf("the full list has %s %d times", path, n)
			}
			visit(c)
		}
	}
	visit(root)
	wanted := []string{"--help ", "--version ", "The exit status is 0", "A signal ends", "SPEX_TOKEN_FILE"}
	root.PersistentFlags().VisitAll(func(f *pflag.Flag) { wanted = append(wanted, "--"+f.Name+" ") })
	for _, want := range wanted {
		if !strings.Contains(full, want) {
			t.Errorf("the full list lacks %q", want)
		}
	}
}

func TestNearMissNamesTheCommand(t *testing.T) {
	for typed, want := range map[string]string{
		"status":                        "did you mean 'spex cluster status'?",
		"status --wait":                 "did you mean 'spex cluster status'?",
		"--addr a:1 staus":              "did you mean 'spex cluster status'?",
		"apply -f order.yaml":           "did you mean 'spex spec apply'?",
		"transition o-1 pay --data a=1": "did you mean 'spex instance transition'?",
		"spec check order.yaml":         "did you mean 'spex spec lint'?",
		"spec transition":               "did you mean 'spex instance transition'?",
		"instance show o-1":             "did you mean 'spex instance get'?",
		"instances list":                "did you mean 'spex instance list'?",
		"list instances":                "did you mean 'spex instance list'?",
		"specification aply":            "did you mean 'spex spec apply'?",
		"get":                           "did you mean 'spex instance get', 'spex model get' or 'spex spec get'?",
		"deviation":                     "did you mean 'spex deviations' or 'spex model deviation'?",
		"Dev":                           "did you mean 'spex dev'?",
		"log xyzzy":                     "one of check, info",
		"docss":                         "one of attach, ", // a hidden command is no hint
		"--wait":                        "unknown flag: --wait",
		"spec apply a.yaml --wait":      "unknown flag: --wait",
		"deviations 3f2a91c07e --wait":  "unknown flag: --wait",
	} {
		sh := newShell(nil)
		sh.mustRun(t, cli.ExitUsage, strings.Fields(typed)...)
		if said := sh.stderr.String(); !strings.Contains(said, want) {
			t.Errorf("spex %s: want %q in\n%s", typed, want, said)
		}
	}
	root := newRootCommand(&cli.App{})
	for path := range otherWords {
		if c, _, _ := root.Find(strings.Fields(path)); c.CommandPath() != "spex "+path {
			t.Errorf("there are other words for %q, which is no command", path)
		}
	}
}

// Who wants to protect a server with the flags of clients learns that it is open. Both servers end, since other flags are wrong.
func TestServersWarnOfTLSOfClients(t *testing.T) {
	for _, args := range []string{"server --cert a.crt --key a.key", "server --ca ca.crt --name n1", "dev --ca ca.crt --nodes 0"} {
		sh := newShell(nil)
		sh.mustRun(t, cli.ExitUsage, strings.Fields(args)...)
		if said := sh.stderr.String(); !strings.Contains(said, "does not protect a server: use --tls") {
			t.Errorf("%s: %s", args, said)
		}
	}
}
