package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/cli"
)

// The help of a command has the flags that mean something to it, and each command has its place in the list.
func TestHelp(t *testing.T) {
	sh := newShell(nil)
	for command, connects := range map[string]bool{"server": false, "cert ca": false, "spec lint": false, "spec list": true, "backup verify": false, "backup create": true, "log info": false} {
		text := sh.mustRun(t, cli.ExitOK, append(strings.Fields(command), "--help")...)
		if strings.Contains(text, "--server-name") != connects || !strings.Contains(text, "--output") {
			t.Errorf("the help of %s:\n%s", command, text)
		}
	}
	text := sh.mustRun(t, cli.ExitOK, "--help")
	_, others, _ := strings.Cut(text, "Other commands:")
	others, _, _ = strings.Cut(others, "Flags:")
	if n := len(strings.Split(strings.TrimSpace(others), "\n")); n != 2 || strings.Contains(text, "[command]") {
		t.Errorf("%d commands are in no group, want completion and version: %s", n, others)
	}
	for _, c := range commands(&cli.App{}) {
		if c.IsAvailableCommand() && !strings.Contains(text, "\n  "+c.Name()+"  ") {
			t.Errorf("the help does not list %s", c.Name())
		}
	}
	firstScreen := strings.Join(strings.Split(text, "\n")[:20], "\n")
	if !regexp.MustCompile(`(?s)^Spex checks .*Example:.*\n  dev  .*\n  spec apply  .*\n  instance transition  .*\n  deviations  .*\n  log check  `).MatchString(firstScreen) {
		t.Errorf("the help does not open with the purpose, an example and the five commands:\n%s", firstScreen)
	}
	if !strings.Contains(text, "The exit status is 0") {
		t.Error("the help lacks the exit statuses")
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
